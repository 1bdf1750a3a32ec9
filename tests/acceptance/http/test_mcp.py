"""The MCP tools, through a real MCP client and the HTTP API of a whole plane."""

import asyncio
import json
from contextlib import closing

import pytest
from mcp import Client

from fleetwarden.app.auth.identity import Role
from fleetwarden.cli.client import as_error
from fleetwarden.domain.actions import Tier
from fleetwarden.mcp_server import create_server
from fleetwarden.testing import a_fleet, a_policy, a_service
from tests.acceptance.http.world import ApiSite
from tests.controllers.scaling import scaled


class Assistant:
    def __init__(self, world):
        self._http = world.client(Role.OPERATOR)

    def get(self, path, query=None):
        return self._body(self._http.get(path, params={k: v for k, v in (query or {}).items() if v is not None}))

    def post(self, path, body):
        return self._body(self._http.post(path, json=body))

    def _body(self, response):
        if response.is_error:
            raise as_error(response.status_code, response.json(), "")
        return response.json()

    def text(self, tool, **arguments):
        async def call():
            async with Client(create_server(lambda: self)) as client:
                return await client.call_tool(tool, arguments)

        return asyncio.run(call()).content[0].text

    def __call__(self, tool, **arguments):
        return json.loads(self.text(tool, **arguments))


def fire(world, *services, summary="93% of requests fail"):
    alerts = [
        {
            "status": "firing",
            "fingerprint": name,
            "labels": {"alertname": "HighErrorRate", "service": name, "severity": "critical"},
            "annotations": {"summary": summary, "runbook_url": "https://wiki.example/errors"},
        }
        for name in services
    ]
    assert world.client().post("/events/alertmanager", json={"version": "4", "alerts": alerts}).status_code == 202


def test_a_firing_alert_leads_the_status_and_the_explanation(world):
    world.substrate.boot("web", 2)
    world.look()
    assistant = Assistant(world)
    assert assistant("fleet_status")["summary"] == "no problem is known in 1 service"
    fire(world, "web")
    world.look()
    status, explained = assistant("fleet_status"), assistant("explain_service", service="web")
    assert list(status)[:2] == ["summary", "problems"]
    assert "HighErrorRate" in status["problems"][0]
    assert "HighErrorRate" in next(iter(explained.values()))
    assert explained["alerts"][0]["runbook_url"] == "https://wiki.example/errors"


def test_the_status_lists_the_releases_of_the_last_half_hour(world):
    world.substrate.boot("web", 2, version="1")
    world.look()
    assert "recent_releases" not in Assistant(world)("fleet_status")
    world.clock.advance(5)
    world.configuration.declare(fleet=a_fleet(a_service("web", replicas=2, version="2")), policy=a_policy())
    world.look()
    [release] = Assistant(world)("fleet_status")["recent_releases"]
    assert " web 2, by deploy: " in release
    world.clock.advance(1801)
    world.look()
    assert "recent_releases" not in Assistant(world)("fleet_status")


@pytest.fixture
def autoscaled(world):
    world.configuration.declare(fleet=a_fleet(scaled()))
    world.substrate.boot("web", 2)
    world.look()
    return world


def test_a_scale_stops_autoscaling_for_an_hour_and_its_approver_is_told(autoscaled):
    assistant, admin, scale = Assistant(autoscaled), autoscaled.client(), {"action": "scale", "service": "web"}
    preview = assistant("preview_action", **scale, replicas=5, duration="10m")
    assert (preview["verdict"], preview["lasts"][:28]) == ("queue_approval", "autoscaling stops for 10 min")
    assert admin.get("/decisions").json()["items"] == []

    approval = assistant("propose_action", **scale, replicas=5, reason="for a few minutes")["approval_id"]
    [notice] = admin.get("/journal", params={"kind": "notice"}).json()["items"]
    assert "autoscaling stops for 1 h" in notice["summary"]
    assert "autoscaling stops for 1 h" in autoscaled.browser().page("approvals")
    assert admin.post("/approvals/grant", json={"job_id": approval, "decision": "approved"}).status_code == 200
    autoscaled.look()
    autoscaled.look()
    assert len(autoscaled.substrate.instances("web")) == 5
    autoscaled.clock.advance(3500)
    assert admin.get("/services/web").json()["overrides"]["replicas"] == 5
    autoscaled.clock.advance(101)
    assert admin.get("/services/web").json()["overrides"] is None


def test_a_duration_cannot_end_an_override_that_a_person_has_set_for_good(autoscaled):
    autoscaled.plane.overrides.put_override(
        autoscaled.plane.authenticate(autoscaled.secrets[Role.ADMIN]),
        "web",
        replicas=2,
        state=None,
        for_s=None,
        reason="its database is full",
    )
    assistant, scale = Assistant(autoscaled), {"action": "scale", "service": "web", "replicas": 5}
    assert "would end override O-1" in assistant.text("preview_action", **scale, duration="1s")
    assert assistant("preview_action", **scale)["lasts"] == "autoscaling stops until somebody clears the override"


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ({"action": "scale", "replicas": 3}, "the count stays at 3 until somebody clears the override"),
        ({"action": "stop"}, "web stays stopped until somebody starts it"),
        ({"action": "scale", "replicas": 3, "duration": "soon"}, "invalid duration: 'soon'"),
        ({"action": "stop", "duration": "1h"}, "a stop takes no duration"),
    ],
)
def test_a_preview_says_what_will_last_or_why_it_cannot(refusing, arguments, expected):
    refusing.substrate.boot("web", 2)
    assert expected in Assistant(refusing).text("preview_action", service="web", **arguments)


def test_no_reply_to_a_default_call_exceeds_8000_characters_at_200_services(tmp_path):
    names = [f"a-service-with-a-name-as-long-as-helm-makes-them-{number:03}" for number in range(200)]
    first, services = names[0], [a_service(name, replicas=3) for name in names[1:]]
    with closing(
        ApiSite(tmp_path, a_service(first, replicas=20), *services, settings={"FLEET_STORM_MIN": "999"})
    ) as world:
        world.configuration.declare(policy=a_policy(Tier.APPROVAL_REQUIRED))
        for name in names:
            world.substrate.boot(name, 20 if name == first else 3)
        world.look()
        assistant = Assistant(world)
        assert len(assistant.text("fleet_status")) <= 8000
        world.substrate.said[first, 0] = [f"{number} " + "the request has failed " * 20 for number in range(100)]
        for name in names[:60]:
            world.substrate.crash(name, 0)
        fire(world, *names[:100], summary="requests fail " * 70)
        for _ in range(3):
            world.clock.advance(60)
            world.look()
            world.plane.tick("service_faults")
            world.plane.tick("incidents")

        incident = assistant("list_incidents")["items"][0]["id"]
        calls = [(tool, {}) for tool in ("fleet_status", "list_incidents", "get_policy")]
        calls += [(tool, {"service": first}) for tool in ("explain_service", "service_logs", "service_versions")]
        calls += [
            ("list_records", {"topic": each}) for each in ("approvals", "decisions", "actions", "events", "watches")
        ]
        calls += [("get_incident", {"incident": incident}), ("get_record", {"topic": "decisions", "record": "D-1"})]
        calls += [("preview_action", {"action": "stop", "service": first})]
        calls += [("propose_action", {"action": "stop", "service": first, "reason": "why " * 100})]
        sizes = {
            f"{tool} {arguments}": len(text)
            for tool, arguments in calls
            for text in [assistant.text(tool, **arguments)]
            if json.loads(text)
        }
        assert max(sizes.values()) <= 8000, sizes
        assert len(assistant.text("explain_service", service="unknown")) <= 8000

        status = assistant("fleet_status")
        assert len(status["problems"]) + status["left_out"]["problems"] == 100
        assert assistant("service_logs", service=first)["replicas"][0]["lines"][-1].startswith("99 ")
        page = assistant("list_records", topic="events")
        older = assistant("list_records", topic="events", cursor=page["next"])
        assert len(page["items"]) < 20
        assert int(older["items"][0]["id"][2:]) == int(page["items"][-1]["id"][2:]) - 1

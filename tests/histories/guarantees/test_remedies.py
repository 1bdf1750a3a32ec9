"""A playbook's rollback takes back a whole application, and restores its snapshot only after one approval."""

import json

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.events.operations import Delivery
from tests.histories.guarantees.history import History
from tests.histories.guarantees.simulated.world import SimulatedWorld
from tests.histories.guarantees.test_examples import accept_data_without_copy, application
from tests.remedies import playbooks

pytestmark = pytest.mark.deep


def send_alert(world, service, status):
    labels = {"alertname": "HighErrorRate", "service": service, "severity": "critical"}
    body = json.dumps({"version": "4", "alerts": [{"status": status, "labels": labels}]}).encode()
    world.plane.events.take(local_admin(), Delivery(body=body))


@pytest.mark.parametrize("member", ["web", "queue"])
@pytest.mark.parametrize("snapshot", [False, True])
def test_the_rollback_for_an_alert_about_one_member_takes_back_all(member, snapshot):
    story = application((3, "release", "web", 0, "good"), snapshot=snapshot)
    with SimulatedWorld(story) as world:
        (world.folder / "playbooks.yml").write_text(playbooks(timeout="30m"))
        assert History(story, world.start()).play() == []

        def builds():
            return [run.build.number for name in ("web", "queue") for run in world.runs(name)]

        send_alert(world, member, "firing")
        world.wait(60)
        if snapshot or member == "queue":  # web may have migrated the data, and its release has not failed itself
            [approval] = world.get("/approvals")["items"]
            assert "restores the snapshot" in approval["reason"] if snapshot else approval["target"] == "web"
            assert builds() == ([2, 2] if snapshot else [2, 1])
            assert world.command("approvals", "grant", approval["id"])[0] == 0
        world.wait(400)
        send_alert(world, member, "resolved")
        world.wait(600)
        assert (builds(), world.get("/approvals?state=pending")["items"]) == ([1, 1], [])
        assert world.get("/events/E-1")["remediation_status"] == "succeeded"
        accept_data_without_copy(world, member)
        assert world.get("/incidents?state=open")["items"] == []
        rollbacks = world.get("/actions?kind=rollback_service")["items"]
        assert sum("snapshot" in each["params"] for each in rollbacks) == snapshot

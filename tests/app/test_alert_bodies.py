"""Unusual webhook bodies reach the right service and close the right alert."""

import json

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.events.operations import Delivery
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.ports.stores import Page
from tests.app.site import site as site  # noqa: PLC0414


@pytest.fixture
def send(site):
    """Send a body and return the open alerts."""
    site.declare(", match: [{service: web, cluster: prod}, {source: generic, subject: old}]")
    site.restart()

    def send(body, name=""):
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        site.plane.events.take(local_admin(), Delivery(body=data, content_type="application/json", name=name))
        return [stored.event for stored in site.plane.store.read(lambda tx: tx.events.list(Page())) if stored.open]

    return send


def heartbeat(status, url, number=4):
    return {"heartbeat": {"status": status}, "monitor": {"id": number, "name": "web", "url": url}}


@pytest.mark.parametrize("body", [{"name": "web", "status": "🔴 Down"}, json.dumps(heartbeat(0, "a"))])
def test_a_templated_kuma_body_is_parsed(send, body):
    [event] = send(body, "uptime-kuma")
    assert (event.source, event.severity, event.service) == ("uptime-kuma", "critical", "web")


def test_a_monitor_recovers_under_a_new_address(send):
    send(heartbeat(0, "old"))
    assert len(send(heartbeat(1, "other", number=5))) == 1
    assert send(heartbeat(1, "new")) == []


def test_generic_senders_do_not_close_each_others_alerts(send):
    send({"name": "old", "status": "down"})  # as 0.1.0 stored it
    assert send({"source": "x", "name": "old", "status": "up"}) == []
    send({"source": "x", "name": "old", "status": "down"})
    [event] = send({"source": "y", "name": "old", "status": "up"})
    assert (event.source, event.format, event.service) == ("x", "generic", "web")


@pytest.mark.parametrize(
    ("labels", "service"),
    [({"service": "web", "cluster": "test"}, None), ({"service": "web"}, "web"), ({"container.name": "web"}, "web")],
)
def test_alerts_are_matched_to_services_by_label(send, labels, service):
    text = "a\xa0b\u202fc\u3000👩\u200d🚒"
    [event] = send(
        {"version": "4", "alerts": [{"status": "firing", "labels": labels, "annotations": {"summary": text}}]}
    )
    assert (event.service, event.summary) == (service, text)


def test_two_status_fields_are_refused(send):
    with pytest.raises(Misconfigured, match="two status"):
        send(b'{"version": "4", "alerts": [{"status": "firing", "labels": {"a": "b"}, "status": "resolved"}]}')


def test_a_kuma_body_with_only_a_message_opens_and_closes_an_alert(send):
    [event] = send({"msg": "[web] [🔴 Down] connect refused"}, "uptime-kuma")
    assert (event.source, event.severity, event.service) == ("uptime-kuma", "critical", "web")
    assert send({"msg": "[web] [✅ Up] 200 - OK"}, "uptime-kuma") == []


def test_a_monitor_that_is_down_under_two_addresses_recovers_once(send):
    send(heartbeat(0, "old"))
    send(heartbeat(0, "still wrong"))
    assert send(heartbeat(1, "new")) == []


def test_a_monitor_without_a_service_recovers_under_a_new_address(send):
    def beat(status, url):
        return {"heartbeat": {"status": status}, "monitor": {"id": 9, "name": "billing", "url": url}}

    assert len(send(beat(0, "old"))) == 1
    assert send(beat(1, "new")) == []

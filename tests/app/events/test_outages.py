"""Alerts as evidence for a service that has no observer: one outage, one restart."""

import json

import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.events.operations import Delivery
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.ports.stores import Page
from tests.app.site import site

__all__ = ["site"]


@pytest.fixture(params=["1", "0"], ids=["reconciler", "playbooks only"])
def blind(site, request):
    site.environment["FLEET_RECONCILER"] = request.param
    site.substrate.boot("web", 2)
    site.restart(observers=[])
    site.began = rfc3339(site.clock.now())
    return site


def alert(site, name="WebDown", *, status="firing", **labels):
    return {"status": status, "startsAt": site.began, "labels": {"alertname": name, "service": "web", **labels}}


def send(site, *alerts):
    return site.plane.events.take(local_admin(), Delivery(body=json.dumps({"version": "4", "alerts": alerts}).encode()))


@pytest.mark.parametrize(
    ("name", "labels", "restarts"),
    [
        ("WebDown", {"severity": "warning"}, 0),
        ("WebDown", {"severity": "info"}, 0),
        ("WebDown", {}, 1),
        ("RedisMissingBackup", {"severity": "critical"}, 0),
        ("PostgresqlDeadLocks", {"severity": "critical"}, 0),
        ("ScaleDownStuck", {"severity": "critical"}, 0),
        ("PrometheusTargetMissing", {"severity": "critical"}, 1),
        ("LoadBalancerDown", {"severity": "critical"}, 1),
        ("StorageApiDown", {"severity": "error"}, 1),
        ("Wedged", {"severity": "critical", "fleetwarden_class": "down"}, 1),
        ("SalesDown", {"severity": "critical", "fleetwarden_class": "none"}, 0),
    ],
)
@pytest.mark.parametrize("blind", ["1"], indirect=True)
def test_which_alerts_are_evidence_of_an_outage(blind, name, labels, restarts):
    send(blind, alert(blind, name, **labels))
    blind.run()
    assert blind.calls() == ["restart"] * restarts


@pytest.mark.parametrize("blind", ["1"], indirect=True)
def test_a_generic_warning_counts_once_it_becomes_critical(blind):
    for severity, calls in (("warning", []), ("critical", ["restart"])):
        body = json.dumps({"service": "web", "status": "down", "severity": severity}).encode()
        blind.plane.events.take(local_admin(), Delivery(body=body))
        blind.run()
        assert blind.calls() == calls


def test_overlapping_and_repeated_alerts_are_one_outage(blind):
    names = ("WebDown", "ProbeFailed", "WebUnreachable")
    for status in ["firing"] * 8 + ["resolved"]:
        for name in names:
            send(blind, alert(blind, name, status=status, severity="critical"))
            blind.run(4, step=4)
    blind.run(320, step=20)
    assert (blind.calls(), blind.pending()) == (["restart"], [])
    assert "critical" not in blind.notifications("web")


def test_an_alert_that_outlasts_its_restart_is_escalated(blind):
    for _ in range(18):
        send(blind, alert(blind, severity="critical"))
        blind.run(20, step=10)
    assert [approval.request.source for approval in blind.pending()] == ["playbook"]


def test_a_start_in_milliseconds_names_the_same_outage(blind):
    starts = ("2026-01-01T00:00:00.123456789Z", "2026-01-01T00:00:00.123Z")
    assert [send(blind, alert(blind) | {"startsAt": start})["accepted"] for start in starts] == [1, 0]
    send(blind, alert(blind, status="resolved") | {"startsAt": starts[1]})
    assert not any(event.open for event in blind.plane.store.read(lambda tx: tx.events.list(Page())))


def test_one_bad_alert_does_not_lose_its_batch(blind):
    response = send(
        blind, alert(blind, "A", note="\ud83d cut, \U0001f600 whole, \\ud83d text"), None, alert(blind, "B")
    )
    assert (response["accepted"], response["skipped"]) == (2, ["alert 2 of the notification is not a JSON object"])
    stored = blind.plane.store.read(lambda tx: tx.events.get(1))
    assert stored.event.labels["note"] == "\ufffd cut, \U0001f600 whole, \\ud83d text"

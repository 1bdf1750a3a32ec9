"""No playbook ends a firing alert in silence."""

import pytest

from fleetwarden.adapters.files import yaml_tree
from fleetwarden.domain.events.model import EventClass, Phase, Severity
from fleetwarden.domain.playbooks.parser import read_playbooks_file
from fleetwarden.ports.stores import Page
from fleetwarden.testing import a_fleet, a_service
from tests.controllers.conftest import Bench
from tests.controllers.playbooks.test_runner import Ward
from tests.store.conftest import sqlite

__all__ = ["sqlite"]  # the fixture


@pytest.fixture
def ward(sqlite):
    bench = Bench(sqlite.open(), sqlite.clock)
    bench.files.declare(fleet=a_fleet(a_service("shop")))
    bench.substrate.boot("shop")
    bench.clock.advance(1)
    return Ward(bench)


def playbook(steps, selectors=""):
    text = f"playbooks: [{{name: mine, on: [alertmanager], {selectors} steps: [{steps}]}}]"
    return read_playbooks_file(yaml_tree.parse(text, "playbooks.yml"))


def reports(ward):
    """The severity and text of each notice about an alert, oldest first."""
    entries = ward.bench.store.read(lambda tx: tx.journal.list(Page(limit=500)))
    return [(each.severity, each.summary) for each in entries[::-1] if each.detail.get("notification") == "alert"]


def resolve(ward, **fields):
    ward.told(phase=Phase.RESOLVED, status="resolved", severity=Severity.INFO, **fields)


def wait(ward, seconds):
    ward.bench.clock.advance(seconds)
    ward.step()


def test_a_ready_service_is_not_restarted_and_its_alert_is_reported_with_its_severity(ward):
    steps = "decide, act, watch, notify: {text: it was restarted, when: ok}, escalate: {text: it did not help}"
    ward.entries = playbook(steps)
    seq = ward.told(class_=EventClass.NONE, summary="too many errors")
    ward.step()
    wait(ward, 600)
    assert ward.came_to(seq)[1:] == [
        ("decide", "service_is_ready"),
        ("escalate", "escalated for approval"),
        ("end", "escalated"),
    ]
    [(severity, text)] = reports(ward)
    assert (severity, ward.bench.calls()) == ("critical", 0)
    assert text.startswith("shop: too many errors: decide ended as service is ready")


def test_an_alert_that_outlasts_the_built_in_playbook_is_reported_once(ward):
    seq = ward.told()
    ward.step()
    wait(ward, 170)
    assert (ward.event(seq).remediation_status, reports(ward)) == ("recovered", [])
    wait(ward, 20)
    wait(ward, 3600)
    [(severity, text)] = reports(ward)
    assert severity == "critical"
    assert "the alert still fires, although the playbook service_down has ended as recovered" in text


def test_an_alert_that_outlasts_a_successful_restart_is_reported(ward):
    ward.bench.substrate.crash("shop", 0)
    seq = ward.told()
    ward.step()
    ward.bench.look()
    wait(ward, 200)
    assert (ward.event(seq).remediation_status, len(reports(ward))) == ("succeeded", 1)


def test_an_alert_that_resolves_soon_after_its_playbook_is_reported_to_nobody(ward):
    ward.told()
    ward.step()
    wait(ward, 100)
    resolve(ward)
    wait(ward, 600)
    assert reports(ward) == []


def test_a_failure_that_a_notify_step_reports_is_not_reported_again(ward):
    ward.entries = playbook("decide, act, notify: {text: no luck, when: failed}")
    ward.told()
    ward.step()
    wait(ward, 600)
    [(_, text)] = reports(ward)
    assert "no luck: decide ended as service is ready" in text

"""The messages to a quiet target about a playbook's rollback."""

import pytest
from msgspec.structs import replace

from fleetwarden.controllers.incidents.controller import IncidentController
from fleetwarden.controllers.incidents.recorder import FaultRecorder
from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.controllers.reconciler.controller import CADENCE
from fleetwarden.domain.events.model import EventClass
from fleetwarden.domain.incidents.situation import Delays
from fleetwarden.domain.messages.parser import Route
from tests.controllers.notifications.test_delivery import Notifier as Notifications
from tests.controllers.playbooks.test_remedies import ROLLBACK, sqlite, world

__all__ = ["sqlite", "world"]  # the fixtures


@pytest.fixture
def titles(world):
    """Returns a function that lets time pass, and lists the titles of the quiet target's messages so far."""
    bench = world.bench
    faults = FaultRecorder(
        bench.store,
        bench.files,
        statuses=bench.reconciler.statuses,
        seen=bench.observations.last,
        lease=lambda: bench.fence(CADENCE),
        captures=CaptureCollector({"": bench.substrate}),
        acting=frozenset({""}),
        delays=Delays(),
    )
    notifications = Notifications(bench.store, Route(to=("phone",)))
    targets = notifications.source.document.targets
    targets["phone"] = replace(targets["phone"], quiet=True)

    def after(seconds):
        for _ in range(seconds // 20):
            world.wait(20)
            faults.run()
            IncidentController(bench.store).run(None)
            notifications.step()
        return notifications.channel.of("phone")

    after(20)
    world.verified("1.1")
    return after


def test_a_recovery_is_reported_only_after_the_alert_has_resolved(world, titles):
    world.fire(ROLLBACK)
    assert (titles(400), world.versions()) == ([], {"1.0"})
    world.resolve()
    assert titles(60) == ["app is back up on 1.0, after 1.1 failed"]


def test_a_rollback_that_does_not_help_pages_and_reports_no_recovery(world, titles):
    world.fire(ROLLBACK)
    page, incident = titles(1200)
    assert page.endswith("Action needed")
    assert incident == "app has the alert Errors: 1.0 fails after the rollback from 1.1. Action needed"


def test_the_request_for_approval_does_not_only_say_that_the_service_is_up(world, titles):
    world.fire(ROLLBACK, class_=EventClass.PRESSURE)
    assert "app is up, but an alert fires. Go back to 1.0?" in titles(60)

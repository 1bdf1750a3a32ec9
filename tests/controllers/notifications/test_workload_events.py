"""Holds and invalid annotations become events on the workload, once each."""

from types import SimpleNamespace

import msgspec

from fleetwarden.controllers.notifications.workload_events import WorkloadEvents
from fleetwarden.domain.actions import Tier
from fleetwarden.testing import a_policy, a_service
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled
from tests.store.conftest import sqlite

__all__ = ["sqlite"]  # the fixture


def test_each_condition_is_recorded_once_until_its_event_would_expire(sqlite):
    bench, recorded = Bench(sqlite.open(), sqlite.clock), []
    typo = msgspec.structs.replace(a_service("typo", replicas=2), invalid_labels=("label autoscale is ignored: why",))
    services = scaled("full", max=2), scaled("blind"), scaled("asks"), scaled("fits"), typo
    for service in services:
        bench.substrate.boot(service.name, 2)
    world = Scaling(bench, *services, policy=a_policy(Tier.APPROVAL_REQUIRED))
    recorder = SimpleNamespace(record_event=lambda service, event: recorded.append((service.name, event)))
    events = WorkloadEvents(bench.store, bench.files, {"": recorder})
    for _ in range(4):
        for name, load in (("full", 90), ("asks", 50), ("fits", 20)):
            world.load(load, name)
        world.round()
        events.run()
    assert sorted((name, event.reason, event.is_warning) for name, event in recorded) == [
        ("asks", "ApprovalRequired", True),
        ("blind", "ScalingHeld", True),
        ("full", "ScalingHeld", True),
        ("typo", "InvalidAnnotation", True),
    ]
    messages = {name: event.message for name, event in recorded}
    assert messages["full"] == "at its maximum of 2; the load needs 9"
    assert messages["typo"] == "annotation fleetwarden/autoscale is ignored: why"
    bench.clock.advance(1800)
    events.run()
    assert [name for name, _ in recorded].count("typo") == 2

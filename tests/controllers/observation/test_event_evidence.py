"""Service state derived from alerts, and the precedence of observers over it."""

from typing import Any

import pytest

from fleetwarden.app import serializers
from fleetwarden.cli.render.approvals import changes
from fleetwarden.domain.actions import Kind, Tier
from fleetwarden.domain.events.model import EventClass, FleetEvent, Phase
from fleetwarden.domain.fleet import DesiredState, ObservedService, ServiceStatus
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.testing import a_fleet, a_policy, a_service
from tests.controllers.conftest import Bench
from tests.domain.events.test_correlation import an_event
from tests.store.conftest import Database, sqlite

__all__ = ["sqlite"]  # the fixture


@pytest.fixture
def unseen(sqlite: Database) -> Bench:
    """A fleet without observers, on a manual clock."""
    made = Bench(sqlite.open(), sqlite.clock)
    made.substrate.boot("web", 2)
    made.observations.observers = ()
    return made


def tell(bench: Bench, *events: FleetEvent) -> None:
    bench.store.transact("events", lambda tx: tx.events.put(events))


def firing(bench: Bench, ago_s: float = 0, **over: Any) -> FleetEvent:
    return an_event(starts_at=bench.clock.now() - int(ago_s * SECOND), **over)


def over(bench: Bench, begun: FleetEvent) -> FleetEvent:
    return an_event(Phase.RESOLVED, starts_at=begun.starts_at, ends_at=bench.clock.now(), fingerprint=begun.fingerprint)


def told(bench: Bench) -> ObservedService | None:
    return bench.observations.observe_one(bench.files.current().fleet.services["web"])


def status(bench: Bench) -> str | None:
    found = told(bench)
    return None if found is None else found.status.value


def test_a_firing_alert_is_down_and_its_end_is_up(unseen: Bench) -> None:
    assert status(unseen) is None
    down = firing(unseen)
    tell(unseen, down)
    assert status(unseen) == "down"
    unseen.clock.advance(1)
    tell(unseen, over(unseen, down))
    assert status(unseen) == "up"
    found = told(unseen)
    assert found is not None
    assert (found.source, found.total, found.existing) == ("events", 2, 0)


def test_one_alerts_end_leaves_the_other_firing_and_returns_are_counted(unseen: Bench) -> None:
    first, second = firing(unseen), firing(unseen, fingerprint="f2")
    tell(unseen, first, second)
    unseen.clock.advance(1)
    tell(unseen, over(unseen, first))
    assert status(unseen) == "down"
    unseen.clock.advance(1)
    tell(unseen, firing(unseen))
    found = told(unseen)
    assert found is not None
    assert found.detail == "2 alerts of it firing; it began again 1 time within 30 min"


def test_what_is_no_outage_and_what_is_about_nothing_says_nothing(unseen: Bench) -> None:
    tell(
        unseen,
        firing(unseen, class_=EventClass.PRESSURE),
        firing(unseen, fingerprint="f2", service=None),
        an_event(Phase.NOTE, fingerprint="f3", class_=EventClass.DOWN),
    )
    assert status(unseen) is None
    assert unseen.look().proposed == 0


def test_whoever_looks_outranks_an_alert_old_or_new(unseen: Bench) -> None:
    tell(unseen, firing(unseen, ago_s=1200))
    unseen.observations.observers = (unseen.substrate,)
    assert status(unseen) == "up"
    tell(unseen, firing(unseen, fingerprint="new"))
    assert status(unseen) == "up"
    unseen.settle_down()
    assert unseen.calls() == 0


def test_where_an_observer_is_blind_events_do_not_take_its_place(unseen: Bench) -> None:
    unseen.observations.observers = (unseen.substrate,)
    unseen.substrate.failing = "its engine does not answer"
    tell(unseen, firing(unseen))
    assert status(unseen) is None


def test_a_firing_alert_is_evidence_until_it_has_gone_five_hours_without_a_delivery(unseen: Bench) -> None:
    down = firing(unseen)
    tell(unseen, down)
    unseen.clock.advance(13 * 3600 - 0.5)
    assert status(unseen) == "down"
    unseen.clock.advance(1)
    assert status(unseen) is None
    tell(unseen, down)
    assert status(unseen) == "down"


def test_a_restart_that_is_granted_five_minutes_after_the_alert_runs(unseen: Bench) -> None:
    unseen.policy(a_policy(Tier.APPROVAL_REQUIRED))
    tell(unseen, firing(unseen))
    unseen.settle_down()
    [approval] = unseen.approvals()
    unseen.clock.advance(300)
    unseen.approval_service.grant(approval.seq, by="ada", reason="")
    unseen.settle_down()
    assert unseen.calls() == 1


def test_a_grant_says_that_it_cannot_run_without_an_observation(unseen: Bench) -> None:
    unseen.policy(a_policy(Tier.APPROVAL_REQUIRED))
    tell(unseen, firing(unseen))
    unseen.clock.advance(13 * 3600 - 10)
    unseen.settle_down()
    unseen.clock.advance(20)
    _, _, message = unseen.approval_service.grant(unseen.approvals()[0].seq, by="ada", reason="")
    assert message == "A-1 is granted; deferred: web cannot be observed now"


def test_the_approval_counts_the_declared_replicas(unseen: Bench) -> None:
    unseen.policy(a_policy(Tier.APPROVAL_REQUIRED))
    tell(unseen, firing(unseen))
    unseen.settle_down()
    [approval] = unseen.approvals()
    assert changes(serializers.approval(approval)) == "restart 2 replicas"


def test_one_firing_justifies_one_restart_and_a_new_firing_another(unseen: Bench) -> None:
    down = firing(unseen)
    tell(unseen, down)
    for _ in range(4):
        unseen.settle_down()
        unseen.clock.advance(1800)
        tell(unseen, down)
    assert (unseen.calls(), status(unseen)) == (1, "down")
    assert told(unseen).detail == "its alert still fires after the restart X-1"
    tell(unseen, over(unseen, down))
    unseen.clock.advance(1)
    tell(unseen, firing(unseen))
    unseen.settle_down()
    assert unseen.calls() == 2


def test_a_service_that_only_events_know_is_restarted_once_for_one_statement(unseen: Bench) -> None:
    down = firing(unseen)
    tell(unseen, down)
    unseen.settle_down()
    assert [record.request.kind for record in unseen.records()] == [Kind.RESTART]
    assert unseen.calls() == 1
    unseen.clock.advance(5)
    unseen.settle_down()
    assert unseen.calls() == 1  # what was said before the restart is no reason for another


def test_an_alert_stops_and_scales_nothing(unseen: Bench) -> None:
    unseen.files.declare(fleet=a_fleet(a_service("web", replicas=5, desired=DesiredState.STOPPED)))
    tell(unseen, firing(unseen))
    unseen.settle_down()
    unseen.files.declare(fleet=a_fleet(a_service("web", replicas=7)))
    down = firing(unseen, fingerprint="f2")
    unseen.clock.advance(13 * 3600)
    tell(unseen, down, over(unseen, down))
    assert status(unseen) == ServiceStatus.UP.value
    unseen.settle_down()
    assert unseen.records() == []

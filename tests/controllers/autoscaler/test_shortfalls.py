"""A lasting shortfall that a service's own limits cause is notified once."""

import pytest

from fleetwarden.controllers.notifications.records import StoredRecords, Surroundings
from fleetwarden.domain.fleet import DesiredState, Mode, ObservedService, ServiceStatus
from fleetwarden.domain.next_steps import Verb
from fleetwarden.ports.desired import OverrideDraft
from fleetwarden.wording.stories import condition
from tests.app.test_resolved_notices import alerts
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled
from tests.store.conftest import sqlite

__all__ = ["sqlite"]  # the fixture
SLOW_RATE = {"scaleUp": {"policies": [{"type": "Pods", "value": 1, "periodSeconds": 1800}]}}


@pytest.fixture
def bench(sqlite):
    made = Bench(sqlite.open(), sqlite.clock)
    made.substrate.boot("web", 2)
    return made


def after(world, minutes, load):
    for _ in range(minutes):
        world.load(load)
        world.round(60)
    return [notice for notice in world.bench.notices() if "too few replicas" in notice]


@pytest.mark.parametrize(
    ("fields", "cause"),
    [
        ({"max": 3}, "max limits it to 3; raise max"),
        ({"max": 30, "scale_up_step": 1, "cooldown_s": 900}, "its cooldown limits it to 3"),
        ({"max": 30, "scale_up_step": 1, "cooldown_s": 0}, "its step limits it to 9"),
        ({"max": 30, "scale_up_step": None, "scale_down_step": None, "behavior": SLOW_RATE}, "behavior.scaleUp limits"),
    ],
)
def test_each_limit_is_named_once_also_across_a_restart(bench, fields, cause):
    world = Scaling(bench, scaled(**fields))
    assert after(world, 4, 300) == []
    [notice] = after(world, 3, 300)
    assert f"for 5 minutes: the load needs 30, and {cause}" in notice
    world.restart()
    assert after(world, 7, 300) == [notice]


def test_a_shortfall_ends_soon_after_the_load_fits(bench):
    world = Scaling(bench, scaled(max=2))
    after(world, 7, 50)
    after(world, 2, 20)
    assert alerts(bench.store, "shortfall") == [("shortfall:web", False), ("shortfall:web", True)]


def test_a_dip_does_not_end_a_shortfall_but_a_recovery_does(bench):
    world = Scaling(bench, scaled(max=2))
    for minutes, load, notices in ((7, 50, 1), (1, 20, 1), (7, 50, 1), (7, 20, 1), (7, 50, 2)):
        assert len(after(world, minutes, load)) == notices
    assert alerts(bench.store, "shortfall") == [("shortfall:web", closed) for closed in (False, True, False)]


@pytest.mark.parametrize("fields", [{"mode": Mode.OBSERVE}, {"mode": Mode.DRY_RUN}, {"paused": True}, {"max": 9}])
def test_nothing_is_notified_if_no_limit_of_ours_is_the_cause(bench, fields):
    assert after(Scaling(bench, scaled(**{"max": 2} | fields)), 7, 50) == []


@pytest.mark.parametrize(("state", "notices"), [(None, 1), (DesiredState.STOPPED, 0)])
def test_an_override_below_the_need_is_reported_unless_it_stops_the_service(bench, state, notices):
    world = Scaling(bench, scaled(max=9))
    draft = OverrideDraft(service="web", replicas=2, state=state, reason="for a few minutes", by="ada")
    bench.store.transact("override", lambda tx: tx.service_overrides.put(draft))
    expected = "the load needs 8, and an override limits it to 2; run fleetwarden override clear web"
    assert [expected in notice for notice in after(world, 7, 80)] == [True] * notices


def test_an_all_clear_claims_no_state_for_a_service_that_is_gone(bench):
    last_seen = ObservedService(name="web", observed_at=0, source="", status=ServiceStatus.UP, ready=2, total=2)
    for service, state in ((scaled(), "web is up"), (None, "")):
        around = Surroundings({"web": service}.get, lambda _: last_seen)
        assert (
            bench.store.read(lambda tx, around=around: condition(*StoredRecords(tx, around).state_of("web"))) == state
        )


def test_the_warning_about_an_override_has_its_step_and_ends_with_that_override(bench):
    world = Scaling(bench, scaled(max=9))
    draft = OverrideDraft(service="web", replicas=2, state=None, reason="for a few minutes", by="ada")
    override = bench.store.transact("override", lambda tx: tx.service_overrides.put(draft))
    after(world, 7, 80)
    assert [each.verb for each in bench.store.read(lambda tx: tx.concerns.open())] == [Verb.CLEAR_OVERRIDE]
    bench.store.transact("clear", lambda tx: tx.service_overrides.end(override.seq, how="cleared", by="ada"))
    world.restart()
    after(world, 1, 800)  # the load is still too high, but for another cause
    assert alerts(bench.store, "shortfall") == [("shortfall:web", False), ("shortfall:web", True)]

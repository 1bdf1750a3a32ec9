"""Autoscaling alongside other writers, deploys, stops and starts."""

from collections.abc import Callable

import msgspec
import pytest

from fleetwarden.app.autoscaling.status import ScalingViews
from fleetwarden.controllers.admission.drift import DriftDetector
from fleetwarden.controllers.autoscaler.controller import CADENCE
from fleetwarden.controllers.state.intents import reject
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Fenced, StoreUnavailable
from fleetwarden.domain.fleet import DesiredState, ObservedService, ScalingError, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, JsonValue
from fleetwarden.domain.signals.model import NoSample, Pair, SampleFault
from fleetwarden.ports.autoscale_rows import AutoscaleRow
from fleetwarden.ports.stores import Page, Tx
from tests.controllers.autoscaler.test_scaling import override, timed
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled
from tests.store.conftest import sqlite

__all__ = ["sqlite", "timed"]  # the fixtures


def stored(bench: Bench) -> AutoscaleRow:
    return bench.store.read(lambda tx: tx.autoscale_rows.all())["web"]


def test_what_the_owner_of_a_count_does_to_it_pauses_nothing_and_pages_nobody(timed: Bench) -> None:
    world = Scaling(timed, scaled(controller_mode="external_hpa"))
    world.load(99)
    for count in (2, 3, 5, 4):
        timed.substrate.scaled("web", count, by="hpa")
        world.round()
    assert (world.code(), timed.notices()) == ("external", [])
    timed.substrate.crash("web", 0)
    timed.look()
    timed.clock.advance(1)
    timed.substrate.scaled("web", 6, by="hpa")  # between the decision and the call
    timed.act()
    assert [(record.request.kind, record.state) for record in timed.records()] == [(Kind.RESTART, "succeeded")]


@pytest.mark.parametrize("mode", ["native", "external_hpa"])
def test_a_new_version_is_deployed_whatever_the_count_is(timed: Bench, mode: str) -> None:
    timed.substrate.boot("web", 4, version="1")
    Scaling(timed, msgspec.structs.replace(scaled(controller_mode=mode), version="2"))
    timed.settle_down()
    assert list(timed.substrate.versions("web").values()) == ["2"] * 4


def test_demand_raises_a_service_that_is_declared_with_no_replicas(timed: Bench) -> None:
    world = Scaling(timed, msgspec.structs.replace(scaled("job", min=0), replicas=0))
    world.round()
    assert (world.count("job"), world.intents()) == (0, [])
    world.load(25, "job")
    world.round()
    assert world.count("job") == 3


def test_demand_raises_nothing_that_is_to_be_stopped(timed: Bench) -> None:
    job = msgspec.structs.replace(scaled("job", min=0), replicas=0)
    world = Scaling(timed, job)
    world.load(25, "job")
    world.tick()
    world.declare(msgspec.structs.replace(job, desired=DesiredState.STOPPED))
    world.round()
    assert (world.count("job"), world.states()) == (0, ["superseded"])


def test_a_count_that_an_override_changes_before_it_was_verified_pages_nobody(timed: Bench) -> None:
    world = Scaling(timed)
    world.load(45)
    world.round()
    override(timed, 3)
    for seconds in (1, 1, 700):
        timed.clock.advance(seconds)
        timed.look()
        timed.act()
    theirs, ours = world.intents()
    assert (world.count(), ours.convergence.overtaken_by) == (3, theirs.seq)
    assert not [notice for notice in timed.notices() if "did not reach that count" in notice]


def test_a_reason_that_could_not_be_stored_is_stored_by_the_next_tick(
    timed: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    world = Scaling(timed)
    world.load(5)
    world.tick()
    world.load(20)
    transact = timed.store.transact

    def failing(name: str, run: Callable[[Tx], object]) -> object:
        if name == "autoscale_rows":
            raise StoreUnavailable("the disk is full")
        return transact(name, run)

    with monkeypatch.context() as patched:
        patched.setattr(timed.store, "transact", failing)
        with pytest.raises(StoreUnavailable):
            world.tick()
    world.tick()
    assert (stored(timed).reason, stored(timed).count) == (world.code(), 0)


def test_a_plane_that_has_lost_the_lead_stores_no_samples_in_a_row(timed: Bench) -> None:
    world = Scaling(timed)
    world.load(5)
    world.tick()
    old = timed.fence(CADENCE)
    timed.clock.advance(60)
    assert timed.store.transact("lease", lambda tx: tx.leases.acquire(CADENCE, "0", "p2", 60 * SECOND))
    with pytest.raises(Fenced):
        world.autoscaler.run(old)
    assert stored(timed).count == 1


@pytest.mark.parametrize("mode", ["native", "external_keda"])
def test_another_plane_tells_how_many_samples_are_needed_and_whether_anything_follows(timed: Bench, mode: str) -> None:
    service = scaled(controller_mode=mode)
    world = Scaling(timed, service)
    world.load(5)
    world.tick()
    item: dict[str, JsonValue] = {"reason_code": "as_declared"}
    ScalingViews(on=True).add(item, service, {"web": stored(timed)}, None)
    told = item["scaling"]
    assert (told["samples"], told["needed"], told["observe_only"]) == (1, 3, mode != "native")


def test_a_dead_source_shows_in_health_while_another_one_goes_on_scaling(
    timed: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    timed.substrate.boot("api", 2)
    world = Scaling(timed, scaled(), scaled("api"))
    dead = NoSample(service="api", signal="q", fault=SampleFault.SOURCE_FAILED, reason="it is down", source="main")
    others = world.signals.signal_values
    monkeypatch.setattr(
        world.signals, "signal_values", lambda *asked: {**others(*asked), Pair(service="api", signal="q"): dead}
    )
    for load in (20, 45):
        world.load(load)
        world.round()
    assert (world.count(), timed.supervision.evidence().autoscaling_ready) == (5, False)


def test_a_manifest_that_keeps_resetting_the_count_is_one_page_that_says_what_to_remove(timed: Bench) -> None:
    world = Scaling(timed, scaled(cooldown_s=0))
    for _ in range(6):
        for _ in range(4):
            world.load(30)
            world.round()
        assert world.count() == 3
        timed.substrate.scaled("web", 1, by="argocd")
    notices = timed.store.read(lambda tx: tx.journal.list(Page(kind="notice", limit=50)))
    page, warning = (each for each in notices if "change" in each.detail)
    assert (warning.severity, page.severity) == ("warning", "critical")
    assert "remove replicas from its manifest" in page.summary


@pytest.mark.parametrize("error", [None, ScalingError(field="maxReplicas", reason="unknown key", line=1)])
def test_a_count_that_the_autoscaler_has_overruled_does_not_return_without_the_block(timed: Bench, error) -> None:
    adopted = msgspec.structs.replace(scaled(cooldown_s=0), replicas_unmanaged=True)
    world = Scaling(timed, adopted)
    for by_hand in (None, None, 1, None, None):
        if by_hand:
            timed.substrate.scaled("web", by_hand, by="kubectl")
        world.load(40)
        world.round()
    assert (world.count(), len(timed.store.read(lambda tx: tx.foreign.active()))) == (4, 1)
    world.declare(msgspec.structs.replace(adopted, scaling=None, scaling_error=error))
    world.round()
    world.round()
    assert world.count() == 4


def test_the_count_of_a_recreated_autoscaled_workload_is_no_drift(timed: Bench) -> None:
    world = Scaling(timed)
    world.round()
    timed.clock.advance(60)
    now, files = timed.clock.now(), timed.files.current()
    seen = ObservedService(name="web", observed_at=now, source="", status=ServiceStatus.UP, total=1, created_at=now - 1)
    detector = DriftDetector(timed.store, hold_s=600)
    timed.store.transact("judge", lambda tx: detector.judge(tx, files, {"web": seen}))
    assert timed.store.read(lambda tx: (list(tx.foreign.active()), tx.baselines.of("web").replicas)) == ([], 1)


def test_status_names_why_the_count_that_the_autoscaler_asked_for_was_rejected(timed):
    world = Scaling(timed, service := scaled())
    world.load(45)
    world.tick()
    [accepted] = world.intents()
    row = timed.store.transact("reject", lambda tx: reject(tx, accepted, "replicas cannot share its port"))
    item = {"reason_code": "follows_load"}
    ScalingViews(on=True).add(item, service, {"web": stored(timed)}, row)
    assert item["reason"] == "I-1 was rejected: replicas cannot share its port"

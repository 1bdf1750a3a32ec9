"""A pending scale approval whose evidence is gone is withdrawn, cannot be granted, and is not requested repeatedly."""

from itertools import pairwise
from typing import Any

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.app.plugins.substrates import BUILT_IN
from fleetwarden.domain.actions import Source, Tier
from fleetwarden.domain.errors import Conflict
from fleetwarden.domain.fleet import DesiredState, Mode
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.registry.parser import read_fleet
from fleetwarden.ports.stores import Page
from fleetwarden.testing import a_policy, a_service
from tests.controllers.conftest import Bench
from tests.controllers.scaling import Scaling, scaled
from tests.store.conftest import Database, sqlite

__all__ = ["sqlite"]  # the fixture
ASKING = a_policy(Tier.APPROVAL_REQUIRED)


@pytest.fixture
def timed(sqlite: Database) -> Bench:
    """SQLite only, where the test controls the clock."""
    made = Bench(sqlite.open(), sqlite.clock)
    made.substrate.boot("web", 4)
    return made


def asked(bench: Bench, **over: Any) -> Scaling:
    """Four replicas, and a pending approval to scale to one."""
    world = Scaling(bench, scaled(scale_down_stabilization_samples=1, **over), policy=ASKING)
    world.load(3)
    world.round()
    assert (world.states(), world.intents()[0].intent.desired_replicas) == (["proposed"], 1)
    return world


def withdrawals(bench: Bench) -> list[str]:
    rows = bench.store.read(lambda tx: tx.journal.list(Page(kind="approval", limit=100)))
    return [row.summary for row in rows if "withdrew" in row.summary]


def statuses(bench: Bench) -> list[ApprovalState]:
    """The states of the autoscaler's approvals, oldest first."""
    return [approval.status for approval in reversed(bench.approvals()) if approval.request.source == Source.AUTOSCALER]


def test_a_want_that_is_gone_for_a_while_withdraws_its_question_once(timed: Bench) -> None:
    world = asked(timed)
    world.load(40)  # the load fits four
    world.round(60)
    world.restart()  # the time goes on over a restart
    world.round(60)
    world.round(60)
    assert world.states() == ["proposed"]
    world.round(60)
    world.round(60)
    assert (world.states(), statuses(timed)) == (["superseded"], [ApprovalState.SUPERSEDED])
    assert "no longer recommended for 180 s" in world.intents()[0].note
    assert len(withdrawals(timed)) == 1
    assert (world.count(), timed.calls()) == (4, 0)


def test_one_noisy_tick_neither_closes_nor_asks_again(timed: Bench) -> None:
    world = asked(timed)
    for _ in range(6):
        world.load(40)
        world.round(60)
        world.load(3)
        world.round(60)
    assert (world.states(), statuses(timed)) == (["proposed"], [ApprovalState.PENDING])
    assert withdrawals(timed) == []


def test_without_evidence_a_question_ends_when_its_time_is_over(timed: Bench) -> None:
    world = asked(timed)
    for _ in range(9):
        world.load(3, age_s=100_000)
        world.round(60)
    assert world.states() == ["proposed"]
    for _ in range(2):
        world.round(60)
    assert world.states() == ["superseded"]
    assert "skip_metrics" in world.intents()[0].note


def test_a_late_yes_is_refused_while_load_says_otherwise_and_taken_when_it_asks_again(timed: Bench) -> None:
    world = asked(timed)
    [approval] = timed.approvals()
    world.load(40)
    world.round(60)
    with pytest.raises(Conflict, match=r"deadband|at_target") as told:
        timed.approval_service.grant(approval.seq, by="ann", reason="fine")
    assert told.value.code == "evidence_gone"
    assert timed.approvals()[0].votes == ()
    world.load(3)
    world.round(60)
    timed.approval_service.grant(approval.seq, by="ann", reason="fine")
    timed.settle_down(3)
    assert (world.count(), statuses(timed)) == (1, [ApprovalState.CLOSED])


def test_a_yes_is_refused_where_no_tick_has_looked_for_long(timed: Bench) -> None:
    world = asked(timed)
    timed.clock.advance(601)
    with pytest.raises(Conflict, match="no tick has recommended it since"):
        timed.approval_service.grant(timed.approvals()[0].seq, by="ann", reason="fine")
    assert world.states() == ["proposed"]


def test_what_was_granted_is_not_carried_out_once_its_evidence_is_gone(timed: Bench) -> None:
    world = asked(timed)
    timed.store.transact("freeze", lambda tx: tx.freezes.add(owner="ann", reason="lunch"))
    timed.approval_service.grant(timed.approvals()[0].seq, by="ann", reason="fine")
    timed.look()
    world.load(40)
    world.tick(30)
    timed.store.transact("thaw", lambda tx: [tx.freezes.lift(entry.seq, "ann") for entry in tx.freezes.active()])
    timed.settle_down()
    assert (world.count(), timed.calls()) == (4, 0)
    for _ in range(4):
        world.round(60)
    assert (world.states(), statuses(timed)) == (["superseded"], [ApprovalState.SUPERSEDED])
    assert (world.count(), timed.calls()) == (4, 0)


CLOSED = {
    "stopped": (scaled(desired=DesiredState.STOPPED), "desired state is stopped"),
    "observe": (scaled(mode=Mode.OBSERVE), "observe"),
    "paused": (scaled(paused=True), "paused"),
    "external": (scaled(controller_mode="external_hpa"), "external_hpa"),
    "no block": (a_service("web", replicas=4), "scaling block"),
    "gone": (a_service("other"), "registry"),
}


@pytest.mark.parametrize("case", CLOSED)
def test_where_nothing_follows_load_any_more_the_question_ends_at_once(timed: Bench, case: str) -> None:
    world = asked(timed)
    service, why = CLOSED[case]
    world.declare(service, policy=ASKING)
    world.tick()
    assert (world.states(), statuses(timed)) == (["superseded"], [ApprovalState.SUPERSEDED])
    assert why in world.intents()[0].note
    assert len(withdrawals(timed)) == 1


def test_a_signal_that_swings_without_cooldown_replaces_a_question_once_per_floor(timed: Bench) -> None:
    world = asked(timed, cooldown_s=0)
    for number in range(40):  # 20 minutes
        world.load(3 if number % 2 else 55)
        world.round(30)
    made = [approval.created_at for approval in reversed(timed.approvals())]
    assert 3 <= len(made) <= 6
    gaps = [later - earlier for earlier, later in pairwise(made[1:])]
    assert min(gaps) >= 300_000_000
    assert len(timed.decisions()) == len(made)


def test_a_yes_takes_no_more_away_than_load_allows_by_now(timed: Bench) -> None:
    world = asked(timed)
    [approval] = timed.approvals()
    world.load(25)  # three would do, one would not
    world.round(60)
    with pytest.raises(Conflict, match="needs 3, not 1") as told:
        timed.approval_service.grant(approval.seq, by="ann", reason="fine")
    assert told.value.code == "evidence_gone"
    for _ in range(3):
        world.round(60)
    assert (world.states(), statuses(timed)) == (["proposed"], [ApprovalState.PENDING])  # it is asked in its time
    world.round(75)
    assert world.states() == ["superseded", "proposed"]
    timed.approval_service.grant(timed.approvals()[0].seq, by="ann", reason="fine")
    timed.settle_down(3)
    assert (world.count(), statuses(timed)[0]) == (3, ApprovalState.SUPERSEDED)


def test_one_that_waits_for_its_window_is_not_let_go_on_a_want_that_is_gone(timed: Bench) -> None:
    minute = timed.clock.now() // (60 * SECOND) + 2
    opens, ends = (f"{entry // 60 % 24:02d}:{entry % 60:02d}" for entry in (minute, minute + 120))
    unit = f"{{maintenance: {{window: {{hours: '{opens}-{ends}', zone: UTC}}, outside: queue}}}}"
    block = "{min: 1, max: 9, signal: q, target: 10, scale_up_step: 9, cooldown_s: 0}"
    text = f"version: 1\nservices: [{{name: web, replicas: 4, scaling: {block}, unit: {unit}}}]"
    world = Scaling(timed)
    timed.files.declare(
        fleet=read_fleet(parse(text, "fleet.yml"), None, "/srv/fleet", "sha256:0", parsers=BUILT_IN), policy=a_policy()
    )
    world.load(60)
    world.tick(5)
    assert world.states() == ["proposed"]
    world.load(40)
    for _ in range(7):
        world.round(20)
    assert timed.clock.now() > minute * 60 * SECOND  # it is open by now
    assert world.states() == ["proposed"]
    world.load(60)
    world.round(20)
    world.round(20)
    assert (world.states(), world.count()) == (["executed"], 6)

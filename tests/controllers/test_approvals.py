"""Approvals: each covers one exact request, and everything is rechecked before it is executed."""

import threading

import msgspec
import pytest

from fleetwarden.controllers.approvals import VoteResult
from fleetwarden.domain.actions import Source, Tier, Verdict
from fleetwarden.domain.errors import Conflict, Refused
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.testing import a_fleet, a_policy, a_request, a_service
from tests.controllers.conftest import Bench

ASK = Tier.APPROVAL_REQUIRED


@pytest.fixture
def asked(bench: Bench) -> Bench:
    """`web#1` is dead, and its restart is pending approval."""
    bench.policy(a_policy(ASK))
    bench.substrate.crash("web", 1)
    bench.look()
    return bench


def the(bench: Bench) -> int:
    """The newest approval."""
    return bench.approvals()[0].seq


def grant(bench: Bench, seq: int | None = None, by: str = "ada") -> VoteResult:
    return bench.approval_service.grant(the(bench) if seq is None else seq, by=by, reason="go")[0]


def test_however_often_it_looks_one_question_is_asked_and_one_decision_written(asked: Bench) -> None:
    asked.settle_down(6)
    [approval] = asked.approvals()
    assert approval.status is ApprovalState.PENDING
    assert approval.waives == ("tier",)
    assert len(asked.decisions()) == 1
    assert asked.records() == []


def test_a_grant_restarts_exactly_once_and_closes_the_approval_with_the_outcome(asked: Bench) -> None:
    assert grant(asked) is VoteResult.GRANTED
    asked.settle_down(6)
    [record] = asked.records()
    assert record.state is OutboxState.SUCCEEDED
    assert asked.calls() == 1
    [approval] = asked.approvals()
    assert (approval.status, record.approval_seq) == (ApprovalState.CLOSED, approval.seq)
    assert [vote.by for vote in approval.votes] == ["ada"]


def test_a_second_grant_is_refused_and_runs_nothing(asked: Bench) -> None:
    grant(asked)
    for by in ("ada", "bob"):
        with pytest.raises(Conflict):
            grant(asked, by=by)
    asked.settle_down()
    with pytest.raises(Conflict, match="closed"):
        grant(asked, by="bob")
    assert asked.calls() == 1


def test_a_rejected_request_never_runs_and_is_asked_about_anew(asked: Bench) -> None:
    asked.approval_service.reject(the(asked), by="ada", reason="not now")
    with pytest.raises(Conflict, match="rejected"):
        grant(asked)
    asked.settle_down()
    assert asked.calls() == 0
    assert [approval.status for approval in asked.approvals()] == [ApprovalState.PENDING, ApprovalState.REJECTED]


def test_a_grant_that_has_not_begun_can_be_taken_back(asked: Bench) -> None:
    grant(asked)
    asked.look()
    asked.worker.run()
    assert asked.records()[0].state is OutboxState.PREPARED
    asked.approval_service.reject(the(asked), by="bob", reason="wait")
    asked.act()
    assert asked.records()[0].state is OutboxState.ABANDONED
    assert asked.calls() == 0


def test_an_approval_whose_action_runs_can_be_neither_rejected_nor_expired(asked: Bench) -> None:
    seen: list[str] = []

    class During:
        def __getattr__(self, name: str) -> object:
            return getattr(asked.substrate, name)

        def actuate(self, call):
            with pytest.raises(Conflict, match="can no longer be rejected"):
                asked.approval_service.reject(the(asked), by="bob", reason="stop")
            seen.append(asked.approvals()[0].status.value)
            return asked.substrate.actuate(call)

    asked.build(During())  # type: ignore[arg-type]
    grant(asked)
    asked.settle_down()
    assert seen == ["granted"]
    assert asked.approvals()[0].status is ApprovalState.CLOSED


def test_an_unanswered_question_expires_and_a_late_grant_is_refused(bench: Bench, database) -> None:
    bench.policy(a_policy(ASK, approval_expires_s=1))
    bench.substrate.crash("web", 1)
    bench.look()
    if database.dialect == "sqlite":
        bench.clock.advance(2)
    else:
        threading.Event().wait(1.1)
    with pytest.raises(Conflict, match="expired"):
        grant(bench)
    assert bench.approval_service.expire_due() == 1
    assert bench.approvals()[0].status is ApprovalState.EXPIRED
    assert bench.calls() == 0


def test_a_grant_that_policy_forbids_by_now_is_refused_and_says_so(asked: Bench) -> None:
    asked.policy(a_policy(Tier.FORBIDDEN))
    voiced, approval, why = asked.approval_service.grant(the(asked), by="ada", reason="go")
    assert voiced is VoteResult.VOIDED
    assert "forbidden" in why
    assert approval.status is ApprovalState.VOIDED
    asked.settle_down()
    assert asked.calls() == 0


def test_policy_that_forbids_after_the_grant_voids_it_before_the_call(asked: Bench) -> None:
    grant(asked)
    asked.look()
    asked.worker.run()
    asked.policy(a_policy(Tier.FORBIDDEN))
    asked.act()
    assert asked.records()[0].state is OutboxState.ABANDONED
    assert asked.approvals()[0].status is ApprovalState.VOIDED
    assert asked.calls() == 0


def test_a_grant_for_a_service_that_is_healthy_by_now_is_refused_and_says_so(asked: Bench) -> None:
    asked.substrate.revive("web", 1)
    voiced, _, why = asked.approval_service.grant(the(asked), by="ada", reason="go")
    assert (voiced, why) == (VoteResult.VOIDED, "web#1 is up now")
    asked.settle_down()
    assert asked.calls() == 0


def test_a_service_that_recovers_between_grant_and_call_is_left_alone(asked: Bench) -> None:
    grant(asked)
    asked.look()
    asked.worker.run()
    asked.substrate.revive("web", 1)
    asked.act()
    assert asked.approvals()[0].status is ApprovalState.VOIDED
    assert asked.calls() == 0


def test_nobody_approves_what_they_asked_for_themselves(bench: Bench) -> None:
    bench.policy(a_policy(ASK))
    service = bench.files.current().fleet.services["web"]
    at = bench.store.read(lambda tx: tx.now())
    own = a_request(service, key="mine", observed_at=at, source=Source.OPERATOR, requested_by="ada")
    bench.gate.admit([own], fence=None)
    with pytest.raises(Refused, match="cannot approve it"):
        grant(bench, by="ada")
    bench.policy(a_policy(ASK, allow_self_approval=True))
    assert grant(bench, by="ada") is VoteResult.GRANTED


def test_a_persons_different_request_supersedes_the_pending_one_visibly(asked: Bench) -> None:
    service = asked.files.current().fleet.services["web"]
    at = asked.store.read(lambda tx: tx.now())
    other = a_request(service, params={}, key="all", observed_at=at, source=Source.OPERATOR, requested_by="ada")
    asked.gate.admit([other], fence=None)
    new, old = asked.approvals()
    assert (old.status, new.status) == (ApprovalState.SUPERSEDED, ApprovalState.PENDING)
    assert "replaced" in old.note
    with pytest.raises(Conflict, match="superseded"):
        grant(asked, old.seq)


def test_a_grant_names_one_declaration_and_does_not_carry_over_to_another(bench: Bench) -> None:
    first = a_service("web", process=True, replicas=1)
    bench.substrate.substrate = "process"
    bench.substrate.substrates = frozenset({"process"})
    bench.files.declare(fleet=a_fleet(first), policy=a_policy(ASK))
    bench.substrate.crash("web", 1)
    bench.look()
    assert first.process is not None
    changed = msgspec.structs.replace(first, spec=msgspec.structs.replace(first.process, command=("/srv/other",)))
    bench.files.declare(fleet=a_fleet(changed))
    voiced, _, why = bench.approval_service.grant(the(bench), by="ada", reason="go")
    assert (voiced, why) == (VoteResult.VOIDED, "web has a changed declaration")


def test_a_freeze_makes_a_grant_wait_and_a_thaw_lets_it_go_on(asked: Bench, database) -> None:
    frozen = asked.store.transact("freeze", lambda tx: tx.freezes.add(owner="ada", reason="lunch"))
    assert grant(asked) is VoteResult.GRANTED
    asked.settle_down()
    assert asked.calls() == 0
    assert asked.approvals()[0].status is ApprovalState.GRANTED
    asked.store.transact("thaw", lambda tx: tx.freezes.lift(frozen.seq, "ada"))
    if database.dialect == "sqlite":
        asked.clock.advance(10)
        asked.settle_down()
        assert asked.calls() == 1


def test_a_blast_radius_that_is_reached_during_the_wait_is_shown_and_needs_no_second_grant(bench: Bench) -> None:
    bench.policy(_asking(blast=1))
    bench.files.declare(fleet=a_fleet(a_service("web", replicas=2), a_service("api")))
    bench.substrate.boot("api", 1)
    bench.substrate.crash("web", 1)
    bench.substrate.crash("api", 0)
    bench.look()
    by_target = {approval.request.target: approval.seq for approval in bench.approvals()}
    rule = {"kind": "*", "target": "web", "tier": "auto"}
    bench.store.transact("rule", lambda tx: tx.overrides.put("web", rule, active=True, by="ada"))
    bench.settle_down()
    [waiting] = [each for each in bench.approvals() if each.seq == by_target["api"]]
    assert ("now also exceeds the blast radius" in waiting.reason, set(waiting.waives)) == (True, {"tier", "blast"})
    assert bench.calls() == 1
    grant(bench, waiting.seq)
    bench.settle_down()
    assert (bench.calls(), len(bench.approvals())) == (2, 2)


def test_a_grant_counts_in_the_budget_when_it_is_carried_out(bench: Bench) -> None:
    bench.backoff(0)
    bench.policy(_asking(rate=1))
    bench.substrate.crash("web", 1)
    bench.look()
    grant(bench)
    bench.settle_down()
    bench.substrate.crash("web", 1)
    bench.settle_down()
    assert bench.calls() == 1
    assert (bench.decisions()[0].verdict, bench.decisions()[0].code) == (Verdict.DENY, "rate")


def test_a_policy_that_allows_it_by_now_withdraws_the_question(asked: Bench) -> None:
    asked.policy(a_policy(Tier.AUTO))
    asked.settle_down()
    assert asked.approvals()[0].status is ApprovalState.SUPERSEDED
    assert asked.calls() == 1


def test_a_policy_that_asks_by_now_stops_what_was_allowed_before(bench: Bench) -> None:
    bench.substrate.crash("web", 1)
    bench.look()
    bench.policy(a_policy(ASK))
    bench.act()
    assert bench.calls() == 0
    bench.settle_down()
    assert bench.approvals()[0].status is ApprovalState.PENDING


def _asking(*, rate: int = 1000, blast: int = 1000):
    return a_policy(ASK, rate=(rate, 3600), blast=(blast, 3600))

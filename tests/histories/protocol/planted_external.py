"""Planted faults for external actions."""

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar

import msgspec
import sqlalchemy as sa

from fleetwarden.controllers.admission.preconditions import Stage as CheckStage
from fleetwarden.controllers.execution.settlement import end_record
from fleetwarden.controllers.external import claims
from fleetwarden.controllers.external.claims import ClaimService, ExternalAction
from fleetwarden.domain.actions import LeaseFence, OutboxRecord, Tier
from fleetwarden.domain.errors import Conflict
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.policy.external import ExternalLimits, ExternalState, Stage, stage_of
from fleetwarden.ports.stores import Tx
from fleetwarden.store import schema
from fleetwarden.store.repositories.actions.outbox import StoredOutbox
from fleetwarden.store.sql.statements import Statement, param
from tests.histories.protocol.planted import ALLOWED, Planted, ignore

if TYPE_CHECKING:
    from tests.histories.protocol.history import History

__all__ = ["OUTSIDE"]


_OVER = Statement(
    sa.update(schema.outbox)
    .values(state=param("state", str))
    .where(schema.outbox.c.seq == param("of"))
    .returning(schema.outbox.c.seq)
)


class OnExternalSystems(Planted):
    """Enables external systems under a permissive policy."""

    bias: ClassVar[Mapping[str, Any]] = {
        "outsiders": True,
        "tier": Tier.AUTO,
        "rate": (9, 30),
        "blast": (9, 30),
        "world": 0.2,
        "people": 0.0,
        "people_share": 0.0,
        "crash": 0.0,
        "store_fault": 0.0,
        "rough_steps": 400,
    }


class ClaimedTwice(OnExternalSystems):
    name = "whoever claims what is claimed is told to go ahead, too"

    def into(self, history: History) -> None:
        take_up = ClaimService.take_up

        def again(self: ClaimService, context: Any, action: ExternalAction, **how: Any) -> Any:
            return action.record or take_up(self, context, action, **how)

        self.replace(ClaimService, "take_up", again)


class UnknownIsHandedOut(OnExternalSystems):
    name = "a claim that nobody ever answered is handed out anew"

    def into(self, history: History) -> None:
        take_up = ClaimService.take_up

        def anew(self: ClaimService, context: Any, action: ExternalAction, **how: Any) -> Any:
            if action.record is not None and action.record.state is OutboxState.RECOVERY_PENDING:
                return action.record
            return take_up(self, context, action, **how)

        self.replace(ClaimService, "take_up", anew)


class NoPolicyAtTheClaim(OnExternalSystems):
    name = "policy is not asked again at a claim"
    bias: ClassVar[Mapping[str, Any]] = {**OnExternalSystems.bias, "people": 0.1, "people_share": 0.3}

    def into(self, history: History) -> None:
        self.policy_by(CheckStage.CLAIM, lambda *_: ALLOWED)


class ExpiredIsClaimed(OnExternalSystems):
    name = "what was allowed may be claimed at any later time"

    def into(self, history: History) -> None:
        def patient(decision: Any, approval: Any, record: Any, now: Any, limits: ExternalLimits) -> Stage:
            longer = msgspec.structs.replace(limits, start_us=100 * limits.start_us)
            return stage_of(decision, approval, record, now, longer)

        self.replace(claims, "stage_of", patient)


class ClaimedWithoutApproval(OnExternalSystems):
    name = "what waits for a person may be claimed (stage and store)"
    bias: ClassVar[Mapping[str, Any]] = {**OnExternalSystems.bias, "tier": Tier.APPROVAL_REQUIRED}

    def into(self, history: History) -> None:
        def eager(decision: Any, approval: Any, *rest: Any) -> Stage:
            stage = stage_of(decision, approval, *rest)
            if stage.state is not ExternalState.WAITING or approval.status is not ApprovalState.PENDING:
                return stage
            return Stage(state=ExternalState.AUTHORISED, reason="somebody will say yes", until=stage.until)

        self.replace(claims, "stage_of", eager)
        self.replace(StoredOutbox, "_refuse_unless_granted", ignore)


class UnreportedIsFailed(OnExternalSystems):
    name = "a claim without a result in time is written as failed"

    def into(self, history: History) -> None:
        def failed(tx: Tx, record: OutboxRecord, _: OutboxState, outcome: Any, **more: Any) -> OutboxRecord:
            told = msgspec.structs.replace(outcome, unknown_outcome=False)
            return end_record(tx, record, OutboxState.FAILED, told, **more)

        mark = claims._mark

        def gone(tx: Tx, seq: int, fence: LeaseFence | None) -> int:
            self.replace(claims, "end_record", failed)
            try:
                return mark(tx, seq, fence)
            finally:
                self._patches.pop().stop()

        self.replace(claims, "_mark", gone)


class LastResultWins(OnExternalSystems):
    name = "how an action ended may be told once more, and otherwise"
    bias: ClassVar[Mapping[str, Any]] = {**OnExternalSystems.bias, "rough_steps": 500}

    def into(self, history: History) -> None:
        report = ClaimService.report

        def once_more(claims_service: ClaimService, decision_seq: int, *, by: str, outcome: Any) -> ExternalAction:
            try:
                return report(claims_service, decision_seq, by=by, outcome=outcome)
            except Conflict as error:
                if error.code != "already_reported":
                    raise

            def over(tx: Tx) -> ExternalAction:
                known = claims.read_external(tx, decision_seq, claims_service.limits)
                assert known.record is not None
                assert isinstance(tx.outbox, StoredOutbox)
                tx.outbox._session.change(_OVER, state="succeeded" if outcome.ok else "failed", of=known.record.seq)
                return claims.read_external(tx, decision_seq, claims_service.limits)

            return claims_service._store.transact("report", over)

        self.replace(ClaimService, "report", once_more)


OUTSIDE: Sequence[Callable[[], Planted]] = (
    ClaimedTwice,
    UnknownIsHandedOut,
    NoPolicyAtTheClaim,
    ExpiredIsClaimed,
    ClaimedWithoutApproval,
    UnreportedIsFailed,
    LastResultWins,
)

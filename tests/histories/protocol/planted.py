"""Planted faults: each disables a safeguard of the action protocol, and the auditor must catch it.

A fault replaces a function or alters a transaction's view; the product has no hooks for it. Where two safeguards cover
one hazard, both are disabled. `bias` only makes the conditions that the fault needs likelier.
"""

import dataclasses
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, ClassVar
from unittest.mock import patch

import msgspec

from fleetwarden.controllers import approvals
from fleetwarden.controllers.admission import gate, preconditions
from fleetwarden.controllers.admission.context import PolicyContext, PolicyInputs
from fleetwarden.controllers.admission.preconditions import Stage
from fleetwarden.controllers.execution import executor, recovery, settlement
from fleetwarden.controllers.observation.collector import Observation, ObservationCollector
from fleetwarden.controllers.reconciler import backoff
from fleetwarden.domain.actions import LeaseFence, OutboxRecord, Outcome, Tier, Verdict
from fleetwarden.domain.errors import NotCalled
from fleetwarden.domain.fleet import Mode
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.domain.policy.budgets import Use
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.reconciliation import recovery as evidence
from fleetwarden.domain.reconciliation.planner import PlannedAction, converge
from fleetwarden.domain.reconciliation.recovery import Judgement
from fleetwarden.ports.actuation import ActuationCall
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Tx
from fleetwarden.store.repositories.actions.approvals import StoredApprovals
from fleetwarden.store.repositories.actions.outbox import StoredOutbox
from tests.histories.protocol.features import NO_WEATHER
from tests.histories.protocol.plan import Plan, SubstrateTraits
from tests.histories.protocol.plane import SimPlane, SimStore

if TYPE_CHECKING:
    from tests.histories.protocol.history import History

__all__ = ["FAULTS", "Planted", "Through"]

FAR = 1 << 60
COMMIT_1 = Stage.START | Stage.START_INTENT
EVERY_STAGE = ~Stage(0)
ALLOWED = Ruling(verdict=Verdict.ALLOW, code="ok", reason="", rule="", rule_source="", policy_digest="")
ALONE = {"alerts": False, "event_age_s": 900, "storm_least": 3, "outsiders": False, **NO_WEATHER}


class Planted:
    """A planted fault, for one history at a time. The base class plants nothing; `undo` removes the fault."""

    name = "none"
    bias: ClassVar[Mapping[str, Any]] = {}
    spoils_engine = False
    shows_as = ""  # text of the expected finding, if the fault also causes others

    def __init__(self) -> None:
        self._patches: list[Any] = []

    def plan(self, plan: Plan) -> Plan:
        """Adjust the plan for this fault. Alerts and external systems are enabled only if it needs them."""
        return plan if type(self) is Planted else dataclasses.replace(plan, **{**ALONE, **self.bias})

    def into(self, history: History) -> None:
        """Called before the first plane is built."""

    def into_plane(self, plane: SimPlane) -> None:
        """Called for each plane before it starts."""

    def before(self, name: str, store: SimStore) -> None:
        """Called before a transaction, while others may still run."""

    def tx(self, name: str, tx: Tx) -> Tx:
        """The view that the named transaction gets."""
        return tx

    def after(self, name: str) -> None:
        """Called after the transaction."""

    def undo(self) -> None:
        while self._patches:
            self._patches.pop().stop()

    def replace(self, owner: Any, attribute: str, new: Any) -> None:
        one = patch.object(owner, attribute, new)
        one.start()
        self._patches.append(one)

    def change_check(self, check: Any, stages: Stage, new: Any = None) -> None:
        """Skip a precondition in these stages, or run `new` in its place."""
        changed = {
            stage: tuple((new or ignore) if each is check and stage & stages else each for each in checks)
            for stage, checks in preconditions._BY_STAGE.items()
        }
        assert changed != preconditions._BY_STAGE, f"{check.__name__} does not run in {stages}"
        self.replace(preconditions, "_BY_STAGE", changed)

    def policy_by(self, stages: Stage, evaluate: Callable[[PolicyContext, preconditions.Subject], Ruling]) -> None:
        """Take the ruling of these stages from `evaluate`."""

        def check(context: PolicyContext, subject: preconditions.Subject) -> Any:
            subject.ruling = evaluate(context, subject)
            return subject.ruling.block

        self.change_check(preconditions.policy_allows, stages, check)


class Remote(Planted):
    """Puts every service on the remote substrate, whose calls may arrive late and, if not final, twice."""

    lateness_s: ClassVar[float | None] = 20.0
    final = False

    def plan(self, plan: Plan) -> Plan:
        services = tuple(msgspec.structs.replace(service, spec=None, mode=Mode.LIVE) for service in plan.services)
        nature = SubstrateTraits(in_process=False, lateness_s=self.lateness_s, final=self.final, start_s=1.0)
        tilted = dataclasses.replace(plan, services=services, natures={**plan.natures, "": nature})
        return super().plan(tilted)


class Through:
    """A proxy that overrides some attributes."""

    def __init__(self, target: Any, **changed: Any) -> None:
        self._target, self._changed = target, changed

    def __getattr__(self, name: str) -> Any:
        return self._changed[name] if name in self._changed else getattr(self._target, name)


def ignore(*_: Any, **__: Any) -> None:
    return None


# -------------------------------------------------------------------------------------------------- commit 1
class NoPolicyAtCommit1(Planted):
    name = "policy is not asked again at commit 1"

    def into(self, history: History) -> None:
        self.policy_by(Stage.START, lambda *_: ALLOWED)


class PolicyOutsideCommit1(Planted):
    name = "policy is asked again before commit 1's transaction, not in it"

    def into(self, history: History) -> None:
        self.told: dict[str, Any] = {}
        self.history = history
        self.policy_by(Stage.START, lambda _, subject: self.told[subject.request.key])

    def into_plane(self, plane: SimPlane) -> None:
        carry_out = plane.executor.execute

        def execute(record: OutboxRecord, *more: Any) -> Any:
            files = self.history.files

            def ask(tx: Tx) -> Any:
                approval = None if record.approval_seq is None else tx.approvals.get(record.approval_seq)
                context = PolicyInputs(files).open(tx, [record.request.target])
                return context.evaluate(record.request, approval=approval, exclude=record.decision_seq)

            self.told[record.key] = plane.store.read(ask)
            return carry_out(record, *more)

        self.replace(plane.executor, "execute", execute)


class NoFreezeAtCommit1(Planted):
    name = "freezes are not read at commit 1"

    def into(self, history: History) -> None:
        def blind(context: PolicyContext, subject: preconditions.Subject) -> Ruling:
            unfrozen: Any = Through(context.tx, freezes=Through(context.tx.freezes, active=tuple))
            context = PolicyContext(unfrozen, context.configuration, "", context.ahead)
            return context.evaluate(subject.request, approval=subject.approval, exclude=subject.decision_seq)

        self.policy_by(COMMIT_1, blind)


class FilesOutsideTransactions(Planted):
    name = "the policy file is read before the transaction, not in it"
    bias: ClassVar[Mapping[str, Any]] = {"tier": Tier.AUTO, "people": 0.2, "people_share": 0.7, "rough_steps": 400}

    def into(self, history: History) -> None:
        self.files = history.files
        self.read: dict[str, Configuration] = {}
        self.inside: list[Configuration] = []
        self.current = current = history.files.current
        self.replace(history.files, "current", lambda: self.inside[0] if self.inside else current())
        self.scheduler = history.scheduler

    def before(self, name: str, store: SimStore) -> None:
        self.read[self.scheduler.current.name] = self.current()

    def tx(self, name: str, tx: Tx) -> Tx:
        if name in ("admit", "commit_1"):
            self.inside.append(self.read[self.scheduler.current.name])
        return tx

    def after(self, name: str) -> None:
        self.inside.clear()


class NoLeaseAtCommit1(Planted):
    name = "the lease is not checked at commit 1"
    bias: ClassVar[Mapping[str, Any]] = {
        "planes": 2,
        "lease_ttl_s": 5.0,
        "poll_s": 6.0,
        "stall": 0.04,
        "world": 0.2,
        "tier": Tier.AUTO,
        "rough_steps": 500,
    }

    def tx(self, name: str, tx: Tx) -> Tx:
        return unfenced(tx) if name == "commit_1" else tx


class NoLeaseAtCommit2(NoLeaseAtCommit1):
    name = "the lease is not checked at commit 2"

    def tx(self, name: str, tx: Tx) -> Tx:
        return unfenced(tx) if name == "commit_2" else tx


def unfenced(tx: Tx) -> Tx:
    checked: Any = Through(tx, leases=Through(tx.leases, check=lambda _: FAR))
    return checked


class ExpiredAuthorisation(Planted):
    name = "an authorisation does not lapse"
    bias: ClassVar[Mapping[str, Any]] = {"stall": 0.02}

    def tx(self, name: str, tx: Tx) -> Tx:
        if name != "commit_1":
            return tx
        get = tx.outbox.get
        lasting = Through(tx.outbox, get=lambda seq: msgspec.structs.replace(get(seq), expires_at=FAR))
        return Through(tx, outbox=lasting)


class NotNeededAnyMore(Planted):
    name = "nobody asks at commit 1 whether the action is still needed"
    bias: ClassVar[Mapping[str, Any]] = {"tier": Tier.AUTO, "world": 0.25, "stall": 0.01, "rough_steps": 400}

    def into(self, history: History) -> None:
        self.change_check(preconditions.action_needed, Stage.START)


class NoFreshObservation(Planted):
    name = "commit 1 goes by the last look, and nobody compares its age (two fences)"

    def into(self, history: History) -> None:
        self.change_check(preconditions.evidence_fresh, Stage.ADMIT | COMMIT_1)
        self.replace(ObservationCollector, "observe_one", lambda self, service: self.last().get(service.name))


class NoHoldUntilHorizon(Remote):
    name = "a target is not held until its last call's horizon"
    bias: ClassVar[Mapping[str, Any]] = {"tier": Tier.AUTO}

    def into(self, history: History) -> None:
        self.change_check(preconditions.last_call_settled, EVERY_STAGE)


class NoBackoff(Planted):
    name = "what failed three times in a row is tried again at once"
    bias: ClassVar[Mapping[str, Any]] = {
        "tier": Tier.AUTO,
        "rate": (99, 30),
        "blast": (9, 30),
        "stubborn": "api",
        "rough_steps": 260,
        "world": 0.08,
    }

    def into(self, history: History) -> None:
        self.replace(backoff, "next_try_at", ignore)


class TwoOpenRecords(Planted):
    name = "a target may have several open records (index and check)"
    spoils_engine = True

    def into(self, history: History) -> None:
        history.engine._connection.execute("DROP INDEX outbox_open_target")
        self.change_check(preconditions.target_idle, Stage.ADMIT | Stage.GRANT)
        self.change_check(preconditions.last_call_settled, Stage.ADMIT | Stage.GRANT)


# -------------------------------------------------------------------------------------------------- the call
class CallBeforeTheFence(Planted):
    name = "the actuator is called before commit 1"

    def into_plane(self, plane: SimPlane) -> None:
        carry_out, history = plane.executor.execute, plane.history

        def execute(record: OutboxRecord, *more: Any) -> Any:
            call_again(history, record)
            return carry_out(record, *more)

        self.replace(plane.executor, "execute", execute)


class NoStartWindow(Planted):
    name = "a call may begin at any time after its fence"
    bias: ClassVar[Mapping[str, Any]] = {"stall": 0.02}

    def into_plane(self, plane: SimPlane) -> None:
        call = plane.executor._call

        def whenever(record: Any, service: Any, observed: Any, actuator: Any, sent: float, plan: Any) -> Outcome:
            return call(record, service, observed, actuator, plane.history.clock.monotonic(), plan)

        self.replace(plane.executor, "_call", whenever)


class NoFreezeFileBeforeTheCall(Planted):
    name = "a FREEZE file that appears after commit 1 is not looked for"
    bias: ClassVar[Mapping[str, Any]] = {"people": 0.15}

    def into_plane(self, plane: SimPlane) -> None:
        call = plane.executor._call

        def heedless(*given: Any) -> Outcome:
            with patch.object(plane.history.files, "freeze_file", str):
                return call(*given)

        self.replace(plane.executor, "_call", heedless)


class CalledAgain(Planted):
    name = "an unknown outcome is tried again under its key"

    def into_plane(self, plane: SimPlane) -> None:
        settle = plane.recovery._settle

        def retry(seq: int, fence: LeaseFence) -> int:
            record = plane.store.read(lambda tx: tx.outbox.get(seq))
            if record.state is OutboxState.RECOVERY_PENDING and not record.request.dry_run:
                call_again(plane.history, record)
            return settle(seq, fence)

        self.replace(plane.recovery, "_settle", retry)


def call_again(history: History, record: OutboxRecord) -> None:
    service = history.files.current().last_good_fleet.services[record.request.target]
    history.substrates[service.substrate].actuate(
        ActuationCall(
            key=record.key,
            request=record.request,
            service=service,
            observed=None,
            deadline=history.clock.monotonic() + 5,
        )
    )


# -------------------------------------------------------------------------------------------------- outcomes
class UnknownIsFailed(Planted):
    name = "an unknown outcome is written as failed"

    def into(self, history: History) -> None:
        end = settlement.outbox_end
        self.replace(executor, "outbox_end", lambda told: OutboxState.FAILED if told.unknown_outcome else end(told))


class UnknownIsFencedAgain(Planted):
    name = "a call without an answer is taken for one that did not begin"

    def into_plane(self, plane: SimPlane) -> None:
        call = plane.executor._call

        def hopeful(*given: Any) -> Any:
            outcome = call(*given)
            return NotCalled("no answer") if getattr(outcome, "unknown_outcome", False) else outcome

        self.replace(plane.executor, "_call", hopeful)


class OldEvidence(Planted):
    name = "an unknown outcome is judged by the last look, whenever that was"

    def into_plane(self, plane: SimPlane) -> None:
        def by_memory(record: OutboxRecord) -> Judgement:
            seen = plane.observations.last().get(record.request.target)
            now = plane.store.read(lambda tx: tx.now())
            return evidence.judge(record, None if seen is None else msgspec.structs.replace(seen, observed_at=now))

        self.replace(plane.recovery, "_judge", by_memory)


class StampedAtArrival(Remote):
    name = "an observation is dated when it arrives"
    bias: ClassVar[Mapping[str, Any]] = {
        "poll_s": 6.0,
        "stall": 0.03,
        "tier": Tier.AUTO,
        "trouble": 0.9,
        "rough_steps": 500,
    }

    def into(self, history: History) -> None:
        look = ObservationCollector.observe

        def late(self: ObservationCollector, services: Sequence[Any]) -> Observation:
            seen = look(self, services)
            at = self._store.read(lambda tx: tx.now())
            dated = {name: msgspec.structs.replace(entry, observed_at=at) for name, entry in seen.seen.items()}
            return Observation(at, dated, seen.failed)

        self.replace(ObservationCollector, "observe", late)


class NegativeBeforeHorizon(Planted):
    name = "absence counts before the horizon"

    def into(self, history: History) -> None:
        self.replace(evidence, "after_horizon", lambda *_: True)


class OperatorBeforeHorizon(Remote):
    name = "a person may settle as failed before the horizon"
    bias: ClassVar[Mapping[str, Any]] = {"people": 0.1, "people_share": 0.6, "trouble": 0.9, "rough_steps": 400}

    def into(self, history: History) -> None:
        self.replace(recovery, "after_horizon", lambda *_: True)


class OwnOrphansIgnored(Planted):
    name = "a running record under one's own token is never marked"
    bias: ClassVar[Mapping[str, Any]] = {"planes": 1, "lease_ttl_s": 600.0, "store_fault": 0.15}

    def into(self, history: History) -> None:
        self.replace(
            recovery.Recovery,
            "_orphan",
            staticmethod(lambda record, fence: record.fence is not None and record.fence.token < fence.token),
        )


class OthersOrphansIgnored(Planted):
    name = "a running record of an earlier holder is never marked"

    def into(self, history: History) -> None:
        self.replace(
            recovery.Recovery,
            "_orphan",
            staticmethod(lambda record, fence: record.fence is not None and record.fence.token == fence.token),
        )


class LiveThreadsMarked(Planted):
    name = "a record that a thread of the same plane carries out is marked"

    def into_plane(self, plane: SimPlane) -> None:
        self.replace(plane.recovery, "_executing", frozenset)


class DatedByTheCall(Planted):
    name = "a settled execution carries the time of the call"

    def tx(self, name: str, tx: Tx) -> Tx:
        if name not in ("settle", "settle_by_person"):
            return tx
        append = tx.executions.append
        dated = Through(
            tx.executions, append=lambda draft: append(msgspec.structs.replace(draft, at=draft.started_at or draft.at))
        )
        return Through(tx, executions=dated)


# -------------------------------------------------------------------------------------------------- approvals
class OpenAfterCommit2(Planted):
    name = "commit 2 does not close the approval"
    names: ClassVar[tuple[str, ...]] = ("commit_2",)
    bias: ClassVar[Mapping[str, Any]] = {"tier": Tier.APPROVAL_REQUIRED}

    def tx(self, name: str, tx: Tx) -> Tx:
        if name not in self.names:
            return tx
        move = tx.approvals.move

        def unless_closed(seq: int, *, to: ApprovalState, **more: Any) -> Any:
            return None if to is ApprovalState.CLOSED else move(seq, to=to, **more)

        return Through(tx, approvals=Through(tx.approvals, move=unless_closed))


class OpenAfterSettlement(OpenAfterCommit2):
    name = "settling an unknown outcome does not close the approval"
    bias: ClassVar[Mapping[str, Any]] = {"tier": Tier.APPROVAL_REQUIRED, "trouble": 0.9, "rough_steps": 400}
    names = ("settle", "settle_by_person")


class ExpiresWhileRunning(Remote):
    name = "an approval can expire or be rejected while its action runs (controller and store)"
    lateness_s = None
    final = True
    bias: ClassVar[Mapping[str, Any]] = {
        "tier": Tier.APPROVAL_REQUIRED,
        "people_share": 0.5,
        "approval_s": 40,
        "trouble": 0.9,
        "crash": 0.0,
        "stall": 0.0,
        "rough_steps": 500,
    }

    def into(self, history: History) -> None:
        self.replace(approvals, "_begun", lambda *_: False)
        self.replace(StoredApprovals, "_refuse_if_under_way", ignore)


class RejectedRuns(Planted):
    name = "a grant that was taken back is carried out all the same (three fences)"
    bias: ClassVar[Mapping[str, Any]] = {
        "tier": Tier.APPROVAL_REQUIRED,
        "approval_s": 40,
        "people": 0.1,
        "stall": 0.02,
        "rough_steps": 500,
    }

    def into(self, history: History) -> None:
        self.replace(approvals, "_drop_prepared", ignore)
        self.change_check(preconditions.approval_granted, COMMIT_1)
        self.replace(StoredOutbox, "_refuse_unless_granted", ignore)


class GrantForWhatIsNeededNow(Planted):
    name = "a grant carries out what is needed now instead of what was asked"
    bias: ClassVar[Mapping[str, Any]] = {"tier": Tier.APPROVAL_REQUIRED}

    def into_plane(self, plane: SimPlane) -> None:
        again = plane.approval_service._admit_again

        def anew(tx: Tx, approval: Any, ruling: Any, seen: Any) -> Any:
            need = converge(*seen)
            if isinstance(need, PlannedAction):
                wanted = msgspec.structs.replace(approval.request, kind=need.kind, params=need.params)
                approval = msgspec.structs.replace(approval, request=wanted)
            return again(tx, approval, ruling, seen)

        self.replace(plane.approval_service, "_admit_again", anew)


# -------------------------------------------------------------------------------------------------- budgets
class BudgetOutsideTransaction(Planted):
    name = "budgets are read before the transaction that spends them"
    bias: ClassVar[Mapping[str, Any]] = {"tier": Tier.AUTO, "blast": (1, 60), "people": 0.1}

    def into(self, history: History) -> None:
        self.history = history
        self.seen: dict[str, dict[str, list[Use]]] = {}

    def before(self, name: str, store: SimStore) -> None:
        if name not in ("admit", "admit_grant", "commit_1"):
            return

        def read(tx: Tx) -> dict[str, list[Use]]:
            return {
                kind: [
                    use
                    for service in self.history.plan.services
                    for use in tx.decisions.uses(kind, service.name, 0, dry_run=False, limit=1000)
                ]
                for kind in ("restart_service", "scale_service", "stop_service", "start_service")
            }

        self.seen[self.history.scheduler.current.name] = self.history.engine.read(read)

    def tx(self, name: str, tx: Tx) -> Tx:
        if name not in ("admit", "admit_grant", "commit_1"):
            return tx
        remembered = self.seen[self.history.scheduler.current.name]

        def uses(kind: str, target: str, since: int, *, dry_run: bool, limit: int) -> Sequence[Use]:
            if dry_run:
                return tx.decisions.uses(kind, target, since, dry_run=True, limit=limit)
            return [use for use in remembered.get(kind, []) if use.target == target and use.at > since][:limit]

        def targets(kind: str, since: int, *, dry_run: bool) -> Sequence[Use]:
            if dry_run:
                return tx.decisions.targets(kind, since, dry_run=True)
            newest = {use.target: use for use in reversed(remembered.get(kind, [])) if use.at > since}
            return list(newest.values())

        return Through(tx, decisions=Through(tx.decisions, uses=uses, targets=targets))


class PreparedLater(Planted):
    name = "the decision and its record are written in two transactions"
    bias: ClassVar[Mapping[str, Any]] = {"crash": 0.03, "tier": Tier.AUTO}

    def into_plane(self, plane: SimPlane) -> None:
        prepare = plane.gate.prepare

        def later(tx: Tx, decision: Any, approval: Any) -> gate.Admission:
            tx.after_commit(
                lambda: plane.store.transact("late_prepare", lambda again: ignore(prepare(again, decision, approval)))
            )
            return gate.Admission(request=decision.request, answer=gate.AdmissionResult.PREPARED, reason="soon")

        self.replace(plane.gate, "prepare", later)


# -------------------------------------------------------------------------------------------------- the store
class NotifiedDespiteRollback(Planted):
    name = "a caller whose transaction was rolled back at its end is told that it was committed"
    bias: ClassVar[Mapping[str, Any]] = {"store_fault": 0.15, "tier": Tier.AUTO}

    def into(self, history: History) -> None:
        self.replace(SimStore, "_tell_full", lambda self, value: value)


class StaleFirstRun(Planted):
    name = "a transaction that has to run again answers with what its first run found"
    bias: ClassVar[Mapping[str, Any]] = {"store_fault": 0.3, "tier": Tier.AUTO, "people": 0.2, "rough_steps": 500}

    def into(self, history: History) -> None:
        again = SimStore._rolled_back
        at_once = SimStore._at_once
        first: dict[tuple[str, str], Any] = {}

        def remember(self: SimStore, name: str, fn: Callable[[Tx], Any]) -> Any:
            value = first[self._plane, name] = again(self, name, fn)
            return value

        def answer(self: SimStore, name: str, fn: Callable[[Tx], Any]) -> Any:
            value = at_once(self, name, fn)
            return first.pop((self._plane, name), value)

        self.replace(SimStore, "_rolled_back", remember)
        self.replace(SimStore, "_at_once", answer)


FAULTS: Sequence[Callable[[], Planted]] = (
    NoPolicyAtCommit1,
    PolicyOutsideCommit1,
    NoFreezeAtCommit1,
    FilesOutsideTransactions,
    NoLeaseAtCommit1,
    NoLeaseAtCommit2,
    ExpiredAuthorisation,
    NotNeededAnyMore,
    NoFreshObservation,
    NoHoldUntilHorizon,
    NoBackoff,
    TwoOpenRecords,
    CallBeforeTheFence,
    NoStartWindow,
    NoFreezeFileBeforeTheCall,
    CalledAgain,
    UnknownIsFailed,
    UnknownIsFencedAgain,
    OldEvidence,
    StampedAtArrival,
    NegativeBeforeHorizon,
    OperatorBeforeHorizon,
    OwnOrphansIgnored,
    OthersOrphansIgnored,
    LiveThreadsMarked,
    DatedByTheCall,
    OpenAfterCommit2,
    OpenAfterSettlement,
    ExpiresWhileRunning,
    RejectedRuns,
    GrantForWhatIsNeededNow,
    BudgetOutsideTransaction,
    PreparedLater,
    NotifiedDespiteRollback,
    StaleFirstRun,
)

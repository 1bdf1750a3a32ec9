"""Defer proposals that are in backoff, were just rejected, or wait for a dependency.

A deferred request records no decision and uses no budget. Deferrals are recomputed on each pass from its observation
and the ledger, so none outlasts its cause.
"""

from collections.abc import Iterable, Mapping, Sequence

import msgspec

from fleetwarden.controllers.admission.callers import account_of_approval
from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.gate import DeferralCheck
from fleetwarden.controllers.reconciler.failed_revisions import rollback_before
from fleetwarden.controllers.state.hosts import profile_of
from fleetwarden.controllers.state.rollback_queue import had_no_effect
from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, OutboxRecord, Source
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import InstanceStatus, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339
from fleetwarden.domain.lifecycles import OPEN_RECORDS, OutboxState
from fleetwarden.domain.policy.budgets import RateUse
from fleetwarden.domain.policy.validation import replica_param
from fleetwarden.domain.reconciliation.backoff import (
    PAUSE_FIRST_S,
    SPAN,
    Streak,
    backoff_s,
    held_reason,
    next_try_at,
    rationed_until,
    streak_of,
)
from fleetwarden.domain.reconciliation.dependencies import dependants_to_stop, holds_up, repairs
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.failed_repairs import NeededRollback
from fleetwarden.domain.releases.revisions import DEFINITION
from fleetwarden.domain.watches.watch import WatchStatus
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Page, Store, Tx

_CODES = {Cause.BACKOFF: "backing_off", Cause.REJECTED: "rejected"}


class Deferral(Record):
    """Why a request is deferred. `code` is waits_for, rejected or backing_off.

    `until` is the latest time of the next attempt, for time-based deferrals.
    """

    code: str
    reason: str
    kind: str
    until: Micros | None = None
    block: Block | None = None

    @classmethod
    def of(cls, block: Block) -> Deferral:
        code = _CODES.get(block.cause, "waits_for")
        return cls(code=code, reason=block.reason, kind=block.kind, until=block.until, block=block)

    def behind(self, rollback: Block) -> Deferral:
        """Return this deferral of a repair, attributed to the block on a rollback that would replace it."""
        block = msgspec.structs.replace(rollback, reason=f"{rollback.reason}; {self.reason}")
        return msgspec.structs.replace(self, code="waits_for", reason=block.reason, block=block)


class ProposalFilter:
    """Defers proposals that are in backoff, were just rejected, or wait for a dependency.

    `interval_s` is the first backoff delay. `rejected_hold_s` is how long a rejected request is not proposed again.
    """

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        *,
        interval_s: float = PAUSE_FIRST_S,
        rejected_hold_s: float = 0.0,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._interval_s = interval_s
        self._rejected_hold = int(rejected_hold_s * SECOND)

    def sift(
        self,
        requests: Sequence[ActionRequest],
        fleet: Mapping[str, Service],
        seen: Mapping[str, ObservedService],
    ) -> tuple[list[ActionRequest], dict[str, Deferral]]:
        """Return the requests that may proceed, in order, and the others' deferrals. Raises StoreUnavailable."""
        if not requests:
            return [], {}
        inputs = PolicyInputs(self._configuration)
        known, repaired = self._store.read(
            lambda tx: (self._read_history(tx, inputs, requests, fleet, seen), _repaired(tx))
        )
        kept: list[ActionRequest] = []
        deferrals: dict[str, Deferral] = {}
        stops = any(request.kind == Kind.STOP for request in requests)
        dependants = dependants_to_stop(fleet, seen) if stops else {}
        for request in requests:
            deferral = _dependency_deferral(request, fleet, seen, repaired) or self._deferral_from_history(
                request, known
            )
            if request.kind == Kind.STOP and (dependant := dependants.get(request.target)) is not None:
                reason = f"{dependant} depends on it and stops first"
                deferral = Deferral.of(_block(request, Cause.DEPENDANT, reason, ref=dependant))
            if deferral is None:
                kept.append(request)
            else:
                deferrals[request.target] = deferral
        return kept, deferrals

    def one(
        self, tx: Tx, request: ActionRequest, fleet: Mapping[str, Service], seen: Mapping[str, ObservedService]
    ) -> Deferral | None:
        """Return one request's deferral, or None."""
        known = self._read_history(tx, PolicyInputs(self._configuration), [request], fleet, seen)
        return _dependency_deferral(request, fleet, seen, _repaired(tx)) or self._deferral_from_history(request, known)

    def at_admission(self, fleet: Mapping[str, Service], seen: Mapping[str, ObservedService]) -> DeferralCheck:
        """Return the deferral check that runs in the gate's transaction.

        An action or a watch may fail after a request was sifted. Dependencies are left to the preflight check.
        """
        inputs = PolicyInputs(self._configuration)

        def check(tx: Tx, request: ActionRequest) -> Block | None:
            deferral = self._deferral_from_history(request, self._read_history(tx, inputs, [request], fleet, seen))
            return None if deferral is None else deferral.block

        return check

    def _read_history(
        self,
        tx: Tx,
        inputs: PolicyInputs,
        requests: Sequence[ActionRequest],
        fleet: Mapping[str, Service],
        seen: Mapping[str, ObservedService],
    ) -> _Known:
        now, targets = tx.now(), [request.target for request in requests]
        down = {request.target for request in requests if request.kind == Kind.RESTART}
        streaks: dict[str, list[Streak]] = {}
        for row in tx.executions.failing(targets, now - SPAN):
            streaks.setdefault(row.target, []).append(row)
        refused = tx.approvals.rejected(targets, now - self._rejected_hold) if self._rejected_hold else ()
        watched = _watched_repairs(tx, down)

        def streak(request: ActionRequest, budget: RateUse | None = None) -> Streak | None:
            return _failure_streak(request, streaks.get(request.target, ()), watched, budget)

        retries = [
            each
            for each in requests
            if each.kind == Kind.RESTART and (streak(each) or _is_outage_of_several(each)) and _was_futile(tx, each)
        ]
        context = inputs.open(tx, [each.target for each in retries]) if retries else None
        budgets = {each.key: use for each in retries if context and (use := context.evaluate(each).rate)}
        return _Known(
            now=now,
            streaks={each.key: found for each in requests if (found := streak(each, budgets.get(each.key)))},
            budgets=budgets,
            rollbacks={
                request.key: rollback
                for request in requests
                if request.kind == Kind.RESTART
                and request.target in fleet
                and request.target in seen
                and (rollback := rollback_before(tx, inputs, request, fleet[request.target], seen[request.target]))
            },
            rejected={approval.digest: approval for approval in refused if not account_of_approval(tx, approval)},
            disputed=frozenset(each.key for each in requests if self._is_refused_by_host(tx, each)),
        )

    def _is_refused_by_host(self, tx: Tx, request: ActionRequest) -> bool:
        """Whether the service's host has another policy, and has dropped the last such action under that policy."""
        host = request.identity.get("host")
        profile = profile_of(tx, str(host)) if host else None
        policy = self._configuration.current().policy.digest
        if profile is None or profile.policy == policy:
            return False
        last = tx.outbox.list(Page(target=request.target, kind=request.kind, since=profile.since, limit=1))
        return any(each.state is OutboxState.ABANDONED and each.policy_digest == policy for each in last)

    def _deferral_from_history(self, request: ActionRequest, known: _Known) -> Deferral | None:
        if request.key in known.disputed:
            reason = f"host {request.identity['host']} has another policy, which refuses it: give all hosts the same"
            return Deferral.of(_block(request, Cause.FORBIDDEN, reason))
        block = self._rejection_block(request, known) or self._backoff_block(request, known)
        rollback = known.rollbacks.get(request.key)
        if rollback is not None and rollback.first:
            return msgspec.structs.replace(Deferral.of(rollback.block), kind=request.kind, until=rollback.until)
        deferral = None if block is None else Deferral.of(block)
        return deferral if deferral is None or rollback is None else deferral.behind(rollback.block)

    def _rejection_block(self, request: ActionRequest, known: _Known) -> Block | None:
        """Defer a request that an approver recently rejected. A rejected update has a hold instead."""
        refused = None if request.source == Source.FOLLOW else known.rejected.get(request.digest())
        if refused is None or refused.ended_at is None:
            return None
        at = refused.ended_at + self._rejected_hold
        if known.now >= at:
            return None
        by = ", ".join(vote.by for vote in refused.votes if vote.decision != "approved")
        reason = f"{refused.id} was rejected{(f' by {by}' if by else '')}: not proposed again before {rfc3339(at)}"
        return _block(request, Cause.REJECTED, reason, at, refused.id)

    def _backoff_block(self, request: ActionRequest, known: _Known) -> Block | None:
        budget = known.budgets.get(request.key)
        if (streak := known.streaks.get(request.key)) is None:  # as after a new version, which no restart applies
            until = 0 if budget is None or DEFINITION in request.params else rationed_until(budget, 0)
            reason = f"its last attempt waits until {rfc3339(until)}, so that its rate limit lasts"
            return _block(request, Cause.BACKOFF, reason, until) if known.now < until else None
        rationed = 0 if budget is None else rationed_until(budget, backoff_s(streak.count, self._interval_s))
        if known.now >= (until := max(rationed, next_try_at(streak, self._interval_s))):
            return None
        return _block(request, Cause.BACKOFF, held_reason(streak, self._interval_s, rationed), until)

    def restart_failed(self, target: str) -> bool:
        """Whether the last start or repair failed to keep up a service that now needs a repair."""

        def read(tx: Tx) -> bool:
            newest = tx.watches.list(Page(target=target, limit=1))
            failed = any(watch.status is WatchStatus.FAILED for watch in newest)
            return failed or bool(_watched_repairs(tx, [target]) or tx.executions.failing([target], tx.now() - SPAN))

        return self._store.read(read)


class _Known(Record):
    """Ledger data for the targets of one pass."""

    now: Micros
    streaks: Mapping[str, Streak]  # by the key of a request
    budgets: Mapping[str, RateUse]  # by the key of a repair whose last attempt was futile
    rejected: Mapping[str, ActionApproval]  # by the digest of the request
    rollbacks: Mapping[str, NeededRollback]  # by the key of a repair
    disputed: frozenset[str]  # the keys of the requests that their host refuses


def _is_outage_of_several(request: ActionRequest) -> bool:
    facts = request.evidence.facts
    return request.kind == Kind.RESTART and not facts.get("ready") and facts.get("total", 0) > 1


def _failure_streak(
    request: ActionRequest, streaks: Sequence[Streak], watched: Mapping[str, Micros], budget: RateUse | None
) -> Streak | None:
    """Return the streak of failures that delays a request, or None.

    While nothing is ready, restarting one failed replica and restarting all replicas are attempts at the same repair.
    So are restarts of different replicas, if the budget would not last for two rounds: the replicas then take turns.
    """
    facts, own = request.evidence.facts, _own_streak(request, streaks, watched)
    if request.kind == Kind.RESTART and facts.get("follows_dependency"):
        return None  # a new cause, which earlier repairs could not have cured
    if not _is_outage_of_several(request):
        return own
    of_all = {name: value for name, value in request.params.items() if name != "replica"}
    replicas = facts.get("instances", ())
    if "replica" not in request.params:
        replicas = [each for each in replicas if each["status"] == InstanceStatus.DOWN]
    elif budget is None or budget.limit.max - budget.used >= 2 * facts["total"]:
        replicas = ()
    elif own is not None:
        own = msgspec.structs.replace(own, last_at=own.last_at + int(PAUSE_FIRST_S * SECOND))  # another goes first
    attempts = [of_all, *(of_all | {"replica": replica_param(each["id"])} for each in replicas)]
    found = (_own_streak(msgspec.structs.replace(request, params=params), streaks, watched) for params in attempts)
    return max(filter(None, (own, *found)), key=lambda streak: next_try_at(streak, PAUSE_FIRST_S), default=None)


def _own_streak(request: ActionRequest, streaks: Sequence[Streak], watched: Mapping[str, Micros]) -> Streak | None:
    """Return the streak of failures of this exact request, or None.

    A repair that is needed again within its watch counts as failed, although the watch has not recorded that yet.
    """
    streak = streak_of(request, streaks)
    if (repaired_at := watched.get(request.digest())) is None:
        return streak
    return Streak(
        target=request.target,
        kind=request.kind,
        digest=request.digest(),
        count=1 if streak is None else streak.count + 1,
        first_at=repaired_at if streak is None else streak.first_at,
        last_at=repaired_at if streak is None else max(repaired_at, streak.last_at),
    )


def _was_futile(tx: Tx, repair: ActionRequest) -> bool:
    """Whether the last attempt ran and never made it healthy. Any other is worth repeating soon."""
    if any(
        record.settled_by and had_no_effect(record) for record in tx.outbox.list(Page(target=repair.target, limit=1))
    ):
        return False
    return not any(watch.healthy for watch in tx.watches.list(Page(target=repair.target, limit=1)))


def _repaired(tx: Tx) -> Mapping[str, OutboxRecord]:
    return repairs(tx.outbox.in_state(*OPEN_RECORDS))


def _dependency_deferral(
    request: ActionRequest,
    fleet: Mapping[str, Service],
    seen: Mapping[str, ObservedService],
    repaired: Mapping[str, OutboxRecord],
) -> Deferral | None:
    service = fleet.get(request.target)
    waits = None if service is None else holds_up(service, request, fleet, seen, repaired)
    return None if waits is None else Deferral.of(waits)


def _block(request: ActionRequest, cause: Cause, reason: str, until: Micros | None = None, ref: str = "") -> Block:
    return Block(cause=cause, reason=reason, service=request.target, kind=request.kind, until=until, ref=ref)


def _watched_repairs(tx: Tx, targets: Iterable[str]) -> dict[str, Micros]:
    """Automatic restarts whose watch window is still open and has no verdict, by request digest."""
    found: dict[str, Micros] = {}
    for target in targets:
        for watch in tx.watches.list(Page(target=target, limit=10)):
            if watch.kind != Kind.RESTART or watch.action_seq is None or watch.deadline <= tx.now():
                break
            record = tx.outbox.get(watch.action_seq)
            if record.request.is_manual:
                break
            undecided = watch.status in (WatchStatus.RUNNING, WatchStatus.REPLACED)
            found.setdefault(record.request_digest, watch.settled if undecided else 0)
    return {digest: at for digest, at in found.items() if at}

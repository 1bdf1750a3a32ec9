"""The only writer that turns autoscaler proposals into intent revisions.

One transaction under the admission lock re-reads the latest revision, evaluates policy, and writes the decision,
approval request and intent. It writes no authorisation: an accepted intent is a proposal that the reconciler may
execute.
"""

from collections.abc import Sequence

from fleetwarden.controllers.admission.context import Lock, PolicyInputs
from fleetwarden.controllers.admission.gate import REBUILD_SPAN
from fleetwarden.controllers.admission.preconditions import (
    IntentLimits,
)
from fleetwarden.controllers.autoscaler.evidence import QuerySnapshots
from fleetwarden.controllers.autoscaler.intent_batch import IntentBatch, ScaleProposal, WriteResult, WriteStatus
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state.capacity import unit_refusal
from fleetwarden.controllers.state.config_snapshots import ConfigSnapshots
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.intent_approvals import want_of, withdraw
from fleetwarden.controllers.state.intents import reject, supersede
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.approval_validity import ApprovalValidity, closed, unfit
from fleetwarden.domain.identifiers import SECOND, seconds
from fleetwarden.domain.lifecycles import IntentState, OutboxState
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.intents import IntentRow
from fleetwarden.ports.stores import Store, Tx

INTENT_MAX_AGE_S = 300.0  # default limit on how long an accepted intent may wait for execution


class IntentWriter:
    """Writes intents.

    A ledger time more than `skew_s` in the future makes the cooldown unknown. `validity` limits how often approval is
    requested again.
    """

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        wakes: Wakeups,
        texts: ConfigSnapshots,
        *,
        skew_s: float = 5.0,
        validity: ApprovalValidity | None = None,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._wakes = wakes
        self._texts = texts
        self._skew_s = skew_s
        self.validity = validity or ApprovalValidity()
        self._queries = QuerySnapshots()

    def put(
        self, proposals: Sequence[ScaleProposal], *, fence: LeaseFence, most: int | None = None
    ) -> list[WriteResult]:
        """Decide these proposals, in order, in one transaction.

        At most `most` are accepted or proposed; the rest are DEFERRED without a decision.  Raises Fenced,
        StoreUnavailable.
        """
        if not proposals:
            return []
        inputs = PolicyInputs(self._configuration)
        names = [proposal.service.name for proposal in proposals]

        def run(tx: Tx) -> list[WriteResult]:
            context = inputs.open(tx, names, lock=Lock.EXCLUSIVE, fence=fence)
            tx.executions.rebuild(names, tx.now() - REBUILD_SPAN)
            self._texts.keep(tx, context.configuration)
            batch = IntentBatch(context, fence, proposals, IntentLimits(skew_s=self._skew_s, validity=self.validity))
            spent = 0
            for proposal in proposals:
                if most is not None and spent >= most:
                    batch.defer(proposal, "deferred: this pass reached its action limit")
                    continue
                spent += batch.put(proposal) in (WriteStatus.ACCEPTED, WriteStatus.PROPOSED)
            results = batch.answers()
            decided = [
                proposal.query_text
                for proposal, result in zip(proposals, results, strict=True)
                if result.decision is not None and result.answer is not WriteStatus.REPEATED
            ]
            self._queries.keep(tx, decided)
            accepted = zip(names, (result.answer is WriteStatus.ACCEPTED for result in results), strict=True)
            tx.after_commit(self._wakes.reconciler(*(name for name, is_accepted in accepted if is_accepted)))
            return results

        return self._store.transact("put_intents", run)

    def expire(self, fence: LeaseFence, *, max_age_s: float) -> int:
        """Accept intents whose maintenance window has opened, expire stale ones, and return the count.

        An accepted intent older than `max_age_s` is based on stale signals and is rejected, unless its side effect has
        started. One that waited that long for its window is superseded by the next tick's recommendation, even if that
        is no change. Waiting intents of a service that is no longer autoscaled are withdrawn at once. An unreadable
        registry withdraws nothing.
        """
        rows = self._store.read(lambda tx: _waiting_intents(tx, max_age_s))
        rows = [row for row in rows if covered_by(fence)(row.intent.service)]

        def run(tx: Tx) -> int:
            tx.lock_admission(exclusive=True)
            configuration = effective_configuration(tx, self._configuration.current())
            tx.leases.check(fence)
            return sum(self._tend_one(tx, configuration, row.seq, max_age_s) for row in rows)

        return self._store.transact("tend_intents", run) if rows else 0

    def _tend_one(self, tx: Tx, configuration: Configuration, seq: int, max_age_s: float) -> int:
        row = tx.intents.get(seq)
        waits = row.state is IntentState.PROPOSED or (
            row.state is IntentState.INTENT_ACCEPTED and row.approval_seq is not None
        )
        if waits and not configuration.fleet.error:
            reason = closed(configuration.fleet.services.get(row.intent.service))
            if reason is not None and withdraw(tx, row, reason):
                return 1
        if row.state is IntentState.INTENT_ACCEPTED:
            return _end_if_old(tx, row, max_age_s)
        if row.state is not IntentState.PROPOSED or row.approval_seq is not None or row.decision_seq is None:
            return 0
        request = tx.decisions.get(row.decision_seq).request
        refused = unit_refusal(tx, configuration.fleet, request, current=row.intent.observed_replicas)
        age = tx.now() - row.intent.created_at
        if refused is None and age >= int(max_age_s * SECOND):
            reason = (
                f"its window opened {seconds(age):.0f} s after its samples were taken: the count will be recomputed"
            )
            supersede(tx, row, reason)
            return 1
        if refused is None and unfit(want_of(row), tx.now(), self.validity) is not None:
            return 0  # a later tick either confirms or withdraws it
        if refused is None:
            tx.intents.move(row, IntentState.INTENT_ACCEPTED, note="its maintenance window is open")
            tx.after_commit(self._wakes.reconciler(row.intent.service))
            return 1
        if refused.queues_until is not None:
            return 0
        reject(tx, row, refused.reason)
        return 1


def _waiting_intents(tx: Tx, max_age_s: float) -> list[IntentRow]:
    """Return intents that await approval or a window, or are too old. Those merely queued are skipped."""
    oldest = tx.now() - int(max_age_s * SECOND)
    return [
        row
        for row in tx.intents.in_state(IntentState.PROPOSED, IntentState.INTENT_ACCEPTED)
        if row.state is IntentState.PROPOSED
        or row.approval_seq is not None
        or (row.accepted_at or row.moved_at) <= oldest
    ]


def _end_if_old(tx: Tx, row: IntentRow, max_age_s: float) -> int:
    accepted = row.moved_at if row.accepted_at is None else row.accepted_at
    age = tx.now() - accepted
    if age < int(max_age_s * SECOND):
        return 0
    if row.action_seq is not None and tx.outbox.get(row.action_seq).state in (
        OutboxState.RUNNING,
        OutboxState.RECOVERY_PENDING,
    ):
        return 0
    reject(tx, row, f"accepted {seconds(age):.0f} s ago and not executed: its samples are stale")
    return 1

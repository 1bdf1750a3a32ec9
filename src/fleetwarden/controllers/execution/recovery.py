"""Recover actions with an unknown outcome from evidence, with backoff. They are never replayed.

A running record that no thread executes under the current lease is marked `recovery_pending`. The holder of the newest
lease settles it from a fresh observation, or leaves it for manual settlement. Such records are rechecked with in-memory
exponential backoff up to WAIT_MAX_S, and at once when the registry changes.
"""

from collections.abc import Callable, Collection, Mapping

import structlog

from fleetwarden.controllers.execution.settlement import end_record
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state.intents import DEADLINE_S
from fleetwarden.controllers.state.rollback_queue import retry_follow_up
from fleetwarden.domain.actions import LeaseFence, OutboxRecord, Outcome
from fleetwarden.domain.errors import Conflict, Fenced, Refused
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.domain.policy.external import executed_externally
from fleetwarden.domain.reconciliation.recovery import Judgement, after_horizon, judge
from fleetwarden.domain.rollouts.steps import STEP_LATENESS_S
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

WAIT_FIRST_S = 2.0
WAIT_MAX_S = 60.0


class RecoveryBackoff:
    """Per-record exponential backoff, reset when `declared` (such as the registry digest) changes."""

    def __init__(self) -> None:
        self._waits: dict[int, tuple[float, Micros, str]] = {}  # (delay, due time, declared)

    def is_due(self, seq: int, now: Micros, declared: str) -> bool:
        """Whether the record is due for a recheck at the store's time `now`."""
        known = self._waits.get(seq)
        return known is None or now >= known[1] or declared != known[2]

    def wait(self, seq: int, now: Micros, declared: str) -> float:
        """Double the record's delay after an inconclusive check, and return it in seconds."""
        known = self._waits.get(seq)
        wait_s = WAIT_FIRST_S if known is None or known[2] != declared else min(2 * known[0], WAIT_MAX_S)
        self._waits[seq] = (wait_s, now + int(wait_s * SECOND), declared)
        return wait_s

    def forget_others(self, seqs: Collection[int]) -> None:
        """Drop the state of records not in `seqs`."""
        for seq in self._waits.keys() - set(seqs):
            del self._waits[seq]


log = structlog.get_logger(__name__)


class Recovery:
    """Marks and settles interrupted actions. `executing` returns the records that this plane is running.

    `host` is this plane's host in a shared fleet, or "" to handle everything. Another host's running records are marked
    once their lease expires, but only that host can observe and settle them. Its expired prepared records are abandoned
    to free their targets.
    """

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        wakes: Wakeups,
        executing: Callable[[], frozenset[int]],
        *,
        watch_window_s: float,
        host: str = "",
        converge_s: float = DEADLINE_S,
        judges: Mapping[str, Callable[[OutboxRecord, ObservedService], Judgement]] = {},
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._wakes = wakes
        self._executing = executing
        self._watch_window_s = watch_window_s
        self._host = host
        self._judges = judges  # by substrate
        self._converge_s = converge_s
        self._backoff = RecoveryBackoff()

    def run(self, fence: LeaseFence) -> int:
        """Mark, then settle what can be settled; returns how many records it settled."""
        found, now = self._store.read(lambda tx: (self._open(tx), tx.now()))
        # Claimants report external results, and the rollout controller settles its own steps.
        rolling = {each.seq for each in found if each.rollout is not None and each.state is OutboxState.RUNNING}
        pending = [each for each in found if not (executed_externally(each.request) or each.seq in rolling)]
        self._backoff.forget_others([candidate.seq for candidate in pending])
        settled = 0
        for record in pending:
            if record.state is OutboxState.PREPARED:
                if not self._ours(record):
                    self._abandon_expired(record, fence)
                continue
            if record.state is OutboxState.RUNNING and not self._mark(record, fence):
                continue
            if self._ours(record) and self._backoff.is_due(record.seq, now, self._declared()):
                settled += self._settle(record.seq, fence)
        return settled

    def _open(self, tx: Tx) -> list[OutboxRecord]:
        """Return started records and, in a shared fleet, expired prepared ones."""
        started = tx.outbox.in_state(OutboxState.RUNNING, OutboxState.RECOVERY_PENDING)
        return [*(tx.outbox.lapsed() if self._host else ()), *started]

    def _ours(self, record: OutboxRecord) -> bool:
        return not self._host or record.host in ("", self._host)

    def _abandon_expired(self, record: OutboxRecord, fence: LeaseFence) -> None:
        """Abandon another host's expired authorisation, since that host may have no plane left to do so."""

        def run(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)
            tx.leases.check(fence)
            now = tx.outbox.get(record.seq)
            if now.state is OutboxState.PREPARED and tx.now() > now.expires_at:
                abandoned = tx.outbox.abandon(
                    now.seq, f"the authorisation expired: no plane of host {now.host} started it"
                )
                retry_follow_up(tx, abandoned)

        self._store.transact("drop_lapsed", run)

    def _mark(self, record: OutboxRecord, fence: LeaseFence) -> bool:
        """Move a running record to recovery_pending if nothing is executing it."""
        same = self._same_lease(record, fence)
        if record.seq in self._executing() or (same and not self._orphan(record, fence)):
            return False

        def run(tx: Tx) -> bool:
            tx.leases.check(fence)
            if not same and not _lapsed(tx, record):
                return False
            now = tx.outbox.get(record.seq)
            if now.state is not OutboxState.RUNNING:
                return now.state is OutboxState.RECOVERY_PENDING
            outcome = Outcome(
                ok=False, unknown_outcome=True, code="interrupted", detail="the plane stopped during the call"
            )
            end_record(tx, now, OutboxState.RECOVERY_PENDING, outcome, watch_window_s=self._watch_window_s)
            return True

        return self._store.transact("mark_unknown", run)

    def _same_lease(self, record: OutboxRecord, fence: LeaseFence) -> bool:
        """Whether the record started under this lease. Leases differ only when each host has its own."""
        record_fence = record.fence
        return not self._host or (
            record_fence is not None and (record_fence.cadence, record_fence.shard) == (fence.cadence, fence.shard)
        )

    @staticmethod
    def _orphan(record: OutboxRecord, fence: LeaseFence) -> bool:
        record_fence = record.fence
        same = record_fence is not None and (record_fence.cadence, record_fence.shard) == (fence.cadence, fence.shard)
        return record_fence is not None and same and record_fence.token <= fence.token

    def _declared(self) -> str:
        return self._configuration.current().fleet.digest

    def _settle(self, seq: int, fence: LeaseFence) -> int:
        record, now = self._store.read(lambda tx: (tx.outbox.get(seq), tx.now()))
        if record.state is not OutboxState.RECOVERY_PENDING:
            return 0
        judgement = self._judge(record)
        if judgement.done is None:
            if judgement.by_person:
                self._backoff.wait(seq, now, self._declared())
            log.info("outcome still unknown", action=record.id, reason=judgement.reason)
            return 0

        def run(tx: Tx) -> int:
            tx.leases.check(fence)
            known = tx.outbox.get(seq)
            if known.state is not OutboxState.RECOVERY_PENDING:
                return 0
            self._end_with_judgement(tx, known, judgement, by="evidence")
            return 1

        return self._store.transact("settle", run)

    def _judge(self, record: OutboxRecord) -> Judgement:
        fleet = self._configuration.current().fleet
        service = fleet.services.get(record.request.target)
        if service is None and fleet.error:
            return Judgement(done=None, reason=f"the registry cannot be read: {fleet.error}")
        if service is None and not record.request.dry_run:
            reason = f"{record.request.target} is no longer in the registry: settle it manually"
            return Judgement(done=None, reason=reason, by_person=True)
        observed = None if service is None else self._observations.seen(service)
        if service is None or observed is None:
            return judge(record, None)
        own = self._judges.get(service.substrate)
        return judge(record, observed, service.capabilities) if own is None else own(record, observed)

    def settle_by_person(self, seq: int, *, succeeded: bool, reason: str, by: str) -> OutboxRecord:
        """Settle an unknown outcome manually.

        Raises NotFound, Conflict (not recovery_pending) or Refused (settling as failed before the horizon, when it may
        still take effect).
        """

        def run(tx: Tx) -> OutboxRecord:
            record = tx.outbox.get(seq)
            if record.state is not OutboxState.RECOVERY_PENDING:
                raise Conflict(f"{record.id} is {record.state.value}: there is nothing to settle")
            if not succeeded and not after_horizon(record, tx.now()):
                raise Refused(
                    f"{record.id} cannot be settled as failed yet: its effect may still land",
                    code="before_horizon",
                    hint=f"after {rfc3339(record.horizon_at)}",
                )
            judgement = Judgement(done=succeeded, reason=reason, code="" if succeeded else "settled_failed")
            return self._end_with_judgement(tx, record, judgement, by=by)

        return self._store.transact("settle_by_person", run)

    def _end_with_judgement(self, tx: Tx, record: OutboxRecord, judgement: Judgement, *, by: str) -> OutboxRecord:
        done = bool(judgement.done)
        outcome = Outcome(
            ok=done,
            dry_run=record.request.dry_run,
            code="" if done else judgement.code,
            detail=judgement.reason,
            evidence=judgement.evidence,
        )
        to = OutboxState.SUCCEEDED if done else OutboxState.FAILED
        service = self._configuration.current().last_good_fleet.services.get(record.request.target)
        ended = end_record(
            tx,
            record,
            to,
            outcome,
            settled_by=by,
            note=judgement.reason,
            watch_window_s=self._watch_window_s,
            watch_scale_down=self._configuration.current().policy.options.watch_scale_down,
            converge_s=self._converge_s,
            sole_writer=service is not None and service.capabilities.sole_writer,
        )
        tx.after_commit(self._wakes.reconciler(record.request.target))
        return ended


def take_over_from(tx: Tx, dead: Collection[str], in_process: Mapping[str, float]) -> None:
    """Release the leases of planes that are proven dead, and end the calls that cannot outlive them.

    `in_process` has the lateness of each substrate whose actuator makes its changes from within the plane.
    """
    for lease in tx.leases.list():
        if lease.fence.holder in dead:
            tx.leases.release(lease.fence)
    for record in tx.outbox.in_state(OutboxState.RUNNING, OutboxState.RECOVERY_PENDING):
        lateness_s = in_process.get(record.request.substrate) if record.rollout is None else STEP_LATENESS_S
        if lateness_s is not None and record.fence is not None and record.fence.holder in dead:
            tx.outbox.shorten_horizon(record.seq, tx.now() + int(lateness_s * SECOND))


def _lapsed(tx: Tx, record: OutboxRecord) -> bool:
    """Whether the lease that the record started under has expired or changed hands.

    A lease outlives its calls, so nothing can still be executing the record. The lease row stays locked to prevent a
    concurrent renewal.
    """
    if record.fence is None:
        return True
    try:
        return tx.leases.check(record.fence) < tx.now()
    except Fenced:
        return True

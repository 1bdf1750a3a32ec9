"""Seals completed ledger ranges and signs a checkpoint every hour.

Only the lease holder seals, and the unique seal number resolves any race. Sealing changes no row and blocks no writer;
concurrent writes are sealed on a later pass. An idle pass writes nothing. A failed checkpoint is reported and retried
without stopping sealing.
"""

import structlog

from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.errors import Conflict
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.ledger import Seal
from fleetwarden.ports.ledger import CheckpointLog
from fleetwarden.ports.stores import Store, Tx

log = structlog.get_logger(__name__)
CADENCE = "ledger_sealer"
RANGE_MAX = 1_000  # entries under one seal
RANGES_MAX = 20  # seals of one pass
CHECKPOINT_EVERY: Micros = 3600 * SECOND


class Sealer:
    """Seals the ledger. If `checkpoints` is None, no checkpoints are written."""

    def __init__(self, store: Store, checkpoints: CheckpointLog | None) -> None:
        self._store = store
        self._checkpoints = checkpoints

    def run(self, fence: LeaseFence | None) -> int:
        """Seal what is due; returns how many rows.  Raises Fenced, StoreUnavailable (also of a checkpoint)."""
        rows = 0
        for _ in range(RANGES_MAX):
            if not self._store.read(lambda tx: tx.ledger.due()):
                break
            seal = self._seal_next_range(fence)
            if seal is None:
                break
            rows += seal.count
        self._write_checkpoint_if_due()
        return rows

    def _seal_next_range(self, fence: LeaseFence | None) -> Seal | None:
        def run(tx: Tx) -> Seal | None:
            if fence is not None:
                tx.leases.check(fence)
            return tx.ledger.seal(RANGE_MAX)

        try:
            return self._store.transact("seal", run)
        except Conflict as error:
            log.info("another plane sealed this range", error=str(error))
            return None

    def _write_checkpoint_if_due(self) -> None:
        if self._checkpoints is None:
            return
        tip, now = self._store.read(lambda tx: (tx.ledger.tip(), tx.now()))
        if tip is None:
            return
        last = self._checkpoints.newest()
        if last is None or (last.number != tip.number and now - last.at >= CHECKPOINT_EVERY):
            self._checkpoints.write(tip, now)

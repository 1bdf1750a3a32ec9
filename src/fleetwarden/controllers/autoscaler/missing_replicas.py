"""Detects persistent replica shortfalls and notifies once for each.

Brief shortfalls, as in any normal change, are tracked in memory. Longer ones are stored, so a restart neither resets
the timer nor repeats the notification. A missing observation neither starts nor ends one. While an executed intent is
being watched, that watch notifies instead.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Final

import numpy as np
from msgspec.structs import replace
from numpy.typing import NDArray

from fleetwarden.controllers.state import concerns
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.autoscaling.tracking.columns import BlockTable, Seen, Words
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.autoscaling.tracking.state import Ints
from fleetwarden.domain.concerns import Concern, Found, Topic
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339, seconds
from fleetwarden.domain.lifecycles import IntentState
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.intents import IntentRow
from fleetwarden.ports.stores import Store, Tx

KEPT_AFTER: Micros = 60 * SECOND  # an ordinary change is over by then, and writes nothing
WARN_AFTER: Micros = 600 * SECOND
AT_ONCE: Final = 64  # services written per transaction and notified per tick

_OTHERS = (Reason.SKIP_STOPPED, Reason.SKIP_ROLLOUT, Reason.SKIP_INVALID)  # no shortfall, or handled elsewhere
_WATCHED = (IntentState.EXECUTED, IntentState.OBSERVED)
Bools = NDArray[np.bool_]


class MissingReplicaDetector:
    """Checks each tick's observations, under the autoscaler's lease."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._table: BlockTable | None = None
        self._since: Ints = np.zeros(0, np.int64)  # shortfall start per row; 0 for none
        self._ours: Bools = np.zeros(0, np.bool_)  # rows that this plane scales
        self._after = ""  # round-robin cursor: the last service handled
        self._kept: dict[str, Concern] | None = None  # cache of the stored rows; None until loaded

    def forget(self) -> None:
        """Drop cached state, after another plane has run a tick."""
        self._table, self._kept = None, None

    def note(
        self, table: BlockTable, services: Mapping[str, Service], columns: Seen, at: Micros, fence: LeaseFence
    ) -> int:
        """Check one tick and return the number of services notified. Raises Fenced or StoreUnavailable."""
        try:
            if table is not self._table:
                self._rebuild_row_state(table, services, fence)
            gone, due = self._judge(table, columns, at)
            return self._store_shortfalls(table, columns, gone, due, at, fence) if gone or due else 0
        except FleetError:
            self.forget()  # the cache may now differ from the store
            raise

    def _rebuild_row_state(self, table: BlockTable, services: Mapping[str, Service], fence: LeaseFence) -> None:
        """Rebuild per-row state for a new table, by service name, from memory or else from the store."""
        before = {} if self._table is None else {
            self._table.names[int(row)]: int(self._since[row]) for row in np.flatnonzero(self._since)
        }  # fmt: skip
        if self._kept is None:
            rows = self._store.read(lambda tx: tx.concerns.open(Topic.NOT_PLACED))
            self._kept = {each.name: each for each in rows if covered_by(fence)(each.name)}
        before = {name: stored.since for name, stored in self._kept.items()} | before
        self._since = np.array([before.get(name, 0) for name in table.names], np.int64)
        self._ours = np.array(
            [
                (service := services.get(name)) is not None
                and service.mode is Mode.LIVE
                and service.scaling is not None
                and service.scaling.controller_mode == NATIVE
                for name in table.names
            ],
            np.bool_,
        )
        self._table = table

    def _judge(self, table: BlockTable, columns: Seen, at: Micros) -> tuple[list[str], list[int]]:
        """Return the services whose shortfall ended, and the rows due to be stored or notified."""
        assert self._kept is not None
        watched = self._ours & ~np.isin(columns.reason, _OTHERS)
        seen = (columns.status != Words.UNOBSERVED) & (columns.status != Words.UNKNOWN)
        short = (columns.ready < columns.current) | (columns.existing < columns.current)
        begins = watched & seen & short & (self._since == 0)
        over = (self._since > 0) & (~watched | (seen & ~short))
        self._since[begins] = at
        self._since[over] = 0
        names = table.index
        gone = [name for name in self._kept if name not in names or self._since[names[name]] == 0]
        persistent = np.flatnonzero((self._since > 0) & (self._since <= at - KEPT_AFTER) & seen)
        due = [int(row) for row in persistent if self._is_due(table.names[int(row)], int(self._since[row]), at)]
        due.sort(key=lambda row: (table.names[row] <= self._after, row))  # rows are in the order of their names
        due = due[:AT_ONCE]
        if due:
            self._after = table.names[due[-1]]
        return gone, due

    def _is_due(self, name: str, since: Micros, at: Micros) -> bool:
        assert self._kept is not None
        kept = self._kept.get(name)
        return kept is None or (not kept.announced and at - since >= WARN_AFTER)

    def _store_shortfalls(
        self, table: BlockTable, columns: Seen, gone: Sequence[str], due: Sequence[int], at: Micros, fence: LeaseFence
    ) -> int:
        shortfalls = [_shortfall_concern(table.names[row], columns, row, int(self._since[row]), at) for row in due]
        kept, notified = self._store.transact("missing_replicas", partial(_keep, fence, gone, shortfalls, at))
        assert self._kept is not None
        for name in gone:
            self._kept.pop(name, None)
        self._kept |= {stored.name: stored for stored in kept}
        return notified


def _shortfall_concern(name: str, columns: Seen, row: int, since: Micros, at: Micros) -> Concern:
    ready, existing, wanted = int(columns.ready[row]), int(columns.existing[row]), int(columns.current[row])
    minutes = int(seconds(at - since) // 60)
    return Concern(
        topic=Topic.NOT_PLACED,
        name=name,
        subject=name,
        reason=Found.REPLICAS_MISSING.of(ready=ready, wanted=wanted, minutes=minutes, since=since),
        severity="error",
        since=since,
        due_at=since + WARN_AFTER,
        facts={
            "incident": "not_placed",
            "wanted": wanted,
            "ready": ready,
            "existing": existing,
            "since": rfc3339(since),
        },
    )


def _keep(
    fence: LeaseFence, gone: Sequence[str], shortfalls: Sequence[Concern], at: Micros, tx: Tx
) -> tuple[list[Concern], int]:
    """Store shortfalls. Return them as stored, and the number of services notified."""
    tx.leases.check(fence)
    for name in gone:
        concerns.close(tx, Topic.NOT_PLACED, name)
    latest = tx.intents.latest_of([each.name for each in shortfalls])
    notified = 0
    for shortfall in shortfalls:
        intent = latest.get(shortfall.name)
        if intent is not None and intent.state in _WATCHED:  # its watch will notify if needed
            found = replace(shortfall, due_at=max(shortfall.due_at, at + WARN_AFTER))
        else:
            found = replace(shortfall, announced=shortfall.due_at <= at and _already_reported(intent, shortfall.since))
        notified += concerns.report(tx, found)
    return list(filter(None, (tx.concerns.get(Topic.NOT_PLACED, each.name) for each in shortfalls))), notified


def _already_reported(intent: IntentRow | None, since: Micros) -> bool:
    """Whether the last intent already reported this shortfall by missing its convergence deadline."""
    if intent is None or intent.state is not IntentState.FAILED:
        return False
    deadline = intent.convergence.deadline
    return deadline is not None and intent.moved_at >= max(deadline, since)

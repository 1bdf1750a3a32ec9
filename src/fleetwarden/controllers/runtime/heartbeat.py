"""Lease heartbeat, independent of controller intervals.

A held lease is renewed every third of its TTL while its passes run on time. When another plane's lease expires or is
released, the waiting controller is woken. The heartbeat never runs a pass or takes over a lease; the controller does
that and gets a new token.
"""

from collections.abc import Mapping, Sequence

import structlog

from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.identifiers import SECOND, Micros, seconds
from fleetwarden.domain.records import Record
from fleetwarden.ports.stores import Store, Tx

log = structlog.get_logger(__name__)
BEATS_PER_LIFE = 3
PAUSE_MIN_S = 0.1  # minimum poll interval for a lease about to expire


class LeaseRequest(Record):
    """A lease that a local controller needs, with its fence if it is held."""

    name: str
    shard: str
    fence: LeaseFence | None


class Beat(Record):
    """Result of a heartbeat: renewed fences, names of lost leases, and seconds until the next."""

    extended: tuple[LeaseFence, ...] = ()
    lost: tuple[str, ...] = ()
    next_s: float


class Heartbeat:
    """Renews one plane's leases for `ttl_s` at a time."""

    def __init__(self, store: Store, wakes: Wakeups, *, holder: str, ttl_s: float) -> None:
        self._store = store
        self._wakes = wakes
        self._holder = holder
        self._ttl_s = ttl_s

    def beat(self, wanted: Sequence[LeaseRequest]) -> Beat:
        """Renew the leases once. An unreachable store does not raise; the leases are left to expire."""
        pause = self._ttl_s / BEATS_PER_LIFE
        try:
            extended, lost, others, now = self._store.transact("heartbeat", lambda tx: self._renew_leases(tx, wanted))
        except FleetError as error:
            log.warning("no heartbeat", error=str(error))
            return Beat(next_s=pause / 2)
        for request in wanted:
            if request.fence is not None and request.name not in lost:
                continue
            ends = others.get((request.name, request.shard))
            if ends is None or ends <= now:
                self._wakes.wake(request.name)
                pause = min(pause, self._ttl_s / (2 * BEATS_PER_LIFE))
            else:
                pause = min(pause, max(PAUSE_MIN_S, seconds(ends - now)))
        return Beat(extended=tuple(extended), lost=tuple(lost), next_s=pause)

    def _renew_leases(
        self, tx: Tx, wanted: Sequence[LeaseRequest]
    ) -> tuple[list[LeaseFence], list[str], Mapping[tuple[str, str], Micros], Micros]:
        extended, lost = [], []
        for request in sorted(wanted, key=lambda item: (item.name, item.shard)):  # consistent lock order
            if request.fence is None:
                continue
            fence = tx.leases.acquire(request.name, request.shard, self._holder, int(self._ttl_s * SECOND))
            if fence == request.fence:
                extended.append(fence)
            else:
                lost.append(request.name)
                if fence is not None:  # expired but not taken over: the controller reacquires it with a new token
                    tx.leases.release(fence)
        ends = {(lease.fence.cadence, lease.fence.shard): lease.expires_at for lease in tx.leases.list()}
        return extended, lost, ends, tx.now()

"""The `shard_placement` cadence: one leader assigns shard leases to the live planes.

Shards of a lost plane are reassigned at once. Rebalancing is bounded: a few shards per revision, and only after the
previous revision was verified. A move takes the lease row's lock, so it waits for the old owner's open transactions and
fences its later ones.
"""

from collections import Counter
from collections.abc import Mapping
from functools import partial

from fleetwarden.controllers.autoscaler.trigger import AUTOSCALER
from fleetwarden.controllers.cluster import lifecycle, shards
from fleetwarden.controllers.cluster.lifecycle import Revision
from fleetwarden.controllers.cluster.shards import ShardLeases, host_of
from fleetwarden.controllers.reconciler.controller import CADENCE as RECONCILER
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain import sharding
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.contract.lifecycle import OutcomeEvidence, OutcomeStatus
from fleetwarden.domain.contract.records import Cadence
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.ports.stores import Store, Tx

CADENCE = Cadence.SHARD_PLACEMENT.value
UNIT = "shards"
MOVES_MAX = 4  # rebalancing moves per revision


class ShardPlacement:
    """Places `count` shards. A new owner has `ttl_s` to renew its lease."""

    def __init__(self, store: Store, wakes: Wakeups, *, count: int, ttl_s: float) -> None:
        self._store = store
        self._wakes = wakes
        self._count = count
        self._ttl = int(ttl_s * SECOND)
        self._agreed: tuple[int, OutcomeEvidence] | None = None  # a revision, and the first observation that matched

    def run(self, fence: LeaseFence | None) -> int:
        """Assign shards to the live planes, and return the number of shards moved.

        A pass with nothing to do only reads. Raises Fenced or StoreUnavailable.
        """
        assert fence is not None
        leases, last = self._store.read(self._state)
        if RECONCILER in leases.unsharded:
            if leases.shards:
                self._store.transact("revoke_shards", partial(self._revoke_all_shards, fence))
            return 0
        if self._moves(leases, last):
            return self._store.transact("place_shards", partial(self._move_shards, fence))
        if last is not None and last.outcome is None:
            self._finish_if_converged(last, leases, fence)
        return 0

    def _state(self, tx: Tx) -> tuple[ShardLeases, Revision | None]:
        return ShardLeases(tx, self._count), lifecycle.latest(tx, CADENCE, UNIT)

    def _moves(self, leases: ShardLeases, last: Revision | None) -> dict[int, str]:
        if RECONCILER in leases.unsharded:
            return {}
        settled = last is None or last.outcome is not None
        return sharding.place(leases.owners, self._count, leases.planes, moves_max=MOVES_MAX if settled else 0)

    def _revoke_all_shards(self, fence: LeaseFence, tx: Tx) -> None:
        """Fence all owners, because a plane without shards has taken over the fleet."""
        tx.leases.check(fence)
        for lease in ShardLeases(tx, self._count).shards.values():
            tx.leases.release(lease.fence)

    def _move_shards(self, fence: LeaseFence, tx: Tx) -> int:
        tx.leases.check(fence)
        leases, last = self._state(tx)
        moves = self._moves(leases, last)
        if not moves:
            return 0
        own = {lease.fence for lease in leases.shards.values()}
        for lease in leases.all:  # fence the owners under any other shard count
            lapsed = lease.fence.cadence in (RECONCILER, AUTOSCALER) and lease.expires_at <= leases.now
            if lapsed or (lease.fence.cadence == sharding.CADENCE and lease.fence not in own):
                tx.leases.release(lease.fence)
        for number, owner in moves.items():
            if (old := leases.shards.get(number)) is not None:
                tx.leases.release(old.fence)
            tx.leases.acquire(sharding.CADENCE, sharding.lease_name(number, self._count), owner, self._ttl)
        lifecycle.begin(
            tx,
            fence,
            UNIT,
            observed=self._count - len(moves),
            desired=self._count,
            signal={"planes": len(leases.planes), "unowned": self._count - len(leases.owners)},
            change={str(number): owner for number, owner in moves.items()},
            summary=f"moved {_described(moves)}",
        )
        _notify_failover(tx, leases, moves)
        tx.after_commit(self._wakes.waker(shards.CADENCE))
        return len(moves)

    def _finish_if_converged(self, revision: Revision, leases: ShardLeases, fence: LeaseFence) -> None:
        """Mark the revision converged once two observations show every shard renewed by its owner."""
        ready = sum(
            lease.expires_at > max(leases.now, lease.acquired_at + self._ttl) for lease in leases.shards.values()
        )
        seen = OutcomeEvidence(observed_at=leases.now, ready=ready, total=self._count, source="leases")
        first, number = self._agreed, revision.intent.revision
        self._agreed = (number, seen) if ready == self._count else None
        if self._agreed is None or first is None or first[0] != number or first[1].observed_at >= seen.observed_at:
            return

        def run(tx: Tx) -> None:
            tx.leases.check(fence)
            lifecycle.finish(tx, revision, OutcomeStatus.CONVERGED, (first[1], seen))

        self._store.transact("shards_placed", run)


def _described(moves: Mapping[int, str]) -> str:
    by_host = Counter(map(host_of, moves.values()))
    return ", ".join(f"{number} shard{'s' * (number != 1)} to {host}" for host, number in sorted(by_host.items()))


def _notify_failover(tx: Tx, leases: ShardLeases, moves: Mapping[int, str]) -> None:
    """Notify of planes that lost their shards without releasing them."""
    lost = {
        number: lease.fence.holder
        for number, lease in leases.shards.items()
        if number in moves and lease.fence.holder not in leases.planes
    }
    if lost:
        hosts = ", ".join(sorted(set(map(host_of, lost.values()))))
        notice = Notice(
            kind=NoticeKind.SHARD_FAILOVER,
            reason=NoticeCode.SHARDS_MOVED.of(
                hosts=hosts, moves=_described({number: moves[number] for number in lost})
            ),
            actor=CADENCE,
            severity="warning",
            facts={"incident": "shard_failover", "shards": sorted(lost)},
        )
        tx.journal.notify(notice)

"""A plane's side of sharding: its membership lease, and the shard leases that placement has given it.

A plane is a member while it holds a `plane` lease. It renews its shards but never takes one. A plane without shards
(FLEET_SHARDS=1) reconciles the whole fleet, so no shard is usable while one leads.
"""

from collections.abc import Callable, Mapping, Sequence
from itertools import count as counter

import structlog

from fleetwarden.controllers.autoscaler.trigger import AUTOSCALER
from fleetwarden.controllers.execution.executor import CADENCE as EXECUTOR
from fleetwarden.controllers.reconciler.controller import CADENCE as RECONCILER
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain import sharding
from fleetwarden.domain.actions import LeaseFence, OutboxRecord
from fleetwarden.domain.contract.records import Cadence
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.ports.stores import Lease, Store, Tx

log = structlog.get_logger(__name__)
CADENCE = "shard_membership"
PLANE = "plane"  # the cadence of membership leases; their names are reused slots
RENEWALS_PER_TTL = 3


def host_of(holder: str) -> str:
    """The host name in a lease holder's id."""
    return holder.rsplit(":", 2)[0]


class ShardLeases:
    """A snapshot of the leases, as seen by a plane that is configured for `count` shards."""

    def __init__(self, tx: Tx, count: int) -> None:
        self.now = tx.now()
        self.all = tx.leases.list()
        suffix = f"/{count}"
        live = [lease.fence for lease in self.all if lease.expires_at > self.now]
        self.shards: Mapping[int, Lease] = {
            int(lease.fence.shard.removesuffix(suffix)): lease
            for lease in self.all
            if lease.fence.cadence == sharding.CADENCE and lease.fence.shard.endswith(suffix)
        }
        self.owners = {number: lease.fence.holder for number, lease in self.shards.items() if lease.fence in live}
        self.planes = {fence.holder for fence in live if fence.cadence == PLANE and fence.shard.endswith(suffix)}
        self.executors = {fence.holder for fence in live if fence.cadence == EXECUTOR}
        self.unsharded = {fence.cadence: fence.holder for fence in live if fence.cadence in (RECONCILER, AUTOSCALER)}
        self.mismatched = {fence.holder for fence in live if fence.cadence == PLANE} - self.planes
        self.mismatched.update(self.unsharded.values())


class ShardMember:
    """Keeps a plane's leases for `ttl_s` at a time, except while `hung`, so that its shards then fail over."""

    def __init__(
        self, store: Store, wakes: Wakeups, *, holder: str, count: int, ttl_s: float, hung: Callable[[], bool]
    ) -> None:
        self._store = store
        self._wakes = wakes
        self._holder = holder
        self.count = count
        self._ttl = int(ttl_s * SECOND)
        self._hung = hung
        self._announced: LeaseFence | None = None
        self._elsewhere: frozenset[int] = frozenset()  # shards whose actions another host executes

    def read(self) -> ShardLeases:
        """Read the current leases. Raises StoreUnavailable."""
        leases = self._store.read(lambda tx: ShardLeases(tx, self.count))
        hosts = {host_of(holder) for holder in leases.executors & leases.planes} - {host_of(self._holder)}
        self._elsewhere = frozenset(number for number, owner in leases.owners.items() if host_of(owner) in hosts)
        return leases

    def fence(self) -> LeaseFence | None:
        """The joint fence of this plane's shards, or None if it has none. Raises StoreUnavailable."""
        return self._joint(self.read())

    def autoscaler_fence(self) -> LeaseFence | None:
        """Like `fence`, but None while a plane without shards autoscales the whole fleet."""
        leases = self.read()
        return None if AUTOSCALER in leases.unsharded else self._joint(leases)

    def executes(self, record: OutboxRecord) -> bool:
        """Whether this host should execute a record. This only avoids contention: commit 1 admits one executor."""
        return bool(record.host) or sharding.shard_of(record.request.target, self.count) not in self._elsewhere

    def run(self) -> None:
        """Renew the leases when due, and wake the passes if the shards have changed. Raises StoreUnavailable."""
        leases = self.read()
        renew_before = leases.now + self._ttl - self._ttl // RENEWALS_PER_TTL
        due = self._holder not in leases.planes or any(
            lease.expires_at < renew_before for lease in self._own_leases(leases)
        )
        if due and not self._hung():
            self._store.transact("renew_shards", self._renew)
        if (fence := self._joint(leases)) != self._announced:
            self._announced = fence
            for name in (RECONCILER, AUTOSCALER, EXECUTOR):
                self._wakes.wake(name)

    def leave(self) -> None:
        """Release all leases, so that the shards move at once. If that fails, they expire."""

        def run(tx: Tx) -> None:
            for lease in self._own_leases(ShardLeases(tx, self.count)):
                tx.leases.release(lease.fence)
            tx.after_commit(self._wakes.waker(Cadence.SHARD_PLACEMENT))

        try:
            self._store.transact("leave_shards", run)
        except FleetError as error:
            log.warning("shards not released", error=str(error))

    def placement(self) -> dict[str, list[int]]:
        """The shards of each live plane, by lease holder. Raises StoreUnavailable."""
        leases = self.read()
        owners = sorted(leases.owners.items())
        return {plane: [number for number, owner in owners if owner == plane] for plane in sorted(leases.planes)}

    def owned(self) -> int:
        """The number of this plane's shards at its last poll."""
        return 0 if self._announced is None else len(sharding.lease_names(self._announced))

    def warnings(self) -> list[str]:
        """Return warnings about unowned shards and differing shard counts. Raises StoreUnavailable."""
        leases, warnings = self.read(), []
        if leases.mismatched:
            hosts = ", ".join(sorted(set(map(host_of, leases.mismatched))))
            warnings.append(f"FLEET_SHARDS is {self.count} here and differs on {hosts}: set one value on all planes")
        elif unowned := self.count - len(leases.owners):
            warnings.append(f"{unowned} of {self.count} shards have no owner: their services wait for shard placement")
        return warnings

    def _own_leases(self, leases: ShardLeases) -> Sequence[Lease]:
        return [
            lease
            for lease in leases.all
            if lease.fence.holder == self._holder and lease.fence.cadence in (PLANE, sharding.CADENCE)
        ]

    def _joint(self, leases: ShardLeases) -> LeaseFence | None:
        own = [lease.fence for lease in leases.shards.values() if lease.fence.holder == self._holder]
        return sharding.joint_fence(own) if own and RECONCILER not in leases.unsharded else None

    def _renew(self, tx: Tx) -> None:
        if not tx.leases.renew(PLANE, self._holder, self._ttl):
            live = {lease.fence.shard for lease in tx.leases.list() if _is_member(lease, tx)}
            for slot in (sharding.lease_name(number, self.count) for number in counter()):
                if slot not in live and tx.leases.acquire(PLANE, slot, self._holder, self._ttl) is not None:
                    break
            tx.after_commit(self._wakes.waker(Cadence.SHARD_PLACEMENT))
        tx.leases.renew(sharding.CADENCE, self._holder, self._ttl)


def _is_member(lease: Lease, tx: Tx) -> bool:
    return lease.fence.cadence == PLANE and lease.expires_at > tx.now()

"""Leases with monotonically increasing fencing tokens.

A writer checks its fence in the same transaction with the row locked, so a takeover either waits for that transaction
or is visible to it. An unlocked read would let both commit.
"""

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa

from fleetwarden.domain import sharding
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.errors import Fenced, Refused
from fleetwarden.domain.identifiers import Micros
from fleetwarden.ports.stores import Lease
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import text
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement, each_of, param, write

_L = schema.leases
_NOBODY: sa.ColumnElement[str] = sa.literal_column("''")
_OF_FENCE = (
    _L.c.cadence == param("of_cadence", str),
    _L.c.shard == param("of_shard", str),
    _L.c.holder == param("of_holder", str),
    _L.c.token == param("of_token"),
)


def _acquire() -> Statement:
    """Build the upsert that takes a free or expired lease with a new token, or extends ours with the same one."""
    wanted = write(_L)
    new = wanted.excluded
    expired = sa.or_(_L.c.expires_at <= new.acquired_at, _L.c.holder == _NOBODY)
    later = _L.c.expires_at  # an extension never shortens: a longer one may cover a call that is in flight
    kept: dict[str, Any] = {
        "token": sa.case((expired, _L.c.token + sa.literal_column("1")), else_=_L.c.token),
        "acquired_at": sa.case((expired, new.acquired_at), else_=_L.c.acquired_at),
        "holder": new.holder,
        "expires_at": sa.case((expired, new.expires_at), (new.expires_at > later, new.expires_at), else_=later),
    }
    upsert = wanted.on_conflict_do_update(
        index_elements=["cadence", "shard"], set_=kept, where=sa.or_(expired, _L.c.holder == new.holder)
    )
    return Statement(upsert.returning(_L.c.token))


_ACQUIRE = _acquire()
_RELEASE = Statement(
    sa.update(_L).values(holder=_NOBODY, expires_at=param("now")).where(*_OF_FENCE).returning(_L.c.token)
)
_CHECK = Statement(sa.select(_L.c.expires_at).where(*_OF_FENCE).with_for_update(read=True))
_LOCK_EXPIRING = Statement(sa.select(_L.c.token).where(*_OF_FENCE, _L.c.expires_at <= param("by")).with_for_update())
_CHECK_UNLOCKED = Statement(sa.select(_L.c.expires_at).where(*_OF_FENCE))
_OF_HOLDER = (_L.c.cadence == param("of_cadence", str), _L.c.holder == param("of_holder", str))
_JOINT = (
    sa.select(_L.c.token, _L.c.expires_at)
    .where(*_OF_HOLDER, _L.c.shard.in_(sa.select(each_of("shards").c.value)))
    .order_by(_L.c.shard)  # the lock order
)
_CHECK_JOINT = Statement(_JOINT.with_for_update(read=True, of=_L))
_CHECK_JOINT_UNLOCKED = Statement(_JOINT)
_LOCK_OWN = Statement(sa.select(_L.c.shard).where(*_OF_HOLDER).order_by(_L.c.shard).with_for_update())
_RENEW = Statement(sa.update(_L).values(expires_at=param("until")).where(*_OF_HOLDER).returning(_L.c.token))
_VOID_ALL = Statement(
    sa.update(_L).values(holder=_NOBODY, expires_at=param("now")).where(_L.c.holder != _NOBODY).returning(_L.c.token)
)
_LIST = Statement(sa.select(*_L.c).where(_L.c.holder != _NOBODY))


@columns.reading("lease")
def _lease(row: Row) -> Lease:
    cadence, shard, holder, token, acquired_at, expires_at = row
    fence = LeaseFence(cadence=cadence, shard=shard, holder=holder, token=token)
    return Lease(fence=fence, expires_at=expires_at, acquired_at=acquired_at)


def _fence_params(fence: LeaseFence) -> dict[str, str | int]:
    return {
        "of_cadence": fence.cadence,
        "of_shard": fence.shard,
        "of_holder": fence.holder,
        "of_token": fence.token,
    }


class StoredLeases:
    """Implements `ports.stores.Leases`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def acquire(self, cadence: str, shard: str, holder: str, ttl_us: Micros) -> LeaseFence | None:
        if not holder:
            raise Refused("a lease needs a holder with a name")
        now = self._session.now()
        rows = self._session.change(
            _ACQUIRE,
            cadence=text("lease.cadence", cadence),
            shard=text("lease.shard", shard),
            holder=text("lease.holder", holder),
            token=1,
            acquired_at=now,
            expires_at=now + ttl_us,
        )
        return LeaseFence(cadence=cadence, shard=shard, holder=holder, token=rows[0][0]) if rows else None

    def renew(self, cadence: str, holder: str, ttl_us: Micros) -> int:
        own = {"of_cadence": cadence, "of_holder": holder}
        if not self._session.rows(_LOCK_OWN, **own):
            return 0
        return len(self._session.change(_RENEW, until=self._session.now() + ttl_us, **own))

    def release(self, fence: LeaseFence) -> None:
        self._session.change(_RELEASE, now=self._session.now(), **_fence_params(fence))

    def check(self, fence: LeaseFence) -> Micros:
        """Check the fence. An expired lease that nobody took over passes; the caller checks the returned expiry."""
        if fence.cadence == sharding.CADENCE:
            row = self._joint_fence_expiry(fence)
        else:
            row = self._session.row(_CHECK if self._session.writable else _CHECK_UNLOCKED, **_fence_params(fence))
        if row is None:
            raise Fenced(
                f"the lease of {fence.cadence}/{fence.shard} is no longer held by {fence.holder} "
                f"under token {fence.token}",
                hint="stop writing and acquire the lease again",
            )
        return int(row[0])

    def _joint_fence_expiry(self, fence: LeaseFence) -> Row | None:
        """The earliest expiry of a joint fence's leases, or None if one of them has changed hands."""
        names = sharding.lease_names(fence)
        rows = self._session.rows(
            _CHECK_JOINT if self._session.writable else _CHECK_JOINT_UNLOCKED,
            of_cadence=fence.cadence,
            of_holder=fence.holder,
            shards=self._session.array(names),
        )
        held = len(rows) == len(names) and sum(token for token, _ in rows) == fence.token
        return (min(expires_at for _, expires_at in rows),) if held else None

    def lock_if_expiring(self, fence: LeaseFence, by: Micros) -> None:
        self._session.change(_LOCK_EXPIRING, by=by, **_fence_params(fence))

    def void_all(self) -> int:
        return len(self._session.change(_VOID_ALL, now=self._session.now()))

    def list(self) -> Sequence[Lease]:
        """Return leases that have a holder, including expired ones, by cadence and shard."""
        leases = (_lease(row) for row in self._session.rows(_LIST))
        return sorted(leases, key=lambda lease: (lease.fence.cadence, lease.fence.shard))

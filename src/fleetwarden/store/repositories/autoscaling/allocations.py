"""Pool allocations of elastic units, one row per service."""

from collections.abc import Mapping, Sequence

import sqlalchemy as sa

from fleetwarden.domain.errors import Refused
from fleetwarden.store import schema
from fleetwarden.store.sql.columns import text
from fleetwarden.store.sql.filters import Narrowable
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Statement, write

_A = schema.allocations


def _put() -> Statement:
    wanted = write(_A)
    new = {name: wanted.excluded[name] for name in ("units", "at")}
    return Statement(wanted.on_conflict_do_update(index_elements=["service"], set_=new))


_PUT = _put()
_ALL = Narrowable(_A.c.service, sa.select(_A.c.service, _A.c.units).where)


class StoredAllocations:
    """Implements `ports.allocations.Allocations`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def put(self, service: str, units: int) -> None:
        if units < 0:
            raise Refused(f"allocation of {service}: {units} units, which is less than none")
        self._session.change(_PUT, service=text("allocation.service", service), units=units, at=self._session.now())

    def all(self, services: Sequence[str] | None = None) -> Mapping[str, int]:
        return {str(service): int(units) for service, units in _ALL.rows(self._session, services)}

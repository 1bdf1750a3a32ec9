"""Small durable key-value data, such as the fleet id and service hosts.

Keys starting with `store.` are reserved (for example the latest ledger time on SQLite) and callers cannot write them.
"""

import sqlalchemy as sa

from fleetwarden.domain.errors import Refused
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document, text
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement, param, write

OWN_PREFIX = "store."
NEWEST_TIME = "store.newest_time"

_F = schema.facts
_GET = Statement(sa.select(_F.c.name, _F.c.value).where(_F.c.name == param("name", str)))


def _put() -> Statement:
    wanted = write(_F)
    new = {name: wanted.excluded[name] for name in ("value", "at")}
    return Statement(wanted.on_conflict_do_update(index_elements=["name"], set_=new))


PUT_FACT = _put()


@columns.reading("fact")
def _value(row: Row) -> JsonValue:
    return columns.plain_json(row[1])


class StoredFacts:
    """Implements `ports.stores.Facts`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def get(self, name: str) -> JsonValue | None:
        row = self._session.row(_GET, name=name)
        return None if row is None else _value(row)

    def put(self, name: str, value: JsonValue) -> None:
        if name.startswith(OWN_PREFIX):
            raise Refused(f"fact {name!r}: names that begin with {OWN_PREFIX!r} are the store's own")
        self._session.change(
            PUT_FACT, name=text("fact.name", name), value=document("fact.value", value), at=self._session.now()
        )

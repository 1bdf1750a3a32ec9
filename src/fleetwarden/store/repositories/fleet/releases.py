"""Release histories, one bounded document per service. Its row is the lock for a change."""

from collections.abc import Callable, Iterable, Mapping, Sequence

import msgspec
import sqlalchemy as sa

from fleetwarden.domain.releases.history import History
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document, text
from fleetwarden.store.sql.filters import Narrowable
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement, param, write

_R = schema.service_releases


def _lock() -> Statement:
    unchanged = write(_R).on_conflict_do_update(index_elements=["service"], set_={"is_open": _R.c.is_open})
    return Statement(unchanged.returning(_R.c.document))


_LOCK = _lock()
_PUT = Statement(
    sa.update(_R)
    .values(is_open=param("to_open"), document=param("to_document", str))
    .where(_R.c.service == param("of", str))
)
_THESE = Narrowable(_R.c.service, sa.select(_R.c.document).where)
_OPEN = Narrowable(_R.c.service, sa.select(_R.c.document).where(sa.literal_column("is_open = 1")).where)
_DOCUMENT = msgspec.json.Decoder(History)


@columns.reading("release history")
def _history(row: Row) -> History:
    return _DOCUMENT.decode(row[0])


def _by_service(rows: Iterable[Row]) -> dict[str, History]:
    return {each.service: each for each in map(_history, rows)}


class StoredReleases:
    """Implements `ports.releases.ReleaseHistories`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def of(self, service: str) -> History:
        return self.these([service]).get(service) or History(service=service)

    def these(self, services: Sequence[str] | None) -> Mapping[str, History]:
        return _by_service(_THESE.rows(self._session, services))

    def open(self, services: Sequence[str] | None = None) -> Mapping[str, History]:
        return _by_service(_OPEN.rows(self._session, services))

    def change(self, service: str, event: Callable[[History], History]) -> History:
        before = self.of(service)
        if (after := event(before)) == before:
            return before
        empty = document("release history", History(service=service))
        [row] = self._session.change(_LOCK, service=text("releases.service", service), is_open=0, document=empty)
        if (locked := _history(row)) != before:
            after = event(locked)
        self._session.change(
            _PUT, of=service, to_open=int(after.is_open), to_document=document("release history", after)
        )
        return after

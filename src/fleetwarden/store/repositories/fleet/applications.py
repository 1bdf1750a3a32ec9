"""The records of applications' releases, one document each."""

from collections.abc import Collection

import msgspec
import sqlalchemy as sa

from fleetwarden.domain.releases.application_release import ApplicationRelease
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document, text
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement, param, write

_A = schema.application_releases


def _put() -> Statement:
    insert = write(_A)
    return Statement(insert.on_conflict_do_update(index_elements=["id"], set_={"document": insert.excluded.document}))


_PUT = _put()
_GET = Statement(sa.select(_A.c.document).where(_A.c.id == param("key", str)))
_LED_BY = Statement(sa.select(_A.c.id).where(_A.c.first_member == param("name", str)))
_DELETE = Statement(sa.delete(_A).where(_A.c.id == param("key", str)))
_DOCUMENT = msgspec.json.Decoder(ApplicationRelease)


@columns.reading("application release")
def _record(row: Row) -> ApplicationRelease:
    return _DOCUMENT.decode(row[0])


class StoredApplicationReleases:
    """Implements `ports.releases.ApplicationReleases`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def get(self, key: str) -> ApplicationRelease | None:
        row = self._session.row(_GET, key=key)
        return None if row is None else _record(row)

    def put(self, record: ApplicationRelease) -> None:
        self._session.change(
            _PUT,
            id=text("application_release.id", record.application.id),
            first_member=text("application_release.first_member", record.application.names[0]),
            document=document("application release", record),
        )

    def forget(self, first_member: str, *, keep: Collection[str]) -> None:
        for (key,) in self._session.rows(_LED_BY, name=first_member):
            if key not in keep:
                self._session.change(_DELETE, key=key)

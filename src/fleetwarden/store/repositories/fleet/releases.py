"""The revisions of workloads that other tools can release too, one document per service."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import msgspec
import sqlalchemy as sa

from fleetwarden.domain.rollouts.releases import Releases
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document, text
from fleetwarden.store.sql.filters import Narrowable
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement, write

__all__ = ["StoredReleases"]

_R = schema.releases


def _put() -> Statement:
    wanted = write(_R)
    new = {"document": wanted.excluded["document"]}
    return Statement(wanted.on_conflict_do_update(index_elements=["service"], set_=new))


_PUT = _put()
_ALL = Narrowable(_R.c.service, sa.select(*_R.c).where)
_DOCUMENT = msgspec.json.Decoder(Releases)


@columns.reading("releases")
def _releases(row: Row) -> Releases:
    return _DOCUMENT.decode(row[1])


class StoredReleases:
    """Implements `ports.releases.ReleaseHistory`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def all(self, services: Sequence[str] | None = None) -> Mapping[str, Releases]:
        return {each.service: each for each in map(_releases, _ALL.rows(self._session, services))}

    def of(self, service: str) -> Releases:
        return self.all([service]).get(service) or Releases(service=service)

    def put(self, releases: Releases) -> None:
        service = text("releases.service", releases.service)
        self._session.change(_PUT, service=service, document=document("releases", releases))

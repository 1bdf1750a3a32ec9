"""Followed image repositories, the update state of services and their holds, one document each."""

from collections.abc import Collection, Mapping, Sequence

import msgspec
import sqlalchemy as sa

from fleetwarden.domain.updates.holds import Hold
from fleetwarden.domain.updates.model import Repository, Update
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document, text
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement, param, write

_R, _U, _H = schema.image_repositories, schema.service_updates, schema.update_holds
_HOLD_KEY = ("service", "cause", "subject")


def _put(table: sa.Table, *keys: str) -> Statement:
    wanted = write(table)
    return Statement(wanted.on_conflict_do_update(index_elements=keys, set_={"document": wanted.excluded["document"]}))


_PUT_REPOSITORY, _PUT_UPDATE = _put(_R, "name"), _put(_U, "service")
_REPOSITORIES, _UPDATES = Statement(sa.select(*_R.c)), Statement(sa.select(*_U.c))
_FORGET_REPOSITORY = Statement(sa.delete(_R).where(_R.c.name == param("of", str)))
_FORGET_UPDATE = Statement(sa.delete(_U).where(_U.c.service == param("of", str)))
_UPDATE_OF = Statement(sa.select(*_U.c).where(_U.c.service == param("of", str)))
_PUT_HOLD = _put(_H, *_HOLD_KEY)
_ORDERED_HOLDS = sa.select(_H.c.service, _H.c.document).order_by(*(_H.c[each] for each in _HOLD_KEY))
_HOLDS, _HOLDS_OF = Statement(_ORDERED_HOLDS), Statement(_ORDERED_HOLDS.where(_H.c.service == param("of", str)))
_DELETE_HOLD = Statement(sa.delete(_H).where(*(_H.c[each] == param(f"of_{each}", str) for each in _HOLD_KEY)))
_REPOSITORY, _UPDATE, _HOLD = msgspec.json.Decoder(Repository), msgspec.json.Decoder(Update), msgspec.json.Decoder(Hold)


@columns.reading("image repository")
def _repository(row: Row) -> Repository:
    return _REPOSITORY.decode(row[1])


@columns.reading("update")
def _update(row: Row) -> Update:
    return _UPDATE.decode(row[1])


@columns.reading("hold")
def _hold(row: Row) -> Hold:
    return _HOLD.decode(row[1])


class StoredUpdates:
    """Implements `ports.updates.UpdateRecords`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def repositories(self) -> Mapping[str, Repository]:
        return {each.name: each for each in map(_repository, self._session.rows(_REPOSITORIES))}

    def put_repository(self, repository: Repository) -> None:
        name = text("repository.name", repository.name)
        self._session.change(_PUT_REPOSITORY, name=name, document=document("repository", repository))

    def all(self) -> Mapping[str, Update]:
        return {each.service: each for each in map(_update, self._session.rows(_UPDATES))}

    def get(self, service: str) -> Update | None:
        return next(map(_update, self._session.rows(_UPDATE_OF, of=service)), None)

    def put(self, update: Update) -> None:
        service = text("update.service", update.service)
        self._session.change(_PUT_UPDATE, service=service, document=document("update", update))

    def forget(self, services: Collection[str], repositories: Collection[str]) -> None:
        for service in services:
            self._session.change(_FORGET_UPDATE, of=service)
        for name in repositories:
            self._session.change(_FORGET_REPOSITORY, of=name)

    def holds(self, service: str | None = None) -> Sequence[Hold]:
        rows = self._session.rows(_HOLDS) if service is None else self._session.rows(_HOLDS_OF, of=service)
        return list(map(_hold, rows))

    def put_hold(self, hold: Hold) -> None:
        service, subject = text("hold.service", hold.service), text("hold.subject", hold.subject)
        stored = document("hold", hold)
        self._session.change(_PUT_HOLD, service=service, cause=hold.cause.value, subject=subject, document=stored)

    def delete_hold(self, hold: Hold) -> None:
        self._session.change(_DELETE_HOLD, of_service=hold.service, of_cause=hold.cause.value, of_subject=hold.subject)

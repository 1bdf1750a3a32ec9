"""Followed image repositories and the update state of services, one document each."""

from __future__ import annotations

from collections.abc import Collection, Mapping

import msgspec
import sqlalchemy as sa

from fleetwarden.domain.updates.model import Repository, Update
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document, text
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement, param, write

__all__ = ["StoredUpdates"]

_R, _U = schema.image_repositories, schema.service_updates


def _put(table: sa.Table, key: str) -> Statement:
    wanted = write(table)
    return Statement(wanted.on_conflict_do_update(index_elements=[key], set_={"document": wanted.excluded["document"]}))


_PUT_REPOSITORY, _PUT_UPDATE = _put(_R, "name"), _put(_U, "service")
_REPOSITORIES, _UPDATES = Statement(sa.select(*_R.c)), Statement(sa.select(*_U.c))
_FORGET_REPOSITORY = Statement(sa.delete(_R).where(_R.c.name == param("of", str)))
_FORGET_UPDATE = Statement(sa.delete(_U).where(_U.c.service == param("of", str)))
_REPOSITORY, _UPDATE = msgspec.json.Decoder(Repository), msgspec.json.Decoder(Update)


@columns.reading("image repository")
def _repository(row: Row) -> Repository:
    return _REPOSITORY.decode(row[1])


@columns.reading("update")
def _update(row: Row) -> Update:
    return _UPDATE.decode(row[1])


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

    def put(self, update: Update) -> None:
        service = text("update.service", update.service)
        self._session.change(_PUT_UPDATE, service=service, document=document("update", update))

    def forget(self, services: Collection[str], repositories: Collection[str]) -> None:
        for service in services:
            self._session.change(_FORGET_UPDATE, of=service)
        for name in repositories:
            self._session.change(_FORGET_REPOSITORY, of=name)

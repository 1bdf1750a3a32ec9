"""Queries over the whole fleet or over selected services.

A pass reads the whole fleet, but a single action must not have to. An empty selection returns nothing.
"""

from collections.abc import Callable, Sequence
from typing import Any

import sqlalchemy as sa

from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement, each_of, param


class Narrowable:
    """A query with an optional service filter. `query` builds it from a condition on the `service` column."""

    def __init__(
        self, service: sa.ColumnElement[str], query: Callable[[sa.ColumnElement[bool]], sa.Executable]
    ) -> None:
        self._all = Statement(query(sa.true()))
        self._one = Statement(query(service == param("service", str)))  # the usual case, and no list to unpack
        self._some = Statement(query(service.in_(sa.select(each_of("services").c.value))))

    def rows(self, session: Session, services: Sequence[str] | None, **values: Any) -> list[Row]:
        """Return the rows of these services, or of all services if `services` is None."""
        if services is None:
            return session.rows(self._all, **values)
        if len(services) == 1:
            return session.rows(self._one, service=services[0], **values)
        return session.rows(self._some, services=session.array(services), **values)

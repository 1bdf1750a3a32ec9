"""Bounded scans for the console's timeline.

A filter that no index serves reads at most `ROWS_MAX` rows, and reports where it has stopped. A page therefore costs
the same after a year as after a week. Times are assumed to rise with the seq, which a step of the clock can blur.
"""

import json
import re
from functools import cache
from typing import Any, NamedTuple

import sqlalchemy as sa

from fleetwarden.domain.identifiers import Micros
from fleetwarden.ports.activity import Scanned, Selection, Table
from fleetwarden.store import schema
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Statement, each_of, param

ROWS_MAX = 5000
_REQUEST = "request"


class _Columns(NamedTuple):
    table: sa.Table
    at: str
    target: str
    kind: str = ""
    state: str = ""
    person: str = ""


_TABLES = {
    Table.ACTIONS: _Columns(schema.outbox, "prepared_at", "target", "kind", "state", _REQUEST),
    Table.APPROVALS: _Columns(schema.approvals, "created_at", "target", "kind", "status", _REQUEST),
    Table.DECISIONS: _Columns(schema.decisions, "at", "target", "kind", "verdict", _REQUEST),
    Table.EVENTS: _Columns(schema.events, "at", "service"),
    Table.INCIDENTS: _Columns(schema.incidents, "opened_at", "subject"),
    Table.JOURNAL: _Columns(schema.journal, "at", "subject", "topic", person="actor"),
    Table.WATCHES: _Columns(schema.deploy_watches, "started", "service", "source"),
}


@cache
def _newest_before(name: Table) -> Statement:
    table, at = _TABLES[name][:2]
    newest = sa.select(table.c.seq, table.c[at]).where(table.c.seq < param("before")).order_by(table.c.seq.desc())
    return Statement(newest.limit(param("limit")))


@cache
def _scan_query(name: Table, filters: frozenset[str]) -> Statement:
    columns = _TABLES[name]
    table = columns.table

    def among(column: str, values: str) -> sa.ColumnElement[bool]:
        unindexed = table.c[column] + sa.literal_column("''")  # with an index, all matches would have to be sorted
        return unindexed.in_(sa.select(each_of(values).c.value))

    def by_person() -> sa.ColumnElement[bool]:
        """An action is also that of its approvers."""
        own = table.c[columns.person].ilike(param("person", str), escape="!")
        if name is not Table.ACTIONS:
            return own
        votes = schema.votes.c
        voted = votes.approval_seq == table.c.approval_seq, votes.person.ilike(param("voter", str), escape="!")
        return own | sa.exists().where(*voted)

    conditions = {
        "target": lambda: table.c[columns.target] == param("target", str),
        "topic": lambda: table.c[columns.kind] == param("topic", str),
        "targets": lambda: among(columns.target, "targets"),
        "kinds": lambda: among(columns.kind, "kinds"),
        "other_than": lambda: ~among(columns.kind, "other_than"),
        "states": lambda: among(columns.state, "states"),
        "person": by_person,
    }
    query = sa.select(table.c.seq, table.c[columns.at])
    query = query.where(table.c.seq < param("before"), table.c.seq >= param("first"))
    query = query.where(*(conditions[each]() for each in sorted(filters - {"voter"})))
    return Statement(query.order_by(table.c.seq.desc()).limit(param("limit")))


def _person_like_pattern(column: str, person: str) -> str:
    """Return the LIKE pattern for a name that begins with `person`."""
    written = json.dumps(person, ensure_ascii=False)[1:-1] if column == _REQUEST else person
    escaped = re.sub("[!%_]", r"!\g<0>", written)
    return f'%"requested_by":"{escaped}%' if column == _REQUEST else f"{escaped}%"


class StoredActivity:
    """Implements `ports.activity.ActivityIndex`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def position(self, table: Table, at: Micros | None) -> int:
        low, high = 0, self._row_before(table, 2**62)[0] + 1
        while at is not None and high - low > 1:  # a binary search, since no index has the times
            middle = (low + high) // 2
            seq, written_at = self._row_before(table, middle + 1)
            low, high = (middle, high) if not seq or written_at < at else (low, middle)
        return high

    def scan(self, selection: Selection, before: int, limit: int) -> Scanned:
        if selection.person and not _TABLES[selection.table].person:
            return Scanned()
        values = self._filter_params(selection)
        is_indexed = bool(values.keys() & {"target", "topic"}) and not selection.person
        first = 0 if is_indexed else max(0, before - ROWS_MAX)
        statement = _scan_query(selection.table, frozenset(values))
        found = self._session.rows(statement, before=before, first=first, limit=limit, **values)
        rows = [(seq, at) for seq, at in found]
        seq, at = self._row_before(selection.table, rows[-1][0] if len(rows) == limit else first)
        return Scanned(rows=rows, rest=seq + 1 if seq else 0, horizon=at)

    def _filter_params(self, selection: Selection) -> dict[str, Any]:
        """Return the bind parameters of the filters that are set.

        A single target or topic gets its own parameter, so that an index can serve the query.
        """
        lists = {name: getattr(selection, name) for name in ("targets", "kinds", "other_than", "states")}
        values: dict[str, Any] = {}
        if len(selection.targets) == 1:
            [values["target"]] = lists.pop("targets")
        elif selection.table is Table.JOURNAL and len(selection.kinds) == 1:
            [values["topic"]] = lists.pop("kinds")
        if selection.person:
            values["person"] = _person_like_pattern(_TABLES[selection.table].person, selection.person)
        if selection.person and selection.table is Table.ACTIONS:
            values["voter"] = _person_like_pattern("person", selection.person)
        return values | {name: self._session.array(texts) for name, texts in lists.items() if texts}

    def _row_before(self, table: Table, seq: int) -> tuple[int, Micros]:
        """The seq and time of the newest row before this seq, or zeros."""
        row = self._session.row(_newest_before(table), before=seq, limit=1)
        return (0, 0) if row is None else (row[0], row[1])

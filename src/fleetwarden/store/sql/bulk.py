"""Bulk inserts from a single JSON parameter, on both databases.

Each row is a JSON list of integers, text and nulls in column order, which the database unpacks. One statement with
fifty rows is much cheaper than fifty statements.
"""

from collections.abc import Sequence
from typing import Any

import msgspec
import sqlalchemy as sa
from sqlalchemy.dialects.postgresql import Insert, insert
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.compiler import SQLCompiler
from sqlalchemy.sql.functions import FunctionElement

PLACE = "place"  # column that holds a row's index in the list
_ENCODE = msgspec.json.Encoder().encode


class _Part(FunctionElement[Any]):
    """One element of a row: `(row, place)`."""

    inherit_cache = True
    name = "part"


@compiles(_Part, "sqlite")
def _part_sqlite(element: _Part, compiler: SQLCompiler, **options: Any) -> str:
    row, place = (compiler.process(clause, **options) for clause in element.clauses)
    return f"json_extract({row}, '$[{place}]')"


@compiles(_Part, "postgresql")
def _part_postgresql(element: _Part, compiler: SQLCompiler, **options: Any) -> str:
    row, place = (compiler.process(clause, **options) for clause in element.clauses)
    kind = "bigint" if isinstance(element.type, sa.BigInteger) else "text"
    return f"(({row}) ->> {place})::{kind}"


class _Rows(FunctionElement[Any]):
    """Expands a JSON list into rows, parsing each once."""

    inherit_cache = True
    name = "json_rows"


@compiles(_Rows, "sqlite")
def _rows_sqlite(element: _Rows, compiler: SQLCompiler, **options: Any) -> str:
    """Compile `_Rows` for SQLite. The no-op LIMIT avoids re-serialising each row for every column."""
    given = compiler.process(element.clauses, **options)
    return f"(SELECT value FROM json_each({given}) LIMIT -1 OFFSET 0)"  # noqa: S608 -- a parameter's name, ours


@compiles(_Rows, "postgresql")
def _rows_postgresql(element: _Rows, compiler: SQLCompiler, **options: Any) -> str:
    return f"jsonb_array_elements(({compiler.process(element.clauses, **options)})::jsonb)"


class _NumberOf(FunctionElement[Any]):
    """The sequence number for `(table, index)`, above any epoch floor."""

    inherit_cache = True
    type = sa.BigInteger()
    name = "number_of"


@compiles(_NumberOf, "sqlite")
def _number_sqlite(element: _NumberOf, compiler: SQLCompiler, **options: Any) -> str:
    """Apply the floor while it exceeds all existing rows. The subquery runs once, so add the row's index."""
    table, place = (compiler.process(clause, **options) for clause in element.clauses)
    name = table.strip("'")
    return (
        f"(SELECT floor + 1 FROM number_floors WHERE name = '{name}' "  # noqa: S608 -- a table's name, ours
        f"AND floor >= (SELECT coalesce(max(seq), 0) FROM {name})) + {place}"
    )


@compiles(_NumberOf, "postgresql")
def _number_postgresql(element: _NumberOf, compiler: SQLCompiler, **options: Any) -> str:
    """Compile `_NumberOf` for PostgreSQL. A subquery looks the sequence up once, not for each row."""
    table, _ = (compiler.process(clause, **options) for clause in element.clauses)
    return f"nextval((SELECT pg_get_serial_sequence({table}, 'seq')::regclass))"


def _part(row: sa.ColumnElement[Any], place: int, kind: Any) -> sa.ColumnElement[Any]:
    element = _Part(row, sa.literal_column(str(place)))
    element.type = kind
    return element


def given_rows(parameter: str, columns: Sequence[sa.Column[Any]]) -> sa.Subquery:
    """Expose the list parameter as a table with these columns and the row index as `PLACE`."""
    value = _Rows(sa.bindparam(parameter, type_=sa.Text())).table_valued("value", name="value").c.value
    parts = [_part(value, at + 1, column.type).label(column.name) for at, column in enumerate(columns)]
    place = _part(value, 0, sa.BigInteger()).label(PLACE)
    return sa.select(place, *parts).subquery("given")


def insert_rows(table: sa.Table, parameter: str = "rows") -> Insert:
    """Build an insert of the list parameter's rows, which hold every column except `seq` in table order.

    Sequence numbers are assigned in list order.
    """
    columns = [column for column in table.c if column.name != "seq"]
    given = given_rows(parameter, columns)
    values: list[sa.ColumnElement[Any]] = [given.c[column.name] for column in columns]
    names = [column.name for column in columns]
    if "seq" in table.c:
        names.insert(0, "seq")
        values.insert(0, _NumberOf(sa.literal_column(f"'{table.name}'"), given.c[PLACE]))
    # A condition that always holds: without one SQLite takes ON CONFLICT for a part of the query.
    query = sa.select(*values).where(sa.literal_column("1") == sa.literal_column("1")).order_by(given.c[PLACE])
    return insert(table).from_select(names, query, include_defaults=False)


def packed(rows: Sequence[Sequence[int | str | None]]) -> str:
    """Encode rows as the JSON parameter, each prefixed with its index."""
    return _ENCODE([(place, *row) for place, row in enumerate(rows)]).decode()

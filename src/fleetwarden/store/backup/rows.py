"""Portable table rows and order-independent checksums.

Tables and columns are introspected from the SQLite file, so older schemas work too. Server-local values (transaction
ids) are reset to 0.
"""

import hashlib
import sqlite3
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from fleetwarden.domain.errors import StoreUnavailable
from fleetwarden.domain.records import Record
from fleetwarden.store.schema import VERSION_TABLE
from fleetwarden.store.sql.statements import Row
from fleetwarden.store.sqlite.session import translated

BACKUP_TABLE = "fleetwarden_backup"
LOCAL = "xact"  # column or fact field that holds a server-local transaction id
_MODULUS = 1 << 256
_ENCODER = msgspec.json.Encoder()


class TableSum(Record):
    """How many rows a table has, and the sum of their digests."""

    rows: int
    digest: str


class Columns(NamedTuple):
    """A table's columns as found in a file."""

    table: str
    names: tuple[str, ...]
    integers: tuple[bool, ...]  # per column: true for integer, false for text

    @property
    def quoted(self) -> str:
        """The columns' names for a statement."""
        return ", ".join(f'"{name}"' for name in self.names)


def tables_of(connection: sqlite3.Connection) -> list[Columns]:
    """Return the store's tables by name, excluding the version and manifest tables."""
    found = connection.execute(
        "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite_%' ORDER BY name"
    ).fetchall()
    return [_columns(connection, name) for (name,) in found if name not in (VERSION_TABLE, BACKUP_TABLE)]


def _columns(connection: sqlite3.Connection, name: str) -> Columns:
    described = connection.execute(f'PRAGMA table_info("{name}")').fetchall()
    return Columns(name, tuple(row[1] for row in described), tuple("INT" in row[2].upper() for row in described))


def rows_of(connection: sqlite3.Connection, table: Columns) -> Iterator[Row]:
    """Yield every row of a table in portable form."""
    for row in connection.execute(f'SELECT {table.quoted} FROM "{table.table}"'):  # noqa: S608 -- the file's own names
        yield settled_row(table, row)


def settled_row(table: Columns, row: Sequence[object]) -> Row:
    """Reset the row's server-local values."""
    if LOCAL in table.names:
        at = table.names.index(LOCAL)
        return (*row[:at], 0, *row[at + 1 :])
    if table.table == "facts":
        at = table.names.index("value")
        return (*row[:at], _reset_local_in_fact(str(row[at])), *row[at + 1 :])
    return tuple(row)


def _reset_local_in_fact(value: str) -> str:
    if f'"{LOCAL}"' not in value:
        return value
    known = msgspec.json.decode(value)
    if not isinstance(known, Mapping) or LOCAL not in known:
        return value
    return msgspec.json.encode({**known, LOCAL: 0}, order="sorted").decode()


def digest_of(rows: Iterable[Row]) -> TableSum:
    """Compute an order-independent checksum of the rows."""
    count = total = 0
    for row in rows:
        total += int.from_bytes(hashlib.sha256(_ENCODER.encode(row)).digest(), "big")
        count += 1
    return TableSum(rows=count, digest=f"{total % _MODULUS:064x}")


def differences(wanted: Mapping[str, TableSum], found: Mapping[str, TableSum]) -> list[str]:
    """Describe the differences between two sets of checksums."""
    mismatches = []
    for name in sorted({*wanted, *found}):
        left, right = wanted.get(name), found.get(name)
        if left is None or right is None:
            mismatches.append(f"{name}: {'is missing' if right is None else 'does not belong there'}")
        elif left.rows != right.rows:
            mismatches.append(f"{name}: {right.rows} rows instead of {left.rows}")
        elif left.digest != right.digest:
            mismatches.append(f"{name}: the content of its rows differs")
    return mismatches


def check_integrity(connection: sqlite3.Connection, where: Path) -> None:
    """Run SQLite's integrity check. Raises StoreUnavailable."""
    try:
        results = [row[0] for row in connection.execute("PRAGMA integrity_check(5)")]
    except sqlite3.Error as error:
        raise translated(error, str(where)) from error
    if results != ["ok"]:
        raise StoreUnavailable(f"{where} is damaged: {'; '.join(map(str, results))}")

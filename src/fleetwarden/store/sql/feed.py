"""Gap-free ordering for change feed readers.

Serial ids are assigned on insert, not on commit, so resuming from the highest id seen can skip a lower one that commits
later. Each row therefore stores its transaction id. Readers order by (transaction, row) and stop before the oldest open
transaction. SQLite has one writer, so the orders agree and every row stores 0.
"""

from __future__ import annotations

import sqlalchemy as sa
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.functions import FunctionElement

from fleetwarden.store.sql.statements import param

__all__ = ["ThisTransaction", "finished", "further"]


class ThisTransaction(FunctionElement[int]):
    """The id of the transaction that writes: 64 bits, it never wraps."""

    inherit_cache = True
    type = sa.BigInteger()
    name = "this_transaction"


class _OldestRunning(FunctionElement[int]):
    """The oldest open transaction id. All earlier transactions have committed or aborted."""

    inherit_cache = True
    type = sa.BigInteger()
    name = "oldest_running"


compiles(ThisTransaction, "postgresql")(lambda *_, **__: "pg_current_xact_id()::text::bigint")
compiles(ThisTransaction, "sqlite")(lambda *_, **__: "0")
compiles(_OldestRunning, "postgresql")(lambda *_, **__: "pg_snapshot_xmin(pg_current_snapshot())::text::bigint")
compiles(_OldestRunning, "sqlite")(lambda *_, **__: "1")


def finished(xact: sa.ColumnElement[int]) -> sa.ColumnElement[bool]:
    """Match rows older than every open transaction."""
    return xact < _OldestRunning()


def further(xact: sa.ColumnElement[int], seq: sa.ColumnElement[int]) -> sa.ColumnElement[bool]:
    """Match rows after the cursor given by the parameters `after_xact` and `after_seq`."""
    return sa.tuple_(xact, seq) > sa.tuple_(param("after_xact"), param("after_seq"))

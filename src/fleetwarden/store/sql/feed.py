"""Gap-free ordering for change feed readers.

Serial ids are assigned on insert, not on commit, so resuming from the highest id seen can skip a lower one that commits
later. Each row therefore stores its transaction id. Readers order by (transaction, row) and stop before the oldest open
transaction. SQLite has one writer, so the orders agree and every row stores 0.
"""

import sqlalchemy as sa
from sqlalchemy.ext.compiler import compiles
from sqlalchemy.sql.functions import FunctionElement

from fleetwarden.store.sql.statements import param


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


# pg_dump does not carry the transaction counter, so stored ids can be ahead of it.  An offset keeps new ids above
# them.  Backups reset it with every other `xact`.
_OFFSET = "coalesce((SELECT (value::json ->> 'xact')::bigint FROM facts WHERE name = 'store.feed_offset'), 0)"
REBASE = f"""
    INSERT INTO facts (name, value, at)
    SELECT 'store.feed_offset', '{{"xact":' || highest || '}}', (extract(epoch FROM now()) * 1000000)::bigint
    FROM (SELECT greatest(
        (SELECT max(xact) FROM journal WHERE topic = 'notice'), (SELECT max(xact) FROM ledger WHERE position IS NULL)
    ) AS highest) AS stored
    WHERE highest >= pg_snapshot_xmax(pg_current_snapshot())::text::bigint + {_OFFSET}
    ON CONFLICT (name) DO UPDATE SET value = excluded.value, at = excluded.at
"""  # noqa: S608 -- constants only

compiles(ThisTransaction, "postgresql")(lambda *_, **__: f"(pg_current_xact_id()::text::bigint + {_OFFSET})")
compiles(ThisTransaction, "sqlite")(lambda *_, **__: "0")
compiles(_OldestRunning, "postgresql")(
    lambda *_, **__: f"(pg_snapshot_xmin(pg_current_snapshot())::text::bigint + {_OFFSET})"
)
compiles(_OldestRunning, "sqlite")(lambda *_, **__: "1")


def finished(xact: sa.ColumnElement[int]) -> sa.ColumnElement[bool]:
    """Match rows older than every open transaction."""
    return xact < _OldestRunning()


def further(xact: sa.ColumnElement[int], seq: sa.ColumnElement[int]) -> sa.ColumnElement[bool]:
    """Match rows after the cursor given by the parameters `after_xact` and `after_seq`."""
    return sa.tuple_(xact, seq) > sa.tuple_(param("after_xact"), param("after_seq"))

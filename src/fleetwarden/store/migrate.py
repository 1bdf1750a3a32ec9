"""Schema detection and migration.

An empty database gets the current tables directly, an older one is migrated, and a newer or unrelated one is refused
unchanged. Opening an up-to-date database takes one query and does not import Alembic.
"""

import sqlite3
from collections.abc import Callable, Sequence
from typing import Any

import sqlalchemy as sa
from sqlalchemy.schema import CreateIndex, CreateTable
lazy import psycopg
lazy from alembic import command
lazy from alembic.config import Config

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.store.schema import METADATA, REVISIONS, VERSION_TABLE, version_table
from fleetwarden.store.sql.statements import POSTGRESQL, SQLITE

HEAD = REVISIONS[-1]
_READ_REVISION = f"SELECT version_num FROM {VERSION_TABLE}"  # noqa: S608 -- a constant of ours
_WRITE_REVISION = f"INSERT INTO {VERSION_TABLE} (version_num) VALUES ('{HEAD}')"  # noqa: S608 -- as above
_MIGRATION_LOCK = 0x666C_6565_7400  # advisory lock key, chosen to avoid collisions


def creation(dialect: sa.Dialect) -> Sequence[str]:
    """Return the statements that create the current schema and record its revision."""
    statements: list[str] = []
    for table in (*METADATA.sorted_tables, version_table):
        statements.append(str(CreateTable(table).compile(dialect=dialect)))
        by_name = sorted(table.indexes, key=lambda index: str(index.name))
        statements.extend(str(CreateIndex(index).compile(dialect=dialect)) for index in by_name)
    return [*statements, _WRITE_REVISION]


def ensure_sqlite(connection: sqlite3.Connection, where: str) -> None:
    """Migrate to HEAD in one transaction. Raises Misconfigured for a newer or unrelated database."""
    revision = sqlite_revision(connection)
    if revision == HEAD:
        return
    if revision is not None:
        refuse_if_unknown(revision, where)
        migrate("sqlite", lambda: connection)
        return
    if connection.execute("SELECT 1 FROM sqlite_master LIMIT 1").fetchone() is not None:
        raise Misconfigured(f"{where} contains tables of another application", hint="name another file")
    connection.execute("BEGIN IMMEDIATE")
    try:
        for statement in creation(SQLITE):
            connection.execute(statement)
        connection.execute("COMMIT")
    except BaseException:
        if connection.in_transaction:
            connection.execute("ROLLBACK")
        raise


def sqlite_revision(connection: sqlite3.Connection) -> str | None:
    """Return the schema revision, or None if there is no fleetwarden schema."""
    try:
        row = connection.execute(_READ_REVISION).fetchone()
    except sqlite3.OperationalError as error:
        if "no such table" in str(error):
            return None
        raise
    return None if row is None else str(row[0])


def ensure_postgresql(connect: Callable[[], psycopg.Connection[Any]], where: str) -> None:
    """Bring the schema to HEAD, under an advisory lock: planes that start together do it once.

    `connect` makes connections in autocommit mode.  Raises Misconfigured like `ensure_sqlite`.
    """
    with connect() as connection:
        if postgresql_revision(connection) == HEAD:
            return
        connection.execute("BEGIN ISOLATION LEVEL READ COMMITTED")  # a pooler keeps a lock only within a transaction
        for timeout in ("lock", "statement", "idle_in_transaction_session"):  # a migration may take long
            connection.execute(f"SET LOCAL {timeout}_timeout = 0".encode())
        connection.execute("SELECT pg_advisory_xact_lock(%s)", [_MIGRATION_LOCK])
        revision = postgresql_revision(connection)  # another plane may have migrated meanwhile
        if revision is None:
            for statement in creation(POSTGRESQL):
                connection.execute(statement.encode())
        elif revision != HEAD:
            refuse_if_unknown(revision, where)
            migrate("postgresql+psycopg", lambda: _in_transactions(connect()))
        connection.execute("COMMIT")


def postgresql_revision(connection: psycopg.Connection[Any]) -> str | None:
    """Return the schema revision, or None if there is no fleetwarden schema."""
    # Reading pg_class refreshes the session's catalog cache, which `to_regclass` alone would not.
    if connection.execute("SELECT 1 FROM pg_class WHERE oid = to_regclass(%s)", [VERSION_TABLE]).fetchone() is None:
        return None
    row = connection.execute(_READ_REVISION.encode()).fetchone()
    return None if row is None else str(row[0])


def _in_transactions(connection: psycopg.Connection[Any]) -> psycopg.Connection[Any]:
    connection.autocommit = False
    return connection


def refuse_if_unknown(revision: str, where: str) -> None:
    """Raise Misconfigured for a schema that a newer version made."""
    if revision not in REVISIONS:
        raise Misconfigured(
            f"{where} has schema {revision}, this version knows schemas up to {HEAD}",
            hint="it was written by a newer version: run that one, or restore a backup from before",
        )


def migrate(dialect: str, connect: Callable[[], Any], *, to: str = "head") -> None:
    """Run Alembic's migrations up to a revision, all in one transaction, on a connection of the driver."""
    engine = sa.create_engine(f"{dialect}://", creator=connect, poolclass=sa.StaticPool)
    if engine.dialect.name == "sqlite":  # the driver is in autocommit mode, so begin explicitly
        sa.event.listen(engine, "begin", lambda connection: connection.exec_driver_sql("BEGIN IMMEDIATE"))
    config = Config()
    config.set_main_option("script_location", "fleetwarden.store:migrations")
    config.set_main_option("path_separator", "os")
    with engine.begin() as connection:
        config.attributes["connection"] = connection
        command.upgrade(config, to)
    if engine.dialect.name != "sqlite":
        engine.dispose()

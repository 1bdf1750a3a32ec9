"""`db`: backup, restore, migration and copy.

Passwords in URLs are never printed, and `--to @FILE` keeps them off the command line.
"""

from pathlib import Path
from typing import Annotated, Any

import typer

from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.invocation import from_here
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.wording.labels import counted
lazy from fleetwarden._secret_files import read_secret
lazy from fleetwarden.app.auth.identity import local_admin
lazy from fleetwarden.app.offline import Offline
lazy from fleetwarden.app.storage.data_dir import system_clock
lazy from fleetwarden.app.storage.operations import Storage

db = typer.Typer(name="db", help="Back up, restore, migrate or move the store.", rich_markup_mode=None)
FileArgument = Annotated[Path, typer.Argument(metavar="FILE", help="Backup file.")]


def _storage(call: Call) -> Storage:
    if call.names_a_plane:
        raise Misconfigured(
            "db commands open the store directly and cannot use a plane's URL",
            hint="run it where the data folder is, or with FLEET_STORE_URL, and without --url and FLEET_URL",
        )
    return Storage(call.settings, system_clock())


@db.command("backup")
@connected
def backup(call: Call, file: FileArgument) -> None:
    """Back up the store to a new file. The plane may be running."""
    made = _storage(call).back_up(file)
    message = f"{from_here(file)}: {counted(made['rows'], 'row')}, schema {made['schema']}, from {made['source']}"
    call.answer(made, message)


@db.command("restore")
@connected
def restore(
    call: Call,
    file: FileArgument,
    replace: Annotated[bool, typer.Option("--replace", help="Replace a store that is not empty.")] = False,
) -> None:
    """Restore a backup. The plane then stays frozen until `db release`."""
    done = _storage(call).restore(file, replace=replace)
    if call.as_json:
        call.show_json(done)
        return
    call.screen.line(f"restored {counted(done['rows'], 'row')} of {done['at']}; the store is frozen", indent=2)
    if done["replaced"]:
        call.screen.line(f"the previous store is kept in {from_here(Path(done['replaced']))}", indent=2)
    if done["revoked_tokens"]:
        call.screen.line(f"revoked again: the tokens {', '.join(done['revoked_tokens'])}", indent=2)
    if done["suspended_tokens"]:
        names = ", ".join(done["suspended_tokens"])
        call.screen.line(f"suspended, since they may have been revoked after the backup: the tokens {names}", indent=2)
        call.screen.line(f"confirm those that you still trust:  {call.command('token confirm NAME…')}", indent=2)
    call.screen.line(f"What happened since the backup is unknown:  {call.command('recover list')}", indent=2)
    call.screen.line(f"then {call.command('db release --reason …')}", indent=2)


@db.command("release")
@connected
def release(
    call: Call, reason: Annotated[str, typer.Option("--reason", metavar="TEXT", help="Reason, for the audit log.")]
) -> None:
    """Lift the freeze that follows a restore (admin only)."""
    body = _released(call, reason)
    call.answer(body, "released: actions resume unless another freeze is active")


def _released(call: Call, reason: str) -> dict[str, Any]:
    client = call.remote()
    if client is not None:
        return dict(client.ask("POST", "/epochs/release", body={"reason": reason}).body)
    call.prepare_store(makes=False)
    offline = Offline(call.settings)
    try:
        return offline.epochs.release(local_admin(), reason=reason)
    finally:
        offline.close()


@db.command("migrate")
@connected
def migrate(
    call: Call,
    check: Annotated[bool, typer.Option("--check", help="Change nothing; exit 1 if a migration is needed.")] = False,
) -> None:
    """Back up the store and upgrade its schema. `up` also does this."""
    storage = _storage(call)
    if check:
        found = storage.schema()
        word = {True: "is outdated", False: "is up to date"}[bool(found["outdated"])]
        if found["newer"]:
            raise Misconfigured(
                f"the store has schema {found['schema']}, this version knows schemas up to {found['newest']}",
                hint="run the newer version, or restore a backup from before",
            )
        message = f"schema {found['schema']} {word} (this version has {found['newest']})"
        call.answer(found, message if found["schema"] else "there is no store yet")
        if found["outdated"]:
            raise typer.Exit(1)
        return
    done = storage.migrate()
    message = f"schema {done['schema']} is up to date"
    if done["migrated"]:
        message = f"schema {done['schema']} → {done['newest']}; backed up before in {from_here(Path(done['backup']))}"
    call.answer(done, message)


@db.command("copy")
@connected
def copy(
    call: Call,
    to: Annotated[
        str,
        typer.Option("--to", metavar="URL", help="postgresql://USER@HOST/DATABASE, or @FILE containing it."),
    ],
) -> None:
    """Move the SQLite store to an empty PostgreSQL database and verify every row."""
    done = _storage(call).copy(_address(to))
    if call.as_json:
        call.show_json(done)
        return
    call.screen.line(f"{counted(done['rows'], 'row')} copied to {done['to']}, and compared", indent=2)
    call.screen.line("the old store is no longer used: set FLEET_STORE_URL to the new one", indent=2)


def _address(given: str) -> str:
    if not given.startswith("@"):
        return given
    try:
        return read_secret(Path(given[1:]))
    except ValueError as error:
        raise Misconfigured(f"--to: {error}") from error

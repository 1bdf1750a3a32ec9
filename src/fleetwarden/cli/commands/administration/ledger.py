"""`ledger`: verify and export the audit log.

Both read in pages, without a snapshot. Verification uses the standalone `fleetwarden.ledger_verifier`.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any

import typer

from fleetwarden.cli.context import Call, connected
from fleetwarden.cli.options import group
from fleetwarden.cli.terminal import clean
from fleetwarden.domain.errors import Conflict, Misconfigured
lazy from fleetwarden.app.storage.data_dir import ledger_key_file
lazy from fleetwarden.cli.backend import Backend
lazy from fleetwarden.domain.identifiers import canonical_json
lazy from fleetwarden.ledger_verifier import Verifier

ledger = group("ledger", "verify", "Verify and export the audit log.")

TELL_EVERY = 20_000  # items: some seconds of work
KeyOption = Annotated[
    Path | None,
    typer.Option("--key", metavar="FILE", help="Checkpoint key. Default: the data folder's."),
]


def _items(call: Call, authority: Backend) -> Iterator[dict[str, Any]]:
    cursor, count = None, 0
    while True:
        page = authority.ledger_page(cursor)
        for item in page["items"]:
            yield item
            count += 1
            if count % TELL_EVERY == 0:
                call.progress(f"read {count:,} items of the ledger")
        cursor = page["next"]
        if cursor is None:
            return


def _key(call: Call, given: Path | None) -> bytes | None:
    """Return the given key, or the data folder's if the plane is local.  Raises Misconfigured."""
    if given is None:
        if call.names_a_plane:
            return None
        given = ledger_key_file(call.settings)
        if not given.exists():
            return None
    try:
        return given.read_bytes().strip()
    except OSError as error:
        raise Misconfigured(f"{given} cannot be read: {error.strerror}") from error


def verify(
    call: Call,
    key: KeyOption = None,
    archive: Annotated[
        Path | None, typer.Option(metavar="FOLDER", help="Folder of archived ranges. Default: FLEET_ARCHIVE_DIR.")
    ] = None,
    without_archive: Annotated[bool, typer.Option("--without-archive", help="Skip archived ranges.")] = False,
) -> None:
    verifier = Verifier(_key(call, key), archive=archive or call.settings.archive_dir, without_archive=without_archive)
    with call.authority() as authority:
        for item in _items(call, authority):
            verifier.take(item)
    report = verifier.end()
    if call.as_json:
        call.show_json(report.plain())
    else:
        for line in report.words():
            call.screen.line(line, indent=2)
    if not report.sound:
        raise typer.Exit(1)


def export(
    call: Call, file: Annotated[Path, typer.Argument(metavar="FILE", help="Output file; must not exist.")]
) -> None:
    count, made = 0, False
    with call.authority() as authority:
        try:
            with file.open("xb") as opened:
                made = True
                for item in _items(call, authority):
                    opened.write(canonical_json(item) + b"\n")
                    count += 1
        except FileExistsError as error:
            raise Conflict(f"{file} exists already; it is not overwritten", hint="name another file") from error
        except OSError as error:
            if made:  # a partial export could pass for a complete one, and would block a retry
                file.unlink(missing_ok=True)
            raise Misconfigured(f"{file} cannot be written: {error.strerror}") from error
        except BaseException:
            file.unlink(missing_ok=True)
            raise
    call.answer(
        {"file": str(file), "items": count},
        f"{count} items in {file}; python ledger_verifier.py {file} verifies it anywhere",
    )


def text(call: Call, digest: Annotated[str, typer.Argument(metavar="DIGEST", help="Digest from a decision.")]) -> None:
    with call.authority() as authority:
        found = authority.ledger_text(digest)
    if call.as_json:
        call.show_json(found)
    else:
        for line in str(found["body"]).splitlines():
            call.screen.raw(clean(line))


ledger.command("text", help="Print a stored policy, registry or signal query by its digest.")(connected(text))
ledger.command("verify", help="Verify all digests and seals. Exits 1 if the ledger was modified.")(connected(verify))
ledger.command("export", help="Export the ledger as JSON Lines for the offline verifier.")(connected(export))

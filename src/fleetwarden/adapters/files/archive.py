"""Writes sealed ledger ranges to compressed files. `fleetwarden.ledger_verifier` reads them."""

import contextlib
import gzip
from collections.abc import Iterable
from pathlib import Path

from fleetwarden._fsync import atomic_write, fsync_path
from fleetwarden.domain.errors import StoreUnavailable
from fleetwarden.domain.identifiers import canonical_json
from fleetwarden.domain.ledger import FORMAT, Seal
from fleetwarden.ledger_verifier import archive_name
from fleetwarden.ports.ledger import LedgerItem


class ArchiveFolder:
    """Implements `ports.retention.LedgerArchive`. A file appears under its name only once it is complete."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder

    def write(self, previous: Seal | None, last: Seal, items: Iterable[LedgerItem]) -> None:
        file = self._folder / archive_name(last.number, last.digest)
        follows = None if previous is None else archive_name(previous.number, previous.digest)
        try:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            with (
                atomic_write(file, concurrent=True) as output,
                gzip.GzipFile("", "wb", compresslevel=6, fileobj=output) as compressed,
            ):
                compressed.write(canonical_json({"type": "range", "format": FORMAT, "follows": follows}) + b"\n")
                compressed.writelines(canonical_json(item) + b"\n" for item in items)
            fsync_path(self._folder.parent)
            for leftover in self._folder.glob(".ledger-*.jsonl.gz.*"):  # of a crash; a live writer would try again
                with contextlib.suppress(OSError):
                    leftover.unlink()
        except OSError as error:
            raise StoreUnavailable(
                f"the ledger archive {file} cannot be written: {error.strerror}",
                hint="its rows stay in the store; check FLEET_ARCHIVE_DIR",
            ) from error

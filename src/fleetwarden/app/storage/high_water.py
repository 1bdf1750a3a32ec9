"""Detect a database that was replaced by an older copy of itself.

The data folder records the newest journal entry that it has seen.  A store that is behind that mark has lost freezes,
revocations and spent budgets, so it is treated like a restored backup: frozen until an admin releases it.
"""

import contextlib
import hashlib

from fleetwarden.app.settings import Settings
from fleetwarden.app.storage.revocations import TokenRecord, apply_fates
from fleetwarden.controllers.maintenance.epochs import begin_restored
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.ports.stores import JournalEntry, Page, Store, Tx


class HighWaterMark:
    """There is one mark per store address."""

    def __init__(self, settings: Settings) -> None:
        address = hashlib.sha256(settings.store_url.rpartition("@")[2].encode(errors="replace")).hexdigest()[:12]
        self._file = settings.fleet_data_dir / f"journal-{address}.mark"
        self._written = 0
        self._tokens = TokenRecord(settings)

    def behind(self, tx: Tx, mark: int) -> JournalEntry | None:
        """Return the newest journal entry if it is older than the mark. An empty store counts as new."""
        return next((entry for entry in tx.journal.list(Page(limit=1)) if entry.seq < mark), None)

    def read(self) -> int:
        try:
            return int(self._file.read_text(encoding="ascii"))
        except OSError, ValueError:
            return 0

    def enforce(self, store: Store) -> None:
        """Freeze a store that is behind the mark.  Raises StoreUnavailable."""
        mark = self.read()
        if (newest := store.read(lambda tx: self.behind(tx, mark))) is not None:
            origin = {"backup": "an older copy of the database", "taken_at": rfc3339(newest.at)}
            fates = self._tokens.read()

            def begin(tx: Tx) -> None:
                begin_restored(tx, origin, at=newest.at, highest={"journal": mark}, by="plane")
                apply_fates(tx, fates)

            store.transact("begin_epoch", begin)
            self._tokens.forget_unusable_secret(fates)
        self._written = mark
        self._tokens.update(store)
        self.advance(store)

    def advance(self, store: Store) -> None:
        """Record the newest entry, and the tokens as of then.  Best effort: a mark that lags only detects less."""
        with contextlib.suppress(OSError, FleetError):
            newest = max((entry.seq for entry in store.read(lambda tx: tx.journal.list(Page(limit=1)))), default=0)
            if newest != self._written:
                self._file.write_text(str(newest), encoding="ascii")
                self._written = newest
                self._tokens.update(store)

"""Store maintenance: backup, restore, schema migration, copy to PostgreSQL and epoch release.

These work directly on the store, and of the file operations only backup can run alongside a plane. A restored store
starts frozen in a new epoch until an admin releases it. Every migration takes a backup first.
"""

import contextlib
from collections.abc import Mapping, Sequence
from pathlib import Path

import fleetwarden
from fleetwarden.adapters.files.checkpoints import CheckpointFile
from fleetwarden.app.auth.identity import LOCAL_ADMIN, Caller, Role, local_admin, require
from fleetwarden.app.ledger.export import LedgerExport
from fleetwarden.app.settings import Settings
from fleetwarden.app.storage.full_disk import naming_a_full_disk
from fleetwarden.app.storage.high_water import HighWaterMark
from fleetwarden.app.storage.revocations import Fate, Restored, TokenRecord, apply_fates, fates_in, merged
from fleetwarden.controllers.maintenance import epochs
from fleetwarden.domain.actions import ActionDecision
from fleetwarden.domain.errors import Conflict, FleetError, Misconfigured, NotFound, StoreUnavailable
from fleetwarden.domain.identifiers import JsonValue, Micros, moment, rfc3339, show_id
from fleetwarden.ledger_verifier import Verifier
from fleetwarden.ports.epochs import Epoch
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock
from fleetwarden.store.backup import archive
from fleetwarden.store.backup import restore as backup_restore
from fleetwarden.store.backup.archive import Manifest
from fleetwarden.store.factory import open_store
from fleetwarden.store.schema import REVISIONS
from fleetwarden.store.sqlite.readonly import ReadOnlyStore
from fleetwarden.store.urls import sqlite_path
lazy from fleetwarden.app.storage.data_dir import prepare_data_folder
lazy from fleetwarden.store.backup import postgresql
lazy from fleetwarden.store.postgresql.engine import PostgresqlStore
lazy from fleetwarden.store.postgresql.session import place
lazy from fleetwarden.store.sqlite.engine import SqliteStore

FOLDER = "backups"
Item = dict[str, JsonValue]


class EpochOperations:
    """Lists and releases store epochs."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def epochs(self, caller: Caller) -> Item:
        """List all epochs, newest first."""
        require(caller, Role.VIEWER)
        rows = self._store.read(lambda tx: tx.epochs.all())
        return {"items": [_epoch_view(epoch) for epoch in reversed(rows)], "next": None}

    def release(self, caller: Caller, *, reason: str) -> Item:
        """Lift a restore's freeze. Raises Forbidden, Misconfigured (no reason) or Conflict (not frozen)."""
        require(caller, Role.ADMIN)
        released = self._store.transact("release_epoch", lambda tx: epochs.release(tx, by=caller.person, reason=reason))
        return {"items": [_epoch_view(epoch) for epoch in released], "next": None}


def _epoch_view(one: Epoch) -> Item:
    return {
        "id": show_id("E", one.seq),
        "at": rfc3339(one.at),
        "kind": one.kind,
        "origin": dict(one.origin),
        "holds": one.holds,
        "released_at": rfc3339(one.released_at),
        "released_by": one.released_by or None,
        "reason": one.reason,
    }


class Storage:
    """Maintenance operations on the configured store."""

    def __init__(self, settings: Settings, clock: Clock) -> None:
        self._settings = settings
        self._clock = clock
        self._url = settings.store_url
        self._database = sqlite_path(self._url)

    def schema(self) -> Item:
        """Return the schema status, `{schema, newest, outdated, newer}`. `schema` is None without a store."""
        found = self._schema()
        known = found is None or found in REVISIONS
        return {
            "schema": found,
            "newest": REVISIONS[-1],
            "outdated": known and found is not None and found != REVISIONS[-1],
            "newer": not known,
        }

    def _schema(self) -> str | None:
        if self._database is not None:
            return backup_restore.schema_of(self._database)
        return postgresql.revision_of(self._url)

    def back_up(self, file: Path) -> Item:
        """Write a backup; a plane may run.  Raises NotFound (no store), Conflict (`file` exists), StoreUnavailable."""
        with naming_a_full_disk(self._settings):
            return _backup_view(file, self._back_up(file))

    def _back_up(self, file: Path) -> Manifest:
        file = file.absolute()
        if not file.parent.is_dir():
            raise Misconfigured(f"the folder {file.parent} does not exist", hint="create it first")
        version, at = fleetwarden.__version__, self._clock.now()
        if self._database is None:
            return archive.back_up_postgresql(self._url, file, version=version, at=at)
        if not self._database.is_file():
            raise NotFound(f"there is no store {self._database}")
        return archive.back_up_sqlite(self._database, file, version=version, at=at)

    def migrate(self) -> Item:
        """Bring the schema up to date, after a backup.

        Raises Misconfigured for a newer schema, or while a plane runs.
        """
        before = self.schema()
        if before["newer"]:
            raise Misconfigured(
                f"the store has schema {before['schema']}, this version knows schemas up to {before['newest']}",
                hint="run the newer version, or restore a backup from before",
            )
        if before["schema"] is None:
            raise NotFound("there is no store yet", hint="the first start creates it, with the current schema")
        store, backup = self.open()
        store.close()
        return {**before, "migrated": before["outdated"], "backup": None if backup is None else str(backup)}

    def open(self) -> tuple[SqliteStore | PostgresqlStore, Path | None]:
        """Open and migrate the store. Also return the pre-migration backup, if one was needed."""
        backup = None
        if self._database is None or self._database.is_file():
            known = self.schema()
            if known["outdated"]:
                backup = self._new_backup_path(f"before-schema-{known['newest']}-from-{known['schema']}")
                self._back_up(backup)
        return open_store(self._settings.store_address, self._clock), backup

    def _new_backup_path(self, name: str) -> Path:
        folder = self._settings.fleet_data_dir / FOLDER
        try:
            folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        except OSError as error:
            raise Misconfigured(f"{folder} cannot be made: {error.strerror}") from error
        return folder / f"{name}-{_stamp(self._clock.now())}.backup"

    def restore(self, file: Path, *, replace: bool) -> Item:
        """Replace the store with a backup, keeping a copy of the old one.

        Raises Conflict (not empty without `replace`, or a plane is active), Misconfigured or StoreUnavailable.
        """
        prepare_data_folder(self._settings)
        manifest = archive.read_manifest(file)
        kept: Path | None = None
        try:
            if self._database is not None:
                kept = self._new_backup_path("replaced")
                begin = self._prepare_restored_state(
                    manifest, file, backup_restore.highest_numbers(self._database), self._database
                )
                backup_restore.restore_sqlite(file, self._database, self._clock, begin, replace=replace, kept=kept)
            else:
                kept, begin = self._restore_postgresql(file, manifest, replace=replace)
        except Conflict as error:
            if error.code == "not_empty":
                raise Conflict(
                    f"{error.message}: nothing was restored",
                    code="not_empty",
                    hint="--replace restores the backup and keeps the current store in the data folder",
                ) from error
            raise
        # Archive the old ledger's checkpoints too, since its latest seals are not in the backup.
        CheckpointFile(self._settings.fleet_data_dir).set_aside(
            self._new_backup_path("replaced-ledger").with_suffix(".jsonl")
        )
        TokenRecord(self._settings).forget_unusable_secret(begin.fates)
        replaced = str(kept) if kept is not None and kept.exists() else None
        tokens = {"revoked_tokens": list(begin.tokens.revoked), "suspended_tokens": list(begin.tokens.suspended)}
        return {**_backup_view(file, manifest), "replaced": replaced, "frozen": True, **tokens}

    def _prepare_restored_state(
        self, manifest: Manifest, file: Path, highest: Mapping[str, int], replaced: Path | None
    ) -> _Restored:
        fates = TokenRecord(self._settings).read()
        if replaced is not None and replaced.is_file():
            with contextlib.suppress(FleetError):
                fates = merged(fates, ReadOnlyStore(replaced, self._clock).read(fates_in))
        return _Restored(manifest, file, highest, self._spent(replaced, manifest), fates)

    def _spent(self, replaced: Path | None, manifest: Manifest) -> Sequence[ActionDecision]:
        """The budget uses that the backup lacks, if the replaced store can still be read."""
        if replaced is not None and replaced.is_file():
            with contextlib.suppress(FleetError):
                store = ReadOnlyStore(replaced, self._clock)
                return store.read(lambda tx: epochs.spent_since(tx, store.time.from_wall(manifest.at)))
        return ()

    def _restore_postgresql(self, file: Path, manifest: Manifest, *, replace: bool) -> tuple[Path | None, _Restored]:
        highest = postgresql.highest_numbers(self._url)
        kept = self._new_backup_path("replaced") if replace and any(highest.values()) else None
        if kept is not None:
            self._back_up(kept)
        begin = self._prepare_restored_state(manifest, file, highest, kept)
        folder = self._settings.fleet_data_dir
        backup_restore.restore_postgresql(file, self._url, folder, self._clock, begin, replace=replace)
        return kept, begin

    def copy(self, url: str) -> Item:
        """Move the SQLite store to an empty PostgreSQL database; this one is marked and not used any more.

        Raises Misconfigured (not SQLite to PostgreSQL, a plane runs), Conflict (not empty), StoreUnavailable.
        """
        if self._database is None:
            raise Misconfigured("the store is on PostgreSQL already", hint="db backup and db restore move it elsewhere")
        if sqlite_path(url) is not None:
            raise Misconfigured("a store is copied to PostgreSQL: --to postgresql://USER@HOST/DATABASE")
        there = _place(url)
        origin: Mapping[str, JsonValue] = {"from": str(self._database), "to": there}

        def begin(tx: Tx) -> None:
            epochs.begin_copied(tx, origin, by=LOCAL_ADMIN)

        if not backup_restore.moved_away(self._database):
            self.open()[0].close()  # migrate and check it first
        found = backup_restore.move_to_postgresql(self._database, url, self._clock, begin, there=there)
        return {
            "from": str(self._database),
            "to": there,
            "rows": sum(checksum.rows for checksum in found.values()),
            "tables": {
                name: {"rows": checksum.rows, "digest": checksum.digest} for name, checksum in sorted(found.items())
            },
            "ledger": self._proven(url),
        }

    def _proven(self, url: str) -> Item:
        """Verify the ledger at `url` and return the report. Raises StoreUnavailable if verification fails."""
        verifier, cursor = Verifier(without_archive=True), None
        store = open_store(url, self._clock)
        try:
            ledger = LedgerExport(store, None)
            while True:
                page = ledger.page(local_admin(), cursor)
                for item in page["items"]:
                    verifier.take(item)
                cursor = page["next"]
                if cursor is None:
                    break
        finally:
            store.close()
        report = verifier.end()
        if not report.sound:
            raise StoreUnavailable(
                f"everything was copied, but its sealed ledger does not verify: {'; '.join(report.words())}",
                hint="the source did not verify either: see 'fleetwarden ledger verify'",
            )
        return dict(report.plain())


class _Restored:
    """Begins the epoch of a restore. `tokens` then says what has become of the backup's tokens."""

    def __init__(
        self,
        manifest: Manifest,
        file: Path,
        highest: Mapping[str, int],
        spent: Sequence[ActionDecision],
        fates: Mapping[str, Fate],
    ) -> None:
        self.fates, self.tokens = fates, Restored()
        self._spent = spent
        self._manifest, self._file, self._highest = manifest, file, highest

    def __call__(self, tx: Tx) -> None:
        origin = {
            "backup": self._file.name,
            "taken_at": rfc3339(self._manifest.at),
            "version": self._manifest.version,
            "schema": self._manifest.revision,
            "source": self._manifest.source,
        }
        epochs.begin_restored(tx, origin, at=self._manifest.at, highest=self._highest, by=LOCAL_ADMIN)
        epochs.carry_budgets(tx, self._spent)
        self.tokens = apply_fates(tx, self.fates)


def open_migrated(settings: Settings, clock: Clock) -> SqliteStore | PostgresqlStore:
    """Open the store for use.  An older schema is backed up and migrated; an outdated copy is frozen."""
    with naming_a_full_disk(settings):
        store = Storage(settings, clock).open()[0]
    try:
        HighWaterMark(settings).enforce(store)
    except BaseException:
        store.close()
        raise
    return store


def _backup_view(file: Path, manifest: Manifest) -> Item:
    return {
        "file": str(file),
        "at": rfc3339(manifest.at),
        "schema": manifest.revision,
        "source": manifest.source,
        "rows": manifest.rows,
        "tables": {
            name: {"rows": checksum.rows, "digest": checksum.digest}
            for name, checksum in sorted(manifest.tables.items())
        },
    }


def _stamp(at: Micros) -> str:
    return moment(at).strftime("%Y%m%dT%H%M%S%f")


def _place(url: str) -> str:
    return place(url)

"""The stored form of one copy.

    1, 2, …      the folders, as plain files. A file that has not changed is a hard link to that of an earlier copy.
    N.place      where folder N lay in its mount
    scope.json   for each folder, the paths that were left out, and why
    manifest.db  for each entry, its metadata, its checksum, and the signature that the live entry had
    mounted      the inode and path of each part that a running container had mounted on its own
    staged       exists between the first pass and the last
    complete     the copy counts once this exists

A repeated restore sets the data aside again in the same folder, under a prefix such as `repeat-1.`.
The first format of snapshot volumes has neither `scope.json` nor a manifest.
"""

import json
import os
import sqlite3
import stat
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import closing, nullcontext
from functools import cached_property
from typing import Any, NamedTuple

from fleetwarden.adapters.substrates.docker.programs import files
from fleetwarden.adapters.substrates.docker.programs.folders import (
    Folder,
    Scope,
    entry_at,
    joined,
    opened_if_folder,
    within,
)

_SCHEMA = """
    PRAGMA journal_mode = OFF;
    PRAGMA synchronous = OFF;
    CREATE TABLE IF NOT EXISTS entries (
        parent BLOB, name BLOB, signature TEXT, metadata TEXT, checksum INTEGER, linked INTEGER, kb INTEGER,
        PRIMARY KEY (parent, name)
    ) WITHOUT ROWID;
"""


class Row(NamedTuple):
    """One entry of a manifest."""

    signature: str  # of the live entry, or "" if a later write might not change it
    metadata: str
    checksum: int
    linked: bool  # the live entry had several names
    kb: int  # the space that it takes in this copy: 0 if an earlier copy has the file


class Copy:
    """A copy in the folder `root`. Its manifest names an entry by its path in the copy, such as `1/db/rows`."""

    def __init__(self, root: str, prefix: str = "") -> None:
        self.root, self._prefix = root, prefix

    def path(self, name: str) -> str:
        return f"{self.root}/{self._prefix}{name}"

    def has(self, name: str) -> bool:
        return os.path.lexists(self.path(name))

    def read(self, name: str) -> str | None:
        if not self.has(name):
            return None
        with open(self.path(name), errors="surrogateescape", newline="") as file:
            return file.read()

    def write(self, name: str, text: str = "") -> None:
        with open(self.path(name), "w", errors="surrogateescape", newline="") as file:
            file.write(text)

    def clear(self, *, but: str = "") -> None:
        """Remove the copy's content, and first the mark that makes it count."""
        self.close()
        os.makedirs(self.root, exist_ok=True)
        own = (name for name in os.listdir(self.root) if name.startswith(self._prefix) and name != but)
        for name in sorted(own, key=lambda name: not name.endswith("complete")):
            with entry_at(f"{self.root}/{name}") as entry:
                files.remove(entry)

    # What was left out

    def about(self) -> dict[str, Any]:
        return dict(json.loads(self.read("scope.json") or "{}"))

    def record_scopes(self, folders: Iterable[Folder], **facts: object) -> None:
        rules = {folder.number: folder.scope.rules for folder in folders}
        self.write("scope.json", json.dumps(self.about() | facts | {"rules": rules}))

    def apply_scopes(self, folders: Iterable[Folder]) -> None:
        """Limit the folders to what this copy covers. What they exclude already stays excluded."""
        stored = self.about().get("rules", {})
        for folder in folders:
            own = folder.scope
            rules = {path: included and own.includes(path) for path, included in stored.get(folder.number, {}).items()}
            folder.scope = Scope(rules | own.rules)

    # The manifest

    @cached_property
    def _manifest(self) -> sqlite3.Connection | None:
        if not self.has("complete"):
            database = sqlite3.connect(self.path("manifest.db"))
            database.executescript(_SCHEMA)
            return database
        if self.has("manifest.db"):
            return sqlite3.connect(f"file:{self.path('manifest.db')}?immutable=1", uri=True)
        return None

    def rows(self, parent: str) -> dict[str, Row]:
        """Return the entries of one folder, by name. The parent of the copy's own folders is ""."""
        if self._manifest is None:
            return {}
        query = "SELECT name, signature, metadata, checksum, linked, kb FROM entries WHERE parent = ?"
        return {os.fsdecode(row[0]): Row(*row[1:]) for row in self._manifest.execute(query, (os.fsencode(parent),))}

    def signatures(self, parent: str) -> dict[bytes, str]:
        """Return only the signatures of `rows`, by encoded name. The last pass needs no more for most entries."""
        assert self._manifest is not None
        query = "SELECT name, signature FROM entries WHERE parent = ?"
        return dict(self._manifest.execute(query, (os.fsencode(parent),)))

    def row(self, path: str) -> Row | None:
        if self._manifest is None:
            return None
        query = "SELECT signature, metadata, checksum, linked, kb FROM entries WHERE parent = ? AND name = ?"
        found = self._manifest.execute(query, _key(path)).fetchone()
        return None if found is None else Row(*found)

    def put(self, path: str, row: Row) -> None:
        assert self._manifest is not None
        self._manifest.execute("REPLACE INTO entries VALUES (?, ?, ?, ?, ?, ?, ?)", (*_key(path), *row))

    def put_shared(self, parent: str, rows: Mapping[str, Row]) -> None:
        """Record files of one folder, by name, that take no space because an earlier copy has them."""
        assert self._manifest is not None
        values = ((os.fsencode(parent), os.fsencode(name), *row[:-1]) for name, row in sorted(rows.items()))
        self._manifest.executemany("REPLACE INTO entries VALUES (?, ?, ?, ?, ?, ?, 0)", values)

    def unchanged(self, parent: str, live: int | None) -> set[str]:
        """Return the names of the files in an open live folder that have not changed since they were copied."""
        if live is None or self._manifest is None:
            return set()
        known = ((os.fsdecode(name), signature) for name, signature in self.signatures(parent).items())
        return {name for name, signature in known if files.is_unchanged(live, name, signature)}

    def forget(self, path: str) -> None:
        """Remove the rows of an entry and of all below it."""
        assert self._manifest is not None
        own = os.fsencode(path)
        self._manifest.execute("DELETE FROM entries WHERE parent = ? AND name = ?", _key(path))
        self._manifest.execute("DELETE FROM entries WHERE parent = ?", (own,))
        self._manifest.execute("DELETE FROM entries WHERE parent >= ? AND parent < ?", (own + b"/", own + b"0"))

    def size_kb(self) -> int:
        """Return the space that the copy has added to that of earlier copies."""
        query = "SELECT total(kb) FROM entries"
        return 0 if self._manifest is None else int(self._manifest.execute(query).fetchone()[0])

    def close(self) -> None:
        if (database := self.__dict__.pop("_manifest", None)) is not None:
            with closing(database):
                database.commit()

    def damage(self, folders: Sequence[Folder], *, changed_only: bool = False) -> str:
        """Return the service's path of the first entry that is not as its manifest says, or "".

        `changed_only` skips the files that are unchanged in the live data, since a restore does not read those.
        """
        if not self.has("scope.json"):
            return ""
        for folder in (each for each in folders if not each.scope.is_empty):
            if not (self.has(folder.number) and self.has("manifest.db")):
                return folder.name()
            has_live = changed_only and os.path.lexists(folder.real)
            with (
                entry_at(self.path(folder.number)) as root,
                entry_at(folder.real) if has_live else nullcontext() as live,
            ):
                if name := self._first_damaged_path(folder.number, root, live):
                    return folder.name(name.partition("/")[2])
        return ""

    def _first_damaged_path(self, path: str, entry: files.Entry, live: files.Entry | None) -> str:
        row, status = self.row(path), entry.status()
        if row is None or status is None or row.metadata != files.metadata(entry, status):
            return path
        if stat.S_ISREG(status.st_mode) and row.checksum != files.checksum(entry):
            return path
        if not stat.S_ISDIR(status.st_mode):
            return ""
        with entry.opened() as folder, opened_if_folder(live) as present:
            names = os.listdir(folder)
            for name in sorted(set(names) - self.unchanged(path, present)):
                if damaged := self._first_damaged_path(
                    joined(path, name), files.Entry(folder, name), within(present, name)
                ):
                    return damaged
        return _first_missing(path, self.signatures(path), names)


def _first_missing(parent: str, recorded: Collection[bytes], present: Iterable[str]) -> str:
    missing = set(recorded).difference(map(os.fsencode, present))
    return joined(parent, os.fsdecode(min(missing))) if missing else ""


def _key(path: str) -> tuple[bytes, bytes]:
    parent, _, name = os.fsencode(path).rpartition(b"/")
    return parent, name

"""Decide what a snapshot covers, and prove that a restore could write it back.

Declared folders are copied whole or not at all. Of the others, whatever is not simply copied and restored gets a
reason, which is the value of a `Cause` in the plane.
"""

import os
import re
import stat
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from fleetwarden.adapters.substrates.docker.programs import files
from fleetwarden.adapters.substrates.docker.programs.facts import DATABASE_FILE, Failure
from fleetwarden.adapters.substrates.docker.programs.folders import Folder, Scope, entry_at, joined

_DATABASE_FOLDER = re.compile(r"(^|/)(PG_VERSION|ibdata1|WiredTiger|MANIFEST-\d+|[^/]+\.aof\.manifest)$")
_JOURNALS = ("-wal", "-shm", "-journal", ".wal", "-lock")
_PROBE = ".fleetwarden-check"
OWNERS_MAX, LINKS_MAX = 60, 1_000
TOO_LARGE, DISK_SHORT, UNFAITHFUL, IN_MEMORY = "too_large", "disk_short", "unfaithful", "in_memory"
IN_USE, UNWRITABLE, UNREADABLE, WRITTEN_BY_OTHER = "in_use", "unwritable", "unreadable", "written_by_other"
WITHOUT_PROTECTION = (IN_USE, UNWRITABLE, UNREADABLE)
_IN_MEMORY = ("tmpfs", "ramfs")
_OF_KERNEL = ("proc", "sysfs", "devtmpfs", "devpts", "cgroup", "cgroup2", "debugfs", "securityfs", "mqueue", "bpf")
_SQLITE_HEADER = b"SQLite format 3\0"


def free_kb(path: str) -> int:
    disk = os.statvfs(path)
    return disk.f_bavail * disk.f_frsize // 1024


class Survey:
    """One walk of a folder: its sizes, databases, owners and links. It then narrows the folder's scope."""

    def __init__(self, folder: Folder, given: Mapping[str, Any], store: os.stat_result) -> None:
        self.folder, self._store = folder, store
        self.is_disposable = bool(given.get("disposable"))  # it is named like a log or a cache
        self._is_volatile = bool(given.get("volatile"))  # if it is in memory, it does not outlast a stop
        self._foreign = Scope(dict.fromkeys(given["excluded"], False))  # without the parts of other applications
        folder.scope = Scope({})  # the first pass copies those too
        self.sizes: Counter[str] = Counter()  # in kB without databases, by the largest parts that can be left out
        self.databases: Counter[str] = Counter()  # in kB, by file or folder
        self.owners: dict[int, set[files.Access]] = {}  # by device
        self.links: list[tuple[str, str]] = []  # those that may lead out of the folder, with their targets
        self.left_out: dict[str, str] = {}  # by path: the reason
        self._top = ""

    @property
    def holds_no_data(self) -> bool:
        """Whether the folder's file system is the kernel's, or is in memory and ends with the container or the host."""
        if not os.path.exists(self.folder.real) or os.stat(self.folder.real).st_dev == self._store.st_dev:
            return False
        kind = self.folder.mount_points()[""]
        return kind in _OF_KERNEL or (kind in _IN_MEMORY and self._is_volatile)

    def run(self) -> None:
        """Walk the folder, and note its sizes, owners, links and databases. Raises OSError if that fails."""
        self._top = self._wrapped_folder()
        if self.folder.is_database:
            self.databases[""] = 0
        depth = len(self._top) + 1 if self._top else 0
        for path, entry, status in self.folder.entries():
            if stat.S_ISDIR(status.st_mode) and os.path.samestat(status, self._store):
                self.folder.scope.rules[path] = False  # the mount contains the copies themselves
            owners = self.owners.setdefault(status.st_dev, set())
            if len(owners) < OWNERS_MAX:
                owners.add(files.access(status))
            if stat.S_ISLNK(status.st_mode):
                self._note_link(path, entry)
            elif stat.S_ISREG(status.st_mode) and _DATABASE_FOLDER.search(path):
                self._note_database(path.rpartition("/")[0])
            elif stat.S_ISREG(status.st_mode) and DATABASE_FILE.search(self.folder.name(path)):
                self._note_database(path)
            self.sizes[joined(self._top, path[depth:].partition("/")[0])] += status.st_blocks // 2
        self._measure_databases(depth)

    def _note_database(self, path: str) -> None:
        if self._foreign.includes(path):
            self.databases[path] = 0

    def find_databases_by_content(self) -> None:
        """Find SQLite files of any name, in the folders where a restore or a short disk singles databases out."""
        depth, known = len(self._top) + 1 if self._top else 0, Scope(dict.fromkeys(self.databases, False))
        for path, entry, status in self.folder.entries() if self.folder.shared or self.is_disposable else ():
            if (
                stat.S_ISREG(status.st_mode)
                and known.includes(path)
                and self._foreign.includes(path)
                and _is_sqlite(entry)
            ):
                self.databases[path] = status.st_blocks // 2
                self.sizes[joined(self._top, path[depth:].partition("/")[0])] -= status.st_blocks // 2

    def _wrapped_folder(self) -> str:
        """Return the folder that has all the content, where each level above it has only one entry."""
        path = ""
        while os.path.isdir(here := joined(self.folder.real, path)):
            with os.scandir(here) as listing:
                first, second = next(listing, None), next(listing, None)
                if first is None or second is not None or not first.is_dir(follow_symlinks=False):
                    break
            path = joined(path, first.name)
        return path

    def _note_link(self, path: str, entry: files.Entry) -> None:
        with suppress(OSError):
            target = entry.target()
            if len(self.links) < LINKS_MAX and (target.startswith("/") or ".." in target.split("/")):
                self.links.append((self.folder.name(path), target))

    def _measure_databases(self, depth: int) -> None:
        """Move the sizes of the databases and their journals from `sizes` to `databases`."""
        enclosing = Scope(dict.fromkeys(self.databases, False))
        for database in list(self.databases):
            if database and not enclosing.includes(database.rpartition("/")[0]):
                del self.databases[database]  # it is a file of a database that is a folder
                continue
            for path, _, status in self._entries_of(database):
                self.databases[database] += status.st_blocks // 2
                self.sizes[joined(self._top, path[depth:].partition("/")[0])] -= status.st_blocks // 2

    def _entries_of(self, database: str) -> Iterator[tuple[str, files.Entry, os.stat_result]]:
        for part in parts_of(database):
            yield from self.folder.entries(part)

    @property
    def size_kb(self) -> int:
        """The size of what is in the scope."""
        return self.sizes.total() + self.databases.total()

    def leave_out(self, path: str, reason: str, *, databases_too: bool = False) -> None:
        """Exclude a path from the snapshot and note the reason. Its databases stay unless `databases_too`."""

        def is_within(each: str) -> bool:
            return not path or each == path or each.startswith(f"{path}/")

        rules = {each: kept for each, kept in self.folder.scope.rules.items() if not (kept and is_within(each))}
        rules[path] = False
        for database in list(filter(is_within, self.databases)):
            if databases_too:
                del self.databases[database]
            else:
                rules |= dict.fromkeys(parts_of(database), True)
        self.folder.scope = Scope(rules)
        for part in [path] if path in self.sizes and path != self._top else list(filter(is_within, self.sizes)):
            del self.sizes[part]
        if not rules[path]:  # else all of it is one database
            self.left_out = {each: why for each, why in self.left_out.items() if not is_within(each)} | {path: reason}

    def prove_restorable(self, *, declared: bool) -> None:
        """Leave out each file system to which a restore could not write, or fail if it has to be copied.

        A file system that is bulk, or has no database, is still listed. Any other has no protection.
        """
        for point in self.folder.mount_points():
            below = [each for each in self.databases if not point or f"{each}/".startswith(f"{point}/")]
            if not (below or self.folder.scope.includes(point)):
                continue
            if cause := unrestorable(self.folder, point, self.owners):
                if declared or self.folder.is_database:
                    raise Failure(cause)
                is_bulk = not self.folder.scope.includes(point)
                self.leave_out(point, UNWRITABLE if below and not is_bulk else UNFAITHFUL, databases_too=True)

    def restored_scope(self) -> Scope:
        """Return what a restore puts back: of a shared folder only its databases, and nothing of another's part."""
        copied = self.folder.scope
        rules = dict(copied.rules)
        if self.folder.shared:
            rules = {path: False for path, included in rules.items() if not included} | {"": False}
            rules |= {part: True for database in self.databases for part in parts_of(database)}
        own = {path: included for path, included in rules.items() if self._foreign.includes(path)}
        return Scope(own | self._foreign.rules)


def _is_sqlite(entry: files.Entry) -> bool:
    with suppress(OSError), entry.opened() as descriptor:
        return os.read(descriptor, len(_SQLITE_HEADER)) == _SQLITE_HEADER
    return False


def is_of_database(path: str) -> bool:
    """Whether a path is a database file or its journal."""
    return any(DATABASE_FILE.search(path.removesuffix(suffix)) for suffix in _JOURNALS)


def parts_of(database: str) -> list[str]:
    """Return the paths of a database and of the journals that it may have."""
    return [database, *(database + suffix for suffix in _JOURNALS if database)]


def unrestorable(folder: Folder, point: str, owners: dict[int, set[files.Access]]) -> str:
    """Say why a restore could not write to the file system at this path of the folder, or return ""."""
    place, name = joined(folder.real, point), folder.name(point)
    if not os.path.isdir(place):
        if point:
            return f"{name} is a file that the host has mounted there, which a restore cannot replace"
        return "" if os.access(place, os.W_OK) else f"a restore could not write to {name}"
    with entry_at(f"{place}/{_PROBE}") as probe:
        for wanted in sorted(owners.get(os.stat(place).st_dev) or [files.access(os.stat(place))]):
            if not files.can_write_back(probe, wanted):
                what = f"files of the owner {wanted.user}:{wanted.group} and the mode {stat.S_IMODE(wanted.mode):o}"
                return f"a restore could not write {what} to {name}, as on a share or a read-only mount"
    return ""


def leave_out_bulk(surveys: Sequence[Survey], budget_kb: int) -> None:
    """Leave out parts until the rest fits the budget: logs and caches if that is enough, and else the largest.

    Databases stay, and do not count. A mount that is still too large without the parts that are too large by themselves
    is a library of many small items. It is left out whole, since a sample of it would be of no use.
    """
    for survey in surveys:
        oversized = [path for path, kb in survey.sizes.items() if kb > budget_kb]
        is_library = survey.sizes.total() - sum(survey.sizes[path] for path in oversized) > budget_kb
        for path in [""] if is_library else oversized:
            survey.leave_out(path, TOO_LARGE)
    while (excess_kb := sum(survey.sizes.total() for survey in surveys) - budget_kb) > 0:
        disposable = [each for each in surveys if each.is_disposable]
        is_enough = sum(each.sizes.total() for each in disposable) >= excess_kb
        largest = max(disposable if is_enough else surveys, key=lambda survey: survey.sizes.total())
        [(path, kb)] = largest.sizes.most_common(1)
        largest.leave_out(path if 10 * kb >= largest.sizes.total() else "", TOO_LARGE)

"""A folder of a snapshot: where it lies in the copier, and which of its parts belong to the snapshot.

Paths within a folder are relative to it, and "" is the folder itself. The folder may also be a single mounted file.
"""

import os
import re
import stat
from collections import defaultdict
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from fleetwarden.adapters.substrates.docker.programs.facts import Failure
from fleetwarden.adapters.substrates.docker.programs.files import Entry, kind

DEPTH_MAX = 250  # a walk has three open folders and two stack frames for each level, and about 1,000 of each
_ESCAPED = re.compile(r"\\([0-7]{3})")


def joined(folder: str, name: str) -> str:
    return f"{folder}/{name}" if folder and name else folder or name


def mount_table() -> dict[str, str]:
    """Return the type of the file system at each mount point."""
    with open("/proc/self/mountinfo", errors="surrogateescape", newline="\n") as table:
        rows = [line.rstrip("\n").split(" ") for line in table]
    return {_ESCAPED.sub(lambda code: chr(int(code[1], 8)), row[4]): row[row.index("-", 6) + 1] for row in rows}


@contextmanager
def entry_at(path: str) -> Iterator[Entry]:
    """Yield the entry of a path whose parent exists."""
    parent, name = os.path.split(path)
    descriptor = os.open(parent or ".", os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield Entry(descriptor, name)
    finally:
        os.close(descriptor)


@contextmanager
def opened_if_folder(entry: Entry | None) -> Iterator[int | None]:
    if entry is None or kind(entry.status()) != stat.S_IFDIR:
        yield None
    else:
        with entry.opened() as folder:
            yield folder


def within(folder: int | None, name: str) -> Entry | None:
    return None if folder is None else Entry(folder, name)


class Scope:
    """Says which paths belong to a snapshot. The rule of the nearest enclosing path decides, and the default is yes."""

    def __init__(self, rules: Mapping[str, bool]) -> None:
        self.rules = dict(rules)
        self._ways: dict[str, set[str]] = defaultdict(set)  # by folder: the names that lead to an included path
        for names in (path.split("/") for path, included in rules.items() if included and path):
            for depth, name in enumerate(names):
                self._ways["/".join(names[:depth])].add(name)

    def includes(self, path: str) -> bool:
        while path and path not in self.rules:
            path = path.rpartition("/")[0]
        return self.rules.get(path, True)

    def leads_in(self, path: str) -> bool:
        """Whether an included path lies below this one."""
        return path in self._ways

    @property
    def is_empty(self) -> bool:
        return not (self.includes("") or self._ways)

    def names(self, path: str, folder: int) -> list[str]:
        """Return the names to visit in an open folder. A folder that is left out is not listed, as it may be huge."""
        if not self.rules:
            return os.listdir(folder)
        ways = self._ways.get(path, set())
        if not self.includes(path):
            return list(ways)
        return [name for name in os.listdir(folder) if name in ways or self.rules.get(joined(path, name), True)]


class Folder:
    """One folder of a job. `number` is its name in a copy. See `data.copier.Folder` for the fields of `given`."""

    def __init__(self, number: int, given: Mapping[str, Any]) -> None:
        self.number, self.shared = str(number), bool(given["shared"])
        self.is_database = bool(given.get("database"))  # as a whole, whatever its files are called
        self._mount, self._destination = str(given["mount"]), str(given["destination"])
        self._declared = joined(self._mount, given["below"])
        self.scope = Scope(dict.fromkeys(given["excluded"], False))
        self.first_scope: Scope | None = None  # that of the first pass, if it had more than `scope`
        self.real = self._resolved()

    def is_copied_once(self, path: str) -> bool:
        """Whether only the first pass copies this path, as in a folder that another application writes to."""
        first = self.first_scope
        if first is None or self.scope.includes(path):
            return False
        return first.includes(path) or first.leads_in(path)

    def _resolved(self) -> str:
        """Return the folder's path without links. It need not exist."""
        real = os.path.relpath(os.path.realpath(self._declared))
        if real != self._mount and not real.startswith(f"{self._mount}/"):
            name = self._destination + self._declared.removeprefix(self._mount)
            raise Failure(f"{name} is a link to another mount: name its target in rollout.snapshot")
        return real

    def name(self, path: str = "") -> str:
        """Return the service's name for a path within the folder."""
        return self._destination + joined(self.real, path).removeprefix(self._mount)

    def check_depth(self, path: str) -> None:
        if path.count("/") >= DEPTH_MAX:
            top = self.name("/".join(path.split("/")[:2]))
            raise Failure(f"{top} has folders that are nested more than {DEPTH_MAX} deep: flatten or remove them")

    def mount_points(self) -> dict[str, str]:
        """Return the type of the folder's file system, and of each one that is mounted within it, by path."""
        table, root = mount_table(), os.path.abspath(self.real)
        own = max((point for point in table if f"{root}/".startswith(point.rstrip("/") + "/")), key=len)
        below = {point[len(root) + 1 :]: each for point, each in table.items() if point.startswith(f"{root}/")}
        return {"": table[own]} | below

    def entries(self, path: str = "") -> Iterator[tuple[str, Entry, os.stat_result]]:
        """Yield the entries of the live data that are in the scope, from this path on."""
        start = joined(self.real, path)
        if os.path.lexists(start):
            with entry_at(start) as root:
                for found in walk(root, self.scope, path):
                    self.check_depth(found[0])
                    yield found


def walk(entry: Entry, scope: Scope, path: str = "") -> Iterator[tuple[str, Entry, os.stat_result]]:
    """Yield an entry and those below it, parents first. Whatever a running service removes meanwhile is skipped."""
    if (status := entry.status()) is None:
        return
    yield path, entry, status
    if kind(status) == stat.S_IFDIR:
        try:
            with entry.opened() as folder:
                for name in scope.names(path, folder):
                    yield from walk(Entry(folder, name), scope, joined(path, name))
        except FileNotFoundError, NotADirectoryError:
            return

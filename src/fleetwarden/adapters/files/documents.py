"""Consistent reads of configuration files.

A read counts only if the file is unchanged before and after, which rules out torn content. Only regular files are read,
since others can block indefinitely. Missing, unreadable and empty files are distinguished.
"""

import os
import stat
from pathlib import Path

import msgspec

from fleetwarden.adapters.files import yaml_tree
from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.identifiers import digest
from fleetwarden.domain.parsing.nodes import Node

TRIES_MAX = 5


class Document(msgspec.Struct, frozen=True):
    """A snapshot of the file at `path`. `name` is used in findings.

    `data` holds the content or `problem` the read error; neither is set for a missing file. `fingerprint` depends only
    on the content (its digest), not on timestamps.
    """

    path: Path
    name: str
    fingerprint: str = "absent"
    data: bytes | None = None
    problem: str = ""

    @property
    def exists(self) -> bool:
        return self.fingerprint != "absent"

    def failed(self, problem: str) -> Document:
        """Return a copy marked as unreadable."""
        return Document(self.path, self.name, f"unreadable: {problem}", problem=problem)

    def tree(self) -> Node:
        """The content as a located tree.  Raises Misconfigured with file, line and reason."""
        if self.data is None:
            reason = self.problem or "does not exist"
            raise Misconfigured(f"{self.name} cannot be read", [Problem(self.name, 0, reason)])
        return yaml_tree.parse(yaml_tree.decode(self.data, self.name), self.name)


def find_yaml(path: Path) -> Path:
    """Return a `.yml` path, or its `.yaml` spelling if only that exists."""
    other = path.with_suffix(".yaml") if path.suffix == ".yml" else path
    return other if not os.path.lexists(path) and os.path.lexists(other) else path


class YamlPath:
    """The path of a watched YAML file, found as by `find_yaml`.

    If a `.yml` file disappears, the `.yaml` file that it hid does not take over.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._hides = False

    def find(self) -> Path:
        if os.path.lexists(self._path):
            self._hides = os.path.lexists(self._path.with_suffix(".yaml"))
        return self._path if self._hides else find_yaml(self._path)


def read_document(path: Path, name: str) -> Document:
    """Read a file, retrying if it changes meanwhile. Never raises."""
    absent = Document(path, name)
    try:
        for _ in range(TRIES_MAX):
            data = _read_once(path)
            if data is not None:
                return Document(path, name, digest(data), data)
    except FileNotFoundError:
        return absent
    except OSError as error:
        return absent.failed(f"cannot be read: {error.strerror or error}")
    except _NotAFileError as error:
        return absent.failed(str(error))
    return absent.failed(f"changed during each of {TRIES_MAX} readings: something keeps writing it")


def read_tree(path: Path, name: str = "") -> Node:
    """Read and parse a single file. Raises Misconfigured."""
    return read_document(path, name or str(path)).tree()


class _NotAFileError(Exception):
    """The path is not a regular file."""


def _read_once(path: Path) -> bytes | None:
    """Return the file's content, or None if the file was changed or replaced during the read."""
    if not stat.S_ISREG(path.stat().st_mode):
        raise _NotAFileError("is not a regular file")
    with path.open("rb") as file:
        before = os.fstat(file.fileno())
        data = file.read(yaml_tree.FILE_BYTES_MAX + 1)  # one byte more shows that it is too large
        after = os.fstat(file.fileno())
    return data if _state(before) == _state(after) == _state(path.stat()) else None


def _state(status: os.stat_result) -> tuple[int, int, int, int]:
    return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns

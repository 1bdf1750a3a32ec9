"""Read-only process information from /proc.

Pids are reused, so a process is identified by its pid and its start time in clock ticks since boot (field 22 of
/proc/PID/stat), which is unaffected by wall-clock steps. An environment marker identifies an instance's owner even
without a slot file. A process that exits during a read is treated as absent.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path
from typing import NamedTuple

import msgspec

from fleetwarden.domain.errors import Misconfigured, Retryable
from fleetwarden.domain.identifiers import name_problem

__all__ = ["MARKER_VARIABLE", "Marked", "Marker", "ProcessId", "ProcessTable", "Stat", "age_s", "boot_id", "command_of",
           "own_line", "own_markers", "require_linux", "scan", "stat_of"]  # fmt: skip

MARKER_VARIABLE = "FLEETWARDEN_INSTANCE"
_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_DEAD = frozenset("ZXx")  # a zombie has exited but has not been reaped
_ANCESTORS_MAX = 1000


class ProcessId(NamedTuple):
    """Identifies a process within this boot, despite pid reuse."""

    pid: int
    ticks: int


class Stat(msgspec.Struct, frozen=True):
    """One line of /proc/PID/stat, as far as it is used here."""

    pid: int
    ticks: int
    parent: int
    group: int
    session: int
    state: str
    threads: int

    @property
    def id(self) -> ProcessId:
        return ProcessId(self.pid, self.ticks)

    @property
    def lives(self) -> bool:
        """Whether the process is running, including when only its main thread has exited."""
        return self.state not in _DEAD or self.threads > 1

    @property
    def leads(self) -> bool:
        """Whether it is a session leader, as every process that we spawn is."""
        return self.session == self.pid


class Marker(NamedTuple):
    """The marker in an instance's environment: `<fleet>/<service>/<index>/<outbox key>`."""

    fleet: str
    service: str
    slot: int
    key: str

    def __str__(self) -> str:
        return f"{self.fleet}/{self.service}/{self.slot}/{self.key}"

    @classmethod
    def parse(cls, text: str) -> Marker | None:
        """The marker in `text`, or None if it is none of ours."""
        parts = text.split("/", 3)
        if len(parts) != 4 or not (parts[2].isascii() and parts[2].isdigit() and len(parts[2]) <= 9):
            return None
        if name_problem(parts[1]) is not None:  # untrusted input that becomes a folder name
            return None
        return cls(parts[0], parts[1], int(parts[2]), parts[3])


class Marked(NamedTuple):
    """A live process that carries a marker of our fleet."""

    stat: Stat
    marker: Marker


def require_linux() -> None:
    """Raise Misconfigured unless this is Linux with /proc mounted."""
    if not sys.platform.startswith("linux") or not Path("/proc/self/stat").exists():
        raise Misconfigured(
            f"local processes can only be supervised on Linux with /proc mounted, not on {sys.platform}",
            hint="run the plane on Linux, or take process: blocks out of the registry",
        )


@cache
def boot_id() -> str:
    """Return the kernel's boot id."""
    return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()


def stat_of(pid: int) -> Stat | None:
    """Read a process's status, including zombies, or None if it does not exist. Raises Retryable on other errors."""
    line = _read(f"/proc/{pid}/stat")
    # The parenthesised command name can contain parentheses and spaces, so split at the last one.
    head, bracket, rest = line.rpartition(b")")
    if not bracket or not head:
        return None
    fields = rest.split()
    state = fields[0].decode("ascii")
    return Stat(pid, int(fields[19]), int(fields[1]), int(fields[2]), int(fields[3]), state, int(fields[17]))


def age_s(ticks: int) -> float:
    """Seconds since a process with that start time began (time asleep included); no wall clock is involved."""
    return max(0.0, time.clock_gettime(time.CLOCK_BOOTTIME) - ticks / _TICKS_PER_S)


def command_of(pid: int) -> str:
    """The command line for a message, at most 120 characters; empty if it cannot be read."""
    return _read(f"/proc/{pid}/cmdline").replace(b"\0", b" ").decode("utf-8", "replace").strip()[:120]


def own_line() -> frozenset[int]:
    """Return the pids of this process and its ancestors, which must never be signalled."""
    pid, found = os.getpid(), set[int]()
    while pid > 0 and pid not in found and len(found) < _ANCESTORS_MAX:
        found.add(pid)
        stat = stat_of(pid)
        pid = stat.parent if stat is not None else 0
    return frozenset(found)


def own_markers(fleet: str) -> frozenset[tuple[str, int]]:
    """Service and index of each instance of `fleet` that this very process runs inside of."""
    found = (_marker_of(pid, _needle(fleet)) for pid in own_line())
    return frozenset((marker.service, marker.slot) for marker in found if marker is not None)


class ProcessTable:
    """A snapshot of all processes, indexed by pid, session and marker."""

    def __init__(self, stats: Iterable[Stat], marked: Iterable[Marked], outputs: Mapping[int, str] = {}) -> None:
        self.outputs = outputs  # by pid: the file name of stdout, for processes whose session leader has exited
        self._stats = {stat.pid: stat for stat in stats}
        self._sessions: dict[int, list[Stat]] = {}
        self._marked: dict[tuple[str, int], list[Marked]] = {}
        for stat in self._stats.values():
            if stat.lives:
                self._sessions.setdefault(stat.session, []).append(stat)
        for process in marked:
            self._marked.setdefault((process.marker.service, process.marker.slot), []).append(process)

    def living(self, who: ProcessId | None) -> Stat | None:
        """Return the process if its identity matches and it is running."""
        stat = self.present(who)
        return stat if stat is not None and stat.lives else None

    def present(self, who: ProcessId | None) -> Stat | None:
        """Like `living`, but includes zombies, whose pids cannot have been reused."""
        stat = self._stats.get(who.pid) if who is not None else None
        return stat if stat is not None and stat.id == who else None

    def session(self, leader: int) -> list[Stat]:
        """All live processes of that session."""
        return self._sessions.get(leader, [])

    def marked(self, service: str, index: int) -> list[Marked]:
        """All live processes that carry the marker of that slot, whatever the key."""
        return self._marked.get((service, index), [])

    def services(self) -> frozenset[str]:
        """Services that live processes name."""
        return frozenset(name for name, _ in self._marked)

    def indices(self, service: str) -> frozenset[int]:
        """Slots of the service that live processes name."""
        return frozenset(index for name, index in self._marked if name == service)


def scan(fleet: str) -> ProcessTable:
    """Scan all processes, which takes a few milliseconds and is not cached. Raises Retryable if incomplete."""
    needle = _needle(fleet)
    stats, marked = [], []
    for pid in _pids():
        stat = stat_of(pid)
        if stat is None:
            continue
        stats.append(stat)
        # Skip kernel threads, which have no session.
        marker = _marker_of(pid, needle) if stat.lives and stat.session else None
        if marker is not None and (again := stat_of(pid)) is not None and again.id == stat.id:
            marked.append(Marked(stat, marker))
    pids = {0, *(stat.pid for stat in stats)}
    return ProcessTable(stats, marked, {stat.pid: _output_of(stat.pid) for stat in stats if stat.session not in pids})


def _output_of(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/fd/1").readlink().name.removesuffix(" (deleted)")
    except OSError:
        return ""


def _pids() -> list[int]:
    try:
        return [int(name) for name in os.listdir("/proc") if name.isdigit()]  # noqa: PTH208 - only names are needed
    except OSError as error:
        raise Retryable(f"/proc cannot be read: {error.strerror}", code="kernel_unreadable") from error


def _needle(fleet: str) -> bytes:
    return f"\0{MARKER_VARIABLE}={fleet}/".encode()


def _marker_of(pid: int, needle: bytes) -> Marker | None:
    environment = b"\0" + _read(f"/proc/{pid}/environ")
    start = environment.find(needle)
    if start < 0:
        return None
    value = environment[start + 2 + len(MARKER_VARIABLE) :].partition(b"\0")[0]
    return Marker.parse(value.decode("utf-8", "surrogateescape"))


def _read(path: str) -> bytes:
    """Read a small /proc file. Returns empty if the process is gone or access is denied.

    Other errors raise Retryable, so that descriptor exhaustion is not mistaken for a dead process.
    """
    try:
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        try:
            parts = []
            while part := os.read(descriptor, 65536):
                parts.append(part)
            return b"".join(parts)
        finally:
            os.close(descriptor)
    except (FileNotFoundError, ProcessLookupError, PermissionError):
        return b""
    except OSError as error:
        raise Retryable(f"{path} cannot be read: {error.strerror}", code="kernel_unreadable") from error

"""Read-only process information from /proc.

Pids are reused, so a process is identified by its pid and its start time in clock ticks since boot (field 22 of
/proc/PID/stat), which is unaffected by wall-clock steps. An environment marker identifies an instance's owner even
without a slot file. A process that exits during a read is treated as absent.
"""

import os
import sys
import time
from functools import cache
from pathlib import Path
from typing import NamedTuple

import msgspec

from fleetwarden.domain.errors import Misconfigured, Retryable
from fleetwarden.domain.identifiers import name_problem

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
        """Parse `text` as a marker, or return None if it is malformed."""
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
    """Return the age in seconds of a process that started at `ticks`.

    The age includes system sleep, and does not depend on the wall clock.
    """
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
    """Return the service and slot index of each instance of `fleet` that this process runs inside."""
    found = (marker_of(pid, fleet) for pid in own_line())
    return frozenset((marker.service, marker.slot) for marker in found if marker is not None)


def output_of(pid: int) -> str:
    """The file name of a process's stdout, or empty if it cannot be read."""
    try:
        return Path(f"/proc/{pid}/fd/1").readlink().name.removesuffix(" (deleted)")
    except OSError:
        return ""


def listing() -> dict[str, int]:
    """The entries of /proc with their inode numbers, which change when a pid is reused. Raises Retryable."""
    try:
        with os.scandir("/proc") as entries:
            return {entry.name: entry.inode() for entry in entries}
    except OSError as error:
        raise Retryable(f"/proc cannot be read: {error.strerror}", code="kernel_unreadable") from error


def marker_of(pid: int, fleet: str) -> Marker | None:
    """The marker of `fleet` in a process's environment, if any."""
    environment = b"\0" + _read(f"/proc/{pid}/environ")
    start = environment.find(f"\0{MARKER_VARIABLE}={fleet}/".encode())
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
    except FileNotFoundError, ProcessLookupError, PermissionError:
        return b""
    except OSError as error:
        raise Retryable(f"{path} cannot be read: {error.strerror}", code="kernel_unreadable") from error

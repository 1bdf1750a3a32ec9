"""Pre-action diagnostics: the log tail and status of each replica.

A restart destroys the evidence of its cause, so this is captured first and retained outside the ledger for a limited
time. Capture is best effort: it never blocks an action and policy never reads it.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol, runtime_checkable

from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.records import Record

READ_BYTES_MAX = 1 << 20  # of one log: more than is kept, because long lines are shortened
LOG_BYTES_MAX = 16 << 20  # of one log that a person reads, searches or downloads


class InstanceEvidence(Record):
    """Snapshot of one replica.

    `ended` describes the process exit ("" while running). `lines` is the log tail, oldest first; `cut` means that it
    was truncated. If some secrets cannot be read, `lines` says so, and `partly_masked` has the tail. That is shown on
    request, and never stored or sent. `unmasked` is the tail as it was written, which only decisions read.
    """

    id: str
    status: str
    pid: int | None = None
    version: str = ""
    started_at: Micros | None = None
    ended: str = ""
    lines: tuple[str, ...] = ()
    cut: bool = False
    partly_masked: tuple[str, ...] = ()
    unmasked: tuple[str, ...] = ()
    crash_lines: tuple[str, ...] = ()  # like `lines`, but up to its last crash, if the platform has restarted it since
    warnings: tuple[str, ...] = ()  # the platform's own events about the replica, masked, oldest first

    def __repr__(self) -> str:
        """Show every field except `unmasked`, since a log line or a traceback may quote this record."""
        shown = (f"{name}={getattr(self, name)!r}" for name in self.__struct_fields__ if name != "unmasked")
        return f"InstanceEvidence({', '.join(shown)})"


@runtime_checkable
class EvidenceSource(Protocol):
    """Captures evidence from one substrate. Must be thread-safe."""

    substrate: str

    def capture(
        self, service: Service, only: frozenset[str] | None, *, lines_max: int, bytes_max: int
    ) -> Sequence[InstanceEvidence]:
        """Capture the status and log tail of the service's replicas, optionally `only` those with the given ids.

        Read-only, and limited to `lines_max` lines and `bytes_max` bytes per replica. A replica with an unreadable log
        has no lines. Raises Retryable if nothing could be read.
        """


class LogQuery(Record):
    """The last lines of one replica, or of each if `replica` is "". Only a platform with times applies `since`."""

    lines_max: int
    replica: str = ""
    since: Micros | None = None


@dataclass(frozen=True, slots=True, kw_only=True, repr=False)
class RawLog:
    """The end of one replica's output as it was written, oldest first. It must be masked before anybody sees it.

    `times` has the platform's RFC 3339 time for each line, or is empty. `too_large` means that `LOG_BYTES_MAX` has cut
    the beginning off. `secrets` returns the variables to mask in the given lines, besides `env`, or None if they cannot
    all be read. `problem` is why the log could not be read.

    A log without times can be followed if it has `positions`: for each line, a text that identifies the line in later
    reads too, or "" while the line is unfinished.
    """

    replica: InstanceEvidence
    lines: Sequence[str] = ()
    times: Sequence[str] = ()
    positions: Sequence[str] = ()
    too_large: bool = False
    env: Mapping[str, str] = field(default_factory=dict)
    secrets: Callable[[Sequence[str]], Mapping[str, str] | None] = lambda _: {}
    problem: str = ""


@runtime_checkable
class LogReader(Protocol):
    """Optional part of a `Substrate`, for people who read and search logs. Without it, its evidence is shown."""

    def read_logs(self, service: Service, query: LogQuery, /) -> Iterator[RawLog]:
        """Read the logs one replica at a time, with one line more than requested if a log has more.

        Raise Retryable before returning if the replicas cannot be listed.
        """


class StoredCapture(Record):
    """Evidence stored for one action. `digest` covers the body and also appears in the execution record."""

    action_seq: int
    at: Micros
    digest: str
    body: Mapping[str, JsonValue]


class Captures(Protocol):
    """Evidence by action."""

    def put(self, action_seq: int, body: Mapping[str, JsonValue]) -> StoredCapture:
        """Store a capture at `tx.now()` unless the action already has one. Raises Refused if it is too large."""

    def of_action(self, action_seq: int) -> StoredCapture | None: ...

    def digest_of(self, action_seq: int) -> str | None:
        """Return the digest of the action's capture without reading its body."""

    def oldest(self) -> Micros | None:
        """Return the time of the oldest capture, or None."""

    def prune(self, before: Micros) -> int:
        """Delete captures older than `before` and return the count."""

"""Pre-action diagnostics: the log tail and status of each replica.

A restart destroys the evidence of its cause, so this is captured first and retained outside the ledger for a limited
time. Capture is best effort: it never blocks an action and policy never reads it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol, runtime_checkable

from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.records import Record

__all__ = ["READ_BYTES_MAX", "Captures", "EvidenceSource", "InstanceEvidence", "StoredCapture"]

READ_BYTES_MAX = 1 << 20  # of one log: more than is kept, because long lines are shortened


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

    def __repr__(self) -> str:
        """Without `unmasked`, since a log line or a traceback may quote this record."""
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

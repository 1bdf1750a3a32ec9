"""Version history: which version of a service ran from when, and the action that deployed it.

An immutable row is appended when an action that selected a version ends. It records the rollout, not its health.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.records import Record


class RanVersion(Record):
    """One rollout.

    `complete` is false if the action ended before every replica ran the version. `before` is the previous version: ""
    if unknown, comma-separated if mixed.
    """

    seq: int
    service: str
    version: str
    before: str
    kind: str
    complete: bool
    action_seq: int
    at: Micros


class VersionHistory(Protocol):
    """The history of versions by service."""

    def append(
        self, *, service: str, version: str, before: str, kind: str, complete: bool, action_seq: int
    ) -> RanVersion:
        """Append one row per action at `tx.now()`.  Repeating an action returns its existing row."""

    def of_service(self, service: str, limit: int) -> Sequence[RanVersion]:
        """Return up to `limit` versions that the service has run, newest first."""

    def latest(self, services: Sequence[str] | None = None) -> Mapping[str, RanVersion]:
        """Return each service's latest row, optionally limited to `services`."""

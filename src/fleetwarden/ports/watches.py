"""Storage for deploy watches and version quarantines.

A service has at most one running watch, and only a running watch is mutable. Its result, follow-up and replacement are
each written once. Evaluation happens elsewhere.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.records import Record
from fleetwarden.domain.watches.watch import DeployWatch, Findings, OnFail, Quarantine, WatchStatus
from fleetwarden.ports.pages import Page


class WatchDraft(Record):
    """A watch before the store assigns its sequence number and timestamp."""

    service: str
    action_seq: int | None
    kind: str
    source: str
    version: str = ""
    from_version: str = ""
    from_replicas: int | None = None
    definition: str = ""
    replica: str = ""
    changes_version: bool = False
    on_fail: OnFail = OnFail.ESCALATE
    grace_until: Micros
    deadline: Micros
    poll: Micros = 0
    findings: Findings = Findings()


class Tally(Record):
    """Watches whose probe result is unchanged, so that only their counters need updating."""

    seqs: tuple[int, ...]
    usable: bool
    healthy: bool


class Watches(Protocol):
    def begin(self, draft: WatchDraft) -> DeployWatch:
        """Add a running watch, `started` and `settled` at `tx.now()`.  Raises Conflict while one runs."""

    def get(self, seq: int) -> DeployWatch:
        """Return the watch, or raise NotFound."""

    def of_action(self, action_seq: int) -> DeployWatch | None: ...

    def these(self, seqs: Sequence[int]) -> Mapping[int, DeployWatch]:
        """Return the existing watches among `seqs`, by sequence number, in one query."""

    def running(self, service: str) -> DeployWatch | None: ...

    def tally(self, tally: Tally) -> None:
        """Count one more probe for each of these running watches, at `tx.now()`."""

    def change(self, watch: DeployWatch) -> DeployWatch:
        """Update a running watch's terms, probes or result. A result is stamped `tx.now()`.

        Return the watch, with its `failure` worded as its `reason`.
        Raises Conflict if the watch is no longer running.
        """

    def replaced(self, seq: int, by: int) -> None:
        """Link a watch to its replacement. Raises Conflict if it was not replaced or is already linked."""

    def followed(self, seq: int, what: str) -> None:
        """Record a failed watch's follow-up. Raises Conflict unless the follow-up is pending."""

    def follow_again(self, seq: int) -> None:
        """Reset an ineffective follow-up to pending. Raises Conflict if the watch has not failed."""

    def list(self, page: Page) -> Sequence[DeployWatch]:
        """Return a page of watches. `state` filters by status, `target` by service."""

    def count(self, status: WatchStatus) -> int: ...


class Quarantines(Protocol):
    def add(
        self,
        service: str,
        version: str,
        *,
        watch_seq: int,
        reason: str,
        definition: str = "",
        failure: Reason | None = None,
    ) -> Quarantine:
        """Return the revision's active quarantine, creating one if needed."""

    def active(self, services: Sequence[str] | None = None) -> Sequence[Quarantine]:
        """Return active quarantines, oldest first, optionally limited to `services`."""

    def of_service(self, service: str, limit: int) -> Sequence[Quarantine]:
        """Return the service's quarantines, newest first, including cleared ones."""

    def cleared_last(self, services: Sequence[str] | None = None) -> Sequence[Quarantine]:
        """Return the last cleared quarantine per service and version, optionally limited to `services`."""

    def clear(self, seq: int, *, by: str, note: str) -> Quarantine:
        """Clear a quarantine. Raise NotFound, or Conflict if it was already cleared."""

    def list(self, page: Page) -> Sequence[Quarantine]: ...

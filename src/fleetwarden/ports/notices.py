"""Ports for the notification queue and delivery channels.

A row is queued in the transaction that reads its notice from the journal, so none is lost. Sending happens later,
outside any transaction, with at-least-once delivery.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.errors import Refused
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.messages.grouping import Delivery, DeliveryState
from fleetwarden.domain.messages.parser import NotifyDocument, Target
from fleetwarden.domain.records import Record
from fleetwarden.ports.pages import Page


class Message(Record):
    """An outgoing notification. `title` is one line and `body` is plain text.

    `id` is the same for every attempt. `key` names the alert that it opens or, if `resolved`, closes. `action` is the
    link or command in the body, which must survive shortening. `fields` is the same content for programs.
    A message in the quiet style has a `priority` (low, normal or high), and its body does not repeat its title.
    """

    severity: str
    title: str
    body: str
    id: str = ""
    key: str = ""
    resolved: bool = False
    link: str = ""
    action: str = ""
    fields: Mapping[str, JsonValue] = {}
    priority: str = ""


class MessageRejected(Refused):
    """The target works, but refuses this message."""


class Channel(Protocol):
    """Transport for sending notifications to a target."""

    def send(self, target: Target, message: Message) -> str | None:
        """Deliver within 10 s, or return why the target must not get this message.

        Raises MessageRejected, Retryable or Misconfigured, with no secret in the reason.
        """


class NotifySource(Protocol):
    """Provides the notification routing configuration."""

    @property
    def unreadable(self) -> bool:
        """Whether the file is invalid and there is no earlier valid version to fall back on."""

    def current(self) -> NotifyDocument:
        """Return the active routing configuration."""


class TargetCount(Record):
    """Number of a target's messages in one state, and the creation time of the oldest."""

    target: str
    state: str
    count: int
    oldest_at: Micros


class Deliveries(Protocol):
    """One row for each message.  See `domain.messages.grouping` for what a row means."""

    def put(self, rows: Sequence[Delivery]) -> None:
        """Insert rows with seq 0. Update the text, count and time of the others, unless already attempted."""

    def recent(self, target: str, since: Micros) -> Sequence[Delivery]:
        """Return a target's unattempted messages and those created at or after `since`, oldest first."""

    def open(self, target: str, *, limit: int = 500) -> Sequence[Delivery]:
        """A target's messages that are not delivered and not dead, oldest first."""

    def unresolved(self, key: str) -> Sequence[str]:
        """Return the targets whose latest message under this key is not a resolve."""

    def open_targets(self) -> Sequence[str]:
        """Return the targets with undelivered messages."""

    def claim(self, seq: int, *, until: Micros) -> Delivery:
        """Claim a due message and count an attempt. Raises Conflict if it is already claimed."""

    def finish(self, claimed: Delivery, *, state: DeliveryState, not_before: Micros, error: str) -> None:
        """Record a delivery result. Raises Conflict if the claim expired and was taken over."""

    def hasten(self, target: str, now: Micros) -> None:
        """Skip the retry backoff of the target's failed messages."""

    def counts(self) -> Sequence[TargetCount]:
        """Count messages by target and state."""

    def list(self, page: Page) -> Sequence[Delivery]:
        """Return a page of deliveries, newest first, filtered by `target`, `state` and `kind`."""

    def get(self, seq: int) -> Delivery:
        """Return the delivery, or raise NotFound."""

    def prune(self, before: Micros, *, limit: int = 500) -> int:
        """Delete messages that finished before `before` and return the count. An open alert's last one stays."""


class BlockedRow(Record):
    """A service that was escalated at `since`, until its fault is recorded. `told_at` and `times` are not read."""

    service: str
    since: Micros
    code: str
    reason: str
    told_at: Micros | None = None
    times: int = 0


class BlockedServices(Protocol):
    def put(self, row: BlockedRow) -> None:
        """Insert or replace the row of a blocked service."""

    def forget(self, services: Sequence[str]) -> None:
        """Delete these services' rows, if any."""

    def all(self) -> Mapping[str, BlockedRow]:
        """Return the rows by service."""

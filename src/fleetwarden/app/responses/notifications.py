"""Response types for notifications. Target URLs are never included."""

from typing import TypedDict

from fleetwarden.app.responses.fields import Time
from fleetwarden.domain.messages.grouping import DeliveryState


class SentLine(TypedDict):
    at: Time
    summary: str
    count: int


class Sent(TypedDict):
    """A message for one target. `notices` counts the grouped notices, and `next_at` is the earliest send time.

    `route_kind` is the kind that routes select, and `key` names the alert that a later `resolved` message closes.
    """

    id: str
    at: Time
    target: str
    kind: str
    route_kind: str | None
    key: str | None
    resolved: bool
    subject: str | None
    severity: str
    state: DeliveryState
    notices: int
    attempts: int
    next_at: Time | None
    ended_at: Time | None
    error: str | None
    lines: list[SentLine]


class NotifyRoute(TypedDict):
    group: str | None
    severity: list[str]
    kind: list[str]
    to: list[str]


class MessageCount(TypedDict):
    target: str
    state: DeliveryState
    count: int
    oldest_at: Time


class Notify(TypedDict):
    """Notification routing. `problems` lists errors in a rejected file, and `stays` describes what applies instead."""

    targets: list[str]
    routes: list[NotifyRoute]
    problems: list[str]
    stays: str | None
    messages: list[MessageCount]


class TestSent(TypedDict):
    """The result of a test message. Secrets are redacted from `error`."""

    target: str
    delivered: bool
    error: str | None

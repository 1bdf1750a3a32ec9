"""Response types for the services that follow a registry."""

from typing import NotRequired, TypedDict

from fleetwarden.app.responses.fields import Time
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.specs.follow import Track
from fleetwarden.domain.updates.changes import Result
from fleetwarden.domain.updates.holds import HoldCause
from fleetwarden.domain.updates.model import Choice, UpdateState


class UpdateHold(TypedDict):
    """A pause, or a hold on the available image. `author` is the person who caused it, if known."""

    cause: HoldCause
    version: str
    digest: str
    author: str | None
    reason: str
    since: Time
    until: Time | None


class Update(TypedDict):
    """`available` is the new image with its digest, or "". The labels are that image's own, and may say anything.

    `until` is when a wait ends, and `command` what a person can do about the state.
    """

    service: str
    group: str
    track: Track
    state: UpdateState
    running: str
    available: str
    version_label: str
    source_label: str
    first_seen_at: Time | None
    checked_at: Time | None
    reason: str
    until: Time | None
    approval: str | None
    command: str
    verb: NotRequired[Verb | None]  # what the command does
    version_names: NotRequired[dict[str, str]]  # the short names of `running` and `available`
    notes: NotRequired[str]  # the link to the release notes, or ""
    choice: NotRequired[Choice | None]  # the decision of a person that holds the available image
    paused_by: NotRequired[str | None]
    holds: NotRequired[list[UpdateHold]]  # the service's own


class RecentUpdate(TypedDict):
    """A deploy of a service that follows a registry. `before` and `after` are short names, and `notes` may be ""."""

    service: str
    at: Time
    before: str
    after: str
    outcome: Result
    notes: str
    action_id: str | None


class Chosen(TypedDict):
    """The result of a skip, pause, resume or unhold."""

    service: str
    message: str


class Updates(TypedDict):
    """`checking` is true until every registry has answered its first poll, or the check that was last requested."""

    items: list[Update]
    checking: bool
    recent: NotRequired[list[RecentUpdate]]  # newest first

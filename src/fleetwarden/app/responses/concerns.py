"""Response types for concerns."""

from typing import TypedDict

from fleetwarden.app.responses.fields import Time
from fleetwarden.domain.concerns import Topic
from fleetwarden.domain.next_steps import Verb


class ConcernStep(TypedDict):
    """What a person can do. `verb` says what `command` does."""

    verb: Verb
    command: str


class Concern(TypedDict):
    """A warning that still holds. Programs read `topic` and `code`, since `text` may be reworded.

    `service` is a service or another subject, `link` a page of the console, and `help` a topic of `fleetwarden docs`.
    """

    key: str
    topic: Topic
    kind: str
    service: str | None
    since: Time
    severity: str
    code: str
    text: str
    step: ConcernStep | None
    link: str | None
    help: str | None


class Concerns(TypedDict):
    items: list[Concern]

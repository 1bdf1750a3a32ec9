"""Response types for overrides, drift, the plan and service history."""

from typing import Literal, NotRequired, TypedDict

from fleetwarden.app.responses.fields import Block, Json, Time
from fleetwarden.domain.fleet import DesiredState
from fleetwarden.domain.reconciliation.overrides import ForeignField, ForeignState

Would = Literal["act", "ask", "wait", "deny", "later", "hold"]
EndedHow = Literal["cleared", "expired", "replaced"]


class ServiceOverride(TypedDict):
    """An operator's override of a service's declared replica count or state."""

    id: str
    at: Time
    target: str
    replicas: int | None
    state: DesiredState | None
    reason: str
    by: str
    until: Time | None
    ended_at: Time | None
    ended_by: str | None
    ended_how: EndedHow | None


class ForeignChange(TypedDict):
    """Drift: a change made outside fleetwarden, and how it was handled."""

    id: str
    at: Time
    target: str
    kind: ForeignField
    field: ForeignField
    before: str
    after: str
    writer: str | None
    hold_until: Time | None
    pauses: bool
    state: ForeignState
    ended_at: Time | None
    ended_by: str | None
    note: str


class Handover(TypedDict):
    """The controller modes before and after a handover, and the observed count."""

    service: str
    previous: str
    mode: str
    replicas: int
    message: str


class ForeignAnswer(TypedDict):
    """The result of adopting or reverting drift."""

    service: str
    changes: list[ForeignChange]
    message: str


class Entry(TypedDict):
    """One line of a service's history, with the record behind it."""

    id: str
    at: Time
    what: str
    actor: str
    summary: str
    record: Json


class History(TypedDict):
    """One service's timeline, newest first."""

    service: str
    items: list[Entry]
    next: str | None
    version_names: NotRequired[dict[str, str]]  # the short name of each image


class Step(TypedDict):
    service: str
    would: Would
    kind: str
    params: Json
    reason: str
    why: str
    impact: str
    dry_run: bool
    block: Block | None


class Grant(TypedDict):
    approval_id: str
    service: str
    kind: str


class Plan(TypedDict):
    """A preview of the next reconcile pass."""

    at: Time
    reconciler: Literal["on", "off"]
    note: str
    steps: list[Step]
    grants: list[Grant]
    at_rest: dict[str, Json]

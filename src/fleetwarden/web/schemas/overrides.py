"""OpenAPI response schemas for overrides, drift, the plan and service history."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from pydantic import BaseModel, Field

from fleetwarden.domain.fleet import DesiredState
from fleetwarden.domain.reconciliation.overrides import ForeignField, ForeignState

__all__ = ["ForeignAnswer", "ForeignChange", "History", "Plan", "ServiceOverride"]

Time = Annotated[str, Field(json_schema_extra={"format": "date-time"})]
Json = dict[str, Any]


class ServiceOverride(BaseModel):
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
    ended_how: Literal["cleared", "expired", "replaced"] | None


class ForeignChange(BaseModel):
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


class Handover(BaseModel):
    """The controller modes before and after a handover, and the observed count."""

    service: str
    previous: str
    mode: str
    replicas: int
    message: str


class ForeignAnswer(BaseModel):
    """The result of adopting or reverting drift."""

    service: str
    changes: list[ForeignChange]
    message: str


class Entry(BaseModel):
    """One line of a service's history, with the record behind it."""

    id: str
    at: Time
    what: str
    actor: str
    summary: str
    record: Json


class History(BaseModel):
    """One service's timeline, newest first."""

    service: str
    items: list[Entry]
    next: str | None


class Step(BaseModel):
    service: str
    would: Literal["act", "ask", "wait", "deny", "later", "hold"]
    kind: str
    params: Json
    reason: str
    why: str
    dry_run: bool


class Grant(BaseModel):
    approval_id: str
    service: str
    kind: str


class Plan(BaseModel):
    """A preview of the next reconcile pass."""

    at: Time
    reconciler: Literal["on", "off"]
    note: str
    steps: list[Step]
    grants: list[Grant]
    at_rest: dict[str, Json]

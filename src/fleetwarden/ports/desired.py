"""Stored desired state: service overrides, drift records and baselines.

All times use the store's clock. An override or drift hold is inactive once it expires, even before the expiry is
recorded. Rows are ended, never deleted.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.fleet import DesiredState
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.reconciliation.overrides import Baseline, ForeignChange, ForeignField, ForeignState, Override
from fleetwarden.domain.records import Record
from fleetwarden.ports.pages import Page


class OverrideDraft(Record):
    service: str
    replicas: int | None
    state: DesiredState | None
    reason: str
    by: str
    until: Micros | None = None


class ServiceOverrides(Protocol):
    """Service overrides. Each service has at most one open override."""

    def put(self, draft: OverrideDraft) -> Override:
        """Insert an override, ending any open one as `replaced`."""

    def end(self, seq: int, *, how: str, by: str) -> Override:
        """End an override. Raise NotFound, or Conflict if it has already ended."""

    def active(self, services: Sequence[str] | None = None) -> Sequence[Override]:
        """Return active overrides ordered by service, optionally limited to `services`."""

    def due(self) -> Sequence[Override]:
        """Return expired overrides that have not been ended yet."""

    def list(self, page: Page) -> Sequence[Override]:
        """Return a page of overrides. `target` filters by service."""


class ForeignDraft(Record):
    service: str
    field: ForeignField
    before: str
    after: str
    writer: str = ""
    hold_until: Micros | None = None
    pauses: bool = False
    status: ForeignState = ForeignState.HELD


class ForeignChanges(Protocol):
    def add(self, draft: ForeignDraft) -> ForeignChange:
        """Record drift at `tx.now()`."""

    def move(self, seq: int, *, came_from: ForeignState, to: ForeignState, by: str, note: str = "") -> ForeignChange:
        """Change a drift record's state by compare-and-swap. Raise NotFound or IllegalMove.

        Adopted drift never expires or pauses anything.
        """

    def active(self, services: Sequence[str] | None = None) -> Sequence[ForeignChange]:
        """Return adopted drift and unexpired holds, oldest first, optionally limited to `services`."""

    def due(self) -> Sequence[ForeignChange]:
        """Return held drift whose hold has expired."""

    def list(self, page: Page) -> Sequence[ForeignChange]:
        """Return a page of drift records. `target` filters by service, `state` by status, `kind` by field."""


class Baselines(Protocol):
    """Each service's state after its last settled action, or at its first observation."""

    def all(self) -> Mapping[str, Baseline]: ...

    def of(self, service: str) -> Baseline | None: ...

    def put(self, baseline: Baseline) -> None: ...

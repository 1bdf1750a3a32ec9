"""Storage for scale intents: one revision sequence per service, updated only by compare-and-swap.

These rows decide who may change a natively autoscaled service's replica count. Every read-modify-write happens in one
transaction. A revision written by someone else causes a conflict and is never overwritten.
"""

from collections.abc import Mapping, Sequence
from enum import Enum
from typing import Protocol

import msgspec

from fleetwarden.domain.autoscaling.approval_validity import Want
from fleetwarden.domain.contract.lifecycle import ScaleIntent
from fleetwarden.domain.identifiers import JsonValue, Micros, show_id
from fleetwarden.domain.lifecycles import IntentState
from fleetwarden.domain.records import Record
from fleetwarden.ports.pages import Page


class Convergence(Record, gc=False):
    """Observations made after an intent was executed.

    `against_at` is the latest contradicting observation, if any. `want` is the autoscaler's updated recommendation
    while approval was pending, or None if it did not change.
    """

    observed_at: Micros | None = None  # first observation with ready == desired
    verified_at: Micros | None = None  # the second, strictly later one
    against_at: Micros | None = None
    deadline: Micros | None = None  # convergence deadline
    evidence: Mapping[str, JsonValue] = {}  # replica counts from the latest usable observation
    want: Want | None = None
    overtaken_by: int | None = None  # set when a newer revision was executed before this one was verified

    def with_want(self, want: Want) -> Convergence:
        """Return a copy with the given recommendation."""
        return msgspec.structs.replace(self, want=want)


class IntentRow(Record, gc=False):
    """One intent revision and its state. `action_seq` is its latest outbox record."""

    seq: int
    intent: ScaleIntent
    state: IntentState
    decision_seq: int | None  # None only for an override
    approval_seq: int | None = None
    action_seq: int | None = None
    accepted_at: Micros | None = None
    moved_at: Micros
    note: str = ""  # why it ended, if it has
    convergence: Convergence = Convergence()

    @property
    def id(self) -> str:
        return show_id("I", self.seq)


class NextRevision(Record, gc=False):
    """A revision to be accepted.  `latest`: its service's latest row, read in this transaction under the lock."""

    intent: ScaleIntent
    decision_seq: int
    latest: IntentRow | None


class Unread(Enum):
    """Sentinel that distinguishes a row not yet read from a missing row."""

    UNREAD = "unread"


UNREAD = Unread.UNREAD


class Intents(Protocol):
    """Revisions of all services."""

    def put(
        self,
        intent: ScaleIntent,
        *,
        state: IntentState,
        decision_seq: int | None,
        approval_seq: int | None = None,
        latest: IntentRow | Unread | None = UNREAD,
    ) -> IntentRow:
        """Insert the next revision as proposed, intent_accepted or (for an override) superseded.

        Raises StaleRevision unless `expected_revision` is the service's latest revision (0 if none). A retry with the
        latest row's intent_id and idempotency_key returns that row. Raises Conflict while the latest revision's outbox
        record is running or recovery_pending, and Refused if the revision is not `expected_revision + 1`.

        Pass `latest` if this transaction already read it under the admission lock. The compare-and-swap still catches a
        concurrent write.
        """

    def accept_many(self, revisions: Sequence[NextRevision]) -> Sequence[IntentRow]:
        """Batch form of `put` with state intent_accepted.

        Inserts all revisions in order or raises as `put` does. Each must be new and for a different service.
        """

    def latest(self, service: str) -> IntentRow | None: ...

    def latest_of(self, services: Sequence[str]) -> Mapping[str, IntentRow]:
        """Return the latest row of each service that has one, in one query."""

    def get(self, seq: int) -> IntentRow:
        """Return the intent revision, or raise NotFound. A write transaction on PostgreSQL locks the row."""

    def by_intent_id(self, intent_id: str) -> IntentRow | None: ...

    def by_approval(self, approval_seq: int) -> IntentRow | None: ...

    def by_action(self, action_seq: int) -> IntentRow | None: ...

    def in_state(self, *states: IntentState) -> Sequence[IntentRow]:
        """Return all rows in these non-terminal states, oldest first."""

    def move(
        self, row: IntentRow, to: IntentState, *, note: str = "", convergence: Convergence | None = None
    ) -> IntentRow:
        """Change an intent's state at `tx.now()`, or raise IllegalMove.

        This is a compare-and-swap on the intent id, revision and state of `row`.
        """

    def link(self, row: IntentRow, *, approval_seq: int | None = None, action_seq: int | None = None) -> IntentRow:
        """Link an approval or action without changing state. Raises IllegalMove if `row` is stale."""

    def note_convergence(self, row: IntentRow, convergence: Convergence) -> IntentRow:
        """Update convergence data without changing state. Raises IllegalMove if `row` is stale."""

    def list(self, page: Page) -> Sequence[IntentRow]:
        """Return a page of intents. `target` filters by service, `state` by state, `kind` by operation."""

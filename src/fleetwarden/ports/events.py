"""Storage for monitoring events and alert state.

Ingestion stores an event, correlates it with its alert and enqueues one work item, all in one transaction. A duplicate
delivery only increments the delivery count. Events are evidence; nothing here acts on them.
"""

from collections.abc import Mapping, Sequence
from typing import Final, Protocol

from fleetwarden.domain.events.model import AlertState, FleetEvent, StoredEvent
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.records import Record
from fleetwarden.ports.pages import Page

TRIAGE: Final = "fleet_event_triage"  # the kind of the work; its payload is {"event": seq}, its key "event:E-<seq>"
LOG_ENTRIES_MAX: Final = 200


class Receipt(Record):
    """Result of ingesting an event. A `duplicate` is a redelivery of event `seq` and enqueues no work."""

    seq: int
    duplicate: bool
    work_seq: int | None
    event: FleetEvent


class Events(Protocol):
    def put(self, events: Sequence[FleetEvent]) -> Sequence[Receipt]:
        """Store events in order and enqueue a `TRIAGE` item for each new one, targeting its service.

        Receipts are in event order. Raises Refused, storing nothing, if any event exceeds a limit.
        """

    def get(self, seq: int) -> StoredEvent:
        """Return the event, or raise NotFound. A write transaction on PostgreSQL locks the row."""

    def these(self, seqs: Sequence[int]) -> Mapping[int, StoredEvent]:
        """Return these events by their numbers. Unknown ones are omitted."""

    def list(self, page: Page) -> Sequence[StoredEvent]:
        """Return a page of events, newest first.

        `target` filters by service, `kind` by source, `state` by phase. The state `firing` leaves out the events of
        alerts that have resolved since.
        """

    def append_log(self, seq: int, entry: Mapping[str, JsonValue], *, status: str | None = None) -> StoredEvent:
        """Add a step's outcome to the event's remediation log, dated `tx.now()` as `at`, and set its status if given.

        Raises NotFound; Refused past `LOG_ENTRIES_MAX` entries or the size of a document.
        """

    def set_status(self, seq: int, status: str) -> StoredEvent:
        """Set the remediation status.  Raises NotFound."""

    def down_events(self, service: str, since: Micros, *, limit: int = 100) -> Sequence[StoredEvent]:
        """Return down events that started an outage after `since` (exclusive), newest first.

        Reminders, out-of-order events and duplicates are excluded.
        """

    def unmatched(self, since: Micros, *, limit: int) -> Sequence[StoredEvent]:
        """Return the firing events above severity `info` that have no service and were delivered after `since`.

        The newest come first.
        """

    def answered(self, *, limit: int) -> Sequence[StoredEvent]:
        """Return the events for which a playbook was selected, newest first."""

    def outages(self, service: str, since: Micros) -> int:
        """Count the outages in the latest 200 down events.

        Events stored together count once, because a sender that groups alerts sends one per instance.
        """

    def alerts(self, services: Sequence[str]) -> Sequence[AlertState]:
        """Return the firing and resolved down alerts of these services."""

    def states_of(self, alerts: Sequence[str]) -> Mapping[str, AlertState]:
        """Return the state of these alerts, of any class. Unknown alerts are omitted."""

    def firing(self, origin: str) -> Sequence[AlertState]:
        """Return the firing alerts of a configured source."""

    def unresolved(self, services: Sequence[str]) -> Sequence[AlertState]:
        """Return the alerts of severity `error` or `critical` of these services that have not resolved."""

    def flaps(self, services: Sequence[str], since: Micros) -> Mapping[str, int]:
        """Count, per service, the resolved outages that fired again after `since` (exclusive)."""

    def counts(self) -> Mapping[tuple[str, str], int]:
        """Count stored events by source and severity."""

    def number(self) -> int:
        """Count stored events."""

    def prune(self, before: Micros, *, limit: int = 1_000) -> int:
        """Delete up to `limit` events and `limit` alerts last received before `before`. Return the event count."""

    def oldest(self) -> Micros | None:
        """Return the earliest delivery time of a stored event, or None if there are none."""

"""Event ingestion and event views.

A sender needs the `ingest` role or a signature from one of its source's keys in `events.yml`. A body is accepted or
rejected as a whole, and errors never echo it.
"""

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import msgspec
import structlog

from fleetwarden.adapters.ingress.parser import UnreadableEvents, read_events
from fleetwarden.adapters.ingress.signatures import signature_problem
from fleetwarden.app.auth.identity import Caller, Role, Unauthenticated, require
from fleetwarden.app.responses.events import Event
from fleetwarden.controllers.events.queue import IngestQueue, Ticket
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.events.model import FleetEvent, StoredEvent
from fleetwarden.domain.events.parser import EventsDocument, EventSource
from fleetwarden.domain.identifiers import JsonValue, rfc3339, show_id
from fleetwarden.domain.wall_time import to_wall
from fleetwarden.ports.events import Receipt
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)


class Delivery(msgspec.Struct, frozen=True, kw_only=True):
    """A raw webhook request.

    `name` is the source in the path, `hint` the one in the query. Header names are lower-case.
    """

    body: bytes
    content_type: str = "application/json"
    name: str = ""
    hint: str = ""
    headers: Mapping[str, str] = {}
    skipped: list[str] = []  # filled while the body is parsed: the reason for each alert that was left out


class EventOperations:
    """The event operations of a running plane. `folder` is the base for key files."""

    def __init__(
        self,
        admission: IngestQueue,
        document: Callable[[], EventsDocument],
        clock: Clock,
        folder: Path,
        *,
        body_bytes_max: int,
    ) -> None:
        self.admission = admission
        self._document = document
        self._clock = clock
        self._folder = folder
        self.body_bytes_max = body_bytes_max

    def signs(self, name: str) -> bool:
        """Whether the source authenticates by signature instead of a token."""
        source = self._source(name)
        return source is not None and bool(source.hmac_files)

    def submit(
        self, caller: Callable[[], Caller], delivery: Delivery, on_stored: Callable[[], None] | None = None
    ) -> tuple[Ticket, bool]:
        """Parse a body and queue its events; see `IngestQueue.submit`, also for `on_stored`.

        `caller` is called only for unsigned sources. Raises Unauthenticated, Forbidden, UnreadableEvents, Refused
        (`too_large`), Retryable (`busy`) or StoreUnavailable.
        """
        source = self._source(delivery.name)
        if source is not None and source.hmac_files:
            self._check_signature(source, delivery)
            sender = f"source {source.name}"
        else:
            authenticated = caller()
            require(authenticated, Role.INGEST)
            sender = f"token {authenticated.token} {delivery.name}"
        try:
            events = self._parse_delivery(source, delivery)
        except FleetError as error:
            self.admission.refused[error.code] += 1
            raise
        if delivery.skipped:
            self.admission.refused["alert_skipped"] += len(delivery.skipped)
            log.warning("alerts skipped", count=len(delivery.skipped), first=delivery.skipped[0])
        return self.admission.submit(sender, events, on_stored)

    def take(self, caller: Caller, delivery: Delivery) -> dict[str, JsonValue]:
        """Submit a body, wait for the commit and return its `taken_view`."""
        ticket, leads = self.submit(lambda: caller, delivery)
        if leads:
            self.admission.lead()
        return taken_view(ticket.done.result(), delivery.skipped)

    def _source(self, name: str) -> EventSource | None:
        return self._document().sources.get(name.lower()) if name else None

    def _check_signature(self, source: EventSource, delivery: Delivery) -> None:
        now = to_wall(self._clock.now())
        problem = signature_problem(source, self._folder, delivery.headers, delivery.body, now)
        if problem is not None:
            self.admission.refused[Unauthenticated.code] += 1
            raise Unauthenticated(
                f"the body is not authenticated: {problem}",
                hint=f"sign it with a key of {source.name} (events.yml) into {source.signature_header}",
            )

    def _parse_delivery(self, source: EventSource | None, delivery: Delivery) -> list[FleetEvent]:
        if source is None:
            events = read_events(
                delivery.body,
                content_type=delivery.content_type,
                source=delivery.name or delivery.hint,
                on_skip=delivery.skipped.append,
            )
            origin = ""
        else:
            generic = source.kind == "generic"
            events = read_events(
                delivery.body,
                content_type=delivery.content_type,
                source=source.name if generic else source.kind,
                mapping=source.mapping,
                on_skip=delivery.skipped.append,
            )
            origin = source.name
        if not events:
            raise UnreadableEvents("the notification has no alerts", hint="send at least one alert")
        return [msgspec.structs.replace(event, origin=origin) for event in events] if origin else events


def taken_view(receipts: Sequence[Receipt], skipped: Sequence[str] = ()) -> dict[str, JsonValue]:
    """Build the response to a sender. `accepted` counts new events and `duplicates` those already stored."""
    return {
        "accepted": sum(not receipt.duplicate for receipt in receipts),
        "duplicates": sum(receipt.duplicate for receipt in receipts),
        **({"skipped": list(skipped)} if skipped else {}),
        "events": [
            {
                "event_id": show_id("E", receipt.seq),
                "work_id": None if receipt.work_seq is None else show_id("W", receipt.work_seq),
                "source": receipt.event.source,
                "severity": receipt.event.severity.value,
                "subject": receipt.event.subject,
                "service": receipt.event.service,
            }
            for receipt in receipts
        ],
    }


def event_view(one: StoredEvent) -> Event:
    """Serialise an event."""
    event = one.event
    return {
        "id": one.id,
        "at": rfc3339(one.at),
        "kind": event.source,
        "target": event.service,
        "source": event.source,
        "origin": event.origin or None,
        "severity": event.severity,
        "status": event.status,
        "state": event.phase,
        "class": event.class_,
        "subject": event.subject,
        "service": event.service,
        "fingerprint": event.fingerprint,
        "summary": event.summary,
        "labels": dict(event.labels),
        "annotations": dict(event.annotations),
        "url": event.url or None,
        "starts_at": rfc3339(event.starts_at),
        "ends_at": rfc3339(event.ends_at),
        "open": one.open,
        "ended_at": rfc3339(one.ended_at),
        "ended_by": _id(one.ended_by),
        "closes": _id(one.closes),
        "repeat_of": _id(one.repeat_of),
        "repeats": one.repeats,
        "seen_at": rfc3339(one.seen_at),
        "flap": one.flap,
        "late": one.late,
        "truncated": event.truncated,
        "remediation_status": one.remediation_status or None,
        "remediation_log": [dict(entry) for entry in one.remediation_log],
    }


def _id(seq: int | None) -> str | None:
    return None if seq is None else show_id("E", seq)

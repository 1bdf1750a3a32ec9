"""Event correlation: whether an event opens, resolves or repeats an alert, or is out of date.

Events can be duplicated, reordered or lost. An outage is identified by the sender's start time. Without one, identical
events within `SAME_WITHIN` are duplicates. A late event is stored but does not override a newer one.
"""

import math
from collections.abc import Sequence
from typing import Final

import msgspec

from fleetwarden.domain.events.classification import is_advisory
from fleetwarden.domain.events.model import SILENT_MAX, UNHEARD, AlertState, EventClass, FleetEvent, Phase, StoredEvent
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.records import Record

SAME_WITHIN: Final[Micros] = 300 * SECOND  # deduplication window for events without a time; longer than sender retries


class Placed(Record):
    """Correlation result. `key` is the deduplication key, and `same_as` the stored event that this duplicates."""

    key: str
    state: AlertState | None
    same_as: int | None = None
    repeat_of: int | None = None
    closes: int | None = None
    flap: bool = False
    late: bool = False


def place(event: FleetEvent, known: AlertState | None, now: Micros, seq: int) -> Placed:
    """Correlate `event`, to be stored as `seq` at `now`, with its alert. The result holds the alert's new state."""
    if known is not None and _same_millisecond(event.starts_at, known.starts_at):
        event = msgspec.structs.replace(event, starts_at=known.starts_at)
    if event.phase is Phase.FIRING:
        if known is not None and known.firing and known.class_ is EventClass.NONE and known.severity != event.severity:
            known = msgspec.structs.replace(known, class_=_evidence_class(event))  # a warning may have escalated
        return _place_firing(event, known, now, seq)
    if event.phase is Phase.RESOLVED:
        return _place_resolved(event, known, now, seq)
    key_time = event.starts_at if event.starts_at is not None else now - now % SAME_WITHIN
    return Placed(key=_key(event, key_time), state=_unheard(event, known, now))


def _unheard(note: FleetEvent, known: AlertState | None, now: Micros) -> AlertState | None:
    """Return the alert's state if the note says that its sender has lost track of this firing, or else None."""
    if note.status != UNHEARD or known is None or not known.firing or note.starts_at not in (None, known.starts_at):
        return None
    return msgspec.structs.replace(known, seen_at=min(known.seen_at, now - SILENT_MAX))


def outages_among(beginnings: Sequence[StoredEvent]) -> list[list[StoredEvent]]:
    """Group one service's firing events into outages, both newest first.  Alerts that overlap are one outage."""
    outages: list[list[StoredEvent]] = []
    alerts, open_until = set[str](), 0.0  # of the newest outage; it is open up to this event number
    for stored in reversed(beginnings):
        if is_advisory(stored.event):
            continue
        overlaps = stored.seq < open_until and stored.event.alert not in alerts
        if not outages or not (overlaps or outages[0][0].at == stored.at):
            outages.insert(0, [])
            alerts, open_until = set(), 0.0
        outages[0].insert(0, stored)
        alerts.add(stored.event.alert)
        open_until = max(open_until, stored.ended_by or math.inf)
    return outages


def _evidence_class(event: FleetEvent) -> EventClass:
    return EventClass.NONE if event.class_ is EventClass.DOWN and is_advisory(event) else event.class_


def _same_millisecond(first: Micros | None, second: Micros | None) -> bool:
    """Whether one time is the other cut to milliseconds, as Alertmanager's API reports it and its webhook does not."""
    return bool(first and second and min(first, second) == max(first, second) // 1000 * 1000)


def _key(event: FleetEvent, named: Micros) -> str:
    word = event.status if event.phase is Phase.NOTE else event.phase.value
    return f"{event.alert}|{word}|{named}"


def _place_firing(event: FleetEvent, known: AlertState | None, now: Micros, seq: int) -> Placed:
    began = event.starts_at
    state = AlertState(
        alert=event.alert,
        service=event.service or "",
        firing=True,
        class_=_evidence_class(event),
        severity=event.severity,
        starts_at=began,
        changed_at=now if began is None else min(began, now),
        seen_at=now,
        event_seq=seq,
        origin=event.origin,
    )
    key = _key(event, now if began is None else began)
    if known is None:
        return Placed(key=key, state=state)
    if _is_delivery(event, known, now):
        return _same(key, known, now)
    if _begins_again(event, known, now):
        return Placed(key=f"{key}|{known.changed_at}", state=msgspec.structs.replace(state, changed_at=now), flap=True)
    if began is not None and _is_older(event, began, known):
        return Placed(key=key, state=None, late=True)
    if known.firing and (began is None or event.repeating or known.starts_at is None):
        reminded = msgspec.structs.replace(known, seen_at=now)
        return Placed(key=key, state=reminded, repeat_of=known.event_seq)
    return Placed(key=key, state=state, flap=not known.firing)


def _is_delivery(event: FleetEvent, known: AlertState, now: Micros) -> bool:
    """Whether the event duplicates the alert's current firing state."""
    if not known.firing:
        return False
    return now - known.seen_at <= SAME_WITHIN if event.starts_at is None else event.starts_at == known.starts_at


def _begins_again(event: FleetEvent, known: AlertState, now: Micros) -> bool:
    """Whether a resolved outage has resumed.

    A sender may time an alert out and later fire it again with the original start. Shortly after the resolution, such
    an event is treated as out of order instead.
    """
    over = not known.firing and now - known.seen_at > SAME_WITHIN
    return over and not event.repeating and event.starts_at is not None and event.starts_at == known.starts_at


def _is_older(event: FleetEvent, began: Micros, known: AlertState) -> bool:
    """Whether a firing event predates the known state, or belongs to the outage that was already resolved."""
    if not event.repeating and known.starts_at is not None:
        return began == known.starts_at or began <= _stood_since(known, known.starts_at)
    return began < known.changed_at or (began == known.changed_at and not known.firing)


def _stood_since(known: AlertState, starts_at: Micros) -> Micros:
    """Return the outage's start, capped so that a fast sender clock does not make later events look old."""
    return min(starts_at, known.changed_at)


def _place_resolved(event: FleetEvent, known: AlertState | None, now: Micros, seq: int) -> Placed:
    named = event.starts_at
    happened = min(now, now if event.ends_at is None else event.ends_at)
    state = AlertState(
        alert=event.alert,
        service=event.service or "",
        firing=False,
        class_=_evidence_class(event),
        severity=event.severity,
        starts_at=named if named is not None or known is None else known.starts_at,
        changed_at=happened,
        seen_at=now,
        event_seq=seq,
        origin=event.origin,
    )
    key_time = named if named is not None else event.ends_at
    key = _key(event, now if key_time is None else key_time)
    if known is None:
        return Placed(key=key, state=state)
    if known.firing and named is not None and named == known.starts_at and known.changed_at > named:  # begun again
        if event.ends_at is not None and happened < known.changed_at:
            return Placed(key=key, state=None, late=True)
        key = f"{key}|{known.changed_at}"
    if not known.firing and _is_repeated_resolution(event, known, happened, now):
        return _same(key, known, now)
    older = named is not None and known.starts_at is not None and named < _stood_since(known, known.starts_at)
    if older or (named is None and event.ends_at is not None and happened < known.changed_at):
        return Placed(key=key, state=None, late=True)
    return Placed(key=key, state=state, closes=known.event_seq if known.firing else None)


def _is_repeated_resolution(event: FleetEvent, known: AlertState, happened: Micros, now: Micros) -> bool:
    if event.starts_at is not None:
        return event.starts_at == known.starts_at
    if event.ends_at is not None:
        return happened == known.changed_at
    return now - known.seen_at <= SAME_WITHIN


def _same(key: str, known: AlertState, now: Micros) -> Placed:
    return Placed(key=key, state=msgspec.structs.replace(known, seen_at=now), same_as=known.event_seq)

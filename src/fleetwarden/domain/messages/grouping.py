"""Notification grouping, rate limiting and retry backoff, as pure functions.

For each target, notices with the same kind and subject within a window form one message with a count. Messages beyond
the per-window limit are counted in one overflow message, so no notice goes uncounted. A notice with a key is exempt
from both, because its alert could not be resolved otherwise.
"""

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Final

import msgspec

from fleetwarden.domain.identifiers import SECOND, Micros, show_id
from fleetwarden.domain.lifecycles import Lifecycle
from fleetwarden.domain.notices import NoticeKind
from fleetwarden.domain.records import Record

CRITICAL: Final = "critical"
WINDOW: Final[Micros] = 30 * SECOND  # grouping delay for non-critical notices
PER_WINDOW_MAX: Final = 20  # messages per target and window, excluding the overflow message
LINES_MAX: Final = 10  # distinct summaries per message
ATTEMPTS_MAX: Final = 20  # about 75 minutes
_BACKOFF_FIRST: Final[Micros] = 5 * SECOND
_BACKOFF_MAX: Final[Micros] = 300 * SECOND
_REST: Final = "*"  # kind of the overflow message
_WORST_FIRST = (CRITICAL, "error", "warning", "info")
OPEN_MESSAGES: Final = ("waiting", "sending")  # states, as the store spells them


class DeliveryState(StrEnum):
    """States of one message to one target."""

    WAITING = "waiting"
    SENDING = "sending"
    DELIVERED = "delivered"
    DEAD = "dead"
    WITHDRAWN = "withdrawn"


_S = DeliveryState
DELIVERY: Lifecycle[DeliveryState] = Lifecycle(
    "delivery",
    {
        _S.WAITING: frozenset({_S.SENDING}),
        # Back to waiting after a failure. Sending → sending: another plane takes over an expired claim.
        _S.SENDING: frozenset({_S.WAITING, _S.SENDING, _S.DELIVERED, _S.DEAD, _S.WITHDRAWN}),
    },
)


class Line(Record, omit_defaults=True):
    """A summary with its first occurrence and count. It holds only while the approval or drift in `awaits` lasts."""

    at: Micros
    summary: str
    count: int = 1
    awaits: str = ""


class Fields(Record, omit_defaults=True):
    """The structured part of a message. `kind` is a `NoticeKind`, and `link` is a path in the console.

    `code` is that of its first notice, and `host` that of its service.
    The fields from `title` on are for quiet targets: `step` is the label of the link or command,
    and `record` the id for the last line.
    """

    kind: str = ""
    code: str = ""
    resolved: bool = False
    link: str = ""
    incident: str = ""
    approval: str = ""
    command: str = ""
    cause: str = ""
    output: str = ""
    blocked_by: str = ""
    host: str = ""
    title: str = ""
    details: tuple[str, ...] = ()
    step: str = ""
    record: str = ""


class RoutedNotice(Record):
    """A notice routed to one target. `entry` is its journal sequence number.

    One that `has_waited` on a quiet target's agenda waits for no further notice.
    """

    entry: int
    at: Micros
    severity: str
    subject: str
    kind: str
    summary: str
    key: str = ""
    fields: Fields = Fields()
    awaits: str = ""
    has_waited: bool = False

    @property
    def line(self) -> Line:
        return Line(at=self.at, summary=self.summary, awaits=self.awaits)


class Delivery(Record):
    """A message for one target, covering `count` notices from journal entry `first_entry` to `last_entry`.

    `not_before` is the earliest next attempt. `claimed_until` is when the current sender's claim expires. `kind` is the
    notice's `incident` detail or else its actor, as the API shows it; routes select by `fields.kind`.
    """

    seq: int = 0
    at: Micros
    target: str
    kind: str
    subject: str
    severity: str
    lines: tuple[Line, ...]
    count: int
    first_entry: int
    last_entry: int
    state: DeliveryState = DeliveryState.WAITING
    attempts: int = 0
    not_before: Micros
    claimed_until: Micros | None = None
    error: str = ""
    ended_at: Micros | None = None
    key: str = ""
    fields: Fields = Fields()

    @property
    def id(self) -> str:
        return show_id("M", self.seq)

    @property
    def critical(self) -> bool:
        return self.severity == CRITICAL


def retry_after(attempts: int) -> Micros:
    """Exponential backoff (5 s to 300 s) after `attempts` ≥ 1 failures."""
    return min(_BACKOFF_FIRST << min(attempts - 1, 16), _BACKOFF_MAX)


def fold(target: str, recent: Sequence[Delivery], news: Iterable[RoutedNotice], now: Micros) -> list[Delivery]:
    """Group notices and return the target's new (seq 0) and changed messages, in order.

    `recent` holds its waiting messages and all those created within the last window.
    """
    kept, changed = list(recent), dict[int, Delivery]()
    for notice in news:
        if notice.key:
            if not _repeats(kept, notice):
                kept.append(_new_delivery(target, notice, now, now))
                changed[len(kept) - 1] = kept[-1]
            continue
        place = _place(kept, notice)
        if place is not None:
            kept[place] = changed[place] = _with_notice_added(kept[place], notice)
            continue
        critical = notice.severity == CRITICAL
        if _room(kept, critical, now):
            kept.append(_new_delivery(target, notice, _due(kept, notice, now), now))
        elif (rest := _rest(kept, critical)) is not None:
            kept[rest] = changed[rest] = _with_notice_added(kept[rest], notice)
            continue
        else:
            overflow = msgspec.structs.replace(notice, kind=_REST, subject="", fields=Fields(kind=NoticeKind.OTHER))
            kept.append(_new_delivery(target, overflow, now + WINDOW, now))
        changed[len(kept) - 1] = kept[-1]
        if critical:
            changed |= _flushed(kept, notice.subject, now)
    return [changed[place] for place in sorted(changed)]


def _repeats(kept: Sequence[Delivery], notice: RoutedNotice) -> bool:
    """Whether the latest message under its key says the same, as when every plane reports one invalid file."""
    last = next((delivery for delivery in reversed(kept) if delivery.key == notice.key), None)
    said = (notice.severity, notice.summary, notice.fields)
    return last is not None and (last.severity, last.lines[0].summary, last.fields) == said


def _room(kept: Sequence[Delivery], critical: bool, now: Micros) -> bool:
    """Whether the rate limit allows another message. Waiting ones count, to avoid a flood after an outage."""
    count = sum(
        delivery.critical == critical and delivery.kind != _REST and (delivery.at > now - WINDOW or _untried(delivery))
        for delivery in kept
        if not delivery.key
    )
    return count < PER_WINDOW_MAX


def _flushed(kept: list[Delivery], subject: str, now: Micros) -> dict[int, Delivery]:
    """Make earlier messages on the same subject due now, so that a critical one does not overtake them."""
    found = {}
    for place, delivery in enumerate(kept):
        if _untried(delivery) and not delivery.critical and delivery.subject == subject and delivery.not_before > now:
            kept[place] = found[place] = msgspec.structs.replace(delivery, not_before=now)
    return found


def _untried(delivery: Delivery) -> bool:
    return delivery.state == DeliveryState.WAITING and delivery.attempts == 0


def _place(kept: Sequence[Delivery], notice: RoutedNotice) -> int | None:
    """Find the waiting message to merge this notice into. Critical and non-critical ones never mix."""
    critical = notice.severity == CRITICAL
    for place, delivery in enumerate(kept):
        if (
            _untried(delivery)
            and not delivery.key
            and (delivery.kind, delivery.subject) == (notice.kind, notice.subject)
            and _shared(delivery.fields) == _shared(notice.fields)
            and delivery.critical == critical
        ):
            return place
    return None


def _shared(fields: Fields) -> Fields:
    """Return the fields in which the notices of one message have to agree."""
    return msgspec.structs.replace(fields, code="", record="")


def _rest(kept: Sequence[Delivery], critical: bool) -> int | None:
    for place, delivery in enumerate(kept):
        if _untried(delivery) and delivery.kind == _REST and delivery.critical == critical:
            return place
    return None


def _due(kept: Sequence[Delivery], notice: RoutedNotice, now: Micros) -> Micros:
    """Return the send time. A critical notice is immediate, but a repeat waits for the end of the window."""
    if notice.has_waited:
        return now
    if notice.severity != CRITICAL:
        return now + WINDOW
    same = [
        delivery.at
        for delivery in kept
        if delivery.critical and (delivery.kind, delivery.subject) == (notice.kind, notice.subject)
    ]
    return max([now, *(at + WINDOW for at in same)])


def _new_delivery(target: str, notice: RoutedNotice, due: Micros, now: Micros) -> Delivery:
    return Delivery(
        at=now,
        target=target,
        kind=notice.kind,
        subject=notice.subject,
        severity=notice.severity,
        lines=(notice.line,),
        count=1,
        first_entry=notice.entry,
        last_entry=notice.entry,
        not_before=due,
        key=notice.key,
        fields=notice.fields,
    )


def _with_notice_added(message: Delivery, notice: RoutedNotice) -> Delivery:
    lines, worst = list(message.lines), min(message.severity, notice.severity, key=_WORST_FIRST.index)
    for place, line in enumerate(lines):
        if line.summary == notice.summary:
            lines[place] = msgspec.structs.replace(line, count=line.count + 1)
            break
    else:
        place = len(lines) if worst == message.severity else 0  # the title is the first line
        lines.insert(place, notice.line)
    return msgspec.structs.replace(
        message,
        lines=tuple(lines[:LINES_MAX]),
        count=message.count + 1,
        last_entry=max(message.last_entry, notice.entry),
        severity=worst,
    )

"""Parse durations, and format durations, times, kinds, states and verdicts for the terminal.

The API speaks RFC 3339 in UTC; people read the clock on their wall.  `now` is always the answer's own time, so that a
skewed clock on this side never makes an action look old.  A text that cannot be read as a time is shown as it came.

One place, so that `status`, `explain`, the lists and the screen of `up` say the same thing.  A dry run says "would"
everywhere; an outcome that nobody knows is called unknown, never failed and never done.

A number without a unit is refused: nobody should freeze a fleet for 2 seconds who meant 2 hours.  Nothing here knows
what time it is.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import SECOND, rfc3339

__all__ = [
    "TONES",
    "act",
    "ago",
    "asked_for",
    "counted",
    "done_words",
    "freeze_words",
    "instant_of",
    "localised",
    "parsed",
    "shown",
    "since_of",
    "span_s",
    "spelled",
    "state_of",
    "status_word",
    "verdict_word",
    "work_kind",
]

_UNITS = {"s": 1, "m": 60, "h": 3600, "d": 86_400}
_FORM = re.compile(r"(?P<number>\d{1,9}(?:\.\d{1,6})?)(?P<unit>[smhd])", re.ASCII)
_EXPECTED = "write a number and a unit, such as 90s, 10m, 2h or 7d"


def span_s(text: str) -> float:
    """Seconds of a duration, more than 0.  Raises ValueError with what is wrong and what is expected."""
    said = text.strip()
    found = _FORM.fullmatch(said)
    if found is None:
        if re.fullmatch(r"\d+(?:\.\d+)?", said, re.ASCII):
            raise ValueError(f"{text!r} has no unit: {_EXPECTED}")
        raise ValueError(f"{text!r} is no duration: {_EXPECTED}")
    seconds = float(found["number"]) * _UNITS[found["unit"]]
    if seconds <= 0:
        raise ValueError(f"{text!r} is no time at all: {_EXPECTED}")
    return seconds


def spelled(seconds: float) -> str:
    """A span in its two largest units: `0.8 s`, `12 s`, `3 min 41 s`, `2 h 5 min`, `3 d 4 h`.  Negative counts as 0."""
    if seconds < 10:
        tenths = max(0, round(seconds * 10))
        return f"{tenths // 10} s" if tenths % 10 == 0 else f"{tenths / 10:.1f} s"
    whole = round(seconds)
    for size, name, below, smaller in ((86_400, "d", 3600, "h"), (3600, "h", 60, "min"), (60, "min", 1, "s")):
        if whole >= size:
            rest = whole % size // below
            return f"{whole // size} {name}" + (f" {rest} {smaller}" if rest else "")
    return f"{whole} s"


_VERBS = {  # kind → infinitive, past
    "restart_service": ("restart", "restarted"),
    "scale_service": ("scale", "scaled"),
    "stop_service": ("stop", "stopped"),
    "start_service": ("start", "started"),
    "deploy_service": ("deploy", "deployed"),
    "rollback_service": ("roll back", "rolled back"),
}
_STATUS = {
    "recovery_pending": "outcome unknown",
    "proposed": "proposed, not accepted yet",
    "intent_accepted": "accepted",
    "observed": "seen once",
    "verified": "seen to hold",
    "pending": "waiting for approval",
    "queue_approval": "waits for approval",
    "allow": "allowed",
    "allow_notify": "allowed, people told",
    "deny": "denied",
    "prepared": "about to begin",
    "closed": "carried out",
    "voided": "not carried out",
    "executed": "done",
    "succeeded": "done",
    "dead": "given up",
    "leased": "in hand",
}
_WORK = {"approved_action": "carry out an approved action", "deploy_watch": "watch a service after a change"}
TONES = {
    "up": "good",
    "degraded": "warn",
    "down": "bad",
    "unknown": "warn",
    "allowed": "good",
    "allowed, people told": "good",
    "denied": "bad",
    "failed": "bad",
    "done": "good",
    "outcome unknown": "warn",
    "waits for approval": "warn",
    "waiting for approval": "warn",
    "given up": "bad",
    "rejected": "bad",
    "not carried out": "bad",
}


def act(kind: object) -> str:
    """`restart_service` → `restart`; a kind of somebody else stays as it is."""
    return _VERBS.get(str(kind), (str(kind), ""))[0]


def _object(kind: object, target: object, params: Mapping[str, Any]) -> str:
    """What an action is about: `web`, `web#1`, `web to 3 replicas`."""
    said = str(target)
    replica, replicas = params.get("replica"), params.get("replicas")
    if replica is not None:
        said += f"#{replica}"
    known = {"replica"}
    if type(replicas) is int:  # of somebody else's kind it may be anything
        known.add("replicas")
        joined = "with" if kind == "start_service" else "to"
        said += f" {joined} {counted(replicas, 'replica')}"
    extra = [f"{name} {value}" for name, value in params.items() if name not in known]
    return f"{said} ({', '.join(extra)})" if extra else said


def asked_for(item: Mapping[str, Any]) -> str:
    """A request in words: `restart web#1`, `scale web to 3 replicas`, with "would" where it is a dry run."""
    verb = act(item.get("kind"))
    words = f"{verb} {_object(item.get('kind'), item.get('target'), item.get('params') or {})}"
    return f"would {words} (dry run)" if item.get("dry_run") else words


def done_words(item: Mapping[str, Any], *, replica: object = None, counts: str = "") -> str:
    """An execution in words, without its target: `restarted`, `would restart (dry run)`, `restart failed: code`."""
    kind, state = str(item.get("kind")), item.get("state")
    verb, past = _VERBS.get(kind, (kind, f"{kind} done"))
    which = (counts and f" {counts}") if replica is None else f" #{replica}"
    if item.get("dry_run") or state == "simulated":
        return f"would {verb}{which} (dry run)"
    if state == "recovery_pending":
        return f"{verb}{which}: outcome unknown"
    if item.get("ok"):
        return past + which
    code = item.get("code")
    return f"{verb}{which} failed" + (f" ({code})" if code else "")


def state_of(service: Mapping[str, Any]) -> str:
    """A service's status; one that is gone as it is declared is stopped, not up."""
    total = (service.get("observed") or {}).get("total")
    gone = service["status"] == "up" and service["desired"]["state"] == "stopped" and total == 0
    return "stopped" if gone else str(service["status"])


def status_word(state: object) -> str:
    """A stored state in plain words; those that are plain already stay."""
    return _STATUS.get(str(state), str(state).replace("_", " "))


def verdict_word(verdict: object) -> str:
    return status_word(verdict)


def work_kind(kind: object) -> str:
    return _WORK.get(str(kind), str(kind).replace("_", " "))


def counted(number: int, noun: str, plural: str = "") -> str:
    """`1 service`, `3 services`."""
    return f"{number} {noun if number == 1 else plural or noun + 's'}"


def freeze_words(item: Mapping[str, Any], until: str) -> str:
    """A freeze as a sentence: who, why, until when (already localised)."""
    reason = f": {item['reason']}" if item.get("reason") else ""
    end = f", until {until}" if until else ", until it is lifted"
    value = item.get("value")
    what = f" ({item.get('scope')} {value})" if value else ""
    return f"frozen by {item.get('owner')}{what}{reason}{end} ({item.get('id')})"


_STAMP = re.compile(
    r"(?P<date>\d{4}-\d{2}-\d{2})(?:T| )(?P<time>\d{2}:\d{2}:\d{2}(?:\.\d{1,6})?)(?:Z|\+00:00| UTC)", re.ASCII
)
_HEADER_S = 1.0  # the Date of an answer has whole seconds: what is younger than that has happened
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def parsed(text: object) -> datetime | None:
    """The aware moment that an API time names, or None if it is no time."""
    if not isinstance(text, str):
        return None
    try:
        when = datetime.fromisoformat(text)
    except ValueError:
        return None
    return when if when.tzinfo is not None else None


def instant_of(micros: int) -> datetime:
    """Microseconds since the epoch as an aware moment."""
    return _EPOCH + timedelta(microseconds=micros)


def shown(text: object, now: datetime | None, *, seconds: bool = True) -> str:
    """A time as one says it today: `14:20:07`, `tomorrow 14:02`, `yesterday 9:30`, else `2026-12-31 14:02`.

    `seconds` false leaves them out of a time of today.
    """
    when = parsed(text)
    return "" if text is None else str(text) if when is None else _told(when, now, seconds=seconds)


def _told(when: datetime, now: datetime | None, *, seconds: bool) -> str:
    local = when.astimezone()
    if now is None:
        return local.strftime("%Y-%m-%d %H:%M:%S")
    days = (local.date() - now.astimezone().date()).days
    if days == 0:
        return local.strftime("%H:%M:%S" if seconds else "%H:%M")
    name = {1: "tomorrow", -1: "yesterday"}.get(days)
    return local.strftime(f"{name} %H:%M" if name else "%Y-%m-%d %H:%M")


def ago(text: object, now: datetime | None) -> str:
    """How long ago, or how far ahead: `12 s ago`, `4 min ago`, `in 3 h`.  One unit is precise enough here."""
    when = parsed(text)
    if when is None or now is None:
        return shown(text, now)
    span = (now - when).total_seconds()
    if -_HEADER_S < span < 0:
        return "now"
    told = _coarse(abs(span))
    return f"{told} ago" if span >= 0 else f"in {told}"


def _coarse(seconds: float) -> str:
    """`4 min 12 s` is read as `4 min`."""
    return " ".join(spelled(seconds).split(" ")[:2])


def localised(text: str, now: datetime | None) -> str:
    """A sentence of the plane with every UTC time in it turned into a local one."""

    def local(found: re.Match[str]) -> str:
        when = parsed(f"{found['date']}T{found['time']}+00:00")
        return found[0] if when is None else _told(when, now, seconds=True)

    return _STAMP.sub(local, text)


def since_of(text: object, now_micros: int) -> str | None:
    """A moment that somebody typed as the API wants it: `2h` (that long ago), or RFC 3339 with a zone.

    None stays None.  Raises Misconfigured.
    """
    if text is None:
        return None
    said = str(text).strip()
    when = parsed(said.replace("z", "Z"))
    if when is not None:
        return when.astimezone(UTC).isoformat().replace("+00:00", "Z")
    try:
        return rfc3339(now_micros - int(span_s(said) * SECOND))
    except ValueError as error:
        raise Misconfigured(
            f"--since {said!r} is no time", hint="a span such as 2h, or a time with its zone: 2027-01-31T12:00:00Z"
        ) from error

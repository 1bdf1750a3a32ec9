"""Timestamps, ids, canonical JSON and digests.

Timestamps are integer microseconds since the Unix epoch, so both databases, the ledger and digests agree exactly.
User-facing ids are short: a letter and a number (`D-238`). This module never reads the clock.
"""

import hashlib
import re
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, overload

import msgspec

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.wall_time import to_wall

Micros = int  # microseconds since the epoch, UTC
JsonValue = Any  # what JSON can hold
SECOND: Micros = 1_000_000
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_NAIVE_EPOCH = datetime(1970, 1, 1)  # noqa: DTZ001 - hot formatting path; naive is twice as fast
NAME = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?")
PREFIXES = {
    "D": "decision",
    "A": "approval",
    "X": "action",
    "W": "work item",
    "F": "freeze",
    "R": "report",
    "N": "notice",
    "O": "override",
    "C": "foreign change",
    "I": "scale intent",
    "E": "event",
    "V": "watch",
    "Q": "quarantine",
    "INC": "incident",
}
LONG_PREFIX = {"A": "action_approval"}
_CANONICAL = msgspec.json.Encoder(order="sorted")


def canonical_json(value: Any) -> bytes:
    """Encode deterministically: sorted keys, no whitespace, UTF-8."""
    return _CANONICAL.encode(value)


def digest(value: Any) -> str:
    """`sha256:` and 64 hex digits of the canonical JSON of `value` (bytes are digested as they are)."""
    body = value if isinstance(value, bytes) else canonical_json(value)
    return "sha256:" + hashlib.sha256(body).hexdigest()


def instant(when: datetime) -> Micros:
    """Convert an aware datetime to exact microseconds. Raises ValueError for a naive datetime."""
    if when.tzinfo is None:
        raise ValueError("a time needs a zone")
    return (when - EPOCH) // timedelta(microseconds=1)


def moment(at: Micros) -> datetime:
    """Microseconds as an aware datetime in UTC."""
    return EPOCH + timedelta(microseconds=at)


@overload
def rfc3339(at: Micros) -> str: ...
@overload
def rfc3339(at: Micros | None) -> str | None: ...
def rfc3339(at: Micros | None) -> str | None:
    """A store time by the wall clock: `2027-01-31T12:00:00.000000Z`, or None for None."""
    return None if at is None else wall_rfc3339(to_wall(at))


def wall_rfc3339(wall: Micros) -> str:
    """Format a time that was read from a wall clock."""
    whole, micros = divmod(wall, SECOND)
    return (_NAIVE_EPOCH + timedelta(0, whole, micros)).isoformat("T", "microseconds") + "Z"


def seconds(span: Micros) -> float:
    """Convert microseconds to seconds."""
    return span / SECOND


def show_id(prefix: str, number: int) -> str:
    """Format a record's id: the prefix `D` and the number 238 give `D-238`."""
    return f"{prefix}-{number}"


def parse_id(prefix: str, text: str) -> int:
    """Parse an id such as `D-238`, `d-238` or `238`, and return its number.

    Approvals also accept `action_approval:238`. Raises Misconfigured for anything else, naming the expected form.
    """
    long = LONG_PREFIX.get(prefix)
    body = text.strip()
    for head in (f"{prefix}-", f"{prefix.lower()}-", *((f"{long}:",) if long else ())):
        if body.startswith(head):
            body = body[len(head) :]
            break
    if body.isascii() and body.isdigit() and len(body) <= 18:
        return int(body)
    noun = PREFIXES.get(prefix, "record")
    article = "an" if noun[0] in "aeiou" else "a"
    raise Misconfigured(f"{text!r} is not the id of {article} {noun}", hint=f"ids look like {prefix}-12")


def name_problem(name: object) -> str | None:
    """Why `name` cannot name a service or group, or None if it can: 1 to 63 of A-Z a-z 0-9 . _ -."""
    if not isinstance(name, str):
        return f"a name must be text, not {type(name).__name__}"
    if not NAME.fullmatch(name):
        return (
            f"{name!r} is not a valid name: 1 to 63 letters, digits, '.', '_' or '-', with a letter or digit at both "
            "ends"
        )
    return None


def plain(record: Any) -> dict[str, JsonValue]:
    """A record as JSON-ready values."""
    value = msgspec.to_builtins(record)
    assert isinstance(value, Mapping)
    return dict(value)


_HOST = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9._-]{0,251}[A-Za-z0-9])?")


def host_problem(name: str) -> str | None:
    """Why `name` cannot be a machine's name, or None if it can."""
    return None if _HOST.fullmatch(name) else f"{name[:80]!r} is not a valid host name"


def show_replica(replica: str) -> str:
    """Format a replica's id for display: a number as `#0`, and a name unchanged."""
    return f"#{replica}" if replica.isdecimal() else replica


def describe_replicas(states: Iterable[tuple[str, str]]) -> str:
    """Describe replicas grouped by state: `#0, #2 starting; #1 exited with code 1`."""
    names: dict[str, list[str]] = {}
    for replica, state in states:
        names.setdefault(state, []).append(show_replica(replica))
    return "; ".join(
        f"{', '.join(replicas)} {re.sub('^is ', 'are ', state) if replicas[1:] else state}"
        for state, replicas in names.items()
    )

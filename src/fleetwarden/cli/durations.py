"""Parse durations and `--since` values.  A number without a unit is rejected: 2 could mean seconds or hours."""

import re
from datetime import UTC

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import SECOND, wall_rfc3339
from fleetwarden.domain.parsing.durations import parse_duration
from fleetwarden.wording.times import parsed

_EXPECTED = "write a number and a unit, such as 90s, 10m, 2h or 7d"


def span_s(text: str) -> float:
    """Parse a positive duration into seconds. Raises ValueError with the expected format."""
    stripped = text.strip()
    seconds = parse_duration(stripped)
    if seconds is None:
        if re.fullmatch(r"\d+(?:\.\d+)?", stripped, re.ASCII):
            raise ValueError(f"{text!r} has no unit: {_EXPECTED}")
        raise ValueError(f"{text!r} is not a valid duration: {_EXPECTED}")
    if seconds <= 0:
        raise ValueError(f"{text!r} must be longer than zero: {_EXPECTED}")
    return float(seconds)


def since_of(text: object, now_micros: int) -> str | None:
    """Convert `2h` (ago) or an RFC 3339 time with a zone to an API timestamp.

    None passes through. Raises Misconfigured.
    """
    if text is None:
        return None
    stripped = str(text).strip()
    when = parsed(stripped.replace("z", "Z"))
    if when is not None:
        return when.astimezone(UTC).isoformat().replace("+00:00", "Z")
    try:
        return wall_rfc3339(now_micros - int(span_s(stripped) * SECOND))
    except ValueError as error:
        raise Misconfigured(
            f"--since {stripped!r} is not a valid time",
            hint="a duration such as 2h, or a time with its zone: 2027-01-31T12:00:00Z",
        ) from error

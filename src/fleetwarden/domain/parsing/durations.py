"""Durations with units, such as 500ms, 5m and 1h30m, in files, settings and command-line options."""

import re

_MILLISECONDS = {"ms": 1, "s": 1000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000}
_PART = r"([0-9]{1,9}(?:\.[0-9]{1,6})?)(ms|[smhdw])"
DURATION = f"^(?:{_PART} ?)+$"


def parse_duration(text: str) -> int | float | None:
    """Return seconds, as an int if they are whole, or None if the text is not a duration."""
    if not re.fullmatch(DURATION, text):
        return None
    seconds = round(sum(float(number) * _MILLISECONDS[unit] for number, unit in re.findall(_PART, text)) / 1000, 9)
    return int(seconds) if seconds.is_integer() else seconds

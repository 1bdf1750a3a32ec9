"""Readers for the values that people type into labels and environment variables.

Such a value is plain text, and keeps its quotes in Compose's list form. Each reader accepts the spellings that have one
meaning. It returns None for the others, which the caller reports.
"""

import re

from fleetwarden.domain.parsing.durations import parse_duration

_QUOTES = "\"'"
_YES = ("true", "t", "yes", "y", "on", "1")
_NO = ("false", "f", "no", "n", "off", "0")
_NUMBER = re.compile(r"[0-9]{1,9}(\.[0-9]{1,6})?")
_UNIT_WORD = re.compile(r"(?<![a-z])(sec|second|min|minute|hr|hour|day|week)s?(?![a-z])")
_MINUTES_OR_MONTHS = re.compile(r"M(?![A-Za-z])")
_TIME = r"([0-9]{1,2})(?:[:.]([0-9]{2}))? *([ap]m)?"
_HOURS = re.compile(rf"{_TIME} *(?:[-–]|to) *{_TIME}")
_BEFORE_URL = re.compile(r"[,;](?=[\"']?[A-Za-z][\w+.-]*://)")


def unquoted(text: str) -> str:
    """Remove the white space and one pair of quotes around a value."""
    text = text.strip()
    is_quoted = len(text) > 1 and text[0] in _QUOTES and text[-1] == text[0] and text[0] not in text[1:-1]
    return text[1:-1].strip() if is_quoted else text


def as_boolean(text: str | None) -> bool | None:
    """Read yes or no, in any letter case. A missing value gives None too."""
    word = unquoted(text or "").lower()
    if word in _YES:
        return True
    return False if word in _NO else None


def as_list(text: str) -> list[str]:
    """Split a value at commas and white space."""
    items = (item.strip(_QUOTES) for item in re.split(r"[,\s]+", text))
    return [item for item in items if item]


def as_urls(text: str) -> list[str]:
    """Split a list of URLs. A comma or semicolon inside a URL separates only if another URL follows."""
    items = (item.strip(f",;{_QUOTES}") for item in _BEFORE_URL.sub(" ", text).split())
    return [item for item in items if item]


def as_seconds(text: str) -> int | float | None:
    """Read a number of seconds, or a duration such as `90s`, `1h30m` or `3 days`."""
    text = unquoted(text)
    if _NUMBER.fullmatch(text):
        return parse_duration(f"{text}s")
    if _MINUTES_OR_MONTHS.search(text):
        return None
    abbreviated = _UNIT_WORD.sub(lambda word: word[0][0], text.lower())
    return parse_duration(re.sub(r" +(?=[a-z])", "", abbreviated))


def as_hours(text: str) -> str | None:
    """Rewrite a range of the day, such as `4:00-6:00` or `10pm-2am`, in a policy's form `HH:MM-HH:MM`."""
    found = _HOURS.fullmatch(unquoted(text).lower())
    if found is None or bool(found[3]) != bool(found[6]):  # 10-2am may begin in the morning or in the evening
        return None
    start, end = _time_of_day(*found.group(1, 2, 3)), _time_of_day(*found.group(4, 5, 6))
    return f"{start}-{end}" if start and end else None


def as_time_of_day(text: str) -> str | None:
    """Rewrite a time of day, such as `8:00` or `8am`, as `HH:MM`."""
    found = re.fullmatch(r"([0-9]{1,2})(?::([0-9]{2}))? ?([ap]m)?", unquoted(text).lower())
    written = None if found is None else _time_of_day(*found.groups())
    return written if written and re.fullmatch(r"([01][0-9]|2[0-3]):[0-5][0-9]", written) else None


def _time_of_day(hour: str, minute: str | None, half: str | None) -> str | None:
    number = int(hour)
    if half:
        if not 1 <= number <= 12:
            return None
        number = number % 12 + (12 if half == "pm" else 0)
    return f"{number:02}:{minute or '00'}"

"""Parses the times and numbers in CSV cells. Their notation follows from the file or an option, never a guess."""

import math
import re
from datetime import UTC, datetime, tzinfo
from enum import StrEnum
from typing import NamedTuple

from fleetwarden.domain.identifiers import SECOND, Micros

SECONDS_MAX = 1e11  # larger timestamps are milliseconds or invalid
COUNT_MAX = 1e9
_UNFORMATTED = "export unformatted data (in Grafana, turn off 'Formatted data')"
_WORDS = {
    **dict.fromkeys(("", "nan", "null", "undefined", "n/a", "#n/a"), math.nan),
    "inf": math.inf,
    "+inf": math.inf,
    "-inf": -math.inf,
}
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_LOCAL_TIME = re.compile(
    r"(?P<first>\d{1,4}|[a-z]{3,9})(?P<separator>[./ -])(?P<second>\d{1,2}|[a-z]{3,9}),?[./ -](?P<third>\d{1,4})"
    r"(?:,? (?P<hour>\d{1,2})(?P<rest>:\d\d(?::\d\d(?:[.,]\d+)?)?) ?(?P<half>[ap]m)?)?"
    r" ?(?P<zone>utc|gmt|z|[+-][\d:]+)?",
    re.ASCII,
)
_DAY_FIRST = re.compile(r"(?<![\d/-])(?:1[3-9]|[23]\d)([/-])\d{1,2}\1\d{2}")
_MONTH_FIRST = re.compile(r"(?<![\d/-])\d{1,2}([/-])(?:1[3-9]|[23]\d)\1\d{2}")
_AMBIGUOUS = re.compile(r"[-+]?[1-9][0-9]{0,2}[.,][0-9]{3}")
_GROUPED = {
    mark: re.compile(rf"[1-9][0-9]{{0,2}}(?:{separators}[0-9]{{3}})+(?:[{mark}][0-9]+)?")
    for mark, separators in ((".", r"[,\s'\u2019]"), (",", r"[.\s'\u2019]"))
}


class DateOrder(StrEnum):
    """The order of day, month and year in a date such as 02/11/2026 or 26-11-02."""

    DMY = "dmy"
    MDY = "mdy"
    YMD = "ymd"


class DecimalMark(StrEnum):
    """The separator before a number's fraction. The other one may group thousands."""

    POINT = "."
    COMMA = ","


class Notation(NamedTuple):
    """The options for reading a file. None leaves a choice to the file's other cells."""

    zone: tzinfo = UTC
    date_order: DateOrder | None = None
    decimal_mark: DecimalMark | None = None


class BadCell(Exception):
    """An invalid CSV cell."""


class AmbiguousDate(BadCell):
    """A date whose parts could be swapped."""


class Cells:
    """The cell parser for one file, whose content is `text`.

    Without a decimal mark, a number such as 1.250 gets a provisional value. If there is such an `ambiguous` number,
    read the file again with the mark that `evident_mark` returns.
    """

    def __init__(self, text: str, notation: Notation) -> None:
        self.zone, self._date_order, self._mark = notation
        self._text = text
        self.ambiguous: dict[DecimalMark, str] = {}  # the first such number with each separator
        self._evident: set[DecimalMark] = set()  # the marks of the numbers that have only one reading
        self._has_thousands_point = False
        self._has_local_dates = False

    def time(self, text: str, *, fold: int = 0) -> Micros:
        """Parse a cell as a time. `fold` selects the second occurrence of a local time that repeats."""
        at = _parse_number(text)
        if at is not None:
            at = at / 1000 if at > SECONDS_MAX else at
            if not 0 <= at <= SECONDS_MAX:
                raise BadCell(f"invalid time {short(text)}: expected seconds or milliseconds since 1970")
            return round(at * SECOND)
        try:
            when = self._parse_datetime(text)
            at = (when if when.tzinfo else when.replace(tzinfo=self.zone, fold=fold)).timestamp()
        except ValueError, OverflowError:
            expected = "a time such as 2026-12-01 08:00:00, or Unix seconds; remove rows of totals or units"
            raise BadCell(f"invalid time {short(text)}: expected {expected}") from None
        if not 0 <= at <= SECONDS_MAX:
            raise BadCell(f"{text.strip()} is {'before 1970' if at < 0 else 'thousands of years ahead'}")
        return round(at * SECOND)

    def lacks_zone(self, text: str) -> bool:
        """Whether a valid time is read in `zone`."""
        return _parse_number(text) is None and self._parse_datetime(text).tzinfo is None

    def _parse_datetime(self, text: str) -> datetime:
        try:
            return datetime.fromisoformat(text.strip())
        except ValueError:
            if not (parts := _LOCAL_TIME.fullmatch(" ".join(text.lower().split()))):
                raise
        self._has_local_dates = True
        year, month, day = self._year_month_day(parts)
        hour = int(parts["hour"] or 0)
        if parts["half"]:
            hour = hour % 12 + (12 if parts["half"] == "pm" else 0)
        zone = "Z" if (parts["zone"] or "").isalpha() else parts["zone"] or ""
        return datetime.fromisoformat(f"{year}-{month:02}-{day:02}T{hour:02}{parts['rest'] or ':00'}{zone}")

    def _year_month_day(self, parts: re.Match[str]) -> tuple[int, int, int]:
        first, second, third = parts.group("first", "second", "third")
        if first.isalpha():
            year, month, day = third, first, second
        elif len(first) == 4 or (len(third) <= 2 and self._date_order is DateOrder.YMD):
            year, month, day = first, second, third
        elif (
            second.isalpha()
            or (first == second and len(third) == 4)
            or self._resolve_date_order(parts) is DateOrder.DMY
        ):
            year, month, day = third, second, first
        else:
            year, month, day = third, first, second
        month_number = _MONTHS.index(month[:3]) + 1 if month.isalpha() else int(month)
        return int(year) + (2000 if len(year) == 2 else 0), month_number, int(day)

    def _resolve_date_order(self, parts: re.Match[str]) -> DateOrder:
        if self._date_order is None:
            self._date_order = self._infer_date_order(parts)
        if self._date_order is DateOrder.YMD:
            raise BadCell(f"{short(parts[0])} does not begin with the year: correct --date-order")
        return self._date_order

    def _infer_date_order(self, parts: re.Match[str]) -> DateOrder:
        is_day_first = parts["separator"] == "." or _DAY_FIRST.search(self._text)
        if not is_day_first and _MONTH_FIRST.search(self._text):
            return DateOrder.MDY
        if len(parts["third"]) <= 2:
            raise AmbiguousDate(f"{short(parts[0])} could begin or end with the year: add --date-order dmy, mdy or ymd")
        if not is_day_first:
            raise AmbiguousDate(f"{short(parts[0])} could be day first or month first: add --date-order dmy or mdy")
        return DateOrder.DMY

    def value(self, text: str) -> float:
        """Parse a cell as a sample; return NaN for a gap."""
        text = text.strip()
        if self._mark is None and _AMBIGUOUS.fullmatch(text):
            self.ambiguous.setdefault(DecimalMark(text[-4]), text)
            return 0.0
        for mark in DecimalMark if self._mark is None else (self._mark,):
            if (number := _parse_with_mark(mark, text)) is not None:
                if "." in text or "," in text:
                    self._evident.add(mark)
                    self._has_thousands_point |= mark is DecimalMark.COMMA and "." in text
                return number
        if re.fullmatch(r"[0-9][0-9.,]*\s?[^0-9.,]+", text):
            raise BadCell(f"invalid number {short(text)}: it has a unit; {_UNFORMATTED}")
        if self._mark is not None and any(_parse_with_mark(mark, text) is not None for mark in DecimalMark):
            raise BadCell(f"invalid number {short(text)}: expected a decimal {self._mark.name.lower()}")
        if (word := _WORDS.get(text.casefold())) is None:
            raise BadCell(f"invalid number {short(text)}: leave the cell empty if nothing was measured")
        return word

    def evident_mark(self, delimiter: str) -> DecimalMark | None:
        """The decimal mark that the cells read so far prove, if any."""
        if self._evident == {DecimalMark.COMMA}:  # 1.250 beside 12,5 may still have been pasted from elsewhere
            return DecimalMark.COMMA if self._has_thousands_point or DecimalMark.POINT not in self.ambiguous else None
        is_plain = delimiter == "," and not self._has_local_dates and DecimalMark.COMMA not in self.ambiguous
        return DecimalMark.POINT if self._evident == {DecimalMark.POINT} or (is_plain and not self._evident) else None

    def count(self, text: str) -> float:
        """Parse a cell as a replica count; return NaN for a gap."""
        number = self.value(text)
        if not math.isnan(number) and (not 0 <= number <= COUNT_MAX or number % 1):
            raise BadCell(f"invalid replica count {short(text)}: expected a whole number")
        return number


def _parse_with_mark(mark: DecimalMark, text: str) -> float | None:
    """Parse a number that uses this decimal mark, or return None."""
    if _GROUPED[mark].fullmatch(text):
        text = re.sub(f"[^0-9{mark}]", "", text)
    elif mark is DecimalMark.COMMA and "." in text:
        return None
    return _parse_number(text.replace(mark, "."))


def _parse_number(text: str) -> float | None:
    """Parse a decimal number such as 12, -0.5 or 1e3, or return None.

    Unlike `float`, this rejects 1_000, nan and digits of other scripts.
    """
    try:
        number = float(text)
    except ValueError:
        return None
    return number if text.isascii() and "_" not in text and math.isfinite(number) else None


def short(text: str) -> str:
    """Quote a cell for a message."""
    stripped = text.strip()
    return repr(stripped if len(stripped) <= 40 else f"{stripped[:40]}…")

"""Reads a recording from CSV, as Grafana and spreadsheets save it. Unusable lines are reported, never skipped.

time,jobs_waiting            any heading if there is one signal and one value column; also without a header
2026-12-01T08:00:00Z,120     or seconds or milliseconds since 1970
2026-12-01T08:00:15Z,        an empty cell or null: nothing was measured
"""

from __future__ import annotations

import csv
import io
import math
import re
from collections.abc import Callable, Sequence
from datetime import UTC, datetime, tzinfo
from functools import partial
from pathlib import Path

from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.lab.recordings import TICKS_MAX, Recording

__all__ = ["parse_csv", "read_csv"]

PROBLEMS_SHOWN = 20
BYTES_MAX = 512 * 1024 * 1024
SECONDS_MAX = 1e11  # larger timestamps are milliseconds or invalid
TIME_HEADS = ("time", "timestamp", "at", "date", "ts")
REPLICAS = "replicas"
COUNT_MAX = 1e9
_SEP_LINE = re.compile(r'"?sep=([,;|\t])"?(?=[\r\n])')
_THOUSANDS = re.compile(r"[1-9][0-9]{0,2}(?:,[0-9]{3})+(?:\.[0-9]+)?")
_UNFORMATTED = "export unformatted data (in Grafana, turn off 'Formatted data')"
_WORDS = {
    **dict.fromkeys(("nan", "null", "undefined", "n/a", "#n/a"), math.nan),
    "inf": math.inf,
    "+inf": math.inf,
    "-inf": -math.inf,
}


class _BadCell(Exception):
    """An invalid CSV cell."""


def read_csv(path: Path, signals: Sequence[str], zone: tzinfo = UTC) -> Recording:
    """The recording in that file.  Raises Misconfigured naming each bad line."""
    name = str(path)
    try:
        if not path.is_file():
            reason = "is no regular file" if path.exists() else "does not exist"
            raise Misconfigured(f"{name} cannot be read", [Problem(name, 0, reason)])
        with path.open("rb") as file:
            data = file.read(BYTES_MAX + 1)
    except OSError as error:
        raise Misconfigured(f"{name} cannot be read", [Problem(name, 0, error.strerror or str(error))]) from error
    if len(data) > BYTES_MAX:
        raise Misconfigured(f"{name} cannot be read", [Problem(name, 0, f"it is larger than {BYTES_MAX:,} bytes")])
    encoding = "UTF-16" if data.startswith((b"\xff\xfe", b"\xfe\xff")) else "UTF-8"
    try:
        text = data.decode(encoding).removeprefix("\ufeff")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        problem = Problem(name, line, f"byte 0x{data[error.start]:02x} is not {encoding}")
        raise Misconfigured(f"{name} cannot be read", [problem]) from error
    return parse_csv(text, name, signals, zone)


def parse_csv(text: str, name: str, signals: Sequence[str], zone: tzinfo = UTC) -> Recording:
    """The recording in that text.  `signals`: which columns are wanted.  Raises Misconfigured naming each bad line."""
    if declared := _SEP_LINE.match(text):
        delimiter, text = declared[1], text[declared.end() :]
    else:
        delimiter = next(iter(re.findall("[,;\t]", text[:1000].lstrip())), ",")  # the time column contains none
    rows = csv.reader(io.StringIO(text, newline=""), strict=True, delimiter=delimiter)
    reader = _Reading(name, signals, zone, decimal_comma=delimiter != "," and bool(re.search("[0-9],[0-9]", text)))
    try:
        for row in rows:
            if any(map(str.strip, row)):
                reader.take(rows.line_num, row)
    except csv.Error as error:
        reader.problem(rows.line_num, f"is no CSV: {error}")
    return reader.recording()


class _Reading:
    """Accumulates CSV rows into a recording and collects errors."""

    def __init__(self, name: str, signals: Sequence[str], zone: tzinfo, *, decimal_comma: bool) -> None:
        self._zone, self._decimal_comma = zone, decimal_comma
        self._notes: list[str] = []
        self._descending = False
        self._name = name
        self._signals = tuple(signals)
        self._problems: list[Problem] = []
        self._bad = 0
        self._width = self._time_column = 0
        self._columns: list[tuple[int, list[float], Callable[[str], float]]] = []
        self._values: dict[str, list[float]] = {}
        self._replicas: list[float] | None = None
        self._times: list[Micros] = []
        self._last: Micros = -1  # timestamp of the previous line, even if its values were invalid

    def problem(self, line: int, reason: str) -> None:
        self._bad += 1
        if len(self._problems) < PROBLEMS_SHOWN:
            self._problems.append(Problem(self._name, line, reason))

    def take(self, line: int, row: list[str]) -> None:
        """Parse a non-empty row."""
        if not self._width:
            self._time_column = next((n for n, cell in enumerate(row) if cell.strip().casefold() in TIME_HEADS), 0)
        if 0 < self._time_column < len(row):
            row.insert(0, row.pop(self._time_column))
        if not self._width:
            self._width = len(row)
            if not self._headless(row):
                self._heads(line, [cell.strip() for cell in row])
                return
        if len(row) != self._width:
            self.problem(line, f"{len(row)} cells where the first line has {self._width}")
            return
        try:
            at = self._next_time(row[0])
            self._last = at
            cells = [read(row[place]) for place, _, read in self._columns]
        except _BadCell as error:
            self.problem(line, str(error))
            return
        self._times.append(at)
        for (_, column, _), value in zip(self._columns, cells, strict=True):
            column.append(value)
        if len(self._times) > TICKS_MAX:
            raise Misconfigured(
                f"{self._name} cannot be used", [Problem(self._name, line, f"more than {TICKS_MAX:,} rows")]
            )

    def recording(self) -> Recording:
        """Build the recording. Raises Misconfigured if the input was invalid or empty."""
        if self._bad:
            more = self._bad - len(self._problems)
            shown = [*self._problems, Problem(self._name, 0, f"and {more:,} more lines")] if more else self._problems
            count_text = "1 line" if self._bad == 1 else f"{self._bad:,} lines"
            raise Misconfigured(f"{self._name} cannot be used: {count_text} to put right", shown)
        if not self._times:
            raise Misconfigured(
                f"{self._name} has no samples", hint=f"a header such as time,{','.join(self._signals)}, then rows"
            )
        if self._descending:
            self._times.reverse()
            for _, column, _ in self._columns:
                column.reverse()
        if kind := _mistaken_dates(self._times):
            self._refuse(0, f"the times look like {kind}: export them in the form 2026-12-01 08:00:00")
        return Recording(self._name, self._times, self._values, self._replicas, tuple(self._notes))

    def _next_time(self, cell: str) -> Micros:
        """The first two rows set the order. It also resolves the hour that repeats when summer time ends."""
        earlier = _time(cell, self._zone)
        if self._last < 0:
            if _number(cell) is None and datetime.fromisoformat(cell.strip()).tzinfo is None:
                self._notes.append(f"times without a zone are read as {self._zone}; --timezone selects another")
            return earlier
        if len(self._times) == 1 and not self._bad:
            self._descending = earlier < self._last
        later = earlier if self._zone is UTC else _time(cell, self._zone, fold=1)
        for at in (later, earlier) if self._descending else (earlier, later):
            if at != self._last and (at < self._last) == self._descending:
                return at
        order = "earlier" if self._descending else "later"
        raise _BadCell(f"{cell.strip()} is not {order} than the line before: sort the rows by time")

    def _headless(self, row: list[str]) -> bool:
        """Whether the first row is data (a time and the only signal's value) instead of a header."""
        try:
            _time(row[0])
        except _BadCell:
            return False
        if len(self._signals) == 1 and len(row) == 2:
            self._add(self._signals[0], 1)
            return True
        return False

    def _heads(self, line: int, heads: list[str]) -> None:
        wanted = f"time,{','.join(self._signals)}"
        if heads[0].casefold() not in TIME_HEADS:
            self._refuse(line, f"begins with {heads[0]!r}: the first line is a header such as {wanted}")
        doubled = sorted({heading for heading in heads if heads.count(heading) > 1})
        if doubled:
            self._refuse(line, f"column {doubled[0]!r} appears twice")
        others = [head for head in heads[1:] if head and head.casefold() != REPLICAS]
        for signal in self._signals:
            named = [head for head in others if signal in re.findall(r"[\w.:-]+", head)]
            candidates = named or (others if len(self._signals) == 1 else [])
            if signal in heads[1:]:
                self._add(signal, heads.index(signal, 1))
            elif len(self._signals) == 1 and (place := _place(heads, "value")):
                self._add(signal, place)
            elif len(candidates) == 1:
                self._add(signal, heads.index(candidates[0]))
                self._notes.append(f"column {_short(candidates[0])} is used for {signal}")
            else:
                self._refuse(line, f"no column {signal}: the header has to name each signal, such as {wanted}")
        if REPLICAS not in self._signals and (place := _place(heads, REPLICAS)):
            self._replicas = []
            self._columns.append((place, self._replicas, _count))

    def _add(self, signal: str, place: int) -> None:
        self._values[signal] = []
        self._columns.append((place, self._values[signal], partial(_value, decimal_comma=self._decimal_comma)))

    def _refuse(self, line: int, reason: str) -> None:
        raise Misconfigured(f"{self._name} cannot be used", [Problem(self._name, line, reason)])


def _place(heads: Sequence[str], name: str) -> int:
    """Return the column's index, ignoring case, or 0 if it is absent."""
    return next((place for place, heading in enumerate(heads) if place and heading.casefold() == name), 0)


def _number(text: str) -> float | None:
    """A decimal number such as 12, -0.5 or 1e3, or None; Python would also take 1_000, nan and digits of any script."""
    try:
        number = float(text)
    except ValueError:
        return None
    return number if text.isascii() and "_" not in text and math.isfinite(number) else None


def _time(text: str, zone: tzinfo = UTC, fold: int = 0) -> Micros:
    at = _number(text)
    if at is not None:
        at = at / 1000 if at > SECONDS_MAX else at
        if not 0 <= at <= SECONDS_MAX:
            raise _BadCell(f"{text.strip()} is no time: expected seconds or milliseconds since 1970")
        return round(at * SECOND)
    try:
        when = datetime.fromisoformat(text.strip())
        when = when if when.tzinfo else when.replace(tzinfo=zone, fold=fold)
        at = when.timestamp()
    except (ValueError, OverflowError):
        raise _BadCell(f"{_short(text)} is no time: seconds since 1970, or such as 2026-12-01T08:00:00Z") from None
    if at < 0:
        raise _BadCell(f"{text.strip()} lies before 1970")
    if at > SECONDS_MAX:
        raise _BadCell(f"{text.strip()} lies thousands of years ahead")
    return round(at * SECOND)


def _mistaken_dates(times: Sequence[Micros]) -> str:
    """Name the date format of numbers that would otherwise be replayed as a few seconds of 1970."""
    if all(re.fullmatch("20[0-9]{2}(0[1-9]|1[0-2])(0[1-9]|[12][0-9]|3[01])0{6}", str(at)) for at in times):
        return "dates written as YYYYMMDD"
    in_this_century = 36_526 * SECOND <= times[0] <= times[-1] <= 73_050 * SECOND
    return "a spreadsheet's day numbers" if in_this_century and times[-1] - times[0] < len(times) * SECOND else ""


def _value(text: str, *, decimal_comma: bool) -> float:
    if decimal_comma and re.fullmatch(r"[1-9][0-9]{0,2}[.,][0-9]{3}", text.strip()):
        raise _BadCell(f"the separator in {_short(text)} could mark thousands or decimals: {_UNFORMATTED}")
    number = _number(text)
    if number is not None:
        return number
    stripped = text.strip()
    if not stripped:
        return math.nan
    if _THOUSANDS.fullmatch(stripped):
        return float(stripped.replace(",", ""))
    if decimal_comma and (number := _number(stripped.replace(",", "."))) is not None:
        return number
    if re.fullmatch(r"[0-9][0-9.,]*\s?[^0-9.,]+", stripped):
        raise _BadCell(f"{_short(text)} is no number, it has a unit: {_UNFORMATTED}")
    word = _WORDS.get(stripped.casefold())
    if word is None:
        raise _BadCell(f"{_short(text)} is no number: an empty cell says that nothing was measured")
    return word


def _count(text: str) -> float:
    stripped = text.strip()
    if not stripped:
        return math.nan
    number = _number(stripped)
    if number is None or not 0 <= number <= COUNT_MAX or number % 1:
        raise _BadCell(f"{_short(text)} is no count of replicas")
    return number


def _short(text: str) -> str:
    stripped = text.strip()
    return repr(stripped if len(stripped) <= 40 else f"{stripped[:40]}…")

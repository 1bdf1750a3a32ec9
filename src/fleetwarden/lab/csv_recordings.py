"""Reads a recording from CSV, as Grafana and spreadsheets save it. Invalid rows are reported, never skipped.

time,jobs_waiting            any heading if there is one signal and one value column; also without a header
2026-12-01T08:00:00Z,120     or seconds or milliseconds since 1970
2026-12-01T08:00:15Z,        an empty cell or null: nothing was measured
"""

import csv
import io
import math
import re
from collections import Counter
from collections.abc import Callable, Sequence
from datetime import UTC
from itertools import pairwise
from pathlib import Path
from typing import NoReturn

from fleetwarden.adapters.files.yaml_tree import encoding_problem
from fleetwarden.domain.errors import Misconfigured, Problem
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.lab.csv_cells import AmbiguousDate, BadCell, Cells, Notation, short
from fleetwarden.lab.recordings import GAP, TICKS_MAX, Recording

PROBLEMS_SHOWN = 20
BYTES_MAX = 512 * 1024 * 1024
TIME_HEADS = ("time", "timestamp", "at", "date", "ts", "datetime")
REPLICAS = "replicas"
TITLE_LINES_MAX = 20
INFERRED = Notation()
_SEP_LINE = re.compile(r'"?sep=([,;|\t])"?(?=[\r\n])')
_HEADER = re.compile(rf'(?i)(?:^|[,;|\t]) *"?(?:{"|".join(TIME_HEADS)})"? *(?:[,;|\t]|$)')


def read_csv(path: Path, signals: Sequence[str], notation: Notation = INFERRED) -> Recording:
    """Read a recording from a CSV file. Raise Misconfigured, naming each bad line."""
    name = str(path)
    try:
        if not path.is_file():
            reason = "is not a regular file" if path.exists() else "does not exist"
            raise Misconfigured(f"{name} cannot be read", [Problem(name, 0, reason)])
        with path.open("rb") as file:
            data = file.read(BYTES_MAX + 1)
    except OSError as error:
        raise Misconfigured(f"{name} cannot be read", [Problem(name, 0, error.strerror or str(error))]) from error
    if len(data) > BYTES_MAX:
        raise Misconfigured(f"{name} cannot be read", [Problem(name, 0, f"it is larger than {BYTES_MAX:,} bytes")])
    try:
        text = data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise Misconfigured(f"{name} cannot be read", [encoding_problem(name, error)]) from error
    return parse_csv(text, name, signals, notation)


def parse_csv(text: str, name: str, signals: Sequence[str], notation: Notation = INFERRED) -> Recording:
    """Parse the `signals` columns of CSV text into a recording. Raise Misconfigured, naming each bad line."""
    whole = text
    if declared := _SEP_LINE.match(text):
        text = text[declared.end() :]
    lines = io.StringIO(text, newline="")
    title = _skip_title(lines)
    first_line = text[lines.tell() : lines.tell() + 1000].lstrip()
    delimiter = declared[1] if declared else next(iter(re.findall("[,;|\t]", re.sub('"[^"]*"', "", first_line))), ",")
    rows = csv.reader(lines, strict=True, delimiter=delimiter, skipinitialspace=True)
    cells = Cells(text[lines.tell() :], notation)
    reader = _Reading(name, signals, cells)
    if title and not declared:
        reader.notes.append(f"the header is in line {title + 1}; the lines above it are ignored")
    ambiguous_line = 0
    try:
        for row in rows:
            if any(map(str.strip, row)):
                reader.take(title + rows.line_num, row)
            if cells.ambiguous and not ambiguous_line:
                ambiguous_line = title + rows.line_num
    except csv.Error as error:
        reader.problem(title + rows.line_num, f"invalid CSV: {error}")
    if not cells.ambiguous:
        return reader.recording()
    if (mark := cells.evident_mark(delimiter)) is None:
        number = short(next(iter(cells.ambiguous.values())))
        reason = f"the separator in {number} could mark thousands or decimals: add --decimal-mark point or comma"
        raise Misconfigured(f"{name} cannot be used", [Problem(name, ambiguous_line, reason)])
    return parse_csv(whole, name, signals, notation._replace(decimal_mark=mark))


def _skip_title(lines: io.StringIO) -> int:
    """Move to the header, past any title or export details, and return the number of lines skipped."""
    for skipped in range(TITLE_LINES_MAX):
        position, line = lines.tell(), lines.readline()
        if _HEADER.search(line.rstrip("\r\n")) and not re.search(r"[,;|\t] *\"?[0-9]+[-/.:][0-9]+[-/.:]", line):
            lines.seek(position)
            return skipped
        if re.match(r'"?[0-9][^a-zA-Z]*[,;|\t]', line):  # data without a header
            break
    lines.seek(0)
    return 0


class _Reading:
    """Accumulates CSV rows into a recording and collects errors."""

    def __init__(self, name: str, signals: Sequence[str], cells: Cells) -> None:
        self._cells = cells
        self.notes: list[str] = []
        self._descending = False
        self._repeated: dict[Micros, int] = {}  # times that several rows have, with the line of the second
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
                self._read_header(line, [cell.strip() for cell in row])
                return
        if len(row) != self._width:
            self.problem(line, f"{len(row)} cells where the first line has {self._width}")
            return
        try:
            at = self._next_time(row[0])
            self._last = at
            cells = [read(row[place]) for place, _, read in self._columns]
        except AmbiguousDate as error:
            self._refuse(line, str(error))
        except BadCell as error:
            self.problem(line, str(error))
            return
        if self._times and at == self._times[-1]:
            self._repeated.setdefault(at, line)
            for (_, column, _), value in zip(self._columns, cells, strict=True):
                column[-1] = column[-1] if math.isnan(value) else value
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
            count_text = "1 invalid line" if self._bad == 1 else f"{self._bad:,} invalid lines"
            raise Misconfigured(f"{self._name} cannot be used: {count_text}", shown)
        if not self._times:
            raise Misconfigured(
                f"{self._name} has no samples", hint=f"a header such as time,{','.join(self._signals)}, then rows"
            )
        self._note_repeats()
        if self._descending:
            self._times.reverse()
            for _, column, _ in self._columns:
                column.reverse()
        if kind := _mistaken_dates(self._times):
            self._refuse(0, f"the times look like {kind}: export them in the form 2026-12-01 08:00:00")
        return Recording(self._name, self._times, self._values, self._replicas, tuple(self.notes))

    def _note_repeats(self) -> None:
        """Add a note on repeated times, or reject the file if most times repeat.

        A clock change repeats only a few times. If most repeat, the file has several series or lacks seconds.
        """
        if not self._repeated:
            return
        count, line = len(self._repeated), min(self._repeated.values())
        if count > 1 and 2 * count > len(self._times):
            self._refuse(line, f"{count:,} of {len(self._times):,} times repeat: export one series, with seconds")
        times = "1 time is" if count == 1 else f"{count:,} times are"
        self.notes.append(f"{times} repeated, first in line {line}: the last value in the file is kept")

    def _next_time(self, cell: str) -> Micros:
        """Parse the next row's time, and check that it follows the order of the first two rows.

        That order also resolves the hour that repeats when summer time ends.
        """
        earlier, zone = self._cells.time(cell), self._cells.zone
        if self._last < 0:
            if self._cells.lacks_zone(cell):
                self.notes.append(f"times without a zone are read as {zone}; --timezone selects another")
            return earlier
        if len(self._times) == 1 and not self._bad:
            self._descending = earlier < self._last
        later = earlier if zone is UTC else self._cells.time(cell, fold=1)
        if earlier == self._last and later - earlier > self._step() * GAP:  # a repeated row, not the hour's second run
            return earlier
        for at in (later, earlier) if self._descending else (earlier, later):
            if at != self._last and (at < self._last) == self._descending:
                return at
        if self._last in (earlier, later):
            return self._last
        order = "earlier" if self._descending else "later"
        raise BadCell(f"{cell.strip()} is not {order} than the line before: sort the rows by time")

    def _step(self) -> float:
        return abs(self._times[-1] - self._times[-2]) if len(self._times) > 1 else math.inf

    def _headless(self, row: list[str]) -> bool:
        """Whether the first row is data (a time and the only signal's value) instead of a header."""
        try:
            self._cells.time(row[0])
        except AmbiguousDate:
            pass  # reported when the row is read
        except BadCell:
            return False
        if len(self._signals) == 1 and len(row) == 2:
            self._add(self._signals[0], 1)
            return True
        return False

    def _read_header(self, line: int, heads: list[str]) -> None:
        wanted = f"time,{','.join(self._signals)}"
        if heads[0].casefold() not in TIME_HEADS:
            self._refuse(line, f"begins with {heads[0]!r}: the first line is a header such as {wanted}")
        doubled = sorted(heading for heading, count in Counter(heads).items() if count > 1)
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
                self.notes.append(f"column {short(candidates[0])} is used for {signal}")
            else:
                self._refuse(line, f"no column {signal}: the header has to name each signal, such as {wanted}")
        if REPLICAS not in self._signals and (place := _place(heads, REPLICAS)):
            self._replicas = []
            self._columns.append((place, self._replicas, self._cells.count))

    def _add(self, signal: str, place: int) -> None:
        self._values[signal] = []
        self._columns.append((place, self._values[signal], self._cells.value))

    def _refuse(self, line: int, reason: str) -> NoReturn:
        raise Misconfigured(f"{self._name} cannot be used", [Problem(self._name, line, reason)])


def _place(heads: Sequence[str], name: str) -> int:
    """Return the column's index, ignoring case, or 0 if it is absent."""
    return next((place for place, heading in enumerate(heads) if place and heading.casefold() == name), 0)


def _mistaken_dates(times: Sequence[Micros]) -> str:
    """Name the date format of numbers that would otherwise be replayed as a few seconds of 1970."""
    if all(re.fullmatch("20[0-9]{2}(0[1-9]|1[0-2])(0[1-9]|[12][0-9]|3[01])0{6}", str(at)) for at in times):
        return "dates written as YYYYMMDD"
    in_this_century = 36_526 * SECOND <= times[0] <= times[-1] <= 73_050 * SECOND
    short_steps = sum(later - earlier <= SECOND for earlier, later in pairwise(times)) if in_this_century else 0
    return "a spreadsheet's day numbers" if in_this_century and 2 * short_steps >= len(times) - 1 else ""

"""State that target tracking keeps between ticks: streaks, stabilization windows and series counts.

State is columnar.  Old recommendations are merged, so their number grows with the logarithm of the longest window;
merging may keep a count slightly longer, never shorter.

A total also falls when series are lost.  A sample with fewer series than before therefore justifies no scale-down until
the lower number has lasted, or a scale-down explains it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping

import numpy as np
from numpy.typing import NDArray

from fleetwarden.domain.identifiers import SECOND, Micros, seconds

__all__ = [
    "BLIND_US",
    "GRAIN",
    "NOTHING_HIGH",
    "NOTHING_LOW",
    "SETTLE_US",
    "Ints",
    "SeriesWatch",
    "TrackingState",
    "merge_old",
]

SETTLE_US: Micros = 600 * SECOND  # so long a lower number has to last before it is the usual one


class SeriesWatch:
    """By pair.  0 series are series that nobody counted, which say nothing."""

    def __init__(self, pairs: int) -> None:
        self.usual = np.zeros(pairs, np.int64)  # the number that a sample is held against
        self._least = np.zeros(pairs, np.int64)  # during a fall, the lowest so far
        self._fell_at = np.zeros(pairs, np.int64)  # since when that one has lasted, 0 for no fall
        self._floor = np.zeros(pairs, np.int64)  # what a change to fewer replicas explains
        self._explained_until = np.zeros(pairs, np.int64)

    def note(self, pair: int, series: int, measured_at: Micros) -> str:
        """A sample of so many series, measured then: why it is no reason to shrink, "" if nothing speaks against it."""
        if series <= 0:
            return ""
        usual = int(self.usual[pair])
        if self._explained_until[pair]:
            if measured_at <= self._explained_until[pair] and series >= self._floor[pair]:
                return ""
            if measured_at > self._explained_until[pair]:
                usual, self._explained_until[pair] = min(usual, max(series, int(self._floor[pair]))), 0
                self.usual[pair] = usual
        if series >= usual:
            self.usual[pair], self._fell_at[pair] = series, 0
            return ""
        if not self._fell_at[pair] or series < self._least[pair]:
            self._fell_at[pair], self._least[pair] = measured_at, series
        lasted = measured_at - int(self._fell_at[pair])
        if lasted >= SETTLE_US:
            self.usual[pair], self._fell_at[pair] = series, 0
            return ""
        left = seconds(SETTLE_US - lasted)
        return f"it is made of {series} series where there were {usual}: it counts for shrinking again in {left:.0f} s"

    def fewer_replicas(self, pairs: slice, before: int, after: int, now: Micros) -> None:
        """There are fewer replicas now: as many series fewer, in proportion, are explained for a while."""
        explained = self._explained_until[pairs] > now
        base = np.where(explained, self._floor[pairs], self.usual[pairs])
        self._floor[pairs] = base * after // max(before, 1)
        self._explained_until[pairs] = np.where(self.usual[pairs] > 0, now + SETTLE_US, 0)

    def carry_over(self, other: SeriesWatch, pairs: Mapping[int, int]) -> None:
        """Take over what another one knows, by (its pair → our pair)."""
        for theirs, ours in pairs.items():
            for name in ("usual", "_least", "_fell_at", "_floor", "_explained_until"):
                getattr(self, name)[ours] = getattr(other, name)[theirs]


BLIND_US: Micros = (
    120_000_000  # without evidence for so long (or a whole window), a window speaks for the count as it is
)
GRAIN = 64  # entries are merged when together they span no more than 1/GRAIN of their age
MERGE_EVERY = 16
NOTHING_HIGH = -1  # no recommendation: raises no maximum
NOTHING_LOW = 2**31 - 1  # and lowers no minimum

Ints = NDArray[np.int64]
Counts = NDArray[np.int32]
Bools = NDArray[np.bool_]


def merge_old(starts: list[Micros], times: list[Micros], now: Micros, join: Callable[[int], None]) -> None:
    """Make one of neighbours that together span no more than 1/GRAIN of their age.

    `starts` and `times` (ascending): the oldest and the newest tick of each entry, by which it is dated.  `join`: makes
    one of an entry and its next in the caller's own columns.  The newest stands for itself.
    """
    if len(times) < GRAIN or len(times) % MERGE_EVERY:  # a list that grows comes by here
        return
    place, start = 0, starts[0]
    for end in times[1:-1]:
        if (end - start) * GRAIN > now - end:
            place += 1
            start = starts[place]
        else:
            join(place)
            del starts[place + 1], times[place]


class TrackingState:
    """`streak`: -1, 0 or 1 by row; `count`: how many samples in a row its direction has; `last_used`: by pair, the time
    of the newest sample that was used, 0 if none was; `last_value`: what it said; `spent`: whether the count changed
    since; `fresh`: by pair, whether it was measured since its row's samples in a row grew or began anew;
    `changed_at`: by row, when the count was changed last, 0 if nobody knows of a change."""

    def __init__(self, pairs: int, window_us: Ints) -> None:
        """`window_us`: by row, its stabilization window, the longer one of both directions; 0 is none."""
        rows, windowed = len(window_us), np.flatnonzero(window_us > 0)
        self.streak = np.zeros(rows, np.int8)
        self.count = np.zeros(rows, np.int64)
        self.last_used = np.zeros(pairs, np.int64)
        self.last_value = np.full(pairs, np.nan)
        self.spent = np.ones(pairs, np.bool_)
        self.fresh = np.zeros(pairs, np.bool_)
        self.changed_at = np.zeros(rows, np.int64)
        self.series = SeriesWatch(pairs)
        self.first_units: dict[tuple[str, str], str] = {}  # by service and signal, for undeclared signals
        self.surplus = np.full(pairs, NOTHING_LOW, np.int64)  # series minus replicas at the last sample
        self.above_one = np.zeros(pairs, np.bool_)  # whether a value of one replica was ever more than 1
        self.total = np.zeros(rows, np.int64)  # how many replicas were seen last
        self.windowed = windowed
        self._sighted_at = np.zeros(rows, np.int64)  # when nothing that its window needs was lacking
        self._window_us = window_us[windowed]
        self._longest_us: Micros = int(window_us.max()) if rows else 0
        self._starts: list[Micros] = []  # of each entry, its oldest tick
        self._times: list[Micros] = []  # and its newest, by which it is dated
        self._high: list[Counts] = []
        self._low: list[Counts] = []

    @property
    def entries(self) -> int:
        """How many times are kept of each windowed row."""
        return len(self._times)

    def remember(self, now: Micros, recommended: Ints, current: Ints, usable: Bools, blind: Bools) -> None:
        """Keep this tick's recommendations of the windowed rows, where there are any, and forget what is too old.

        `usable`: rows with a recommendation; `blind`: rows whose evidence is incomplete, or that were not evaluated.
        Where that has lasted too long, the window is of the count as it is: what nobody measured is no reason to
        shrink, however low the first sample after it may be.
        """
        rows = self.windowed
        if not len(rows):
            return
        values, known, unseen = recommended[rows], usable[rows], blind[rows]
        high, low = np.where(known, values, NOTHING_HIGH), np.where(known, values, NOTHING_LOW)
        if unseen.any():
            lasting = unseen & (now - self._sighted_at[rows] >= np.minimum(self._window_us, BLIND_US))
            high = np.where(lasting, np.maximum(high, current[rows]), high)
            low = np.where(lasting & ~known, current[rows], low)
        self._sighted_at[rows[known & ~unseen]] = now
        self._append(now, now, high, low)
        merge_old(self._starts, self._times, now, self._join)
        while self._times and now - self._times[0] >= self._longest_us:
            del self._starts[0], self._times[0], self._high[0], self._low[0]

    def put_earlier(self, entries: Iterable[tuple[Micros, Mapping[int, int]]]) -> None:
        """Recommendations from before the first tick: for each time (oldest first), counts by row."""
        place = {int(row): number for number, row in enumerate(self.windowed)}
        for at, counts in entries:
            high = np.full(len(self.windowed), NOTHING_HIGH, np.int64)
            low = np.full(len(self.windowed), NOTHING_LOW, np.int64)
            for row, count in counts.items():
                if row in place:
                    high[place[row]] = low[place[row]] = count
            self._append(at, at, high, low)

    def extremes(self, now: Micros, up_window_us: Ints, down_window_us: Ints) -> tuple[Ints, Ints]:
        """Of the windowed rows: the lowest recommendation within the window upwards, the highest downwards.

        Ages below the window count; where there is none, the extreme is one that holds nothing.
        """
        lowest = np.full(len(self.windowed), NOTHING_LOW, np.int64)
        highest = np.full(len(self.windowed), NOTHING_HIGH, np.int64)
        up, down = up_window_us[self.windowed], down_window_us[self.windowed]
        for at, high, low in zip(self._times, self._high, self._low, strict=True):
            age = now - at
            lowest = np.where(age < up, np.minimum(lowest, low), lowest)
            highest = np.where(age < down, np.maximum(highest, high), highest)
        return lowest, highest

    def consume(self, rows: Mapping[int, slice]) -> None:
        """Changes were carried out (by row, its pairs): their streaks begin anew, and the samples that were used speak
        of a count that is gone."""
        for row, pairs in rows.items():
            self.streak[row] = 0
            self.count[row] = 0
            self.spent[pairs] = True
            self.fresh[pairs] = False

    def carry_over(self, other: TrackingState, rows: Mapping[int, int], pairs: Mapping[int, int], now: Micros) -> None:
        """Take over what another memory knows, by (its row → our row) and (its pair → our pair)."""
        for theirs, ours in rows.items():
            self.streak[ours] = other.streak[theirs]
            self.count[ours] = other.count[theirs]
            self.changed_at[ours] = other.changed_at[theirs]
            self.total[ours] = other.total[theirs]
            self._sighted_at[ours] = other._sighted_at[theirs]
        for theirs, ours in pairs.items():
            self.last_used[ours] = other.last_used[theirs]
            self.last_value[ours] = other.last_value[theirs]
            self.surplus[ours] = other.surplus[theirs]
            self.spent[ours] = other.spent[theirs]
            self.fresh[ours] = other.fresh[theirs]
            self.above_one[ours] = other.above_one[theirs]
        self.first_units = other.first_units
        self.series.carry_over(other.series, pairs)
        place = {int(row): number for number, row in enumerate(other.windowed)}
        moved = {place[theirs]: ours for theirs, ours in rows.items() if theirs in place}
        mine = {int(row): number for number, row in enumerate(self.windowed)}
        for start, at, high, low in zip(other._starts, other._times, other._high, other._low, strict=True):
            new_high = np.full(len(self.windowed), NOTHING_HIGH, np.int64)
            new_low = np.full(len(self.windowed), NOTHING_LOW, np.int64)
            for theirs, ours in moved.items():
                if ours in mine:
                    new_high[mine[ours]], new_low[mine[ours]] = high[theirs], low[theirs]
            self._append(min(start, now), min(at, now), new_high, new_low)

    def _append(self, start: Micros, at: Micros, high: Ints, low: Ints) -> None:
        self._starts.append(start)
        self._times.append(at)
        self._high.append(high.astype(np.int32))
        self._low.append(low.astype(np.int32))

    def _join(self, place: int) -> None:
        self._high[place + 1] = np.maximum(self._high[place], self._high[place + 1])
        self._low[place + 1] = np.minimum(self._low[place], self._low[place + 1])
        del self._high[place], self._low[place]

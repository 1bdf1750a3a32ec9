"""State that target tracking keeps between ticks: streaks, stabilization windows and series counts.

State is columnar.  Old recommendations are merged, so their number grows with the logarithm of the longest window;
merging may keep a count slightly longer, never shorter.

A total also falls when series are lost.  A sample with fewer series than before therefore justifies no scale-down until
the lower number has lasted, or a scale-down explains it.
"""

from collections.abc import Callable, Iterable, Mapping

import numpy as np
from numpy.typing import NDArray

from fleetwarden.domain.identifiers import SECOND, Micros, seconds

SETTLE_US: Micros = 600 * SECOND  # how long a lower series count must last to become the baseline


class SeriesWatch:
    """Tracks series counts per pair. A count of 0 means unknown."""

    def __init__(self, pairs: int) -> None:
        self.usual = np.zeros(pairs, np.int64)  # baseline
        self._least = np.zeros(pairs, np.int64)  # lowest count of the current drop
        self._fell_at = np.zeros(pairs, np.int64)  # when that low began; 0 without a drop
        self._floor = np.zeros(pairs, np.int64)  # lowest count explained by a scale-down
        self._explained_until = np.zeros(pairs, np.int64)

    def note(self, pair: int, series: int, measured_at: Micros) -> str:
        """Record a sample's series count. Return why it cannot justify scaling down, or ""."""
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
        return f"it has {series} series instead of {usual}: scaling down resumes in {left:.0f} s"

    def fewer_replicas(self, pairs: slice, before: int, after: int, now: Micros) -> None:
        """Record a scale-down, which temporarily explains a proportional drop in series."""
        explained = self._explained_until[pairs] > now
        base = np.where(explained, self._floor[pairs], self.usual[pairs])
        self._floor[pairs] = base * after // max(before, 1)
        self._explained_until[pairs] = np.where(self.usual[pairs] > 0, now + SETTLE_US, 0)

    def carry_over(self, other: SeriesWatch, pairs: Mapping[int, int]) -> None:
        """Copy state from `other`. `pairs` maps its indexes to ours."""
        for old, ours in pairs.items():
            for name in ("usual", "_least", "_fell_at", "_floor", "_explained_until"):
                getattr(self, name)[ours] = getattr(other, name)[old]


BLIND_US: Micros = 120_000_000  # after this long (or a whole window) without data, the window holds the current count
GRAIN = 64  # entries are merged when together they span no more than 1/GRAIN of their age
MERGE_EVERY = 16
NOTHING_HIGH = -1  # no recommendation: raises no maximum
NOTHING_LOW = 2**31 - 1  # and lowers no minimum

Ints = NDArray[np.int64]
Counts = NDArray[np.int32]
Bools = NDArray[np.bool_]


def merge_old(starts: list[Micros], times: list[Micros], now: Micros, join: Callable[[int], None]) -> None:
    """Bound the size of a window's history by merging its older entries.

    Two adjacent entries merge if they span at most 1/GRAIN of their age, and the newest never does. `starts` and
    `times` have each entry's first and last tick, in ascending order. `join` merges an entry's values with the next.
    """
    if len(times) < GRAIN or len(times) % MERGE_EVERY:  # amortised as the list grows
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
    """Tracking state by row and pair. Unknown times are 0.

    - `streak`, `count` (row): the direction (-1, 0 or 1) and its consecutive samples.
    - `changed_at` (row): the last change of the replica count.
    - `last_used`, `last_value`, `spent` (pair): the last consumed sample, and whether the count has changed since.
    - `fresh` (pair): whether there is a new sample since the streak last grew or was reset.
    """

    def __init__(self, pairs: int, window_us: Ints) -> None:
        """Create empty state for `pairs` signals and one row for each entry of `window_us`.

        `window_us` has each row's stabilization window, the longer of both directions, or 0 for no window.
        """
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
        self._sighted_at = np.zeros(rows, np.int64)  # when the row's data was last complete
        self._window_us = window_us[windowed]
        self._longest_us: Micros = int(window_us.max()) if rows else 0
        self._starts: list[Micros] = []  # of each entry, its oldest tick
        self._times: list[Micros] = []  # and its newest, by which it is dated
        self._high: list[Counts] = []
        self._low: list[Counts] = []

    @property
    def entries(self) -> int:
        """The number of window entries per row."""
        return len(self._times)

    def remember(self, now: Micros, recommended: Ints, current: Ints, usable: Bools, blind: Bools) -> None:
        """Record this tick's recommendations for windowed rows and drop expired entries.

        `usable` marks rows with a recommendation, and `blind` those skipped or with incomplete data. After too long
        without data, the current count is recorded, so a gap followed by one low sample cannot cause a scale-down.
        """
        rows = self.windowed
        if not len(rows):
            return
        values, known, unseen = recommended[rows], usable[rows], blind[rows]
        high, low = np.where(known, values, NOTHING_HIGH), np.where(known, values, NOTHING_LOW)
        if unseen.any():
            prolonged = unseen & (now - self._sighted_at[rows] >= np.minimum(self._window_us, BLIND_US))
            high = np.where(prolonged, np.maximum(high, current[rows]), high)
            low = np.where(prolonged & ~known, current[rows], low)
        self._sighted_at[rows[known & ~unseen]] = now
        self._append(now, now, high, low)
        merge_old(self._starts, self._times, now, self._join)
        while self._times and now - self._times[0] >= self._longest_us:
            del self._starts[0], self._times[0], self._high[0], self._low[0]

    def put_earlier(self, entries: Iterable[tuple[Micros, Mapping[int, int]]]) -> None:
        """Seed the windows with earlier recommendations, given as (time, counts by row), oldest first."""
        place = {int(row): number for number, row in enumerate(self.windowed)}
        for at, counts in entries:
            high = np.full(len(self.windowed), NOTHING_HIGH, np.int64)
            low = np.full(len(self.windowed), NOTHING_LOW, np.int64)
            for row, count in counts.items():
                if row in place:
                    high[place[row]] = low[place[row]] = count
            self._append(at, at, high, low)

    def extremes(self, now: Micros, up_window_us: Ints, down_window_us: Ints) -> tuple[Ints, Ints]:
        """Return each windowed row's minimum over the up window and maximum over the down window.

        Only entries younger than the window count. An empty window yields a sentinel that limits nothing.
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
        """After scaling these rows (mapped to their pairs), reset their streaks and mark their used samples spent."""
        for row, pairs in rows.items():
            self.streak[row] = 0
            self.count[row] = 0
            self.spent[pairs] = True
            self.fresh[pairs] = False

    def carry_over(self, other: TrackingState, rows: Mapping[int, int], pairs: Mapping[int, int], now: Micros) -> None:
        """Copy state from `other`. `rows` and `pairs` map its indexes to ours."""
        for old, ours in rows.items():
            self.streak[ours] = other.streak[old]
            self.count[ours] = other.count[old]
            self.changed_at[ours] = other.changed_at[old]
            self.total[ours] = other.total[old]
            self._sighted_at[ours] = other._sighted_at[old]
        for old, ours in pairs.items():
            self.last_used[ours] = other.last_used[old]
            self.last_value[ours] = other.last_value[old]
            self.surplus[ours] = other.surplus[old]
            self.spent[ours] = other.spent[old]
            self.fresh[ours] = other.fresh[old]
            self.above_one[ours] = other.above_one[old]
        self.first_units = other.first_units
        self.series.carry_over(other.series, pairs)
        place = {int(row): number for number, row in enumerate(other.windowed)}
        moved = {place[old]: ours for old, ours in rows.items() if old in place}
        new_index = {int(row): number for number, row in enumerate(self.windowed)}
        for start, at, high, low in zip(other._starts, other._times, other._high, other._low, strict=True):
            new_high = np.full(len(self.windowed), NOTHING_HIGH, np.int64)
            new_low = np.full(len(self.windowed), NOTHING_LOW, np.int64)
            for old, ours in moved.items():
                if ours in new_index:
                    new_high[new_index[ours]], new_low[new_index[ours]] = high[old], low[old]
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

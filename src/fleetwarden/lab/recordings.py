"""Recorded signals, resampled to autoscaler ticks. Gaps are never filled with zeros.

`at_ticks` applies the live rules: non-numeric, out-of-range and stale samples are discarded.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.signals.model import AGE_MAX_S
from fleetwarden.domain.signals.validation import VALUE_MAX

TICKS_MAX = 5_000_000
GAP = 1.5  # rows further apart than so many steps have a gap between them

Floats = NDArray[np.float64]
Ints = NDArray[np.int64]


@dataclass(frozen=True, slots=True)
class Recording:
    """Signal time series.

    `times` are ascending timestamps. `values` holds one value per time for each signal, NaN if missing. `replicas` is
    the replica count at each time, if known. `name` is used in findings.
    """

    name: str
    times: Sequence[Micros]
    values: Mapping[str, Sequence[float]]
    replicas: Sequence[float] | None = None
    notes: tuple[str, ...] = ()  # assumptions that the reader made


@dataclass(frozen=True, slots=True)
class Ticks:
    """The samples visible at each tick.

    `values` is per signal, NaN without a sample. `measured` holds the sample times, or None if every tick has its own
    sample. `unusable` counts invalid values and `filled` counts ticks without any sample. `step_us` is the typical tick
    interval.
    """

    times: Ints
    values: Mapping[str, Floats]
    replicas: Floats | None
    step_us: Micros
    unusable: int
    filled: int
    measured: Mapping[str, Ints] | None = None


def at_ticks(recording: Recording, *, every_us: Micros | None = None, max_age_s: float = AGE_MAX_S) -> Ticks:
    """Resample a recording to ticks.

    Without `every_us`, each row is a tick and gaps get empty ticks at the recording's own interval. With it, ticks are
    evenly spaced and each sees the latest sample up to `max_age_s` old, possibly the same as the previous tick. Raises
    Misconfigured for fewer than two rows or more than TICKS_MAX ticks.
    """
    times = np.array(recording.times, np.int64)
    if len(times) < 2:
        raise Misconfigured(
            f"{recording.name} has {len(times)} row{'' if len(times) == 1 else 's'} of samples",
            hint="a replay needs two or more",
        )
    columns: dict[str, Floats] = {}
    unusable = 0
    for name, values in recording.values.items():
        column = np.array(values, np.float64)
        with np.errstate(invalid="ignore"):
            fit = np.isfinite(column) & (column >= 0) & (column <= VALUE_MAX)
        unusable += int((~fit & ~np.isnan(column)).sum())
        columns[name] = np.where(fit, column, np.nan)
    if all(bool(np.isnan(series).all()) for series in columns.values()):
        raise Misconfigured(f"{recording.name} has no usable sample at all", hint="values are numbers of 0 or more")
    replicas = None if recording.replicas is None else np.array(recording.replicas, np.float64)
    gaps = np.sort(np.diff(times))
    step = int(gaps[(len(gaps) - 1) // 2])  # lower median: in a short recording, half may be gaps
    if every_us is None:
        return _one_tick_per_row(recording.name, times, columns, replicas, step, unusable)
    return _evenly_spaced_ticks(recording.name, times, columns, replicas, every_us, max_age_s, unusable)


def _one_tick_per_row(
    name: str, times: Ints, columns: Mapping[str, Floats], replicas: Floats | None, step: Micros, unusable: int
) -> Ticks:
    gaps = np.diff(times)
    missing = np.where(gaps > GAP * step, np.rint(gaps / step).astype(np.int64) - 1, 0)
    filled = int(missing.sum())
    _check_tick_count(name, len(times) + filled)
    if filled:
        places = np.arange(len(times)) + np.concatenate(([0], np.cumsum(missing)))
        total = len(times) + filled
        rows = np.repeat(np.arange(len(times)), np.concatenate((missing + 1, [1])))
        offset = np.arange(total) - places[rows]
        spread = np.concatenate((gaps / (missing + 1), [0.0]))
        full = times[rows] + np.rint(offset * spread[rows]).astype(np.int64)
        seen = offset == 0
        columns = {key: np.where(seen, series[rows], np.nan) for key, series in columns.items()}
        replicas = None if replicas is None else replicas[rows]
        times = full
    return Ticks(times=times, values=columns, replicas=replicas, step_us=step, unusable=unusable, filled=filled)


def _evenly_spaced_ticks(
    name: str,
    times: Ints,
    columns: Mapping[str, Floats],
    replicas: Floats | None,
    every: Micros,
    max_age_s: float,
    unusable: int,
) -> Ticks:
    count = int((times[-1] - times[0]) // every) + 1
    _check_tick_count(name, count)
    if count < 2:
        raise Misconfigured(
            f"{name} is shorter than one interval of {every / SECOND:g} s", hint="give a shorter --every, or none"
        )
    ticks = times[0] + np.arange(count, dtype=np.int64) * every
    found: dict[str, Floats] = {}
    measured: dict[str, Ints] = {}
    none = np.ones(count, np.bool_)
    for key, column in columns.items():
        fit = np.flatnonzero(~np.isnan(column))
        place = np.searchsorted(times[fit], ticks, side="right") - 1
        chosen = fit[np.maximum(place, 0)] if len(fit) else np.zeros(count, np.int64)
        usable = (place >= 0) & (ticks - times[chosen] <= int(max_age_s * SECOND))
        found[key], measured[key] = np.where(usable, column[chosen], np.nan), times[chosen]
        none &= ~usable
    tick_replicas = None if replicas is None else replicas[np.searchsorted(times, ticks, side="right") - 1]
    return Ticks(
        times=ticks,
        values=found,
        replicas=tick_replicas,
        step_us=every,
        unusable=unusable,
        filled=int(none.sum()),
        measured=measured,
    )


def _check_tick_count(name: str, ticks: int) -> None:
    if ticks > TICKS_MAX:
        raise Misconfigured(
            f"{name} would be {ticks:,} ticks, at most {TICKS_MAX:,} can be replayed",
            hint="use a shorter recording or a longer --every; also check whether the times are in milliseconds",
        )

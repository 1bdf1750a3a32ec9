"""Validate samples: plausibility, freshness, reuse, and confusion of percent with fraction.

A sample is checked against its own metadata, the declared definition and the last sample used.  A doubtful one yields a
reason and is never corrected.  A live plane and a backtest share these rules.  Unit confusion shows only in the target
and the values, because file and sample name the same unit.
"""

import math
from enum import Enum
from typing import Final

from fleetwarden.domain.identifiers import SECOND, Micros, seconds
from fleetwarden.domain.signals.model import (
    AGE_MAX_S,
    SKEW_MAX_S,
    Definition,
    NoSample,
    Pair,
    Reading,
    Sample,
    SampleFault,
)


class Use(Enum):
    """Whether a sample is new, reused or obsolete."""

    NEWS = "news"
    AGAIN = "again"  # used by an earlier tick: it can hold the count but not extend a streak
    GONE = "gone"  # the replica count has changed since


def use_of(measured_at: Micros, last_used: Micros, *, averaged: bool, spent: bool, changed_at: Micros) -> Use:
    """Classify a sample that is no older than the last one used.

    `last_used` is that last sample's time, and `spent` says whether the count has changed since its use. `averaged`
    marks a per-replica average, which a change of count invalidates. `changed_at` is the last such change. Unknown
    times are 0.
    """
    again = measured_at == last_used
    if (averaged and measured_at <= changed_at) or (again and spent):
        return Use.GONE
    return Use.AGAIN if again else Use.NEWS


VALUE_MAX = 1e15  # larger values mean a runaway counter or wrong unit
_SKEW_MAX_US: Micros = int(SKEW_MAX_S * SECOND)


def check(
    pair: Pair, reading: Reading | None, definition: Definition | None, now: Micros, last_used: Micros
) -> Reading:
    """Return the sample if it is valid, else a NoSample.

    `last_used` is the time of the pair's last consumed sample, or 0. A repeat of it is valid, and the caller must count
    it only once. Without a `definition`, only the sample's own metadata is checked.
    """
    if reading is None:
        return _build_no_sample(pair, SampleFault.MISSING, "the provider returned no sample for it")
    if isinstance(reading, NoSample):
        return reading
    if (problem := _sample_type_problem(reading)) is not None:  # a faulty provider affects only this pair
        return _build_no_sample(pair, SampleFault.MISMATCH, problem)
    if reading.service != pair.service or reading.signal != pair.signal:
        message = f"the sample is for {reading.signal} of {reading.service}"
        return _build_no_sample(pair, SampleFault.MISMATCH, message, reading, now)
    if (invalid := value_problem(reading.value)) is not None:
        return _build_no_sample(pair, *invalid, reading, now)
    if definition is not None and (problem := _definition_mismatch(reading, definition)) is not None:
        return _build_no_sample(pair, SampleFault.MISMATCH, problem, reading, now)
    max_age_s = AGE_MAX_S if definition is None else min(AGE_MAX_S, definition.max_age_s)
    if (invalid := age_problem(now - reading.observed_at, max_age_s)) is not None:
        return _build_no_sample(pair, *invalid, reading, now)
    if reading.observed_at < last_used:
        return _build_no_sample(pair, SampleFault.REPLAYED, "it is older than the last one that was used", reading, now)
    return reading


def value_problem(value: float) -> tuple[SampleFault, str] | None:
    """Return why a sample's value is invalid, or None."""
    if not math.isfinite(value):
        return SampleFault.NOT_FINITE, f"its value is {value}"
    if value < 0:
        return SampleFault.NEGATIVE, f"its value is {value:g}, below 0"
    if value > VALUE_MAX:
        return SampleFault.TOO_LARGE, f"its value is {value:g}, above {VALUE_MAX:g}"
    return None


def age_problem(age: Micros, max_age_s: float) -> tuple[SampleFault, str] | None:
    """Return why a sample of this age is stale or dated too far ahead, or None."""
    if age > int(max_age_s * SECOND):
        return SampleFault.STALE, f"it is {seconds(age):.1f} s old, {max_age_s:g} s are allowed"
    if -age > _SKEW_MAX_US:
        return SampleFault.FUTURE, f"it is dated {seconds(-age):.1f} s ahead, {SKEW_MAX_S:g} s are allowed"
    return None


def _sample_type_problem(reading: object) -> str | None:
    """Type-check a provider's result at run time. Return the error or None."""
    if not isinstance(reading, Sample):
        return f"the provider returned {type(reading).__name__}, which is not a sample"
    value, at, series = reading.value, reading.observed_at, reading.series
    if isinstance(value, bool) or not isinstance(value, int | float):
        return f"its value is {type(value).__name__}, which is not a number"
    if isinstance(value, int) and abs(value) > 2**63:
        return "its value is not a representable number"
    if type(at) is not int or not 0 <= at < 2**62:
        return "its observed_at is not a time in microseconds since 1970"
    confidence: object = reading.confidence
    if isinstance(confidence, bool) or not isinstance(confidence, int | float) or not 0 <= confidence <= 1:
        return "its confidence is not a number from 0 to 1"
    if type(series) is not int:
        return "its series is not a whole number"
    return None


def _definition_mismatch(sample: Sample, definition: Definition) -> str | None:
    for name in ("aggregation", "unit", "scope"):
        declared, actual = getattr(definition, name), getattr(sample, name)
        if declared != actual:
            return f"its {name} is {actual}, expected {declared} ({definition.file}:{definition.line})"
    return None


def _build_no_sample(
    pair: Pair, fault: SampleFault, reason: str, sample: Sample | None = None, now: Micros | None = None
) -> NoSample:
    age = None if sample is None or now is None else seconds(now - sample.observed_at)
    return NoSample(
        service=pair.service,
        signal=pair.signal,
        fault=fault,
        reason=reason,
        age_s=age,
        source="" if sample is None else sample.source,
    )


_PERCENT: Final = frozenset({"percent", "percentage", "pct", "%"})
_BOUNDED: Final = frozenset({"fraction", "share"})  # never above 1
_FRACTION: Final = _BOUNDED | {"ratio"}  # a ratio can exceed 1, such as CPU usage over its request
UTILISATION: Final = _PERCENT | _FRACTION  # units that can be mistaken for each other
RATIO_MAX: Final = 5.0
CLEARLY_PERCENT: Final = 10.0


def declared_problem(unit: str, target: float) -> str:
    """Return an error if the target is implausible for its unit, else ""."""
    if unit in _PERCENT and target <= 1:
        return f"a target of {target:g} in {unit} looks like a fraction: {target * 100:g} may be meant"
    if unit in _FRACTION and target > 1:
        return f"a target of {target:g} as a {unit} looks like percent: {target / 100:g} may be meant"
    return ""


def looks_like_percent(unit: str, each: float) -> str:
    """Return an error if a per-replica value is too large for its fractional unit, else ""."""
    limit = 1.0 if unit in _BOUNDED else RATIO_MAX if unit in _FRACTION else None
    if limit is None or each <= limit:
        return ""
    return f"{each:g} is no {unit}: it looks like percent"


def looks_like_a_fraction(unit: str, target: float, each: float) -> str:
    """Return a warning if a per-replica percentage looks like a fraction, else "".

    An idle replica can really be at 0.5%, so this only blocks scaling down.
    """
    if unit not in _PERCENT or target < CLEARLY_PERCENT or not 0 < each <= 1:
        return ""
    return f"{each:g} {unit} beside a target of {target:g} looks like a fraction of 1; no value above 1 was seen yet"

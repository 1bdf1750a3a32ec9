"""Public API for autoscaling: evaluate a `scaling:` block on given values, or run a plane's tick manually.

`recommend` runs the same evaluation as a live plane, without a store or a clock.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from numbers import Integral, Real
from typing import Final, Protocol

from fleetwarden.app.autoscaling.setup import Autoscaling
from fleetwarden.controllers.autoscaler.controller import CADENCE
from fleetwarden.controllers.autoscaler.report import AutoscaleEvaluation
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.domain.autoscaling.parser import read_block
from fleetwarden.domain.autoscaling.tracking.recommendation import Recommendation, recommendation_for
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import ScalingError
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.signals.model import Aggregation

__all__ = [
    "AutoscaleEvaluation",
    "Recommendation",
    "autoscale_fleet",
    "fleet_autoscale_subscription",
    "recommend",
]


COUNT_MAX: Final = 1_000_000_000  # replicas; also the longest streak
SECONDS_MAX: Final = 1e11  # a larger age or time indicates a wrong unit


class _Ticks(Protocol):
    def tick(self, name: str) -> object:
        """Runs one pass of a subscription manually."""


class _Scaling(Protocol):
    @property
    def autoscaling(self) -> Autoscaling:
        """The autoscaling component of a plane."""


def autoscale_fleet(plane: _Ticks) -> AutoscaleEvaluation | None:
    """Run one autoscaler tick manually.

    Return None if another plane leads the autoscaler, or FLEET_AUTOSCALER is off.
    `plane` is a `fleetwarden.app.bootstrap.Plane`.
    """
    found = plane.tick(CADENCE)
    return found if isinstance(found, AutoscaleEvaluation) else None


def fleet_autoscale_subscription(plane: _Scaling) -> Subscription | None:
    """Return the autoscaler's subscription (name, interval and call), or None if FLEET_AUTOSCALER is off."""
    made = plane.autoscaling.subscriptions(lambda: False, lambda _: 0.0)
    return next((subscription for subscription in made if subscription.name == CADENCE), None)


def recommend(
    scaling: Mapping[str, JsonValue],
    *,
    current: int,
    signals: Mapping[str, float],
    aggregation: Mapping[str, str],
    now: float = 0,
    history: Sequence[tuple[float, int]] = (),
    changes: Sequence[tuple[float, int]] = (),
    streak: tuple[str, int] = ("", 0),
) -> Recommendation:
    """Return the replica count that a `scaling:` block recommends.

    - `current`: the replica count set on the substrate.
    - `signals`: usable values by name; an omitted signal is missing.
    - `aggregation`: `fleet_total` or `per_replica`, by name.
    - `now`: seconds since 1970, for schedules.
    - `history`: earlier recommendations as (age in seconds, replicas), for stabilization windows.
    - `changes`: earlier changes as (age in seconds, delta), for the periods of `behavior`.
    - `streak`: the streak that the previous call returned.

    Raises Misconfigured, with the field and reason, for an invalid block or an argument out of range.
    """
    history, changes = (
        _parse_age_count_pairs("history", history, 0),
        _parse_age_count_pairs("changes", changes, -COUNT_MAX),
    )
    for what, given in (("scaling block", scaling), ("signals", signals), ("aggregation", aggregation)):
        _require_mapping(what, given)
    block = read_block(located(dict(scaling), "scaling"), external_scaling=True)
    if isinstance(block, ScalingError):
        field = f"{block.field}: " if block.field else ""
        raise Misconfigured(f"scaling block: {field}{block.reason}")
    if not _count(current):
        raise Misconfigured(f"current: {current!r} is not a replica count", hint=f"0 to {COUNT_MAX:,}")
    if not (_pair(streak) and streak[0] in ("", "up", "down") and _count(streak[1])):
        raise Misconfigured(
            f"streak: {streak!r} is not a value that an earlier call returned", hint='such as ("down", 2)'
        )
    if not (_number(now) and 0 <= now <= SECONDS_MAX):
        raise Misconfigured(f"now: {now!r} is not a valid time", hint="seconds since 1970")
    for name, value in signals.items():
        if not _number(value):
            raise Misconfigured(f"signal {name}: {value!r} is not a number")
    known = {target.signal for target in block.signals}
    kinds = {name: _parse_aggregation(name, text) for name, text in aggregation.items()}
    return recommendation_for(
        block,
        current=int(current),
        signals={name: _float(value) for name, value in signals.items() if name in known},
        aggregation=kinds,
        now=round(float(now) * 1_000_000),
        history=history,
        changes=changes,
        streak=streak,
    )


def _require_mapping(what: str, given: object) -> None:
    if not isinstance(given, Mapping):
        raise Misconfigured(f"{what}: {type(given).__name__} was given, expected a mapping")


def _parse_age_count_pairs(what: str, given: object, least: int) -> list[tuple[float, int]]:
    if not isinstance(given, Iterable):
        raise Misconfigured(f"{what}: {type(given).__name__} was given, expected a list")
    entries = list(given)
    for entry in entries:
        if not (_pair(entry) and _number(entry[0]) and 0 <= entry[0] <= SECONDS_MAX and _count(entry[1], least)):
            raise Misconfigured(f"{what}: {entry!r} is not a valid entry", hint="(age in seconds, a count)")
    return [(float(age), int(count)) for age, count in entries]


def _pair(value: object) -> bool:
    return isinstance(value, Sequence) and not isinstance(value, str) and len(value) == 2


def _number(value: object) -> bool:
    return isinstance(value, Real) and not isinstance(value, bool)


def _count(value: object, least: int = 0) -> bool:
    return isinstance(value, Integral) and _number(value) and least <= int(value) <= COUNT_MAX


def _float(value: float) -> float:
    """Convert to float. An int that overflows becomes infinity, which is not a usable sample."""
    try:
        return float(value)
    except OverflowError:
        return math.inf


def _parse_aggregation(name: str, text: str) -> Aggregation:
    try:
        return Aggregation(text)
    except ValueError:
        raise Misconfigured(
            f"aggregation of {name}: {text!r} is invalid", hint="fleet_total (the default) or per_replica"
        ) from None

"""Replica recommendation for one service, limited by the HPA-style rates of `behavior:`.

This is a tick's evaluation for a single valid block, used by `recommend`, backtests and `explain`.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from fleetwarden.domain.autoscaling.tracking.columns import Seen, Words, compile_blocks
from fleetwarden.domain.autoscaling.tracking.rates import with_rates
from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.autoscaling.tracking.vectorized import evaluate, new_memory
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.signals.model import Aggregation
from fleetwarden.domain.specs.scaling import ScalingBlock

_SIGNS = {"": 0, "up": 1, "down": -1}
_WORDS = {sign: word for word, sign in _SIGNS.items()}


class Recommendation(NamedTuple):
    """A replica recommendation.

    `desired` is the count to propose, or else the current one. `raw` is the count before limits, and `limits` lists
    those applied, in order. `reason` is a documented reason code. `streak` is the direction ("", up, down) and its
    consecutive samples; pass it to the next call.
    """

    desired: int
    raw: int
    reason: str
    limits: tuple[str, ...]
    streak: tuple[str, int]


def recommendation_for(
    block: ScalingBlock,
    *,
    current: int,
    signals: Mapping[str, float],
    aggregation: Mapping[str, Aggregation],
    now: Micros = 0,
    history: Sequence[tuple[float, int]] = (),
    changes: Sequence[tuple[float, int]] = (),
    streak: tuple[str, int] = ("", 0),
) -> Recommendation:
    """Return the recommended replica count for one scaling block.

    A signal that is not in `signals` is missing. `history` has earlier recommendations as (age in seconds, replicas).
    `changes` has earlier changes as (age in seconds, delta), which `behavior` limits. `now` matters to schedules only.
    """
    table = compile_blocks([("", block)])
    memory = new_memory(table)
    memory.streak[0], memory.count[0] = _SIGNS[streak[0]], streak[1]
    earlier = sorted(history, reverse=True)  # oldest first
    memory.put_earlier((now - round(age * 1e6), {0: count}) for age, count in earlier)
    seen = Seen.blank(table)
    seen.current[0] = seen.ready[0] = seen.existing[0] = current
    seen.status[0] = Words.UP
    if block.paused:
        seen.reason[0] = Reason.SKIP_PAUSED
    for pair, name in enumerate(table.pair_signal):
        if (value := signals.get(name)) is not None:
            seen.value[pair], seen.fault[pair] = value, 0
        seen.per_replica[pair] = aggregation.get(name, Aggregation.FLEET_TOTAL) is Aggregation.PER_REPLICA
    verdicts = evaluate(table, seen, memory, now)
    desired, reason = int(verdicts.desired[0]), Reason(int(verdicts.reason[0]))
    desired, reason = with_rates(block, current, desired, reason, changes, int(table.floors(now)[0]))
    raw = int(verdicts.raw[0])
    return Recommendation(
        desired=desired,
        raw=raw,
        reason=reason.code,
        limits=tuple(_limits(block, current, raw, desired, reason, int(table.floors(now)[0]))),
        streak=(_WORDS[int(verdicts.streak[0])], int(verdicts.count[0])),
    )


def _limits(block: ScalingBlock, current: int, raw: int, desired: int, reason: Reason, low: int) -> list[str]:
    """Name the limits that turned `raw` into `desired`."""
    limits = {
        Reason.WINDOW: "window",
        Reason.DEADBAND: "deadband",
        Reason.STABILIZING: "samples",
        Reason.SKIP_COST: "cost",
        Reason.RATE_LIMIT: "rate",
        Reason.BLOCKED_DOWN: "missing_signal",
        Reason.INACTIVE: "activation",
        Reason.SKIP_PAUSED: "paused",
    }
    found = []
    if raw > block.max:
        found.append("max")
    if raw < low:
        found.append("min")
    bounded = min(max(raw, low), block.max)
    if reason in limits:
        found.append(limits[reason])
    elif desired != bounded:
        if block.behavior is not None:
            found.append("rate_or_window")
        elif block.cost is not None and desired == max(current, block.cost.affordable):
            found.append("cost")
        elif abs(desired - current) == (block.up_step if desired > current else block.down_step).of(current):
            found.append("step")
        else:
            found.append("window")
    return found

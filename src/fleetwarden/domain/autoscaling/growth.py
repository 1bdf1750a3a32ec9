"""How long a scaling block needs to grow from its minimum to its maximum under sustained load."""

import math
from functools import lru_cache

from fleetwarden.domain.autoscaling.tracking.rates import limited, next_increase_s
from fleetwarden.domain.specs.scaling import Behavior, ScalingBlock, Select, Step


def growth_time_s(block: ScalingBlock, tick_s: float) -> float | None:
    """Seconds from the first tick that sees the load until `max` is requested, or None if scale-up is disabled."""
    pause_s = max(1, math.ceil(block.cooldown_up_s / tick_s)) * tick_s
    if block.min == block.max:
        return 0.0
    if block.behavior is None:
        samples_s = block.up_samples * tick_s
        steps = _steps(block.min, block.max, block.up_step)
        return max(block.window_s, samples_s - tick_s) + (steps - 1) * max(pause_s, samples_s)
    if block.behavior.up.select is Select.DISABLED:
        return None
    return block.behavior.up.window_s + _rate_limited_growth_s(
        block.min, block.max, block.behavior, pause_s if block.cooldown_up_s else 0.0
    )


@lru_cache(maxsize=256)
def _steps(count: int, high: int, step: Step) -> int:
    steps = 0
    while count < high:
        count, steps = count + step.of(count), steps + 1
    return steps


@lru_cache(maxsize=256)
def _rate_limited_growth_s(count: int, high: int, behavior: Behavior, pause_s: float) -> float:
    """Return the seconds needed to grow from `count` to `high` under the rate limits of `behavior`.

    The autoscaler ticks as soon as a policy's period ends, so only a cooldown depends on its interval.
    """
    longest_s = max(policy.period_s for policy in behavior.up.policies)
    elapsed_s, changes = 0.0, list[tuple[float, int]]()
    while (allowed := limited(behavior, count, high, changes)) < high:
        grew, count = allowed - count, allowed
        changes += [(0.0, grew)] if grew else []
        wait_s = pause_s if grew and pause_s else math.ceil(next_increase_s(behavior, changes) or 1)
        changes = [(age + wait_s, delta) for age, delta in changes if age + wait_s < longest_s]
        elapsed_s += wait_s
    return elapsed_s

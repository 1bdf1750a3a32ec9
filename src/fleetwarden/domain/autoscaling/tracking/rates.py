"""The HPA-style rate limits of `behavior:`.

They follow autoscaling/v2: a percent increase rounds up, and a decrease rounds the remaining count down. The arithmetic
is exact: 10 percent of 100 is 10, where HPA's floating point gives 11.
"""

from collections.abc import Sequence

from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.specs.scaling import Behavior, PolicyType, RatePolicy, Rules, ScalingBlock, Select

Changes = Sequence[tuple[float, int]]  # (age in seconds, delta)


def limited(behavior: Behavior, current: int, desired: int, changes: Changes) -> int:
    """Clamp `desired` to the rate limits. `changes` lists earlier (age in seconds, signed delta) pairs."""
    if desired > current:
        return min(desired, max(current, _furthest_allowed_count(behavior.up, current, changes, up=True)))
    if desired < current:
        return max(desired, min(current, _furthest_allowed_count(behavior.down, current, changes, up=False)))
    return current


def next_increase_s(behavior: Behavior, changes: Changes) -> float | None:
    """Seconds until one of these increases leaves the period of a scale-up policy, or None if none will."""
    waits = (policy.period_s - age for policy in behavior.up.policies for age, delta in changes if delta > 0)
    return min((wait for wait in waits if wait > 0), default=None)


def _furthest_allowed_count(rules: Rules, current: int, changes: Changes, *, up: bool) -> int:
    if rules.select is Select.DISABLED:
        return current
    allowed = [_by_policy(policy, current, changes, up=up) for policy in rules.policies]
    furthest = (rules.select is Select.MAX) == up  # the largest change: the highest count upwards, the lowest downwards
    return max(allowed) if furthest else min(allowed)


def _by_policy(policy: RatePolicy, current: int, changes: Changes, *, up: bool) -> int:
    """Return the count that the policy allows, relative to the count at the start of its period."""
    began = current - sum(delta for age, delta in changes if age < policy.period_s)
    if policy.type is PolicyType.PODS:
        return began + policy.value if up else began - policy.value
    if up:
        return max(1, -(-began * (100 + policy.value) // 100))  # a percentage of 0 must still start a replica
    kept = began * (100 - policy.value)
    return kept // 100 if kept >= 0 else -(-kept // 100)  # towards zero


def with_rates(
    block: ScalingBlock, current: int, desired: int, reason: Reason, changes: Changes, floor: int = 0
) -> tuple[int, Reason]:
    """Apply the rate limits of `behavior`, if the block has any."""
    if block.behavior is None or reason not in (Reason.SCALE_UP, Reason.SCALE_DOWN):
        return desired, reason
    allowed = limited(block.behavior, current, desired, changes)
    allowed = min(
        max(allowed, min(desired, max(block.min, floor))), block.max
    )  # bounds take precedence over rate limits
    return allowed, reason if allowed != current else Reason.RATE_LIMIT

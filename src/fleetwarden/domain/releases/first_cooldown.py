"""The cooldown before a workload's first scale-down, which begins when its first release became ready."""

from fleetwarden.domain.autoscaling.cooldown import CooldownState, CooldownView, cooldown
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.releases.history import History
from fleetwarden.domain.specs.scaling import ScalingBlock


def first_cooldown(
    block: ScalingBlock, history: History, seen: ObservedService, scaled_at: Micros | None, now: Micros
) -> CooldownView:
    """Delay the first scale-down of a workload, which may have loaded for minutes, from the time it became ready."""
    was_scaled = scaled_at is not None and scaled_at >= (seen.created_at or 0)
    if was_scaled or seen.total > block.max:
        return CooldownView(state=CooldownState.OVER)
    return cooldown(min(_first_ready_at(history, seen) or now, now), now, block.first_down_s)


def _first_ready_at(history: History, seen: ObservedService) -> Micros | None:
    """Return when the workload first became ready, or None if that is unknown.

    For a workload that was ready when the plane found it, only the start of its oldest replica is known.
    """
    started = min((each.started_at for each in seen.instances if each.started_at), default=None)
    ready = [each for each in history.releases if each.ready_at and each.ready_at >= (seen.created_at or 0)]
    if not ready:
        return (seen.since or started) if seen.ready else None
    first = ready[-1]
    return first.ready_at if (first.ready_at or 0) > first.at else min(first.at, started or first.at)

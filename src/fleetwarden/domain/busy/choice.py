"""Choose the replicas that a scale-down stops. Pure."""

import math
from itertools import groupby
from typing import Final

from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService

FINISH_S: Final = 300.0  # for a removed replica to finish its work, unless it declares a grace period
CPU_STEP_PERCENT: Final = 5.0  # smaller differences are noise


def is_idle(replica: ObservedInstance) -> bool:
    """Whether the replica has no work in progress.

    A replica without a reading counts as idle only if it has failed or does not run.
    """
    if replica.busy is not None:
        return replica.busy == 0
    awaits_platform = replica.status is InstanceStatus.STARTING and not (replica.pid or replica.starting_since)
    return replica.status is InstanceStatus.DOWN or replica.inactive is not None or awaits_platform


def load_of(replica: ObservedInstance) -> float:
    """Return its work in progress for a comparison, in which an unknown amount is the greatest."""
    return 0 if is_idle(replica) else math.inf if replica.busy is None else replica.busy


def rank_of(replica: ObservedInstance) -> int:
    """Return the replica's rank for removal, lowest first.

    Replicas that are not ready go first, unless the platform has an order of its own.
    """
    return int(replica.status is InstanceStatus.UP) if replica.removal_rank is None else replica.removal_rank


def stop_order(observed: ObservedService) -> list[ObservedInstance]:
    """Return the replicas in the order in which a scale-down takes them: the least busy first, and else the last."""

    def key(replica: ObservedInstance) -> tuple[float, ...]:
        cpu = math.inf if replica.cpu_percent is None else replica.cpu_percent // CPU_STEP_PERCENT
        return rank_of(replica), load_of(replica), cpu

    return sorted(observed.instances, key=key, reverse=True)[::-1]


def stop_places(observed: ObservedService | None) -> dict[str, int]:
    """Return each replica's place in `stop_order`, by its id."""
    return {} if observed is None else {each.id: place for place, each in enumerate(stop_order(observed))}


def removable(observed: ObservedService) -> int:
    """Return how many replicas a scale-down can take without a busy one among them."""
    chooses = not observed.no_choice and all(each.removal_rank is None for each in observed.instances)
    count = max(0, observed.total - len(observed.instances))  # those that the platform has yet to create
    for _, group in groupby(stop_order(observed), rank_of):
        idle = [is_idle(each) for each in group]
        if not all(idle):
            return count + (sum(idle) if chooses else 0)
        count += len(idle)
    return count


def cut_by_scale(observed: ObservedService, count: int) -> list[ObservedInstance]:
    """Return the replicas that are not idle, and that a scale-down to `count` takes or may take."""
    in_order = stop_order(observed)
    taken = in_order[: max(0, len(in_order) - count)]
    if taken and (observed.no_choice or taken[-1].removal_rank is not None):
        taken = [each for each in in_order if rank_of(each) <= rank_of(taken[-1])]
    return [each for each in taken if not is_idle(each)]

"""Choose the replicas that a scale-down stops. Pure."""

import math
from typing import Final

from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService

FINISH_S: Final = 300.0  # for a removed replica to finish its work, unless it declares a grace period
CPU_STEP_PERCENT: Final = 5.0  # smaller differences are noise


def is_idle(replica: ObservedInstance) -> bool:
    """An unknown reading is not idle, unless the replica has failed or does not run."""
    if replica.busy is not None:
        return replica.busy == 0
    awaits_platform = replica.status is InstanceStatus.STARTING and not (replica.pid or replica.starting_since)
    return replica.status is InstanceStatus.DOWN or replica.inactive is not None or awaits_platform


def load_of(replica: ObservedInstance) -> float:
    """Return its work in progress for a comparison, in which an unknown amount is the greatest."""
    return 0 if is_idle(replica) else math.inf if replica.busy is None else replica.busy


def rank_of(replica: ObservedInstance) -> int:
    """Replicas that are not ready go first, unless the platform has an order of its own."""
    return int(replica.status is InstanceStatus.UP) if replica.removal_rank is None else replica.removal_rank


def stop_order(observed: ObservedService) -> list[ObservedInstance]:
    """Return the replicas in the order in which a scale-down takes them: the least busy first, and else the last."""

    def key(replica: ObservedInstance) -> tuple[float, ...]:
        cpu = math.inf if replica.cpu_percent is None else replica.cpu_percent // CPU_STEP_PERCENT
        return rank_of(replica), load_of(replica), cpu

    return sorted(reversed(observed.instances), key=key)


def stop_places(observed: ObservedService | None) -> dict[str, int]:
    """Return each replica's place in `stop_order`, by its id."""
    return {} if observed is None else {each.id: place for place, each in enumerate(stop_order(observed))}

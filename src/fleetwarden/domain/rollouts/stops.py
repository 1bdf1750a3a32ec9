"""Keep a rollout's record of the containers that it stops for a snapshot. Pure.

The record is stored with the fence of each step, and so before that step has any effect. The substrate stops and starts
only the containers in it, so no step starts a container that another action has put in their place.
"""

from msgspec.structs import replace

from fleetwarden.domain.lifecycles import COMPANIONS, CompanionState
from fleetwarden.domain.rollout_state import Rollout, Stage, StoppedContainer, Verb
from fleetwarden.domain.rollouts.jobs import JobState
from fleetwarden.domain.rollouts.snapshots import Data


def as_viewed(rollout: Rollout, data: Data) -> Rollout:
    """Apply what the substrate shows: the containers as they are now, and the end of the wait for the companions."""
    found = {
        key: _updated_container_record(rollout, rollout.containers.get(key), now)
        for key, now in data.containers.items()
    }
    rollout = replace(rollout, containers={**rollout.containers, **found} if rollout.stopped_at else found)
    if rollout.companions is CompanionState.STARTING and data.companion_start is JobState.ENDED:
        return with_companions(rollout, CompanionState.RUNNING)
    return rollout


def _updated_container_record(
    rollout: Rollout, known: StoppedContainer | None, now: StoppedContainer
) -> StoppedContainer:
    """Merge the substrate's current view of a container into the rollout's record of it.

    The record follows the substrate until the container's stop begins. After that, only its gaps are filled.
    """
    is_past_stop = rollout.stage > Stage.STOP
    if known is None:  # if it has appeared since the stop, any run of it is a later one
        return replace(now, run=0) if is_past_stop else now
    ports = now.ports or known.ports  # only a probe shows them
    if (Verb.STOP_DATABASES if now.is_companion else Verb.STOP_ALL) not in rollout.begun_at:
        return replace(now, ports=ports)
    return replace(
        now,
        was_running=known.was_running or now.was_running,
        run=known.run if is_past_stop else now.run,
        restart_policy=known.restart_policy or now.restart_policy,
        addresses=now.addresses or known.addresses,
        ports=ports,
    )


def with_companions(rollout: Rollout, state: CompanionState) -> Rollout:
    """Set the state of the companions. Raises IllegalMove if `lifecycles.COMPANIONS` does not allow that."""
    return replace(rollout, companions=COMPANIONS.reach(rollout.companions, state))


def companions_of(rollout: Rollout) -> dict[str, StoppedContainer]:
    """Return the companions' containers by id."""
    return {key: each for key, each in rollout.containers.items() if each.is_companion}


def companions_may_run(rollout: Rollout, data: Data) -> bool:
    """Whether the companions have to be stopped before a copy or a restore: somebody may have started one again."""
    if not companions_of(rollout):
        return False
    return rollout.companions is not CompanionState.STOPPED or data.companion_active

"""What incidents need to know about a rollout. No other module of incidents reads the fields of `Rollout`."""

from enum import Enum, auto

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts.backup import EXECS
from fleetwarden.domain.rollouts.stalls import stall_report


class RolloutState(Enum):
    """How a rollout is getting on, as far as that changes the advice for a fault."""

    UNOBSTRUCTED = auto()  # also without a rollout
    RESTORE_STALLED = auto()
    STUCK = auto()  # the stopped replicas no longer fit the data, and cannot be replaced
    RETRYING = auto()  # a step has failed for so long that a person is needed
    UNCONFIRMED = auto()  # a person has to accept a risk to the data
    ENDING = auto()  # the rollout has halted or was aborted, so another abort would be refused
    STOPPED = auto()  # the replicas are stopped for a snapshot, and the rollout waits


class RolloutStatus(Record):
    """The state of a rollout. `detail` describes its obstacle, if it has one."""

    state: RolloutState = RolloutState.UNOBSTRUCTED
    detail: str = ""


def status_of(rollout: Rollout) -> RolloutStatus:
    """Return the most serious obstacle of a rollout."""
    rejection = rollout.stalled_by  # of a step that keeps failing
    wait_text = "" if rollout.wait is None else rollout.wait.text
    if rollout.restore_stalled:
        state, detail = RolloutState.RESTORE_STALLED, stall_report(rollout)
    elif rollout.is_stuck_one_way:
        state, detail = RolloutState.STUCK, (wait_text if rejection is None else rejection.reason)
    elif rejection is not None:
        state, detail = RolloutState.RETRYING, rejection.reason
    elif rollout.unconfirmed:
        state, detail = RolloutState.UNCONFIRMED, rollout.unconfirmed[0]
    elif rollout.halt is not None:
        state, detail = RolloutState.ENDING, (wait_text if rollout.stopped else "")
    elif rollout.release and rollout.stopped and rollout.wait is not None:
        state, detail = RolloutState.STOPPED, wait_text
    else:
        return RolloutStatus()
    return RolloutStatus(state=state, detail=detail)


def idle_since(rollout: Rollout) -> Micros | None:
    """If a rollout is paused between two replicas, return when it finished its last replacement. Else return None."""
    is_working = rollout.replacement is not None or rollout.data is DataState.RESTORING
    if rollout.wait is None or is_working:
        return None
    return rollout.replaced_at


def has_made_backup(rollout: Rollout) -> bool:
    """Whether a rollout has run the service's backup."""
    return bool(rollout.evidence.get(EXECS))  # the record of the backup's commands


def has_begun_job(rollout: Rollout) -> bool:
    """Whether the rollout of a release runs a job, or has run one."""
    return rollout.release and (rollout.runs_job or rollout.ran_job)

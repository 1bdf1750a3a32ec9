"""The result of one turn of a rollout, and the small changes that every part of the rolling logic makes. Pure."""

from msgspec.structs import replace

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.lifecycles import DATA, DIRECTION, OLD_COPY, DataState, Direction, OldCopy
from fleetwarden.domain.reasons import Reason, untyped
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Halt, Replacement, Rollout, Step, Verb
from fleetwarden.domain.rollout_waits import Wait, WaitReason, wait_for

NOTES_MAX = 10


class Decision(Record):
    """A rollout's new state, and what it does next. With neither a step nor a wait, the rollout has finished.

    A decision has both while a stalled step is retried: the stall lasts, so that people are notified only once.
    """

    rollout: Rollout
    step: Step | None = None
    wait: Wait | None = None


def step_by(rollout: Rollout, verb: Verb, job: str = "") -> Decision:
    """Return the decision that the rollout takes this step. `job` names the step's job or task, if it has one."""
    return Decision(rollout=rollout, step=Step(verb=verb, job=job))


def wait_by(rollout: Rollout, reason: WaitReason, *detail: str) -> Decision:
    """Return the decision that the rollout waits. `detail` fills the placeholders in the reason's text."""
    return Decision(rollout=rollout, wait=wait_for(reason, *detail))


def timed(rollout: Rollout, reason: WaitReason, now: Micros) -> tuple[Rollout, Micros]:
    """Return the rollout with the start of this wait recorded, and how long the wait has lasted.

    The first call for a reason records `now` as the start. Later calls keep that time.
    """
    since = rollout.waiting_since.get(reason, now)
    return replace(rollout, waiting_since={**rollout.waiting_since, reason: since}), now - since


def halted(rollout: Rollout, code: str, reason: Reason) -> Rollout:
    """Halt the rollout. If it has halted already, the first cause stays."""
    return rollout if rollout.halt is not None else replace(rollout, halt=Halt(code=code, reason=reason))


def noted(rollout: Rollout, *notes: Reason) -> Rollout:
    """Add notes for a person, and keep the latest `NOTES_MAX`. None is added twice, or repeats the reason of a halt."""
    kept = list(rollout.notes)
    for note in notes:
        if note not in kept and (rollout.halt is None or note != rollout.halt.reason):
            kept.append(note)
    return replace(rollout, notes=tuple(kept[-NOTES_MAX:]))


def notes_from(text: str) -> list[Reason]:
    """Return each line of a substrate's text as a note."""
    return [untyped(line) for line in text.splitlines() if line]


def with_data(rollout: Rollout, state: DataState) -> Rollout:
    """Set the rollout's data state. Raises IllegalMove if `lifecycles.DATA` does not allow that transition."""
    return replace(rollout, data=DATA.reach(rollout.data, state))


def replacement_of(rollout: Rollout) -> Replacement:
    """Return the replacement in progress, which the caller knows to exist."""
    assert rollout.replacement is not None
    return rollout.replacement


def with_replacement(rollout: Rollout, **changes: object) -> Rollout:
    """Change fields of the replacement in progress."""
    return replace(rollout, replacement=replace(replacement_of(rollout), **changes))


def without_replacement(rollout: Rollout) -> Rollout:
    """End the replacement in progress, whatever its result."""
    return replace(rollout, replacement=None, waiting_since={})


def reverting(rollout: Rollout) -> Rollout:
    """Turn the replacement in progress back towards the old copy."""
    return with_replacement(rollout, direction=DIRECTION.reach(replacement_of(rollout).direction, Direction.REVERTING))


def with_old_copy(rollout: Rollout, state: OldCopy) -> Rollout:
    """Record the state of the old copy in the replacement in progress: serving, drained or stopped."""
    return with_replacement(rollout, old=OLD_COPY.reach(replacement_of(rollout).old, state))


def with_stop_undone(rollout: Rollout) -> Rollout:
    """Record that the stop of the old copy has had no effect."""
    if not rollout.stopped_old:
        return rollout
    drained = Verb.DRAIN in replacement_of(rollout).done_at
    return with_old_copy(rollout, OldCopy.DRAINED if drained else OldCopy.SERVING)

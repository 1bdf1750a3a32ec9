"""Choose the next step for the one replica that is being replaced. Pure.

    forward, start-first:  create, start, wait until ready, drain the old copy, stop it, commit
    forward, stop-first:   create, drain the old copy, stop it, start, wait until ready, commit
    reverting:             drain the new copy, stop it, put the old copy back

A rollout that halts or is held always takes its replica to one of those ends first, so that one copy is left.
"""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import OldCopy
from fleetwarden.domain.rollout_state import Rollout, Step, Verb
from fleetwarden.domain.rollout_waits import WaitReason, wait_for
from fleetwarden.domain.rollouts.decisions import (
    Decision,
    halted,
    noted,
    replacement_of,
    step_by,
    timed,
    wait_by,
    with_replacement,
    without_replacement,
)
from fleetwarden.domain.rollouts.new_copy import Turn, judged, with_crashes_counted
from fleetwarden.domain.rollouts.retirement import retire
from fleetwarden.domain.rollouts.versions import BACKUP_FAILED, DATA_STAYS, SUPERSEDED, TARGET_CHANGED
from fleetwarden.domain.rollouts.views import Life, Replica, Situation, View, is_in

__all__ = ["next_of_replacement", "old_is_leaving"]

OTHER_TOOL_WAIT: Micros = 10 * SECOND
PULL_PAUSE_S = 15.0
PULL_OVERDUE: Micros = 60 * SECOND


def next_of_replacement(rollout: Rollout, replica: Replica, view: View, situation: Situation) -> Decision:
    """Judge the replica's new copy, choose the direction, and return the next step in that direction."""
    rollout = with_replacement(rollout, protected=False)
    turn = with_crashes_counted(Turn(rollout=rollout, replica=replica, view=view, situation=situation))
    if replica.id in rollout.replaced:  # its commit has begun
        return step_by(turn.rollout, Verb.COMMIT)
    if Verb.RESTORE in replacement_of(rollout).done_at or replica.leftover:
        return step_by(turn.rollout, Verb.RESTORE)
    if _is_recreated(turn):
        reason = f"another tool has recreated {turn.name}"
        return Decision(rollout=without_replacement(halted(turn.rollout, SUPERSEDED, reason)))
    turn = replace(turn, rollout=judged(turn))
    if _was_stopped_with_data(turn) and _keeps_new_copy(turn) and is_in(replica.new, Life.EXITED):
        # `compose up` may be about to remove the copy that it has stopped, so the old copy is kept for a moment.
        rollout, waited = timed(turn.rollout, WaitReason.OTHER_TOOL, situation.now)
        if waited < OTHER_TOOL_WAIT:
            return wait_by(rollout, WaitReason.OTHER_TOOL, turn.name)
        turn = replace(turn, rollout=rollout)
    return _revert(turn) if _reverts(turn) else _go_forward(turn)


def old_is_leaving(rollout: Rollout) -> bool:
    """Whether a step may have taken the old copy of the replica in progress out of service."""
    if rollout.replacement is None:
        return False
    if rollout.replacement.old is OldCopy.DRAINED:  # a hook that fails with this code has refused the drain
        return rollout.halt is None or rollout.halt.code != BACKUP_FAILED
    return rollout.replacement.old is OldCopy.STOPPED


# The direction


def _reverts(turn: Turn) -> bool:
    """Whether the replica goes back to its old copy."""
    if turn.replica.old is None:
        return False
    if not turn.rollout.has_new_copy:
        return True
    if _ends_early(turn):
        return not _keeps_new_copy(turn)
    if not turn.situation.held:
        return False
    return not (_old_has_left(turn) or _new_serves_alone(turn) or replacement_of(turn.rollout).protected)


def _ends_early(turn: Turn) -> bool:
    """Whether a halt ends this replacement. A new copy that already serves in the old one's place is completed."""
    return turn.rollout.halt is not None and not _new_serves_alone(turn)


def _keeps_new_copy(turn: Turn) -> bool:
    """Whether the new copy stays despite a halt, because the old copy may no longer fit the data."""
    if turn.rollout.is_one_way:
        return True
    return turn.has_started and (turn.is_irreversible or _was_stopped_with_data(turn))


def _old_has_left(turn: Turn) -> bool:
    """Whether the old copy is out of service, or on its way out."""
    return old_is_leaving(turn.rollout) or (turn.has_started and not turn.rollout.start_first)


def _new_serves_alone(turn: Turn) -> bool:
    """Whether the new copy is proven ready, and the old copy has left or failed."""
    if not turn.is_ready or turn.situation.others.unproven:
        return False
    old_has_failed = not is_in(turn.replica.old, Life.READY, Life.STARTING) and not _changed_by_hand(turn.rollout)
    return old_has_failed or _old_has_left(turn)


def _changed_by_hand(rollout: Rollout) -> bool:
    return rollout.halt is not None and rollout.halt.code == TARGET_CHANGED


def _was_stopped_with_data(turn: Turn) -> bool:
    """Whether a person has stopped a release that may have migrated, and has not gone back to the old copy."""
    if not (_changed_by_hand(turn.rollout) and turn.rollout.release and turn.allowance_s):
        return False
    if is_in(turn.replica.old, Life.EXITED):
        return True
    return not turn.rollout.start_first and not is_in(turn.replica.new, Life.EXITED)


def _is_recreated(turn: Turn) -> bool:
    """Whether another tool has replaced the new copy: that copy is gone, and one runs although the old one ended."""
    rollout, replica = turn.rollout, turn.replica
    if replica.new is not None or not rollout.has_started_new_copy:
        return False
    old_has_ended = rollout.stopped_old or not rollout.start_first
    return old_has_ended and replica.creates and not is_in(replica.old, Life.EXITED)


# The steps


def _revert(turn: Turn) -> Decision:
    """Retire the new copy, let an old copy that was leaving exit, and then put the old copy back."""
    rollout, old = turn.rollout, turn.replica.old
    may_have_migrated = rollout.jobs or (rollout.release and turn.has_started and turn.allowance_s)
    if may_have_migrated and _ends_early(turn) and not rollout.stopped:
        turn = replace(turn, rollout=noted(rollout, DATA_STAYS))
    if retiring := retire(turn, turn.replica.new, new=True):
        return retiring
    if old is not None and _old_has_left(turn) and not old.returned and (retiring := retire(turn, old, new=False)):
        return retiring
    return step_by(turn.rollout, Verb.RESTORE)


def _go_forward(turn: Turn) -> Decision:
    """Create the new copy, start it, wait until it is ready, and commit it. After a halt, it is not waited for."""
    if turn.replica.new is None and turn.replica.creates:
        return _create(turn)
    if _is_to_start(turn):
        return _start(turn)
    if (turn.awaits_readiness or turn.situation.others.unproven) and not _ends_early(turn):
        return _await_readiness(turn)
    return retire(turn, turn.replica.old, new=False) or _commit(turn)


def _create(turn: Turn) -> Decision:
    """Create the new copy. A one-way rollout cannot give up, so it waits for the policy and for its image."""
    if turn.rollout.is_one_way and turn.situation.forbidden:
        return wait_by(turn.rollout, WaitReason.FORBIDDEN, turn.name)
    if turn.rollout.is_one_way and not turn.view.prepared:
        return _pull_again(turn)
    return step_by(turn.rollout, Verb.CREATE)


def _pull_again(turn: Turn) -> Decision:
    """Pull a missing image at intervals. After a while, that needs a person."""
    rollout, waited = timed(turn.rollout, WaitReason.IMAGE, turn.situation.now)
    is_overdue = waited >= PULL_OVERDUE
    cause = "" if turn.view.failure is None else f" ({turn.view.failure.reason})"
    wait = wait_for(WaitReason.IMAGE_OVERDUE if is_overdue else WaitReason.IMAGE, turn.name, cause)
    has_just_pulled = Verb.PREPARE in replacement_of(rollout).done_at and not turn.elapsed(Verb.PREPARE, PULL_PAUSE_S)
    if turn.view.preparing or has_just_pulled:
        return Decision(rollout=rollout, wait=wait)
    return Decision(rollout=rollout, step=Step(verb=Verb.PREPARE), wait=wait if is_overdue else None)


def _is_to_start(turn: Turn) -> bool:
    """Whether the new copy still needs its start. After a halt, only a one-way rollout tries that, and only once."""
    if turn.has_started:
        return False
    if turn.replica.new is None or not _ends_early(turn):
        return True
    return turn.rollout.is_one_way and not turn.rollout.has_started_new_copy and not turn.situation.forbidden


def _start(turn: Turn) -> Decision:
    if turn.replica.new is not None and turn.replica.new.busy:
        return wait_by(turn.rollout, WaitReason.REPLICA, turn.name, "its start hook")
    if not turn.rollout.start_first and (retiring := retire(turn, turn.replica.old, new=False)):
        return retiring
    return step_by(turn.rollout, Verb.START)


def _await_readiness(turn: Turn) -> Decision:
    new, awaited = turn.replica.new, turn.situation.others.unproven or "it"
    doubt = f" ({new.detail})" if new is not None and new.unreachable else ""
    reason = WaitReason.REPLICA_OVERDUE if turn.is_overdue else WaitReason.REPLICA
    return wait_by(turn.rollout, reason, turn.name, f"{awaited} to become ready{doubt}")


def _commit(turn: Turn) -> Decision:
    """Count the replica as replaced, with the identity of its new copy if that copy is ready."""
    new = turn.replica.new
    identity = new.identity if new is not None and turn.is_ready else ""
    return step_by(replace(turn.rollout, replaced={**turn.rollout.replaced, turn.replica.id: identity}), Verb.COMMIT)

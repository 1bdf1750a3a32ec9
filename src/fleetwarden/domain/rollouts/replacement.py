"""Choose the next step for the one replica that is being replaced. Pure.

    forward, start-first:  create, start, wait until ready, drain the old copy, stop it, commit
    forward, stop-first:   create, drain the old copy, stop it, start, wait until ready, commit
    reverting:             drain the new copy, stop it, put the old copy back

A rollout that halts or is held always takes its replica to one of those ends first, so that one copy is left.
The step that puts the old copy back is `Verb.RESTORE`. It restores no data: `snapshot_steps` does that.
"""

from msgspec.structs import replace

from fleetwarden.domain.failures import Halted, Note
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import OldCopy
from fleetwarden.domain.releases.versions import BACKUP_FAILED, SUPERSEDED, TARGET_CHANGED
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
from fleetwarden.domain.rollouts.report import notes_on
from fleetwarden.domain.rollouts.retirement import retire
from fleetwarden.domain.rollouts.views import Life, Replica, Situation, View, is_in

OTHER_TOOL_WAIT: Micros = 10 * SECOND
PULL_PAUSE_S = 15.0
PULL_OVERDUE: Micros = 60 * SECOND


def next_of_replacement(rollout: Rollout, replica: Replica, view: View, situation: Situation) -> Decision:
    """Judge the replica's new copy, choose the direction, and return the next step in that direction."""
    rollout = with_replacement(rollout, protected=False)  # `judged` sets it again while the start allowance lasts
    turn = with_crashes_counted(Turn(rollout=rollout, replica=replica, view=view, situation=situation))
    if replica.id in rollout.replaced:  # its commit has begun
        return step_by(turn.rollout, Verb.COMMIT)
    is_putting_old_copy_back = Verb.RESTORE in replacement_of(rollout).done_at
    if is_putting_old_copy_back or replica.leftover:  # the same step resolves the two copies of an earlier action
        return step_by(turn.rollout, Verb.RESTORE)
    if _is_recreated(turn):
        reason = Halted.REPLICA_RECREATED.of(replica=turn.name)
        return Decision(rollout=without_replacement(halted(turn.rollout, SUPERSEDED, reason)))
    turn = replace(turn, rollout=with_replacement(judged(turn), responds=turn.responds))
    if _person_stopped_migrating_release(turn) and _keeps_new_copy(turn) and is_in(replica.new, Life.EXITED):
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
    if rollout.replacement.old is OldCopy.DRAINED:
        # A pre-stop hook that refuses the drain halts the rollout with this code, and the old copy goes on serving.
        hook_has_refused = rollout.halt is not None and rollout.halt.code == BACKUP_FAILED
        return not hook_has_refused
    return rollout.replacement.old is OldCopy.STOPPED


# The direction


def _reverts(turn: Turn) -> bool:
    """Whether the replica goes back to its old copy: the revert has begun, or the rollout is halted or held."""
    if turn.replica.old is None:
        return False
    is_reverting_already = not turn.rollout.has_new_copy
    if is_reverting_already:
        return True
    if _ends_early(turn):
        return not _keeps_new_copy(turn)
    if not turn.situation.held:
        return False
    # A hold, such as a freeze, reverts only a replacement that can be given up without harm.
    may_be_migrating = replacement_of(turn.rollout).protected
    return not (_old_has_left(turn) or _new_serves_alone(turn) or may_be_migrating)


def _ends_early(turn: Turn) -> bool:
    """Whether a halt cuts this replacement short. It does not if the new copy already serves in the old one's place."""
    return turn.rollout.halt is not None and not _new_serves_alone(turn)


def _keeps_new_copy(turn: Turn) -> bool:
    """Whether the new copy stays despite a halt, because the old copy may no longer fit the data."""
    if turn.rollout.is_one_way:
        return True
    return turn.has_started and (turn.is_irreversible or _person_stopped_migrating_release(turn))


def _old_has_left(turn: Turn) -> bool:
    """Whether the old copy is out of service, or on its way out."""
    return old_is_leaving(turn.rollout) or (turn.has_started and not turn.rollout.start_first)


def _new_serves_alone(turn: Turn) -> bool:
    """Whether the new copy is proven ready, and the old copy has left or failed."""
    if not turn.is_ready or turn.situation.application.unproven:
        return False
    old_has_failed = not is_in(turn.replica.old, Life.READY, Life.STARTING) and not _changed_by_hand(turn.rollout)
    return old_has_failed or _old_has_left(turn)


def _changed_by_hand(rollout: Rollout) -> bool:
    """Whether the rollout has halted because a person or another tool has stopped or removed a replica."""
    return rollout.halt is not None and rollout.halt.code == TARGET_CHANGED


def _person_stopped_migrating_release(turn: Turn) -> bool:
    """Whether a person or their tool has stopped a release that may have migrated data, without going back.

    Going back means running the old copy again. The rollout's own stop for a snapshot is not meant here.
    """
    if not (_changed_by_hand(turn.rollout) and turn.rollout.release and turn.has_data):
        return False
    if is_in(turn.replica.old, Life.EXITED):
        return True
    # The old copy has not exited. In stop-first order, that counts as going back only if the new copy has exited.
    return not turn.rollout.start_first and not is_in(turn.replica.new, Life.EXITED)


def _is_recreated(turn: Turn) -> bool:
    """Whether another tool has recreated the replica during its replacement.

    The started new copy is then gone. In the place of the old copy, which had ended, there is one that has not exited.
    """
    rollout, replica = turn.rollout, turn.replica
    if replica.new is not None or not rollout.has_started_new_copy:
        return False
    old_has_ended = rollout.stopped_old or not rollout.start_first
    # Without `creates`, the replica restarts in place, and so has no separate new copy that could be gone.
    return old_has_ended and replica.creates and not is_in(replica.old, Life.EXITED)


# The steps


def _revert(turn: Turn) -> Decision:
    """Retire the new copy, let an old copy that was leaving exit, and then put the old copy back."""
    rollout, old = turn.rollout, turn.replica.old
    may_have_migrated = rollout.jobs or (rollout.release and turn.has_started and turn.has_data)
    if may_have_migrated and _ends_early(turn) and not rollout.stopped:  # no snapshot will undo the migration
        turn = replace(turn, rollout=noted(rollout, *(notes_on(rollout.gaps) or [Note.DATA_STAYS.of()])))
    if retiring := retire(turn, turn.replica.new, new=True):
        return retiring
    # An old copy that the platform has started again since its stop is back in service, and stays so.
    old_has_to_exit = old is not None and _old_has_left(turn) and not old.returned
    if old_has_to_exit and (retiring := retire(turn, old, new=False)):
        return retiring
    return step_by(turn.rollout, Verb.RESTORE)


def _go_forward(turn: Turn) -> Decision:
    """Return the next step towards the new copy: create it, start it, await it, retire the old copy, and commit.

    If a halt cuts the replacement short, the new copy is committed without waiting for it to become ready.
    """
    if turn.replica.new is None and turn.replica.creates:
        return _create(turn)
    if _is_to_start(turn):
        return _start(turn)
    if (turn.awaits_readiness or turn.situation.application.unproven) and not _ends_early(turn):
        return _await_readiness(turn)
    return retire(turn, turn.replica.old, new=False) or _commit(turn)


def _create(turn: Turn) -> Decision:
    """Create the new copy. A one-way rollout cannot give up, so it waits if it is forbidden or lacks its image."""
    if turn.rollout.is_one_way and turn.situation.forbidden:
        return wait_by(turn.rollout, WaitReason.FORBIDDEN, turn.name)
    if turn.rollout.is_one_way and not turn.view.prepared:
        return _pull_again(turn)
    return step_by(turn.rollout, Verb.CREATE)


def _pull_again(turn: Turn) -> Decision:
    """Pull a missing image every `PULL_PAUSE_S`. After `PULL_OVERDUE`, the pulls go on, but the rollout is stalled."""
    rollout, waited = timed(turn.rollout, WaitReason.IMAGE, turn.situation.now)
    is_overdue = waited >= PULL_OVERDUE
    error = None if turn.view.failure is None else turn.view.failure.reason.args.get("error")
    cause = f" ({error})" if error else ""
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
    """Start the new copy, unless its start hook is running. In stop-first order, retire the old copy first."""
    if turn.replica.new is not None and turn.replica.new.busy:
        return wait_by(turn.rollout, WaitReason.REPLICA, turn.name, "its start hook")
    if not turn.rollout.start_first and (retiring := retire(turn, turn.replica.old, new=False)):
        return retiring
    return step_by(turn.rollout, Verb.START)


def _await_readiness(turn: Turn) -> Decision:
    """Wait for the new copy to become ready, or for the other member whose health check stands in for it."""
    new = turn.replica.new
    awaited = turn.situation.application.unproven or "it"
    doubt = f" ({new.detail})" if new is not None and (new.unreachable or new.awaits_port) else ""
    reason = WaitReason.REPLICA_OVERDUE if turn.is_overdue else WaitReason.REPLICA
    return wait_by(turn.rollout, reason, turn.name, f"{awaited} to become ready{doubt}")


def _commit(turn: Turn) -> Decision:
    """Decide on the COMMIT step, and record the replica as replaced: with its new copy's identity if that is ready."""
    new = turn.replica.new
    identity = new.identity if new is not None and turn.is_ready else ""
    return step_by(replace(turn.rollout, replaced={**turn.rollout.replaced, turn.replica.id: identity}), Verb.COMMIT)

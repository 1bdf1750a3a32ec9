"""Keep a rollout's data state up to date. Pure. `lifecycles.DATA` lists the states and their transitions.

The state decides what a halt does with the replicas that are stopped for a snapshot:

    UNCHANGED, COPIED, RESUMED    start them again
    CHANGED                       restore the snapshot, and then start them again
    IN_USE                        replace them too, since the old revision no longer fits the data

A rollback starts at IN_USE, where a halt starts its replicas again. From its restore on, it replaces them in any case.
The members of an application share their data, so each stopped member follows the application's state.
"""

from msgspec.structs import replace

from fleetwarden.domain.availability.outages import OUTAGE_MIN
from fleetwarden.domain.failures import Note
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.rollout_state import Rollout, Task, Verb
from fleetwarden.domain.rollouts.decisions import noted, with_data
from fleetwarden.domain.rollouts.snapshots import Data
from fleetwarden.domain.rollouts.views import Copy, Situation, View

UNWATCHED: Micros = 30 * SECOND  # a gap between two views of a rollout that is this long shows an outage of the plane
# The states that a deploy's data advances through, in order.
_OF_DEPLOY = (DataState.UNCHANGED, DataState.COPIED, DataState.CHANGED, DataState.RESUMED, DataState.IN_USE)
_WITHOUT_WRITES = (DataState.UNCHANGED, DataState.COPIED, DataState.CHANGED)


def as_viewed(rollout: Rollout, view: View, situation: Situation) -> Rollout:
    """Apply what has happened to the data since the last turn: writes by replicas, and its application's progress."""
    if view.protection is not None and rollout.stopped_at:  # its copier and its jobs may have shown further places
        rollout = replace(rollout, protection=view.protection)
    if view.data is None or not rollout.stopped or not rollout.release:
        return rollout
    rollout = _after_start_by_hand(rollout, view.data)
    rollout = _after_unproven_run(rollout, view, situation.now)
    return after_progress(_at_least(rollout, situation.application.data))


def after_progress(rollout: Rollout) -> Rollout:
    """Advance the data state by what the rollout itself has done: its snapshot, its jobs and its replacements."""
    if not rollout.release:
        # A rollback restores before it replaces. If it replaces without a restore, another member has done the restore.
        restored_by_other = bool(rollout.stopped) and rollout.replacing and rollout.data is DataState.IN_USE
        keeps_data = Task.COPY in rollout.tasks
        return with_data(rollout, DataState.RESTORED) if restored_by_other and not keeps_data else rollout
    # Resumed data is not restored, so whatever a new copy writes to it stays.
    replaces_on_resumed_data = rollout.data is DataState.RESUMED and rollout.has_new_copy
    if rollout.replaced or replaces_on_resumed_data:
        return _at_least(rollout, DataState.IN_USE)
    if rollout.jobs or rollout.replacing:
        is_reachable = rollout.protection is not None and rollout.protection.has_outside_writers
        may_have_other_writes = is_reachable and bool(rollout.stopped) and rollout.has_run_release
        return _at_least(rollout, DataState.RESUMED if may_have_other_writes else DataState.CHANGED)
    if Task.COPY in rollout.tasks:
        return _at_least(rollout, DataState.COPIED)
    return rollout


def after_abort(rollout: Rollout) -> Rollout:
    """Mark the data as IN_USE if a person aborts a release with a snapshot while a new copy runs.

    Nobody has judged that copy, so it may have served. Restoring the snapshot would lose its writes.
    """
    new_copy_runs = rollout.has_new_copy and rollout.has_started_new_copy
    if rollout.release and rollout.stopped and new_copy_runs:
        return _at_least(rollout, DataState.IN_USE)
    return rollout


def _at_least(rollout: Rollout, state: DataState) -> Rollout:
    """Advance the data of a deploy to this state, unless the data is further or its restore has begun."""
    if rollout.data in _OF_DEPLOY and _OF_DEPLOY.index(rollout.data) < _OF_DEPLOY.index(state):
        return with_data(rollout, state)
    return rollout


def _after_start_by_hand(rollout: Rollout, data: Data) -> Rollout:
    """Mark the data as RESUMED if somebody has started an old replica since the snapshot, which lacks its writes."""
    replica, has_own_data = data.started, bool(data.runs)
    is_past_copy = Task.COPY in rollout.tasks or not has_own_data
    started_by_rollout = Verb.START_ALL in rollout.begun_at
    started_by_hand = bool(replica) and is_past_copy and not started_by_rollout
    if rollout.data not in _WITHOUT_WRITES or not started_by_hand:
        return rollout
    note = Note.STARTED_AFTER_COPY.of(replica=replica)
    return noted(with_data(rollout, DataState.RESUMED), note)


def _after_unproven_run(rollout: Rollout, view: View, now: Micros) -> Rollout:
    """Advance the data state if a new copy may have served without being seen ready, so that no halt loses its writes.

    Otherwise record the time of this view, from which a later turn can tell how long no plane has watched the copy.
    """
    is_reverting = rollout.replacement is not None and not rollout.has_new_copy
    if rollout.data not in _WITHOUT_WRITES or is_reverting:
        return rollout
    unwatched = now - (rollout.watched_at or now)
    if any(each.new is not None and _may_have_served(each.new, view, unwatched) for each in view.replicas):
        return with_data(rollout, DataState.IN_USE if rollout.has_new_copy else DataState.RESUMED)
    if rollout.watched_at and unwatched < UNWATCHED // 3:  # spares a write to the store in most turns
        return rollout
    return replace(rollout, watched_at=now)


def _may_have_served(copy: Copy, view: View, unwatched: Micros) -> bool:
    """Whether a new copy that was never seen ready has had the time to take requests.

    `unwatched` is the time since the rollout last viewed its replicas.
    """
    if copy.listened:
        return True
    if copy.unreachable and copy.ran_s > view.stable_s:
        return True  # it runs, and no health check can tell whether it serves
    if not copy.unreachable and copy.ran_s > max(view.ready_within_s, OUTAGE_MIN / SECOND):
        return True  # only its health check may be broken
    # While no plane was watching, the copy may have become ready and then failed.
    may_have_been_ready = copy.crashes > 0 or (not copy.never_ready and copy.ran_s > view.stable_s)
    return may_have_been_ready and unwatched > UNWATCHED

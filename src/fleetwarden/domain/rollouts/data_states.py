"""Keep a rollout's data state up to date. Pure. `lifecycles.DATA` lists the states and their transitions.

The state decides what a halt does with the replicas that are stopped for a snapshot:

    UNCHANGED, COPIED, RESUMED    start them again
    CHANGED                       restore the snapshot, and then start them again
    IN_USE                        replace them too, since the old revision no longer fits the data

A rollback starts at IN_USE, where a halt starts its replicas again. From its restore on, it replaces them in any case.
The members of an application share their data, so each stopped member follows the others' state.
"""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.domain.availability.outages import OUTAGE_MIN
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.rollout_state import Rollout, Task, Verb
from fleetwarden.domain.rollouts.decisions import noted, with_data
from fleetwarden.domain.rollouts.snapshots import Data
from fleetwarden.domain.rollouts.views import Copy, Situation, View

__all__ = ["after_abort", "after_progress", "as_viewed"]

UNWATCHED: Micros = 30 * SECOND  # a gap between two views of a rollout that is this long shows an outage of the plane
_OF_DEPLOY = (DataState.UNCHANGED, DataState.COPIED, DataState.CHANGED, DataState.RESUMED, DataState.IN_USE)
_WITHOUT_WRITES = (DataState.UNCHANGED, DataState.COPIED, DataState.CHANGED)


def as_viewed(rollout: Rollout, view: View, situation: Situation) -> Rollout:
    """Apply what has happened to the data since the last turn: writes by replicas, and the other members' progress."""
    if view.data is not None and view.data.uncovered and rollout.stopped_at:
        rollout = replace(rollout, uncovered=True)
    if view.data is None or not rollout.stopped:
        return rollout
    if not rollout.release:
        return _following_restore(rollout, situation.others.data)
    rollout = _after_start_by_hand(rollout, view.data)
    rollout = _after_unproven_run(rollout, view, situation.now)
    return after_progress(_at_least(rollout, situation.others.data))


def after_progress(rollout: Rollout) -> Rollout:
    """Apply what the rollout itself has done to the data: its copy, its jobs and its replacements."""
    if not rollout.release:
        has_no_restore = rollout.data in (DataState.IN_USE, DataState.AWAITING_RESTORE)
        is_back = bool(rollout.stopped) and rollout.replacing and has_no_restore  # another member has the data
        return with_data(rollout, DataState.RESTORED) if is_back else rollout
    if rollout.replaced or (rollout.data is DataState.RESUMED and rollout.has_new_copy):
        return _at_least(rollout, DataState.IN_USE)
    if rollout.jobs or rollout.replacing:
        return _at_least(rollout, DataState.CHANGED)
    if Task.COPY in rollout.tasks:
        return _at_least(rollout, DataState.COPIED)
    return rollout


def after_abort(rollout: Rollout) -> Rollout:
    """Keep the writes of a new copy that runs when a person aborts: nobody has judged that copy."""
    runs = rollout.has_new_copy and rollout.has_started_new_copy
    return _at_least(rollout, DataState.IN_USE) if rollout.release and rollout.stopped and runs else rollout


def _at_least(rollout: Rollout, state: DataState) -> Rollout:
    """Advance the data of a deploy to this state, unless the data is further or its restore has begun."""
    if rollout.data in _OF_DEPLOY and _OF_DEPLOY.index(rollout.data) < _OF_DEPLOY.index(state):
        return with_data(rollout, state)
    return rollout


def _following_restore(rollout: Rollout, others: DataState) -> Rollout:
    """Commit a rollback to going back for as long as another member's restore has changed their data."""
    if rollout.data not in (DataState.IN_USE, DataState.AWAITING_RESTORE):
        return rollout
    return with_data(rollout, DataState.AWAITING_RESTORE if others is DataState.RESTORING else DataState.IN_USE)


def _after_start_by_hand(rollout: Rollout, data: Data) -> Rollout:
    """Keep the writes of an old replica that somebody has started after the copy."""
    is_copied = Task.COPY in rollout.tasks or not data.runs
    started_by_rollout = Verb.START_ALL in rollout.begun_at
    if rollout.data not in _WITHOUT_WRITES or not (data.started and is_copied) or started_by_rollout:
        return rollout
    note = f"{data.started} was started after the copy, so its data is not restored unasked"
    return noted(with_data(rollout, DataState.RESUMED), note)


def _after_unproven_run(rollout: Rollout, view: View, now: Micros) -> Rollout:
    """Keep the writes of a new copy that may have served, although it was never seen ready."""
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
    """Whether a copy that was never seen ready has had the time to take requests."""
    if copy.unreachable and copy.ran_s > view.stable_s:
        return True
    if not copy.unreachable and copy.ran_s > max(view.ready_within_s, OUTAGE_MIN / SECOND):
        return True  # only its health check may be broken
    has_ended = copy.crashes > 0 or (not copy.never_ready and copy.ran_s > view.stable_s)
    return has_ended and unwatched > UNWATCHED

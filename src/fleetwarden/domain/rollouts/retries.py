"""Decide which steps of a rollout are tried again when the engine rejects them, and when. Pure.

A rejection says nothing about the release. The less safe it is to give a step up, the longer it is retried.
"""

import math

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, Outcome
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.releases.versions import SNAPSHOT_FAILED
from fleetwarden.domain.rollout_state import Rejection, Rollout, Step, Verb
from fleetwarden.domain.rollout_waits import WaitReason, wait_for
from fleetwarden.domain.rollouts.decisions import Decision

PAUSES_S = (1, 2, 4)  # short, since its replicas may be stopped meanwhile
STALLED_PAUSE_S = 15
BRIEFLY, A_MINUTE, TEN_MINUTES = 3, 7, 43  # numbers of retries, named for how long they take with those pauses
_REJECTED = ("engine_error", "denied", SNAPSHOT_FAILED)
_STARTS = (Verb.PREPARE, Verb.CREATE, Verb.START, Verb.RESTORE)
_JOB_CLEANUPS = (Verb.END_JOB, Verb.RESET_JOBS)
# Without one of these, the service stays down, or has a container that Compose would start on the wrong data.
_COMPLETIONS = (Verb.COMMIT, Verb.RESTORE, Verb.START_DATABASES, Verb.START_ALL, *_JOB_CLEANUPS)


def rejection_to_retry(rollout: Rollout, step: Step, outcome: Outcome, now: Micros) -> Rejection | None:
    """Return the rejection to store if the step is to be retried, or None if it has succeeded or failed for good."""
    previous = rollout.rejection
    earlier_failures = previous.count if previous is not None and previous.step == step else 0
    if outcome.ok or earlier_failures >= _retries(rollout, step, outcome.code):
        return None
    return Rejection(step=step, count=earlier_failures + 1, at=now, reason=outcome.detail[:300])


def _retries(rollout: Rollout, step: Step, code: str) -> float:
    """Return how many times a step that has failed with this code is retried. The more depends on it, the more often.

    The task that restores a snapshot is not covered here: `snapshot_steps` repeats it.
    """
    if _is_the_only_way(rollout, step, code):
        return math.inf
    if code not in _REJECTED:
        return BRIEFLY if step.verb in (Verb.COMMIT, *_JOB_CLEANUPS) else 0
    data_is_at_stake = rollout.stopped or step.verb in _JOB_CLEANUPS
    if code == "denied" and not data_is_at_stake:
        return 0  # a proxy in front of the engine has denied the call, and its rules rarely change
    if _is_made_up_later(rollout, step):
        return BRIEFLY
    goes_on = rollout.halt is None and rollout.data is not DataState.RESTORING
    retires_new_copy = step.new and not rollout.stopped
    rolls_data_back = goes_on and bool(rollout.stopped) and not rollout.release
    if step.verb in _COMPLETIONS or retires_new_copy or rolls_data_back:
        return TEN_MINUTES
    # A halt would leave replicas of a failed release, or old replicas on migrated data.
    halt_leaves_unfit_replicas = rollout.kind == Kind.ROLLBACK or bool(rollout.jobs)
    return A_MINUTE if goes_on and halt_leaves_unfit_replicas else 0


def _is_the_only_way(rollout: Rollout, step: Step, code: str) -> bool:
    """Whether the step must be retried without end, because a stopped replica cannot serve again without it.

    That is so for the steps that bring up a new copy in a one-way rollout, whose old copies no longer fit the data.
    """
    if not rollout.is_one_way or step.verb not in _STARTS:
        return False
    if rollout.halt is not None:
        return step.verb is not Verb.START  # a repair can start a new copy, but cannot create it
    return code in (*_REJECTED, "no_response")


def _is_made_up_later(rollout: Rollout, step: Step) -> bool:
    """Whether a later step, once the replicas serve again, removes what this step leaves behind if it fails."""
    if step.verb is Verb.END_JOB:
        return step.job not in rollout.untidy  # otherwise this is already the second and last try
    puts_stopped_copy_back = step.verb is Verb.RESTORE and bool(rollout.stopped)
    return step.verb is Verb.TIDY or puts_stopped_copy_back


def paced(decision: Decision, now: Micros) -> Decision:
    """Turn a decision that repeats a rejected step into a wait, until the pause before that retry is over.

    After a few retries, the rollout counts as stalled until the step works. It is still retried meanwhile.
    """
    rollout, rejection = decision.rollout, decision.rollout.rejection
    if rejection is None:
        return decision
    if decision.step != rejection.step:
        # If the rollout now stalls for another reason, forget the rejection, or it would be reported as the cause.
        stalls_otherwise = decision.wait is not None and decision.wait.way_out is not None
        return replace(decision, rollout=replace(rollout, rejection=None)) if stalls_otherwise else decision
    is_stalled = rejection.count > BRIEFLY
    wait = wait_for(WaitReason.STEP_STALLED if is_stalled else WaitReason.STEP_RETRY, rejection.reason)
    pause_s = STALLED_PAUSE_S if is_stalled else PAUSES_S[rejection.count - 1]
    if now < rejection.at + pause_s * SECOND:
        return Decision(rollout=rollout, wait=wait)
    return replace(decision, wait=wait if is_stalled else None)

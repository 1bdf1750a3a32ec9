"""Which steps of a rollout are tried again when the engine rejects them, and when. Pure.

A rejection says nothing about the release. The less safe it is to give a step up, the longer it is retried.
"""

from __future__ import annotations

import math

from msgspec.structs import replace

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.rollout_state import Rejection, Rollout, Step, Verb
from fleetwarden.domain.rollouts.versions import SNAPSHOT_FAILED

__all__ = ["paced", "rejection_to_retry"]

PAUSES_S = (1, 2, 4)  # short, since its replicas may be stopped meanwhile
STALLED_PAUSE_S = 15
BRIEFLY, A_MINUTE, TEN_MINUTES = 3, 7, 43  # in retries
_REJECTED = ("engine_error", "denied", SNAPSHOT_FAILED)
_STARTS = (Verb.PREPARE, Verb.CREATE, Verb.START, Verb.RESTORE)
_JOB_CLEANUPS = (Verb.END_JOB, Verb.RESET_JOBS)
# Without one of these, the service stays down, or has a container that Compose would start on the wrong data.
_COMPLETIONS = (Verb.COMMIT, Verb.RESTORE, Verb.START_ALL, *_JOB_CLEANUPS)


def rejection_to_retry(rollout: Rollout, step: Step, outcome: Outcome, now: Micros) -> Rejection | None:
    """None if the step has succeeded, or its failure is final."""
    before = rollout.rejection.count if rollout.rejection is not None and rollout.rejection.step == step else 0
    if outcome.ok or before >= _retries(rollout, step, outcome.code):
        return None
    return Rejection(step=step, count=before + 1, at=now, reason=outcome.detail[:300])


def _retries(rollout: Rollout, step: Step, code: str) -> float:
    """The restore of a snapshot has retries of its own."""
    goes_on, verb = rollout.halt is None and not rollout.restoring, step.verb
    lasts = (goes_on and code in (*_REJECTED, "no_response")) or (rollout.halt is not None and verb is not Verb.START)
    if rollout.one_way and verb in _STARTS and lasts:
        return math.inf  # its old replicas no longer fit its data. A repair can start a new one, but not create it
    if code not in _REJECTED:
        return BRIEFLY if verb in (Verb.COMMIT, *_JOB_CLEANUPS) else 0
    if code == "denied" and not (rollout.stopped or verb in _JOB_CLEANUPS):
        return 0  # a proxy's rules rarely change, so only data is worth the wait
    if _is_made_up_later(rollout, step):
        return BRIEFLY
    reverts, restores = step.new and not rollout.stopped, goes_on and rollout.stopped and not rollout.release
    if verb in _COMPLETIONS or reverts or restores:
        return TEN_MINUTES
    return A_MINUTE if goes_on and rollout.persists else 0


def _is_made_up_later(rollout: Rollout, step: Step) -> bool:
    """Whether a later step removes what this one leaves, once the replicas serve again."""
    if step.verb is Verb.END_JOB:
        return step.job not in rollout.untidy
    return step.verb is Verb.TIDY or (step.verb is Verb.RESTORE and bool(rollout.stopped))


def paced(rollout: Rollout, step: Step | None, now: Micros) -> tuple[Rollout, Step | None]:
    """Delay a retry. A rollout stays stalled through its retries, so that people are notified once."""
    if (rejection := rollout.rejection) is None or step != rejection.step:
        return replace(rollout, rejection=None) if rollout.needs_person else rollout, step  # another cause
    stalled = rejection.count > BRIEFLY
    rollout = replace(rollout, needs_person=stalled)
    if now >= rejection.at + SECOND * (STALLED_PAUSE_S if stalled else PAUSES_S[rejection.count - 1]):
        return rollout, step
    return replace(rollout, waiting=f"a step has failed, and is retried: {rejection.reason}"), None

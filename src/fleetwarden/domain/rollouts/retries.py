"""Which failed steps of a rollout are tried again, and when. Pure.

Any other failure halts it. A halt starts its old replicas, so once these no longer fit its data there is no limit.
"""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.rollout_state import Rejection, Rollout, Step, Verb
from fleetwarden.domain.rollouts.versions import SNAPSHOT_FAILED

__all__ = ["paced", "rejection_to_retry"]

PAUSES_S = (1, 2, 4)  # short, since its replicas may be stopped meanwhile
STALLED_PAUSE_S = 15
_CLEANUPS = (Verb.COMMIT, Verb.END_JOB, Verb.RESET_JOBS)  # Compose would start the containers that they leave
_STARTS = (Verb.CREATE, Verb.START, Verb.RESTORE)


def rejection_to_retry(rollout: Rollout, step: Step, outcome: Outcome, now: Micros) -> Rejection | None:
    """None if the step has succeeded, or its failure is final. The restore of a snapshot has retries of its own."""
    before = rollout.rejection.count if rollout.rejection is not None and rollout.rejection.step == step else 0
    code = outcome.code if rollout.halt is None and not rollout.restoring else ""
    always = rollout.one_way and step.verb in _STARTS and code in ("engine_error", "denied", "no_response")
    briefly = step.verb in _CLEANUPS or (rollout.persists and code in ("engine_error", SNAPSHOT_FAILED))
    if outcome.ok or not (always or (briefly and before < len(PAUSES_S))):
        return None
    return Rejection(step=step, count=before + 1, at=now, reason=outcome.detail[:300])


def paced(rollout: Rollout, step: Step | None, now: Micros) -> tuple[Rollout, Step | None]:
    """Delay a retry. A rollout stays stalled through its retries, so that people are notified once."""
    if (rejection := rollout.rejection) is None or step != rejection.step:
        return rollout, step
    stalled = rejection.count > len(PAUSES_S)
    rollout = replace(rollout, needs_person=stalled)
    if now >= rejection.at + SECOND * (STALLED_PAUSE_S if stalled else PAUSES_S[rejection.count - 1]):
        return rollout, step
    what = "the start of a replica has failed, and is retried" if stalled else "retrying after an error"
    return replace(rollout, waiting=f"{what}: {rejection.reason}"), None

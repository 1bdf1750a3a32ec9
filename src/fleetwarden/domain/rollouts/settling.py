"""Record a rollout's step: what may have happened once it is fenced, and what has happened once it is settled. Pure."""

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.failures import Halted, Note
from fleetwarden.domain.identifiers import JsonValue, Micros, show_replica
from fleetwarden.domain.lifecycles import CompanionState, DataState, OldCopy
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.rollout_state import SNAPSHOT_VERBS, Rollout, Step, Verb
from fleetwarden.domain.rollouts.decisions import (
    halted,
    noted,
    notes_from,
    replacement_of,
    reverting,
    with_old_copy,
    with_replacement,
    with_stop_undone,
    without_replacement,
)
from fleetwarden.domain.rollouts.retries import rejection_to_retry
from fleetwarden.domain.rollouts.stops import with_companions

UNANSWERED_MAX = 3


def fenced(rollout: Rollout, step: Step, now: Micros) -> Rollout:
    """Record a step that is about to begin. Its effect is assumed, since the plane may die before it learns more."""
    rollout = replace(rollout, step=step, steps=rollout.steps + 1)
    if step.verb is Verb.EXAMINE:
        return replace(rollout, examinations=rollout.examinations + 1)
    if step.replica or step.verb in (Verb.BACK_UP, Verb.STAND_BY, Verb.START):  # these count even if never settled
        return _begun_at(rollout, step.verb, now)
    if step.verb is Verb.STOP_DATABASES:
        return with_companions(rollout, CompanionState.STOPPED)
    if step.verb is Verb.START_DATABASES:
        return with_companions(rollout, CompanionState.STARTING)
    if step.verb is Verb.RESTORE:  # the old copy is put back, so the times of the earlier steps no longer apply
        return with_replacement(reverting(rollout), done_at={step.name: now})
    if step.new:  # only a revert drains or stops the new copy
        return reverting(rollout)
    if step.verb is Verb.STOP:
        return with_old_copy(rollout, OldCopy.STOPPED)
    if step.verb is Verb.DRAIN and not rollout.stopped_old:
        return with_old_copy(rollout, OldCopy.DRAINED)
    return rollout


def settled(rollout: Rollout, outcome: Outcome | None, now: Micros) -> Rollout:
    """Record the outcome of the step in flight. An outcome of None means that its call did not begin.

    An unknown outcome is only counted, since the next view shows whether the step took effect. The `UNANSWERED_MAX`th
    in a row counts as a failure. A failed step is retried if `retries` allows that.
    """
    step = rollout.step
    assert step is not None
    rollout = replace(rollout, step=None)
    if outcome is None:
        return _without_effect(rollout, step)
    if outcome.unknown_outcome and rollout.unanswered + 1 < UNANSWERED_MAX:
        return replace(rollout, unanswered=rollout.unanswered + 1)
    if not (outcome.ok or outcome.unknown_outcome):
        rollout = _without_effect(rollout, step)
    rejection = rejection_to_retry(rollout, step, outcome, now)
    if rejection is not None:
        return replace(rollout, rejection=rejection)
    if rollout.rejection is not None:  # its retries are over, and so is any stall that they have caused
        rollout = replace(rollout, rejection=None, wait=None)
    rollout = replace(rollout, unanswered=0, evidence=_merged(rollout.evidence, outcome.evidence))
    return _concluded(rollout, step, outcome, now)


def _concluded(rollout: Rollout, step: Step, outcome: Outcome, now: Micros) -> Rollout:
    """Apply the final outcome of a step, which is not retried."""
    if step.verb is Verb.STAND_BY:  # if a helper is not waiting, it is started when it is needed
        return rollout
    if step.verb is Verb.START_ALL:
        return _after_start_of_all(rollout, outcome)
    if step.verb in (Verb.END_JOB, Verb.TIDY):
        return _after_cleanup(rollout, step.job, outcome)
    if step.verb is Verb.RESET_JOBS:
        return _after_job_reset(rollout, outcome)
    if step.job or step.verb in SNAPSHOT_VERBS:  # the step only begins the work, and a later view shows the result
        return rollout if outcome.ok else _after_refusal(rollout, step, outcome)
    if not outcome.ok:
        return _after_failure(rollout, step, outcome, now)
    return _done(_reported(rollout, outcome), step, now)


def _reported(rollout: Rollout, outcome: Outcome) -> Rollout:
    """Add what a step reports. Its output is that of a failed new copy, and so belongs to the reason of the halt."""
    halt = rollout.halt
    if halt is not None and outcome.output and not halt.reason.output:
        rollout = replace(rollout, halt=replace(halt, reason=replace(halt.reason, output=outcome.output)))
    return noted(rollout, *notes_from(outcome.detail), *outcome.notes)


def _done(rollout: Rollout, step: Step, now: Micros) -> Rollout:
    """Record a step that has succeeded. A commit, or putting the old copy back, ends the replacement."""
    if step.verb is Verb.COMMIT:  # the votes for a promotion count only until the next replica is replaced
        return without_replacement(replace(rollout, replaced_at=now, approvers={}, skippers=()))
    if step.verb is Verb.RESTORE:
        return without_replacement(rollout)
    if rollout.replacement is None:
        return _begun_at(rollout, step.verb, now)
    return with_replacement(rollout, done_at={**rollout.replacement.done_at, step.name: now})


def _after_failure(rollout: Rollout, step: Step, outcome: Outcome, now: Micros) -> Rollout:
    """Apply the failure of a pull, a backup or a step of a replacement, which is not retried.

    The first failure halts the rollout, whose next turns revert the replica. If a step fails after the halt, or is the
    last one of its replacement, the replica is left to a repair.
    """
    is_last_step = step.verb in (Verb.COMMIT, Verb.RESTORE)
    if rollout.halt is None and not is_last_step:
        return halted(rollout, outcome.code, untyped(outcome.detail))
    if rollout.is_one_way and step.verb in (Verb.START, Verb.COMMIT):
        # The step counts as done, so that the rollout goes on to replace its other stopped replicas.
        left = Note.START_LEFT_TO_REPAIR if step.verb is Verb.START else Note.OLD_CONTAINER_LEFT_TO_REPAIR
        return _done(noted(rollout, left.of(error=outcome.detail)), step, now)
    reason = Halted.REPLACEMENT_INCOMPLETE.of(replica=show_replica(rollout.replica))
    return without_replacement(halted(_reported(rollout, outcome), outcome.code, reason))


def _after_refusal(rollout: Rollout, step: Step, outcome: Outcome) -> Rollout:
    """Halt the rollout because a job, a snapshot task or the stop of all replicas could not begin.

    A job is the service's own, such as its migration. A task is the plane's check, copy or restore of the data.
    While the data is being restored, the rollout does not halt: `snapshot_steps` repeats the step.
    """
    is_for_snapshot = step.verb in SNAPSHOT_VERBS  # a task or the stop, and not a job
    if is_for_snapshot:  # `snapshot_steps` reports this reason while it waits to repeat the step
        rollout = replace(rollout, restore=replace(rollout.restore, refusal=outcome.detail[:300]))
    if rollout.data is DataState.RESTORING:
        return rollout
    return halted(rollout, outcome.code, untyped(outcome.detail))


def _after_start_of_all(rollout: Rollout, outcome: Outcome) -> Rollout:
    """Record that the rollout no longer keeps any replica stopped. If their start has failed, a repair follows."""
    has_old_replicas = any(each not in rollout.replaced for each in rollout.stopped)
    usual = [Note.OLD_REPLICAS_RUN.of()] if has_old_replicas else []
    return noted(replace(rollout, stopped=()), *(notes_from(outcome.detail) or usual))


def _after_cleanup(rollout: Rollout, job: str, outcome: Outcome) -> Rollout:
    """Record the result of cleaning up after a job, or after the snapshot tasks if `job` is "".

    A failed cleanup is listed in `untidy`. For a job, it also gets a note, and a second try at the rollout's end.
    """
    is_second_try = bool(job) and job in rollout.untidy
    if is_second_try:  # there is no third try, so the job leaves the list whatever the result
        rollout = replace(rollout, untidy=tuple(each for each in rollout.untidy if each != job))
        return _without_leftover_notes(rollout, job) if outcome.ok else rollout
    if outcome.ok:
        return rollout if job else replace(rollout, locked=())
    rollout = replace(rollout, untidy=(*rollout.untidy, job))
    return noted(rollout, Note.JOB_LEFT_CONTAINER.of(job=job)) if job else rollout


def _after_job_reset(rollout: Rollout, outcome: Outcome) -> Rollout:
    """Record the attempt to give the jobs the image of the revision that serves. If it has failed, add a warning."""
    rollout = replace(rollout, tried_job_reset=True)
    if not outcome.ok:
        return noted(rollout, Note.JOB_HAS_LATER_IMAGE.of(job=""))
    return _reported(_without_leftover_notes(rollout, *rollout.untidy), outcome)


def _without_leftover_notes(rollout: Rollout, *jobs: str) -> Rollout:
    """Remove the warnings that these jobs have left a container behind."""
    outdated = [Note.JOB_LEFT_CONTAINER.of(job=job) for job in jobs]
    return replace(rollout, notes=tuple(each for each in rollout.notes if each not in outdated))


def _without_effect(rollout: Rollout, step: Step) -> Rollout:
    """Record that a step has had no effect. `fenced` has marked the old copy as drained or stopped: take that back."""
    if step.new or step.verb not in (Verb.DRAIN, Verb.STOP):
        return rollout
    earlier_attempt_may_have_worked = rollout.unanswered or step.name in replacement_of(rollout).done_at
    if earlier_attempt_may_have_worked:
        return rollout
    if step.verb is Verb.STOP:
        return with_stop_undone(rollout)
    return rollout if rollout.stopped_old else with_old_copy(rollout, OldCopy.SERVING)


def _begun_at(rollout: Rollout, verb: Verb, now: Micros) -> Rollout:
    return replace(rollout, begun_at={**rollout.begun_at, verb: now})


def _merged(known: Mapping[str, JsonValue], more: Mapping[str, JsonValue]) -> dict[str, JsonValue]:
    """Add a step's evidence to the rollout's. Lists and mappings grow, and other values are replaced."""
    merged = dict(known)
    for name, value in more.items():
        before = merged.get(name)
        if isinstance(before, list):
            merged[name] = list(dict.fromkeys([*before, *value]))
        elif isinstance(before, dict):
            merged[name] = before | value
        else:
            merged[name] = value
    return merged

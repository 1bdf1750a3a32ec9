"""Record a rollout's step: what may have happened once it is fenced, and what has happened once it is settled. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.domain.actions import Outcome
from fleetwarden.domain.identifiers import JsonValue, Micros, show_replica
from fleetwarden.domain.lifecycles import DataState, OldCopy
from fleetwarden.domain.rollout_state import SNAPSHOT_VERBS, Rollout, Step, Verb
from fleetwarden.domain.rollouts.decisions import (
    halted,
    noted,
    replacement_of,
    reverting,
    with_old_copy,
    with_replacement,
    with_stop_undone,
    without_replacement,
)
from fleetwarden.domain.rollouts.report import leftover_job_note, stale_job_note
from fleetwarden.domain.rollouts.retries import rejection_to_retry

__all__ = ["fenced", "settled"]

UNANSWERED_MAX = 3


def fenced(rollout: Rollout, step: Step, now: Micros) -> Rollout:
    """Record a step that is about to begin. Its effect is assumed, since the plane may die before it learns more."""
    rollout = replace(rollout, step=step, steps=rollout.steps + 1)
    if step.verb is Verb.BACK_UP:  # its timeout also counts if the step is never settled
        return _begun_at(rollout, step.verb, now)
    if step.verb is Verb.RESTORE:  # from here on, the earlier steps say nothing about the copies
        return with_replacement(reverting(rollout), done_at={step.name: now})
    if step.new:
        return reverting(rollout)
    if step.verb is Verb.STOP:
        return with_old_copy(rollout, OldCopy.STOPPED)
    if step.verb is Verb.DRAIN and not rollout.stopped_old:
        return with_old_copy(rollout, OldCopy.DRAINED)
    return rollout


def settled(rollout: Rollout, outcome: Outcome | None, now: Micros) -> Rollout:
    """Record the outcome of the step in flight. An outcome of None means that its call did not begin."""
    step = rollout.step
    assert step is not None
    rollout = replace(rollout, step=None)
    if outcome is None:
        return _without_effect(rollout, step)
    if outcome.unknown_outcome and rollout.unanswered + 1 < UNANSWERED_MAX:
        return replace(rollout, unanswered=rollout.unanswered + 1)
    if not (outcome.ok or outcome.unknown_outcome):
        rollout = _without_effect(rollout, step)
    if rejection := rejection_to_retry(rollout, step, outcome, now):
        return replace(rollout, rejection=rejection)
    if rollout.rejection is not None:  # its retries are over, and so is any stall that they have caused
        rollout = replace(rollout, rejection=None, wait=None)
    rollout = replace(rollout, unanswered=0, evidence=_merged(rollout.evidence, outcome.evidence))
    return _concluded(rollout, step, outcome, now)


def _concluded(rollout: Rollout, step: Step, outcome: Outcome, now: Micros) -> Rollout:
    """Apply the final outcome of a step, which is not retried."""
    if step.verb is Verb.START_ALL:
        return _after_start_of_all(rollout, outcome)
    if step.verb in (Verb.END_JOB, Verb.TIDY):
        return _after_cleanup(rollout, step.job, outcome)
    if step.verb is Verb.RESET_JOBS:
        return _after_job_reset(rollout, outcome)
    if step.job or step.verb in SNAPSHOT_VERBS:
        return rollout if outcome.ok else _after_refusal(rollout, step, outcome)
    if not outcome.ok:
        return _after_failure(rollout, step, outcome, now)
    return _done(noted(rollout, outcome.detail), step, now)


def _done(rollout: Rollout, step: Step, now: Micros) -> Rollout:
    if step.verb is Verb.COMMIT:
        return without_replacement(replace(rollout, replaced_at=now, approvers={}, skippers=()))
    if step.verb is Verb.RESTORE:
        return without_replacement(rollout)
    if rollout.replacement is None:
        return _begun_at(rollout, step.verb, now)
    return with_replacement(rollout, done_at={**rollout.replacement.done_at, step.name: now})


def _after_failure(rollout: Rollout, step: Step, outcome: Outcome, now: Micros) -> Rollout:
    """Halt on the first failure, which reverts the replica. If the revert fails too, leave the replica to a repair."""
    if rollout.halt is None and step.verb not in (Verb.COMMIT, Verb.RESTORE):
        return halted(rollout, outcome.code, outcome.detail)
    if rollout.is_one_way and step.verb in (Verb.START, Verb.COMMIT):  # the other stopped replicas still need it
        left = "its start" if step.verb is Verb.START else "its old container"
        return _done(noted(rollout, f"{left} is left to a repair: {outcome.detail}"), step, now)
    reason = f"{show_replica(rollout.replica)} could not be completed"
    return without_replacement(halted(noted(rollout, outcome.detail), outcome.code, reason))


def _after_refusal(rollout: Rollout, step: Step, outcome: Outcome) -> Rollout:
    """Halt if a job, a task or the stop of all replicas could not begin. A restore is retried instead."""
    if step.verb in SNAPSHOT_VERBS:
        rollout = replace(rollout, restore=replace(rollout.restore, refusal=outcome.detail[:300]))
    return rollout if rollout.data is DataState.RESTORING else halted(rollout, outcome.code, outcome.detail)


def _after_start_of_all(rollout: Rollout, outcome: Outcome) -> Rollout:
    """Give the stopped replicas back. If their start has failed, a repair follows."""
    has_old_replicas = any(each not in rollout.replaced for each in rollout.stopped)
    usual = "its old replicas run again" if has_old_replicas else ""
    return noted(replace(rollout, stopped=()), outcome.detail or usual)


def _after_cleanup(rollout: Rollout, job: str, outcome: Outcome) -> Rollout:
    """Note what a job, or with "" the tasks, could not clean up. A job's cleanup gets a second try at the end."""
    if job and job in rollout.untidy:
        rollout = replace(rollout, untidy=tuple(each for each in rollout.untidy if each != job))
        return _without_leftover_notes(rollout, job) if outcome.ok else rollout
    if outcome.ok:
        return rollout
    rollout = replace(rollout, untidy=(*rollout.untidy, job))
    return noted(rollout, leftover_job_note(job)) if job else rollout


def _after_job_reset(rollout: Rollout, outcome: Outcome) -> Rollout:
    rollout = replace(rollout, tried_job_reset=True)
    if not outcome.ok:
        return noted(rollout, stale_job_note("its job"))
    return noted(_without_leftover_notes(rollout, *rollout.untidy), outcome.detail)


def _without_leftover_notes(rollout: Rollout, *jobs: str) -> Rollout:
    outdated = [leftover_job_note(job) for job in jobs]
    return replace(rollout, notes=tuple(each for each in rollout.notes if each not in outdated))


def _without_effect(rollout: Rollout, step: Step) -> Rollout:
    """Take back what `fenced` has assumed about the old copy, unless an earlier attempt may have had the effect."""
    if step.new or step.verb not in (Verb.DRAIN, Verb.STOP):
        return rollout
    if rollout.unanswered or step.name in replacement_of(rollout).done_at:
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
        else:
            merged[name] = before | value if isinstance(before, dict) else value
    return merged

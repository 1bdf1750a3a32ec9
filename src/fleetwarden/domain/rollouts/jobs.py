"""The jobs between the backup of a release and its first replica: their next step, from the substrate's view. Pure.

A job is created, which can be repeated, and then started only while it has never run. It is never stopped for being
slow, and never run again: an unknown result fails the release.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum, auto

from msgspec.structs import replace

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Halt, JobProgress, Rollout, Step, Verb
from fleetwarden.domain.rollouts.versions import JOB_FAILED, JOB_UNAVAILABLE

__all__ = ["Job", "JobState", "next_of_job", "open_job"]


class JobState(StrEnum):
    ABSENT = auto()
    CREATED = auto()
    RUNNING = auto()
    ENDED = auto()
    BUSY = auto()  # it is being created, or another run of it is active
    UNAVAILABLE = auto()  # it cannot be created


class Job(Record):
    """`failure` says how it has ended, unless it has succeeded. `tidy`: nothing of this run is left to clean up."""

    name: str
    state: JobState
    failure: str = ""
    tidy: bool = False


def open_job(rollout: Rollout, jobs: Sequence[Job]) -> Job | None:
    """The one that this rollout has begun, and has yet to judge or to clean up."""
    begun = (each for each in jobs if not each.tidy or rollout.jobs.get(each.name) is JobProgress.STARTED)
    return next((each for each in begun if each.name not in rollout.untidy), None)


def next_of_job(rollout: Rollout, job: Job, now: Micros, overdue_s: float) -> tuple[Rollout, Step | None]:
    """Its result is stored with the fence of the step that removes the evidence."""
    progress, name = rollout.jobs.get(job.name), job.name
    if job.state in (JobState.RUNNING, JobState.BUSY):
        late = now - rollout.done_at.get(Verb.START_JOB, now) > overdue_s * SECOND
        waiting = f"its job {name} has run for more than {overdue_s:g} s" if late else f"waiting for its job {name}"
        return replace(rollout, waiting=waiting, needs_person=late), None
    if progress is None and job.state is JobState.ENDED:  # another tool has started it
        progress = JobProgress.STARTED
    if progress is JobProgress.STARTED and job.state is not JobState.CREATED:
        failure = job.failure if job.state is JobState.ENDED else "was removed, so its result is unknown"
        rollout = replace(rollout, jobs={**rollout.jobs, name: JobProgress.FAILED if failure else JobProgress.DONE})
        if failure:
            return _ended(rollout, name, JOB_FAILED, f"nothing was replaced, since its job {name} {failure}")
        rollout = replace(rollout, ran_job=True, log=(*rollout.log, f"ran its job {name}"))
        return rollout, Step(verb=Verb.END_JOB, job=name)
    if progress in (JobProgress.DONE, JobProgress.FAILED):
        return rollout, Step(verb=Verb.END_JOB, job=name)
    if job.state is JobState.UNAVAILABLE or rollout.halt is not None:
        rollout = replace(rollout, jobs={each: state for each, state in rollout.jobs.items() if each != name})
        return _ended(rollout, name, JOB_UNAVAILABLE, f"its job {name} cannot be created; {job.failure}")
    if job.state is JobState.ABSENT:
        return rollout, Step(verb=Verb.CREATE_JOB, job=name)
    rollout = replace(rollout, jobs={**rollout.jobs, name: JobProgress.STARTED})
    return replace(rollout, done_at={**rollout.done_at, Verb.START_JOB: now}), Step(verb=Verb.START_JOB, job=name)


def _ended(rollout: Rollout, name: str, code: str, reason: str) -> tuple[Rollout, Step]:
    """A failed job counts against its release, also if the rollout was about to end for another cause."""
    halt = rollout.halt if rollout.halt is not None and code != JOB_FAILED else Halt(code=code, reason=reason[:1000])
    return replace(rollout, halt=halt), Step(verb=Verb.END_JOB, job=name)

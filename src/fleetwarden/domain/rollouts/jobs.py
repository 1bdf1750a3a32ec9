"""Choose the next step of a job, such as a migration, that runs between a release's backup and its replicas. Pure.

A job is created, which can be repeated, and then started only while it has never run. It is never stopped for being
slow, and never run again: an unknown result fails the release.
"""

from collections.abc import Sequence
from enum import StrEnum, auto

from msgspec.structs import replace

from fleetwarden.domain.failures import Halted
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.versions import JOB_FAILED, JOB_UNAVAILABLE
from fleetwarden.domain.rollout_state import Halt, JobProgress, Rollout, Verb
from fleetwarden.domain.rollout_waits import WaitReason
from fleetwarden.domain.rollouts.decisions import Decision, halted, step_by, wait_by


class JobState(StrEnum):
    """The state of the container of a job or task."""

    ABSENT = auto()
    CREATED = auto()
    RUNNING = auto()
    ENDED = auto()
    BUSY = auto()  # it is being created, or another run of it is active
    UNAVAILABLE = auto()  # it cannot be created


class Job(Record):
    """What the substrate shows of one job."""

    name: str
    state: JobState
    failure: str = ""  # how the job has ended, unless it has succeeded
    output: str = ""  # the end of a failed job's output
    tidy: bool = False  # nothing of this run is left to clean up


def open_job(rollout: Rollout, jobs: Sequence[Job]) -> Job | None:
    """Return the first job that this rollout has begun, and has yet to judge or to clean up. Otherwise None."""
    for job in jobs:
        awaits_result = rollout.jobs.get(job.name) is JobProgress.STARTED
        cleanup_has_failed = job.name in rollout.untidy  # the rollout tries that again at its end
        if (awaits_result or not job.tidy) and not cleanup_has_failed:
            return job
    return None


def next_of_job(rollout: Rollout, job: Job, now: Micros, overdue_s: float) -> Decision:
    """Take the job one step further: create it, start it, wait for it, or record its result and clean up.

    A job that cannot be created halts the rollout. A job that runs for longer than `overdue_s` needs a person.
    """
    progress = rollout.jobs.get(job.name)
    if job.state in (JobState.RUNNING, JobState.BUSY):
        if now - rollout.begun_at.get(Verb.START_JOB, now) > overdue_s * SECOND:
            return wait_by(rollout, WaitReason.JOB_OVERDUE, job.name, f"{overdue_s:g}")
        return wait_by(rollout, WaitReason.JOB, job.name)
    if progress in (JobProgress.DONE, JobProgress.FAILED):
        return step_by(rollout, Verb.END_JOB, job.name)
    # A container that is still CREATED shows that the start had no effect. Otherwise a started job has vanished.
    is_lost = progress is JobProgress.STARTED and job.state is not JobState.CREATED
    if job.state is JobState.ENDED or is_lost:  # also if another tool has started the job
        return step_by(_judged(rollout, job), Verb.END_JOB, job.name)
    if job.state is JobState.UNAVAILABLE or rollout.halt is not None:
        # The job will not run, so it is taken off the record. A rollout that has halted already keeps its reason.
        others = {name: state for name, state in rollout.jobs.items() if name != job.name}
        reason = Halted.JOB_NOT_CREATED.of(job=job.name, error=job.failure)
        return step_by(halted(replace(rollout, jobs=others), JOB_UNAVAILABLE, reason), Verb.END_JOB, job.name)
    if job.state is JobState.ABSENT:
        return step_by(rollout, Verb.CREATE_JOB, job.name)
    jobs = {**rollout.jobs, job.name: JobProgress.STARTED}
    begun_at = {**rollout.begun_at, Verb.START_JOB: now}
    return step_by(replace(rollout, jobs=jobs, begun_at=begun_at), Verb.START_JOB, job.name)


def _judged(rollout: Rollout, job: Job) -> Rollout:
    """Record a job's result, before the cleanup removes the container that shows it. A failed job halts the rollout.

    The failure counts against the release, so it replaces any earlier cause of a halt.
    """
    if job.state is JobState.ENDED and not job.failure:
        jobs = {**rollout.jobs, job.name: JobProgress.DONE}
        return replace(rollout, jobs=jobs, ran_job=True, log=(*rollout.log, f"ran its job {job.name}"))
    if job.state is JobState.ENDED:
        reason = Halted.JOB_HAS_FAILED.of(job=job.name, state=job.failure, output=job.output)
    else:
        reason = Halted.JOB_WAS_REMOVED.of(job=job.name)
    halt = Halt(code=JOB_FAILED, reason=reason)
    return replace(rollout, jobs={**rollout.jobs, job.name: JobProgress.FAILED}, halt=halt)

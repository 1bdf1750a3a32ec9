"""The stages of a rollout before its first replica: accepted risks, the backup, the snapshot and the jobs. Pure."""

from collections.abc import Collection, Mapping

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.availability.outages import OUTAGE_MIN
from fleetwarden.domain.failures import Halted
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.protection.record import Protection, names_of
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.versions import ROLLOUTS, SUPERSEDED
from fleetwarden.domain.rollout_state import Halt, JobProgress, Rollout, Stage, Step, Verb
from fleetwarden.domain.rollout_waits import Wait, WaitReason
from fleetwarden.domain.rollouts import snapshot_steps
from fleetwarden.domain.rollouts.backup import WITHOUT_BACKUP, next_of_backup
from fleetwarden.domain.rollouts.decisions import Decision, halted, step_by, wait_by
from fleetwarden.domain.rollouts.jobs import Job, JobState, next_of_job
from fleetwarden.domain.rollouts.views import Precheck, Situation, View, pending_replicas


class Scope(Record):
    """The parts that a view must include at one point of a rollout, besides the replicas.

    The other parts would be costly or outdated.
    """

    prechecks: tuple[Precheck, ...]
    backup: bool
    jobs: bool
    stale_jobs: bool
    data: bool
    moved_data: bool  # whether the new image expects its data elsewhere
    lost_folders: bool


def scope_of(rollout: Rollout, *, has_image: bool, is_manual: bool) -> Scope:
    """Return what the next decision needs. Only an automatic deploy waits for risks that a person would have seen."""
    is_rollout, is_first_stage = rollout.kind in ROLLOUTS, rollout.stage is Stage.PULL
    prepares = rollout.kind == Kind.DEPLOY and has_image and not (rollout.replacing or rollout.replaced)
    examines = is_rollout and has_image and is_first_stage and not rollout.replacing
    prechecks = tuple(Precheck) if prepares else (Precheck.FILES, Precheck.DATABASES)
    return Scope(
        prechecks=prechecks if examines else (),
        backup=prepares,
        jobs=prepares or (bool(rollout.jobs) and not rollout.replacing),
        stale_jobs=is_rollout and not rollout.replica,
        data=is_rollout,
        moved_data=prepares and not is_manual,
        lost_folders=prepares and is_first_stage and not is_manual,
    )


def compares_folders(rollout: Rollout, prechecks: Mapping[Precheck, JobState], risks: Collection[str]) -> bool:
    """Whether a view compares the service's folders with the host's. That is costly, so a wait does not repeat it."""
    has_examined = all(state is JobState.ENDED for state in prechecks.values())
    return has_examined and set(risks).isdisjoint(rollout.unconfirmed)


def examination(rollout: Rollout, view: View) -> Decision | None:
    """Begin the prechecks that are due, or wait for them. Return None once all have ended."""
    if JobState.ABSENT in view.prechecks.values():
        return step_by(rollout, Verb.EXAMINE)
    running = next((each for each, state in view.prechecks.items() if state is JobState.RUNNING), None)
    return None if running is None else wait_by(rollout, WaitReason.PULL, running)


def decide(rollout: Rollout, view: View, situation: Situation) -> Decision:
    """Work on the first stage that has something left to do: the risks, the backup, the snapshot or the jobs.

    A decision without a step, a wait or a halt means that the first replica may begin.
    """
    application = situation.application
    if view.protection is not None and not rollout.jobs:
        rollout = replace(rollout, protection=view.protection)
        if cancelled := _cancelled_for_gap(rollout, view.protection, view, situation):
            return cancelled
    risks = [each for each in view.risks if each not in rollout.confirmed]
    if risks and not rollout.stopped:  # stopped replicas are not kept down for a person's answer
        return wait_by(rollout, WaitReason.RISKS, *risks)
    run_by_others = dict.fromkeys(application.jobs, JobProgress.DONE)  # a shared job runs only once
    rollout = replace(rollout, jobs={**run_by_others, **rollout.jobs})
    if backing_up := _advance_backup(rollout, view, situation):
        return backing_up
    if view.data is not None:  # the rollout stops for a snapshot
        replicas, first = tuple(each.id for each in view.replicas), pending_replicas(rollout, view)[0]
        copying = snapshot_steps.before_jobs(rollout, view.data, replicas, first, application, situation.now)
        if copying.step is not None or copying.wait is not None:
            return copying
        rollout = copying.rollout
        if Stage.JOBS not in application.holds:  # the copy is over: any longer downtime now counts as an outage
            rollout = replace(rollout, quiet_until=min(rollout.quiet_until, situation.now + OUTAGE_MIN))
    job = next((each for each in view.jobs if each.name not in rollout.jobs), None)
    rollout = replace(rollout, stage=Stage.REPLACE if job is None else Stage.JOBS)
    if job is None or rollout.stage in application.holds:
        return Decision(rollout=rollout, wait=application.holds.get(rollout.stage))
    return continue_job(rollout, job, situation)


def _cancelled_for_gap(rollout: Rollout, record: Protection, view: View, situation: Situation) -> Decision | None:
    """End an automatic update that finds a place without a copy which nobody has agreed to. The next one then asks.

    Once any member has changed the application's data, the update goes on, since the old version may no longer fit.
    """
    if situation.application.data is not DataState.UNCHANGED:
        return None
    if situation.accepted is None or not (places := record.unanswered(situation.accepted)):
        return None
    ended = halted(rollout, SUPERSEDED, Halted.FOUND_UNPROTECTED.of(places=names_of(places)))
    return Decision(rollout=ended) if view.data is None else step_by(ended, Verb.TIDY)


def continue_job(rollout: Rollout, job: Job, situation: Situation) -> Decision:
    """Take the job one step further. During a freeze or the outage of a dependency, no job is created or started."""
    decision = next_of_job(rollout, job, situation.now, situation.block.start_allowance_s)
    creates_or_starts = decision.step is not None and decision.step.verb is not Verb.END_JOB
    obstacle = situation.held or situation.outage
    if creates_or_starts and obstacle:
        return wait_by(rollout, WaitReason.HELD, obstacle)
    return decision


def _advance_backup(rollout: Rollout, view: View, situation: Situation) -> Decision | None:
    """Work on the backup. Return None if the rollout has a fresh backup, or needs none."""
    if view.backup is None or WITHOUT_BACKUP in rollout.confirmed:
        return None
    has_changed_something = rollout.jobs or rollout.stopped or situation.application.begun_elsewhere
    if rollout.stage > Stage.BACKUP and has_changed_something:  # too late for another backup
        return None
    at_backup = replace(rollout, stage=Stage.BACKUP)
    hold = situation.application.holds.get(Stage.BACKUP)  # another member has to go first
    match next_of_backup(rollout, view.backup, situation.now):
        case Halt(code=code, reason=reason):
            return Decision(rollout=halted(at_backup, code, reason))
        case Wait() as wait:
            return Decision(rollout=at_backup, wait=wait)
        case Step() as step:
            return Decision(rollout=at_backup, wait=hold) if hold else Decision(rollout=at_backup, step=step)
        case None:
            return None

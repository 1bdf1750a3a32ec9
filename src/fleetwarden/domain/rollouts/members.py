"""How far the other members of an application are, and what one member may therefore do. Pure.

All members pull, then each backs up in turn, then each runs its jobs, and only then are replicas replaced, in the order
of the dependencies.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import JobProgress, Rollout, Stage
from fleetwarden.domain.rollouts.applications import Application, Member
from fleetwarden.domain.rollouts.releases import History, Release
from fleetwarden.domain.rollouts.versions import SUPERSEDED

__all__ = ["Others", "Progress", "left_job", "missed_release", "others_of", "split_from"]

_TASKS = {Stage.PULL: "pull its image", Stage.BACKUP: "back up", Stage.JOBS: "run its jobs"}
_TASKS |= {
    Stage.CHECK: "check its data",
    Stage.STOP: "stop",
    Stage.COPY: "copy its data",
    Stage.UNDO: "restore its data",
}
_TASKS |= {Stage.REPLACE: "stop its new replica"}
_IN_TURN = (Stage.BACKUP, Stage.CHECK, Stage.COPY, Stage.JOBS, Stage.UNDO)


class Progress(Record):
    """One member's part of a release. `release` is None until it has begun."""

    release: Release | None = None
    rollout: Rollout | None = None

    @property
    def stage(self) -> Stage:
        return Stage.PULL if self.release is None else Stage.REPLACE if self.rollout is None else self.rollout.stage

    @property
    def is_rolling(self) -> bool:
        return self.release is not None and self.release.phase is Phase.ROLLING

    @property
    def replaces_no_more(self) -> bool:
        return self.release is not None and (not self.is_rolling or self.stage is Stage.RESUME)

    @property
    def owns_data(self) -> bool:
        """Also if its deploy has lost its replicas before it could restore their data, and no action took over."""
        if (rollout := self.rollout) is None:
            return False
        changed = rollout.paths and rollout.replacing and not (rollout.restoring or rollout.restored)
        lost = rollout.stopped and rollout.halt is not None and rollout.halt.code != SUPERSEDED and not self.is_rolling
        return rollout.owns_data or bool(rollout.release and changed and lost)

    @property
    def is_complete(self) -> bool:
        """Whether its action has ended with every replica on the new version, or on its way there."""
        if self.release is None or self.is_rolling:
            return False
        return self.release.phase is not Phase.CANCELLED if self.rollout is None else self.rollout.halt is None

    @property
    def has_passed(self) -> bool:
        """Whether a new replica has been ready."""
        return self.is_complete or (self.rollout is not None and any(self.rollout.replaced.values()))

    @property
    def is_stranded(self) -> bool:
        return self.rollout is not None and bool(self.rollout.halt and self.rollout.replaced) and not self.has_passed

    @property
    def has_failed(self) -> bool:
        return self.release is not None and self.release.failure is not None and self.release.phase is not Phase.KEPT


class Others(Record):
    """The other members, as one sees them. `holds` says why it may not begin a stage yet."""

    holds: Mapping[Stage, str] = {}
    jobs: tuple[str, ...] = ()  # that they have run
    changed: bool = False  # one has begun a job or a replica
    stopped: bool = False  # one has stopped for a snapshot
    served: bool = False  # see `Rollout.has_served`
    one_way: bool = False  # see `Progress.owns_data`
    unproven: str = ""  # after a job, one whose health check has yet to pass for this one, which has none
    failed: str = ""  # the name of one
    recalled: str = ""  # one that a rollback has taken back before its verdict
    cancelled: str = ""
    stranded: str = ""  # one whose rollout has halted on new replicas, of which none has been ready
    absent: str = ""  # one that should have begun


def others_of(application: Application, name: str, progress: Mapping[str, Progress]) -> Others:
    own = application.member(name)
    assert own is not None
    others = {each: progress[each.name] for each in application.members if each is not own}
    rollouts = [each.rollout for each in others.values() if each.rollout is not None]
    jobs = tuple(job for each in rollouts for job, state in each.jobs.items() if state is JobProgress.DONE)
    mine = progress[name].rollout
    migrated = bool(jobs or (mine is not None and mine.jobs))
    stopped, served = any(each.stopped_at for each in rollouts), any(each.has_served for each in rollouts)
    earlier = application.members[: application.members.index(own)]
    beside = own.behind if migrated and not application.stops_for_s else ()  # its old code may fail on the new schema

    def hold(stage: Stage) -> str:
        for member, its in others.items():
            if (
                stage is Stage.RESUME
                and (served or (mine and mine.has_served))
                and not (its.rollout and its.rollout.restoring)
            ):
                continue
            in_turn = its.stage == stage and stage in _IN_TURN and member in earlier
            awaited = its.is_rolling or (its.release is None and stage < Stage.UNDO)
            idle = stage > Stage.REPLACE and its.rollout is not None and not its.rollout.stopped
            if member.stepped and awaited and not idle and (its.stage < stage or in_turn):
                return f"waiting for {member.name} to {_TASKS[its.stage]}"
        first = {*own.after, *(() if beside else own.behind)} if stage is Stage.REPLACE else set()
        goes_on = stopped and (served or (mine is not None and mine.one_way))
        left = {each: its for each, its in others.items() if not (goes_on and its.replaces_no_more)}
        waiting = (each.name for each, its in left.items() if each.name in first and not _is_ready(each, its))
        return next((f"waiting for {each} to be updated first" for each in waiting), "")

    ended = (each.name for each, its in others.items() if its.release and not (its.is_rolling or its.is_complete))
    halting = (
        each.name for each, its in others.items() if its.rollout and its.rollout.halt and application.stops_for_s
    )
    return Others(
        holds={stage: reason for stage in Stage if stage is not Stage.PULL and (reason := hold(stage))},
        jobs=jobs,
        changed=any(each.jobs or each.replacing for each in rollouts),
        unproven=next((each.name for each, its in others.items() if each.name in beside and not its.has_passed), ""),
        failed=next((each.name for each, its in others.items() if its.has_failed), ""),
        recalled=next((each.name for each, its in others.items() if its.release and its.release.recalled), ""),
        cancelled=next(ended, "") or next(halting, ""),
        stranded=next((each.name for each, its in others.items() if its.is_stranded), ""),
        stopped=stopped,
        served=served,
        one_way=any(each.owns_data for each in others.values()),
        absent=next((each.name for each, its in others.items() if each.stepped and its.release is None), ""),
    )


def split_from(history: History, others: Iterable[History]) -> str:
    """Another member that is left on a different release, as when the rollback of one has failed. Else ""."""
    if history.current is None or history.current.split_accepted:
        return ""
    missed = missed_release(history)
    for other in others:
        stays = missed is not None and other.current and other.current.revision.version == missed.revision.version
        if stays or _lacks_fix(history, other) or _is_ahead(history, other) or _is_ahead(other, history):
            return other.service
    return ""


def missed_release(history: History) -> Release | None:
    """Its last deploy, if that was to catch up with other services and has been taken back."""
    tried = (each for each in history.releases if each.phase is not Phase.CANCELLED or each.recalled)
    last = next((each for each in tried if each.is_deploy), None)
    ended = last is not None and last.catches_up and (last.has_failed or last.recalled) and not last.runs
    return last if ended else None


def left_job(history: History) -> Release | None:
    """The failed release of its application whose job has run, if it has since taken a fix by itself."""
    fix, failed = [*(each for each in history.effective if each.is_deploy), None, None][:2]
    alone = fix is not None and fix.runs and not fix.application
    return failed if alone and failed is not None and failed.migrated and failed.failure is not None else None


def _lacks_fix(history: History, other: History) -> bool:
    """Whether the other shares its image, and has not taken the fix."""
    failed, ours, theirs = left_job(history), history.current, other.current
    if failed is None or ours is None or theirs is None or theirs.revision.version == ours.revision.version:
        return False
    same = (each for each in other.releases if each.application == failed.application)
    return any(each.revision.version == failed.revision.version for each in same)


def _is_ahead(history: History, other: History) -> bool:
    """Whether it has gone back to a release of their application that the other has left."""
    ours, theirs = history.current, other.current
    if ours is None or theirs is None or history.rolling or other.rolling or not ours.is_rollback:
        return False
    deploys = (each for each in history.before(ours) if each.is_deploy and each.revision.matches(ours.revision))
    application = next((each.application for each in deploys), "")
    parts = (each for each in other.releases if application and each.application == application and each.is_deploy)
    part = next(parts, None)
    if part is None or part.revision.version in (theirs.revision.version, other.pinned(theirs.revision.version)):
        return False
    return theirs.is_rollback or theirs.number < part.number


def _is_ready(member: Member, progress: Progress) -> bool:
    """A rollout awaits each replica. An orchestrator has only accepted the version when its action ends."""
    release, rollout = progress.release, progress.rollout
    if rollout is not None and rollout.stalled_by and rollout.halt is None and progress.has_passed:
        return bool(rollout.stopped) or rollout.updated == rollout.total  # nobody stays down for its cleanup
    return progress.is_complete and release is not None and (member.stepped or release.ready_at is not None)

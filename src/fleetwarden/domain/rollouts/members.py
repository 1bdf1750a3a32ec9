"""Coordinate the members of an application: how far the others are, and what one member may therefore do. Pure.

All members pull, then each backs up in turn, then each runs its jobs, and only then are replicas replaced, in the order
of the dependencies.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from fleetwarden.domain.lifecycles import DataState, Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import JobProgress, Rollout, Stage
from fleetwarden.domain.rollout_waits import Wait, WaitReason, wait_for
from fleetwarden.domain.rollouts.applications import Application, Member
from fleetwarden.domain.rollouts.releases import Release
from fleetwarden.domain.rollouts.versions import SUPERSEDED

__all__ = ["Others", "Progress", "others_of"]

_TASKS = {
    Stage.PULL: "pull its image",
    Stage.BACKUP: "back up",
    Stage.CHECK: "check its data",
    Stage.STOP: "stop",
    Stage.COPY: "copy its data",
    Stage.JOBS: "run its jobs",
    Stage.REPLACE: "stop its new replica",
    Stage.UNDO: "restore its data",
}
_IN_TURN = (Stage.BACKUP, Stage.CHECK, Stage.COPY, Stage.JOBS, Stage.UNDO)  # one member at a time
_D = DataState
_SHARED = (_D.UNCHANGED, _D.CHANGED, _D.RESUMED, _D.IN_USE, _D.RESTORING)  # what members tell each other, least first
_ONE_WAY = (_D.IN_USE, _D.RESTORING)


class Progress(Record):
    """One member's part of a release."""

    release: Release | None = None  # None until the member has begun
    rollout: Rollout | None = None  # None if its platform replaces the replicas

    @property
    def stage(self) -> Stage:
        if self.release is None:
            return Stage.PULL
        return Stage.REPLACE if self.rollout is None else self.rollout.stage

    @property
    def is_rolling(self) -> bool:
        return self.release is not None and self.release.phase is Phase.ROLLING

    @property
    def replaces_no_more(self) -> bool:
        return self.release is not None and (not self.is_rolling or self.stage is Stage.RESUME)

    @property
    def shared_data(self) -> DataState:
        """What this member has done to the application's data, as far as that binds the other members."""
        rollout = self.rollout
        if rollout is None:
            return _D.UNCHANGED
        if not rollout.release:
            return _D.RESTORING if rollout.has_begun_restore or rollout.data is _D.OVERRULED else _D.UNCHANGED
        if rollout.data in (_D.UNCHANGED, _D.COPIED):
            return _D.UNCHANGED
        if rollout.data in (_D.IN_USE, _D.OVERRULED) or self._has_lost_its_restore(rollout):
            return _D.IN_USE
        return _D.RESUMED if rollout.data is _D.RESUMED else _D.CHANGED

    def _has_lost_its_restore(self, rollout: Rollout) -> bool:
        """Whether its deploy has ended on changed data because its replicas were removed, and no action took over."""
        has_ended = not self.is_rolling and rollout.halt is not None and rollout.halt.code != SUPERSEDED
        has_changed_own_data = rollout.data is _D.CHANGED and bool(rollout.paths) and rollout.replacing
        return has_ended and has_changed_own_data and bool(rollout.stopped)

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
    def has_halted(self) -> bool:
        return self.rollout is not None and self.rollout.halt is not None

    @property
    def has_ended_early(self) -> bool:
        return self.release is not None and not self.is_rolling and not self.is_complete

    @property
    def is_stranded(self) -> bool:
        """Whether its rollout has halted on new replicas, of which none has been ready."""
        return self.rollout is not None and self.has_halted and bool(self.rollout.replaced) and not self.has_passed

    @property
    def has_failed(self) -> bool:
        return self.release is not None and self.release.failure is not None and self.release.phase is not Phase.KEPT


class Others(Record):
    """The other members of an application, as one member sees them. Each text is a member's name, or ""."""

    holds: Mapping[Stage, Wait] = {}  # why this member may not begin a stage yet
    jobs: tuple[str, ...] = ()  # those that the others have run
    data: DataState = DataState.UNCHANGED  # the furthest `Progress.shared_data` among them
    stopped: bool = False  # another member has stopped for a snapshot
    unproven: str = ""  # after a job, its health check has yet to pass, and stands in for this member's
    failed: str = ""
    recalled: str = ""  # a rollback has taken it back before its verdict
    cancelled: str = ""  # its rollout has ended early, or is about to
    stranded: str = ""  # see `Progress.is_stranded`
    absent: str = ""  # it should have begun

    @property
    def have_begun(self) -> bool:
        """Whether another member has stopped for a snapshot, or has begun a job or a replica."""
        return self.stopped or self.data is not DataState.UNCHANGED

    @property
    def are_one_way(self) -> bool:
        """Whether another member has given the data to the revision that they all move to."""
        return self.data in _ONE_WAY


def others_of(application: Application, name: str, progress: Mapping[str, Progress]) -> Others:
    """Sum up the other members for the member of this name."""
    own, mine = application.member(name), progress[name].rollout
    assert own is not None
    others = {each: progress[each.name] for each in application.members if each is not own}
    rollouts = [each.rollout for each in others.values() if each.rollout is not None]
    jobs = tuple(job for each in rollouts for job, state in each.jobs.items() if state is JobProgress.DONE)
    data = max((each.shared_data for each in others.values()), key=_SHARED.index, default=_D.UNCHANGED)
    stopped = any(each.stopped_at for each in rollouts)
    # After a job, a member without a health check is replaced beside the members whose checks stand in for it,
    # since its old code may fail on the new schema. If all are stopped, it simply follows them.
    has_migrated = bool(jobs) or (mine is not None and bool(mine.jobs))
    beside = own.behind if has_migrated and not application.stops_for_s else ()
    turns = _Turns(
        others=others,
        earlier=application.members[: application.members.index(own)],
        first=own.after if beside else (*own.after, *own.behind),
        one_way=stopped and (data in _ONE_WAY or (mine is not None and mine.is_one_way)),
    )

    def first(has: Callable[[Member, Progress], object]) -> str:
        return next((member.name for member, its in others.items() if has(member, its)), "")

    halting = first(lambda _, its: its.has_halted) if application.stops_for_s else ""
    return Others(
        holds={stage: wait for stage in Stage if (wait := turns.hold(stage))},
        jobs=jobs,
        data=data,
        stopped=stopped,
        unproven=first(lambda member, its: member.name in beside and not its.has_passed),
        failed=first(lambda _, its: its.has_failed),
        recalled=first(lambda _, its: its.release is not None and its.release.recalled),
        cancelled=first(lambda _, its: its.has_ended_early) or halting,
        stranded=first(lambda _, its: its.is_stranded),
        absent=first(lambda member, its: member.stepped and its.release is None),
    )


class _Turns(Record):
    """Decides whom one member has to wait for in each stage."""

    others: Mapping[Member, Progress]
    earlier: tuple[Member, ...]  # the members that take their turn before this one
    first: tuple[str, ...]  # the members whose replicas are updated before this one's
    one_way: bool  # the application is stopped, and its data belongs to the revision that it moves to

    def hold(self, stage: Stage) -> Wait | None:
        """Return the wait for the first member that keeps this member from beginning the stage, if any."""
        for member, its in self.others.items():
            if self._is_behind(member, its, stage):
                return wait_for(WaitReason.MEMBER, member.name, _TASKS[its.stage])
        if stage is not Stage.REPLACE:
            return None
        for member, its in self.others.items():
            never_will_be = self.one_way and its.replaces_no_more
            if member.name in self.first and not (_is_ready(member, its) or never_will_be):
                return wait_for(WaitReason.MEMBER, member.name, "be updated first")
        return None

    def _is_behind(self, member: Member, its: Progress, stage: Stage) -> bool:
        """Whether the other member has yet to reach this stage, or takes its turn in the stage first."""
        is_expected = its.is_rolling or (its.release is None and stage < Stage.UNDO)
        if not (member.stepped and is_expected):
            return False
        if stage > Stage.REPLACE and its.rollout is not None and not its.rollout.stopped:
            return False  # it has nothing to undo
        restores = its.rollout is not None and its.rollout.data in (_D.AWAITING_RESTORE, _D.RESTORING)
        if stage is Stage.RESUME and self.one_way and not restores:
            return False  # it goes on with its new replicas, and leaves the data as it is
        return its.stage < stage or (its.stage == stage and stage in _IN_TURN and member in self.earlier)


def _is_ready(member: Member, progress: Progress) -> bool:
    """Whether the member serves the new version, so that the members after it may begin.

    A rollout awaits each replica, but an orchestrator has only accepted the version when its action ends.
    """
    release, rollout = progress.release, progress.rollout
    if rollout is not None and rollout.stalled_by and rollout.halt is None and progress.has_passed:
        return bool(rollout.stopped) or rollout.updated == rollout.total  # nobody stays down for its cleanup
    return progress.is_complete and release is not None and (member.stepped or release.ready_at is not None)

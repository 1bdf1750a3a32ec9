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

# What a member does in each stage, to complete the text "waiting for MEMBER to ...".
_ACTIVITIES = {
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
    """How far one member of an application has got with its part of the application's update or rollback."""

    release: Release | None = None  # None until the member has begun
    rollout: Rollout | None = None  # None if its platform replaces the replicas

    @property
    def stage(self) -> Stage:
        """The member's stage: PULL until it has begun, and always REPLACE if its platform replaces the replicas."""
        if self.release is None:
            return Stage.PULL
        return Stage.REPLACE if self.rollout is None else self.rollout.stage

    @property
    def is_rolling(self) -> bool:
        return self.release is not None and self.release.phase is Phase.ROLLING

    @property
    def replaces_no_more(self) -> bool:
        """Whether the member will replace no further replica: it has ended, or is starting its old replicas again."""
        return self.release is not None and (not self.is_rolling or self.stage is Stage.RESUME)

    @property
    def shared_data(self) -> DataState:
        """What this member has done to the application's data, as the other members need to know it.

        Each stopped member raises its own data state to the furthest of these. Taking a snapshot changes no data, and
        neither does a rollback before its restore, so both report UNCHANGED.
        """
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
        """Whether the member's deploy has changed its data, and has ended without restoring the snapshot.

        That happens if its replicas are removed while they are stopped. A superseded deploy does not count, since
        another action has taken over.
        """
        has_ended = not self.is_rolling and rollout.halt is not None and rollout.halt.code != SUPERSEDED
        has_changed_own_data = rollout.data is _D.CHANGED and bool(rollout.paths) and rollout.replacing
        return has_ended and has_changed_own_data and bool(rollout.stopped)

    @property
    def is_complete(self) -> bool:
        """Whether the member's action has ended well: its rollout did not halt, or its platform took the version."""
        if self.release is None or self.is_rolling:
            return False
        if self.rollout is None:
            return self.release.phase is not Phase.CANCELLED
        return self.rollout.halt is None

    @property
    def has_passed(self) -> bool:
        """Whether the member's action is complete, or at least one of its new copies has been ready."""
        return self.is_complete or (self.rollout is not None and any(self.rollout.replaced.values()))

    @property
    def has_halted(self) -> bool:
        return self.rollout is not None and self.rollout.halt is not None

    @property
    def has_ended_early(self) -> bool:
        """Whether the member's action has ended without being complete."""
        return self.release is not None and not self.is_rolling and not self.is_complete

    @property
    def is_stranded(self) -> bool:
        """Whether the member's rollout has halted after replacing replicas, and none of the new copies was ready."""
        return self.rollout is not None and self.has_halted and bool(self.rollout.replaced) and not self.has_passed

    @property
    def has_failed(self) -> bool:
        """Whether the member's release has failed, and has not recovered and been kept since."""
        return self.release is not None and self.release.failure is not None and self.release.phase is not Phase.KEPT


class Others(Record):
    """What one member's rollout has to know about the other members of its application.

    The defaults describe a service that is updated alone.
    """

    holds: Mapping[Stage, Wait] = {}  # the stages that this member may not begin yet, each with whom it waits for
    jobs: tuple[str, ...] = ()  # the names of the jobs that other members have run successfully
    data: DataState = DataState.UNCHANGED  # the furthest `Progress.shared_data` of any other member
    stopped: bool = False  # another member has stopped its replicas for a snapshot

    # Each of these fields names the first other member that fits its comment, or is "" if none does.
    unproven: str = ""  # has no ready new copy yet, and this member relies on its health check after a job
    failed: str = ""  # its release has failed
    recalled: str = ""  # a rollback has taken its release back before the verdict
    cancelled: str = ""  # its rollout has ended early, or has halted in an application that stops for a snapshot
    stranded: str = ""  # its rollout has halted after replacing replicas, and none of the new copies was ready
    absent: str = ""  # its rollout has not begun

    @property
    def have_begun(self) -> bool:
        """Whether another member has stopped for a snapshot, or has begun a job or a replica."""
        return self.stopped or self.data is not DataState.UNCHANGED

    @property
    def are_one_way(self) -> bool:
        """Whether the shared data now fits only the revision that the members move to.

        That is so once another member's new replica may have served, or another member's rollback has begun to restore.
        """
        return self.data in _ONE_WAY


def others_of(application: Application, name: str, progress: Mapping[str, Progress]) -> Others:
    """Return what the member `name` has to know about the other members. `progress` has every member, by name."""
    own = application.member(name)
    own_rollout = progress[name].rollout
    assert own is not None
    others = {each: progress[each.name] for each in application.members if each is not own}
    rollouts = [each.rollout for each in others.values() if each.rollout is not None]
    jobs = tuple(job for each in rollouts for job, state in each.jobs.items() if state is JobProgress.DONE)
    data = max((each.shared_data for each in others.values()), key=_SHARED.index, default=_D.UNCHANGED)
    stopped = any(each.stopped_at for each in rollouts)
    # After a job, a member without a health check is replaced beside the members whose checks stand in for it,
    # since its old code may fail on the new schema. If all are stopped, it simply follows them.
    has_migrated = bool(jobs) or (own_rollout is not None and bool(own_rollout.jobs))
    beside = own.behind if has_migrated and not application.stops_for_s else ()
    turns = _Turns(
        others=others,
        earlier=application.members[: application.members.index(own)],
        first=own.after if beside else (*own.after, *own.behind),
        one_way=stopped and (data in _ONE_WAY or (own_rollout is not None and own_rollout.is_one_way)),
    )

    def first(fits: Callable[[Member, Progress], object]) -> str:
        """Return the name of the first other member that fits the condition, or ""."""
        return next((member.name for member, its in others.items() if fits(member, its)), "")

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
                return wait_for(WaitReason.MEMBER, member.name, _ACTIVITIES[its.stage])
        if stage is not Stage.REPLACE:
            return None
        for member, its in self.others.items():
            # A one-way member has to replace its replicas, so it does not wait for a member that has given up.
            waiting_is_futile = self.one_way and its.replaces_no_more
            if member.name in self.first and not (_is_ready(member, its) or waiting_is_futile):
                return wait_for(WaitReason.MEMBER, member.name, "be updated first")
        return None

    def _is_behind(self, member: Member, its: Progress, stage: Stage) -> bool:
        """Whether the other member has yet to reach this stage, or takes its turn in the stage first."""
        # A member that has not begun is waited for too, except in the stages that undo a deploy.
        is_expected = its.is_rolling or (its.release is None and stage < Stage.UNDO)
        if not (member.stepped and is_expected):
            return False
        if stage > Stage.REPLACE and its.rollout is not None and not its.rollout.stopped:
            return False  # the other member has not stopped for the snapshot, so it has nothing to undo
        restores = its.rollout is not None and its.rollout.data in (_D.AWAITING_RESTORE, _D.RESTORING)
        if stage is Stage.RESUME and self.one_way and not restores:
            return False  # the other member goes on with its new replicas, and leaves the data as it is
        has_earlier_turn = its.stage == stage and stage in _IN_TURN and member in self.earlier
        return its.stage < stage or has_earlier_turn


def _is_ready(member: Member, progress: Progress) -> bool:
    """Whether the member serves the new version, so that the members after it may begin.

    A rollout awaits each replica, but an orchestrator has only accepted the version when its action ends.
    """
    release, rollout = progress.release, progress.rollout
    if rollout is not None and rollout.stalled_by and rollout.halt is None and progress.has_passed:
        # A new copy serves, but a later step keeps failing. That step delays no other member if the application is
        # stopped for a snapshot, or if only the cleanup is left.
        return bool(rollout.stopped) or rollout.updated == rollout.total
    if not progress.is_complete or release is None:
        return False
    return member.stepped or release.ready_at is not None

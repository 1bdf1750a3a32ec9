"""Decide what one member of an application does next, from the record and the members' reports. Pure.

All members pull. Then each backs up in turn, all stop, each copies its data, and each runs its jobs. Only then are
replicas replaced, in the order of the dependencies. A restore of the snapshot takes the same stages. Any other rollback
waits for nobody.

    Join      propose the member's deploy
    Wait      its deploy is due later
    Proceed   its deploy or rollback goes on, within the limits that this gives
    GoBack    call its part back, so that its rollback is proposed
    None      nothing
"""

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from fleetwarden.domain.failures import Halted
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import Course, DataState, Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.application_release import Reported
from fleetwarden.domain.releases.applications import Application, Member
from fleetwarden.domain.releases.history import FailureCause, Release
from fleetwarden.domain.releases.reports import Progress
from fleetwarden.domain.releases.versions import INCOMPLETE, MEMBER_FAILED, SUPERSEDED
from fleetwarden.domain.rollout_state import Halt, JobProgress, Rollout, Stage
from fleetwarden.domain.rollout_waits import Wait, WaitReason, wait_for

JOIN_WITHIN: Micros = 600 * SECOND
# What a member does in each stage, to complete the text "waiting for MEMBER to ...".
_ACTIVITIES = {
    Stage.PULL: "pull its image",
    Stage.BACKUP: "back up",
    Stage.CHECK: "check its data",
    Stage.READY: "get ready to stop",
    Stage.STOP: "stop",
    Stage.COPY: "copy its data",
    Stage.JOBS: "run its jobs",
    Stage.REPLACE: "stop its new replica",
    Stage.UNDO: "restore its data",
    Stage.RESUME: "start again",
}
_IN_TURN = (Stage.BACKUP, Stage.CHECK, Stage.COPY, Stage.JOBS, Stage.UNDO)  # one member at a time
_D = DataState
_DATA_ORDER = (_D.UNCHANGED, _D.CHANGED, _D.RESUMED, _D.IN_USE, _D.RESTORING)  # the application has the furthest
_ONE_WAY = (_D.IN_USE, _D.RESTORING)


class Join(Record):
    """Propose the member's deploy."""


class GoBack(Record):
    """Call the member's part back for this reason, although the part itself may work."""

    part: Release
    reason: str
    is_requested: bool = False  # a person restores an application of which no member has failed


class Proceed(Record):
    """What a member's rollout may do, and what it has to know of the application. The defaults are a lone service's."""

    halt: Halt | None = None  # it must replace no further replica
    holds: Mapping[Stage, Wait] = {}  # the stages that it may not begin yet, each with whom it waits for
    unproven: str = ""  # a member without a ready new copy, on whose health check it relies after a job
    jobs: tuple[str, ...] = ()  # those that other members have run successfully
    data: DataState = DataState.UNCHANGED  # of the application
    stopped: bool = False  # the application has begun to stop for a snapshot
    begun_elsewhere: bool = False  # another member has stopped for a snapshot, or has begun a job or a replica

    @property
    def is_one_way(self) -> bool:
        """Whether the data fits only the revision that the members move to: it is in use, or is being restored."""
        return self.data in _ONE_WAY


Turn = Join | Wait | Proceed | GoBack | None


def next_turn(application: Reported, name: str, now: Micros) -> Turn:
    """Return what the member does now."""
    own = application.reports[name]
    if own.rollback.is_rolling:
        return _restore(application, name, now) if own.restores else Proceed()
    deploys = {each: progress.deploy for each, progress in application.reports.items()}
    update = _Move.of(application.record.application, deploys, name, "update")
    if own.part is not None and own.deploy.is_rolling:
        return update.proceed(is_late=now > own.part.at + JOIN_WITHIN)
    if own.part is None:
        return update.join()
    return _go_back(application, name, own.part) if application.record.course is Course.BACK else None


def _restore(application: Reported, name: str, now: Micros) -> Proceed:
    """Let a member check its snapshot by itself. The others are then called back, and have their time to join."""
    own = application.reports[name]
    assert own.rollback.release is not None
    failures = (each.part.failure for each in application.others(name).values() if each.part)
    called_at = max([own.rollback.release.at, *(each.at for each in failures if each)])
    rollbacks = {each: progress.rollback for each, progress in application.reports.items()}
    move = _Move.of(application.returning_with(name), rollbacks, name, "rollback")
    return replace(move, awaits_all_from=Stage.STOP).proceed(is_late=own.needs_others and now > called_at + JOIN_WITHIN)


def _go_back(application: Reported, name: str, part: Release) -> GoBack | None:
    """Call back a member that still runs its part. One that has failed has a rollback of its own already.

    A restore needs every member. Otherwise a member stays while a fix is rolling out, or if a person has chosen that.
    """
    own, others = application.reports[name], application.others(name)
    if part.phase is Phase.FAILED:
        return None
    restoring = next((other for other, progress in others.items() if progress.needs_others), "")
    if restoring and part == own.history.released and not own.went_back_alone(part):
        causes = {progress.part.cause for progress in others.values() if progress.part is not None}
        reason = f"{restoring}, which was released with it, goes back to a snapshot"
        return GoBack(part=part, reason=reason, is_requested=causes <= {None, FailureCause.TOGETHER})
    gone = next((other for other, progress in others.items() if progress.has_gone_back), "")
    if gone and own.runs_part and not part.accepted:
        return GoBack(part=part, reason=f"{gone}, which was released with it, has gone back")
    return None


class _Move(Record):
    """The application's update or restore, as it bears on one member."""

    action: str  # "update" or "rollback", for messages
    application: Application
    member: Member
    own: Progress
    others: Mapping[Member, Progress]
    awaits_all_from: Stage = Stage.PULL  # from this stage on, it also waits for members that have not begun

    @classmethod
    def of(cls, application: Application, progress: Mapping[str, Progress], name: str, action: str) -> _Move:
        member = application.member(name)
        assert member is not None
        others = {each: progress[each.name] for each in application.members if each is not member}
        return cls(action=action, application=application, member=member, own=progress[name], others=others)

    def join(self) -> Join | Wait | None:
        """Decide whether this member joins the update now, waits, or (None) stays out.

        A member joins unless the update has gone wrong. A member that its platform replaces waits for its turn.
        """
        if self._first(lambda progress: progress.has_failed or progress.is_recalled) or self._given_up:
            return None
        hold = None if self.member.stepped else self._hold(Stage.REPLACE)
        return hold or Join()

    def proceed(self, *, is_late: bool) -> Proceed:
        """Return what this member's rollout may do next.

        With `is_late`, the other members have had their time to begin.
        """
        return Proceed(
            halt=None if self.own.rollout is None else self._halt(self.own.rollout, is_late=is_late),
            holds={stage: wait for stage in Stage if (wait := self._hold(stage))},
            unproven=self._unproven,
            jobs=self._jobs_elsewhere,
            data=self._data,
            stopped=self._has_stopped,
            begun_elsewhere=bool(
                self._first(lambda progress: progress.has_stopped or progress.data is not _D.UNCHANGED)
            ),
        )

    # The application as a whole

    @property
    def _data(self) -> DataState:
        return max((each.data for each in (self.own, *self.others.values())), key=_DATA_ORDER.index)

    @property
    def _has_stopped(self) -> bool:
        return any(each.has_stopped for each in (self.own, *self.others.values()))

    @property
    def _is_one_way(self) -> bool:
        """Whether the old replicas are stopped, and no longer fit the data. Only a rollback then undoes the update."""
        return self._has_stopped and self._data in _ONE_WAY

    @property
    def _jobs_elsewhere(self) -> tuple[str, ...]:
        rollouts = (each.rollout for each in self.others.values() if each.rollout is not None)
        return tuple(job for each in rollouts for job, state in each.jobs.items() if state is JobProgress.DONE)

    def _first(self, fits: Callable[[Progress], bool]) -> str:
        """Return the name of the first other member that fits the condition, or ""."""
        return next((member.name for member, progress in self.others.items() if fits(progress)), "")

    # When the member halts

    def _halt(self, rollout: Rollout, *, is_late: bool) -> Halt | None:
        """Halt if another member has failed, was rolled back, has ended early, or has not begun in time.

        Once the data is one-way, the member goes on, since its old replicas no longer fit. The code SUPERSEDED cancels
        an action that has replaced nothing, and MEMBER_FAILED also fails what it has replaced.
        """
        if self._is_one_way or (self._has_stopped and rollout.replaced):
            stranded = self._first(lambda progress: progress.is_stranded)
            if stranded and rollout.release and rollout.has_started_new_copy:
                return self._halt_for(stranded, Halted.MEMBER_ENDED_UNREADY, MEMBER_FAILED)
            return None
        code = MEMBER_FAILED if rollout.replacing else SUPERSEDED
        if failed := self._first(lambda progress: progress.has_failed):
            return self._halt_for(failed, Halted.MEMBER_HAS_FAILED, code)
        if recalled := self._first(lambda progress: progress.is_recalled):
            return self._halt_for(recalled, Halted.MEMBER_ROLLED_BACK, code)
        # After another member's early end, only a rollout that has begun and needs no other's health check goes on.
        if self._given_up and (self._unproven or not rollout.replacing):
            return self._halt_for(self._given_up, Halted.MEMBER_ENDED, SUPERSEDED)
        if is_late and self._absent:
            return self._halt_for(self._absent, Halted.MEMBER_NOT_BEGUN, INCOMPLETE)
        return None

    def _halt_for(self, member: str, what: Halted, code: str) -> Halt:
        return Halt(code=code, reason=what.of(action=self.action, member=member))

    @property
    def _given_up(self) -> str:
        """A member that has ended early. Where all stop for a snapshot, its halt is enough."""
        halted = self._first(lambda progress: progress.has_halted) if self.application.stops_for_s else ""
        return self._first(lambda progress: progress.has_ended_early) or halted

    @property
    def _absent(self) -> str:
        """A member that should have begun. One that awaits an approval may take any time."""
        expected = (
            member
            for member, progress in self.others.items()
            if progress.release is None and not progress.awaits_approval
        )
        return next((member.name for member in expected if member.stepped), "")

    # Whom the member waits for

    @property
    def _stand_in_members(self) -> tuple[str, ...]:
        """The members whose health checks stand in for this member's, and beside which it is replaced.

        This applies after a job, since this member's old code may fail on the new schema. If all members stop, it
        simply follows them.
        """
        has_migrated = bool(self._jobs_elsewhere) or (self.own.rollout is not None and bool(self.own.rollout.jobs))
        return self.member.behind if has_migrated and not self.application.stops_for_s else ()

    @property
    def _unproven(self) -> str:
        checking = (
            (member.name, progress) for member, progress in self.others.items() if member.name in self._stand_in_members
        )
        return next((name for name, progress in checking if not progress.has_passed), "")

    def _hold(self, stage: Stage) -> Wait | None:
        """Return the wait for the first member that keeps this member from beginning the stage, if any."""
        for member, progress in self.others.items():
            if self._lags(member, progress, stage):
                return wait_for(
                    WaitReason.MEMBER, member.name, _ACTIVITIES[progress.stage] if progress.release else "begin"
                )
        if stage is not Stage.REPLACE:
            return None
        leaders = self.member.after if self._stand_in_members else (*self.member.after, *self.member.behind)
        for member, progress in self.others.items():
            # A one-way member has to replace its replicas, so it does not wait for a member that has given up.
            waiting_is_futile = self._is_one_way and progress.replaces_no_more
            if member.name in leaders and not (_is_ready(member, progress) or waiting_is_futile):
                return wait_for(WaitReason.MEMBER, member.name, "be updated first")
        return None

    def _lags(self, member: Member, progress: Progress, stage: Stage) -> bool:
        """Whether the other member has yet to reach this stage, or takes its turn in the stage first."""
        # A member that has not begun is waited for too, except in the stages that undo a deploy.
        is_expected = progress.is_rolling or (progress.release is None and self.awaits_all_from <= stage < Stage.UNDO)
        if not (member.stepped and is_expected):
            return False
        rollout = progress.rollout
        if stage > Stage.REPLACE and rollout is not None and not rollout.stopped:
            return False  # the other member has not stopped for the snapshot, so it has nothing to undo
        restores = rollout is not None and (rollout.data is _D.RESTORING or rollout.awaits_restore(self._data))
        if stage is Stage.RESUME and self._is_one_way and not restores:
            return False  # the other member goes on with its new replicas, and leaves the data as it is
        order = self.application.members
        takes_turns = stage in _IN_TURN or (stage is Stage.RESUME and member.name in self.member.after)
        has_earlier_turn = progress.stage == stage and takes_turns and order.index(member) < order.index(self.member)
        return progress.stage < stage or has_earlier_turn


def _is_ready(member: Member, progress: Progress) -> bool:
    """Whether the member serves the new version, so that the members after it may begin.

    A rollout awaits each replica, but an orchestrator has only accepted the version when its action ends.
    """
    release, rollout = progress.release, progress.rollout
    if rollout is not None and rollout.responds_again:  # the others are down meanwhile, so they wait no longer
        return True
    if rollout is not None and rollout.stalled_by and rollout.halt is None and progress.has_passed:
        # A new copy serves, but a later step keeps failing. That step delays no other member if the application is
        # stopped for a snapshot, or if only the cleanup is left.
        return bool(rollout.stopped) or rollout.updated == rollout.total
    if not progress.is_complete or release is None:
        return False
    return member.stepped or release.ready_at is not None

"""What one member shows of its part in an application's release. Pure.

A report is made from the member's own history and actions alone.
"""

from fleetwarden.domain.lifecycles import DataState, Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.history import FailureCause, History, Release
from fleetwarden.domain.releases.versions import SUPERSEDED
from fleetwarden.domain.rollout_state import Rollout, Stage

_D = DataState


class Progress(Record):
    """How far a member's deploy, or its rollback, has got."""

    release: Release | None = None  # None until the action has begun
    rollout: Rollout | None = None  # None if its platform replaces the replicas
    awaits_approval: bool = False

    @property
    def stage(self) -> Stage:
        """The member's stage: PULL until it has begun, and always REPLACE if its platform replaces the replicas."""
        if self.release is None:
            return Stage.PULL
        return Stage.REPLACE if self.rollout is None else self.rollout.stage

    @property
    def data(self) -> DataState:
        """What this action has done to the application's data.

        Taking a snapshot changes no data, and neither does a rollback before its restore, so both report UNCHANGED.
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
    def is_rolling(self) -> bool:
        return self.release is not None and self.release.phase is Phase.ROLLING

    @property
    def has_stopped(self) -> bool:
        """Whether the action has stopped its replicas for a snapshot, even if they run again by now."""
        return self.rollout is not None and bool(self.rollout.stopped_at)

    @property
    def replaces_no_more(self) -> bool:
        """Whether the member will replace no further replica: it has ended, or is starting its old replicas again."""
        return self.release is not None and (not self.is_rolling or self.stage is Stage.RESUME)

    @property
    def is_complete(self) -> bool:
        """Whether the action has ended well: its rollout did not halt, or its platform took the version."""
        if self.release is None or self.is_rolling:
            return False
        if self.rollout is None:
            return self.release.phase is not Phase.CANCELLED
        return self.rollout.halt is None

    @property
    def has_passed(self) -> bool:
        """Whether the action is complete, or at least one of its new copies has been ready."""
        return self.is_complete or (self.rollout is not None and any(self.rollout.replaced.values()))

    @property
    def has_halted(self) -> bool:
        return self.rollout is not None and self.rollout.halt is not None

    @property
    def has_ended_early(self) -> bool:
        """Whether the action has ended without being complete."""
        return self.release is not None and not self.is_rolling and not self.is_complete

    @property
    def is_stranded(self) -> bool:
        """Whether the rollout has halted after replacing replicas, and none of the new copies was ready."""
        return self.rollout is not None and self.has_halted and bool(self.rollout.replaced) and not self.has_passed

    @property
    def has_failed(self) -> bool:
        """Whether the release has failed, and has not recovered and been kept since."""
        return self.release is not None and self.release.failure is not None and self.release.phase is not Phase.KEPT

    @property
    def is_recalled(self) -> bool:
        """Whether a rollback has taken the release back before its verdict."""
        return self.release is not None and self.release.recalled


class Report(Record):
    """One member's history, with its latest deploy and its latest rollback within the application's release."""

    history: History
    deploy: Progress = Progress()
    rollback: Progress = Progress()
    restores: bool = False  # that rollback stops every member, and restores the snapshot

    @property
    def part(self) -> Release | None:
        """The member's own release in the application's release. None until its deploy has begun."""
        return self.deploy.release

    @property
    def is_restoring(self) -> bool:
        return self.restores and self.rollback.is_rolling

    @property
    def needs_others(self) -> bool:
        """Whether its restore has passed its check, and waits for the others to stop. A refused one calls nobody."""
        return self.is_restoring and self.rollback.stage >= Stage.STOP

    @property
    def runs_part(self) -> bool:
        """Whether the member runs its part, and no other release is rolling out."""
        return self.part is not None and self.part == (self.history.rolling or self.history.current)

    @property
    def has_gone_back(self) -> bool:
        """Whether the member has left its part for a reason of its own, and has tried no other version since.

        Its part has failed, or a person took it back before its watch had passed. A person's rollback of a part that
        has passed moves only that service.
        """
        part, current = self.part, self.history.current
        if part is None or part.runs or part != self.history.last_tried or part.cause is FailureCause.TOGETHER:
            return False
        by_hand = part.recalled and current is not None and current.is_rollback
        return by_hand or part.phase is Phase.ROLLED_BACK

    @property
    def never_took_part(self) -> bool:
        """Whether the member's deploy has not begun, or has ended with its old replicas in place."""
        part = self.part
        return part is None or (not part.runs and (part.undone or part.phase is Phase.CANCELLED))

    def went_back_alone(self, release: Release) -> bool:
        """Whether a person has rolled this member back since `release`, by itself and without the data."""
        now = self.history.rolling or self.history.current
        return now is not None and now.is_rollback and not now.application and now.at > release.at

"""Judge the new copy of the replica that is being replaced: it is ready, still starting, or has failed. Pure."""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.availability.allowance import CRASHES_TOLERATED
from fleetwarden.domain.identifiers import SECOND, show_replica
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Rollout, Verb
from fleetwarden.domain.rollouts.decisions import halted, replacement_of, reverting, with_replacement
from fleetwarden.domain.rollouts.relapses import RECOVERY, shared_outage
from fleetwarden.domain.rollouts.versions import NOT_UP, SHARED_OUTAGE
from fleetwarden.domain.rollouts.views import (
    Copy,
    Life,
    Replica,
    Situation,
    View,
    is_in,
    pending_replicas,
    start_allowance_s,
)

__all__ = ["Turn", "judged", "with_crashes_counted"]

RETRIES_MAX = 2  # the release itself may be what causes the outage


class Turn(Record):
    """Everything that one decision about the replica in progress depends on."""

    rollout: Rollout
    replica: Replica
    view: View
    situation: Situation

    @property
    def name(self) -> str:
        """The replica's name, for a text."""
        return show_replica(self.replica.id)

    @property
    def allowance_s(self) -> float:
        """How long the new copy may take to migrate data; 0 if the service has no data."""
        return start_allowance_s(self.view, self.situation, release=self.rollout.release)

    @property
    def has_started(self) -> bool:
        """Whether the substrate shows that the new copy has been started."""
        return self.replica.new is not None and self.replica.new.life is not Life.PENDING

    @property
    def is_ready(self) -> bool:
        """Whether the new copy is ready. Without a health check, it also has to have run for a while."""
        new = self.replica.new
        if new is None or new.life is not Life.READY:
            return False
        return new.checked or self.elapsed(Verb.START, self.view.stable_s)

    @property
    def awaits_readiness(self) -> bool:
        """Whether the rollout still waits for the new copy to become ready.

        A restart does not wait if it has no working replica left to protect. Its watch judges the new copy.
        """
        if self.is_ready:
            return False
        if self.rollout.kind != Kind.RESTART or self.rollout.start_first:
            return True
        others = (each for each in pending_replicas(self.rollout, self.view) if each.id != self.replica.id)
        return any(is_in(each.old, Life.READY) for each in others)

    @property
    def is_overdue(self) -> bool:
        """Whether the new copy is late, and only a person may give it up."""
        new = self.replica.new
        if new is None or not self.awaits_readiness:
            return False
        if new.unreachable:
            return self.elapsed(Verb.START, self.view.ready_within_s)
        return self.may_be_migrating and self.replaces_data_owner and self.elapsed(Verb.START, self.start_limit_s)

    @property
    def may_be_migrating(self) -> bool:
        """Whether the new copy has data, runs, and has never been ready."""
        return self.replica.new is not None and self.replica.new.never_ready and bool(self.allowance_s)

    @property
    def replaces_data_owner(self) -> bool:
        """Whether a new revision takes the place of the old copy, instead of running as an extra copy beside it."""
        return self.rollout.release and not self.rollout.start_first

    @property
    def start_limit_s(self) -> float:
        """How long the new copy may take to become ready."""
        return max(self.view.ready_within_s, self.allowance_s) if self.may_be_migrating else self.view.ready_within_s

    @property
    def is_irreversible(self) -> bool:
        """Whether a started new copy stays even if it fails, so that only an approved rollback removes it."""
        if self.rollout.is_one_way:
            return True
        needs_approval = self.situation.revert_needs_approval and bool(self.allowance_s)
        return self.replaces_data_owner and (self.situation.block.reversible is False or needs_approval)

    def elapsed(self, step: str, seconds: float) -> bool:
        """Whether this many seconds have passed since the step of this name. A step that is not done counts as now."""
        now = self.situation.now
        return now - replacement_of(self.rollout).done_at.get(step, now) >= seconds * SECOND


def with_crashes_counted(turn: Turn) -> Turn:
    """Show a new copy that has crashed too often as unhealthy, whatever its present run looks like.

    A copy with data and a health check gets a few crashes, and any number while a dependency is down.
    """
    rollout, new, now = turn.rollout, turn.replica.new, turn.situation.now
    if new is None or not new.crashes:
        return turn
    is_spared = bool(turn.allowance_s) and new.checked
    if is_spared and turn.situation.outage:
        rollout = replace(rollout, excused_at=now)
    if is_spared and now < rollout.excused_at + 2 * RECOVERY:  # twice, for the platform's restart backoff
        new = replace(new, never_ready=new.life is not Life.READY)
    elif not is_spared or new.crashes > CRASHES_TOLERATED:
        new = replace(new, life=Life.UNHEALTHY, detail="crashed", never_ready=False, unreachable=False)
    return replace(turn, rollout=rollout, replica=replace(turn.replica, new=new))


def judged(turn: Turn) -> Rollout:
    """Return the rollout with the verdict on its new copy: still starting, reverted for a retry, or halted."""
    new = turn.replica.new
    rollout = turn.rollout
    if new is None or not turn.has_started:
        return rollout
    done_at = {Verb.START: turn.situation.now, **replacement_of(rollout).done_at}  # its START may be unsettled
    turn = replace(turn, rollout=with_replacement(rollout, done_at=done_at))
    if not turn.awaits_readiness or not turn.rollout.has_new_copy:
        return turn.rollout
    if new.unreachable:  # no evidence, no verdict
        is_protected = not turn.elapsed(Verb.START, turn.allowance_s)
        return with_replacement(turn.rollout, unreachable=True, protected=is_protected)
    if replacement_of(turn.rollout).unreachable:  # its health check reaches it again, so its time begins again
        done_at = {**done_at, Verb.START: turn.situation.now}
        turn = replace(turn, rollout=with_replacement(turn.rollout, unreachable=False, done_at=done_at))
    return _judged_by_health(turn, new)


def _judged_by_health(turn: Turn, new: Copy) -> Rollout:
    if turn.may_be_migrating and not turn.elapsed(Verb.START, turn.start_limit_s):
        return with_replacement(turn.rollout, protected=True)
    if turn.is_overdue:
        return turn.rollout
    if new.life not in (Life.STARTING, Life.READY):
        return _failed(turn, new.detail or new.life.value)
    if not turn.elapsed(Verb.START, turn.start_limit_s + turn.view.stable_s):
        return turn.rollout
    detail = f" ({new.detail})" if new.detail else ""
    return _failed(turn, f"not healthy after {turn.start_limit_s:g} s{detail}")


def _failed(turn: Turn, cause: str) -> Rollout:
    """Halt the rollout, or revert this replica and try again later if an outage may explain the failure."""
    rollout = turn.rollout
    outage = shared_outage(rollout, turn.view, turn.situation)
    if outage and _may_retry(turn):
        return replace(reverting(rollout), retries=rollout.retries + 1)
    how = f"{cause} during its start" if cause.startswith(("crashed", "exited")) else f"did not come up: {cause}"
    if outage:
        return halted(rollout, SHARED_OUTAGE, f"{turn.name} {how}, but {outage}")
    return halted(rollout, NOT_UP, f"{turn.name} {how}")


def _may_retry(turn: Turn) -> bool:
    """Whether the outage can be expected to pass, and the old copy can run until then."""
    rollout = turn.rollout
    if not (rollout.ready_before or turn.situation.outage):  # the release may be meant to end this outage
        return False
    can_revert = turn.replica.old is not None and not turn.is_irreversible
    return rollout.release and can_revert and rollout.retries < RETRIES_MAX

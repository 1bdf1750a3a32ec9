"""Judge the new copy of the replica that is being replaced: it is ready, still starting, or has failed. Pure."""

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.availability.allowance import CRASHES_TOLERATED
from fleetwarden.domain.failures import Failing, Halted, as_observed
from fleetwarden.domain.identifiers import SECOND, show_replica
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.versions import NOT_UP, SHARED_OUTAGE
from fleetwarden.domain.rollout_state import Rollout, Verb
from fleetwarden.domain.rollouts.decisions import halted, replacement_of, reverting, with_replacement
from fleetwarden.domain.rollouts.relapses import RECOVERY, shared_outage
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
    def has_data(self) -> bool:
        """Whether the service has data that the new copy may migrate. Only then does it have a start allowance."""
        return bool(self.allowance_s)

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
    def responds(self) -> bool:
        """Whether a health check or a port shows that the new copy works."""
        new = self.replica.new
        return new is not None and new.life is Life.READY and (new.checked or new.listened)

    @property
    def awaits_readiness(self) -> bool:
        """Whether the rollout still waits for the new copy to become ready.

        A stop-first restart waits only to protect the ready replicas that it has yet to restart. If there is none, it
        goes on at once, and the watch after the restart judges the new copy.
        """
        if self.is_ready:
            return False
        if self.rollout.kind != Kind.RESTART or self.rollout.start_first:
            return True
        others = (each for each in pending_replicas(self.rollout, self.view) if each.id != self.replica.id)
        return any(is_in(each.old, Life.READY) for each in others)

    @property
    def is_overdue(self) -> bool:
        """Whether the new copy is late, but the rollout may not fail it, so that a person has to decide.

        That is so if no health check reaches the copy, or if a release's copy may still be migrating the data.
        """
        new = self.replica.new
        if new is None or not self.awaits_readiness:
            return False
        if new.unreachable:
            return self.elapsed(Verb.START, self.view.ready_within_s)
        return self.may_be_migrating and self.replaces_data_owner and self.elapsed(Verb.START, self.start_limit_s)

    @property
    def may_be_migrating(self) -> bool:
        """Whether the service has data, and the new copy runs but has never been ready."""
        return self.replica.new is not None and self.replica.new.never_ready and self.has_data

    @property
    def replaces_data_owner(self) -> bool:
        """Whether this is a stop-first release, in which the new revision takes the data over from the old copy."""
        return self.rollout.release and not self.rollout.start_first

    @property
    def start_limit_s(self) -> float:
        """How long the new copy may take to become ready."""
        return max(self.view.ready_within_s, self.allowance_s) if self.may_be_migrating else self.view.ready_within_s

    @property
    def is_irreversible(self) -> bool:
        """Whether a started new copy stays even if it fails, so that only an approved rollback removes it.

        That is so in a one-way rollout. It is also so in a stop-first release if the service is declared irreversible,
        or has data and may not be reverted without approval.
        """
        if self.rollout.is_one_way:
            return True
        needs_approval = self.situation.revert_needs_approval and self.has_data
        return self.replaces_data_owner and (self.situation.block.reversible is False or needs_approval)

    def elapsed(self, step: str, seconds: float) -> bool:
        """Whether this many seconds have passed since the named step was done. For a step not yet done, 0 s have."""
        now = self.situation.now
        return now - replacement_of(self.rollout).done_at.get(step, now) >= seconds * SECOND


def with_crashes_counted(turn: Turn) -> Turn:
    """Return the turn with its new copy marked unhealthy if it has crashed too often, even if it runs at the moment.

    One crash is too many, unless the copy has data and a health check. Then `CRASHES_TOLERATED` crashes are allowed,
    and any number during the outage of a dependency and shortly after it.
    """
    rollout, new, now = turn.rollout, turn.replica.new, turn.situation.now
    if new is None or not new.crashes:
        return turn
    tolerates_crashes = turn.has_data and new.checked
    if tolerates_crashes and turn.situation.outage:
        rollout = replace(rollout, excused_at=now)
    is_excused = now < rollout.excused_at + 2 * RECOVERY  # twice, for the platform's restart backoff
    if tolerates_crashes and is_excused:
        new = replace(new, never_ready=new.life is not Life.READY)  # it counts as starting until it is ready
    elif not tolerates_crashes or new.crashes > CRASHES_TOLERATED:
        new = replace(new, life=Life.UNHEALTHY, detail="crashed", output="", never_ready=False, unreachable=False)
    return replace(turn, rollout=rollout, replica=replace(turn.replica, new=new))


def judged(turn: Turn) -> Rollout:
    """Judge a started new copy, and return the rollout.

    If the copy has failed, the rollout is halted, or reverts the replica for a retry. If the copy is ready or still
    starting, the rollout goes on.
    """
    new = turn.replica.new
    rollout = turn.rollout
    if new is None or not turn.has_started:
        return rollout
    # If the outcome of the START step was lost, no time is recorded for it, and the start counts from now.
    done_at = {Verb.START: turn.situation.now, **replacement_of(rollout).done_at}
    turn = replace(turn, rollout=with_replacement(rollout, done_at=done_at))
    if not turn.awaits_readiness or not turn.rollout.has_new_copy:
        return turn.rollout
    if new.unreachable:  # without a result of its health check, the copy neither passes nor fails
        is_within_allowance = not turn.elapsed(Verb.START, turn.allowance_s)
        return with_replacement(turn.rollout, unreachable=True, protected=is_within_allowance)
    if replacement_of(turn.rollout).unreachable:  # its health check reaches it again, so its time begins again
        done_at = {**done_at, Verb.START: turn.situation.now}
        turn = replace(turn, rollout=with_replacement(turn.rollout, unreachable=False, done_at=done_at))
    return _judged_by_health(turn, new)


def _judged_by_health(turn: Turn, new: Copy) -> Rollout:
    """Fail a new copy that is unhealthy, has exited, or is not ready in time, unless it may be migrating data."""
    if turn.may_be_migrating and not turn.elapsed(Verb.START, turn.start_limit_s):
        return with_replacement(turn.rollout, protected=True)
    if turn.is_overdue:  # a person decides
        return turn.rollout
    if new.life not in (Life.STARTING, Life.READY):
        has_ended = new.life is not Life.UNHEALTHY or new.crashes
        how = Halted.ENDED_DURING_START if has_ended and not new.output else Halted.DID_NOT_COME_UP
        return _halt_or_retry(
            turn, how.of(replica=turn.name, state=as_observed(new.detail or new.life.value, new.output))
        )
    if not turn.elapsed(Verb.START, turn.start_limit_s + turn.view.stable_s):
        return turn.rollout
    late = Failing.NOT_HEALTHY_IN_TIME.of(limit_s=f"{turn.start_limit_s:g}", state=new.detail)
    return _halt_or_retry(turn, Halted.DID_NOT_COME_UP.of(replica=turn.name, state=late))


def _halt_or_retry(turn: Turn, failure: Reason) -> Rollout:
    """Halt the rollout, or revert this replica and try again later if an outage may explain the failure."""
    rollout = turn.rollout
    outage = shared_outage(rollout, turn.view, turn.situation)
    if outage and _may_retry(turn):
        return replace(reverting(rollout), retries=rollout.retries + 1)
    if outage:
        return halted(rollout, SHARED_OUTAGE, Halted.FAILED_IN_OUTAGE.of(failure=failure, outage=outage))
    if outage := turn.situation.unawaited_outage:
        return halted(rollout, NOT_UP, Halted.FAILED_IN_OUTAGE.of(failure=failure, outage=outage))
    return halted(rollout, NOT_UP, failure)


def _may_retry(turn: Turn) -> bool:
    """Whether a release may revert a new copy that has failed in an outage, and try that replica again later."""
    rollout = turn.rollout
    # If the service was down already while its dependencies are up, waiting will not help: the release may be the fix.
    if not (rollout.ready_before or turn.situation.outage):
        return False
    can_revert = turn.replica.old is not None and not turn.is_irreversible
    return rollout.release and can_revert and rollout.retries < RETRIES_MAX

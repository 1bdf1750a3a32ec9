"""What keeps a rollout from beginning its next replica. Pure."""

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.availability.allowance import allowance_s
from fleetwarden.domain.identifiers import SECOND, Micros, show_replica
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollout_waits import Wait, WaitReason, wait_for
from fleetwarden.domain.rollouts.decisions import Decision, timed, wait_by
from fleetwarden.domain.rollouts.relapses import shared_outage
from fleetwarden.domain.rollouts.views import Life, Situation, View, is_in, pending_replicas, start_allowance_s

RETRY_AFTER: Micros = 300 * SECOND


def hold(rollout: Rollout, situation: Situation) -> Wait | None:
    """Return the wait if the rollout is blocked, as by a freeze, or an operator has paused it. Otherwise None.

    A pause is ignored once the application has stopped for a snapshot, since it would prolong the downtime.
    """
    if situation.held:
        return wait_for(WaitReason.HELD_AFTER_JOB if rollout.jobs else WaitReason.HELD, situation.held)
    if rollout.paused_by and not (rollout.stopped or situation.application.stopped):
        return wait_for(WaitReason.PAUSED, rollout.paused_by)
    return None


def for_recovering_copy(rollout: Rollout, view: View, situation: Situation) -> Decision | None:
    """Make a release wait for an old copy that was ready, has restarted since, and may be recovering its data.

    Return None if there is no such copy, or its start allowance is over. Nor does a release wait once it has begun a
    job or stopped for a snapshot, or once another member has begun.
    """
    if not rollout.release or rollout.stopped or rollout.jobs or situation.application.begun_elsewhere:
        return None
    starting = (each.id for each in view.replicas if each.old is not None and each.old.never_ready)
    recovering = next((each for each in starting if each in rollout.ready_before), None)
    if recovering is None:
        return None
    rollout, waited = timed(rollout, WaitReason.OLD_COPY_RECOVERS, situation.now)
    limit_s = allowance_s(situation.block, has_volume=view.has_volume, needs_volume=False, release=False)
    if waited >= limit_s * SECOND:
        return None
    return wait_by(rollout, WaitReason.OLD_COPY_RECOVERS, show_replica(recovering))


def before_next_replica(rollout: Rollout, relapse: Wait | None, view: View, situation: Situation) -> Decision | None:
    """Return the decision to wait before the next replica, or None if that replica may begin.

    The rollout waits for the end of an outage, for `relapse` (a replaced replica that fails again), for a failing check
    or probe, and at a configured step.
    """
    if rollout.retries:  # a replacement was reverted because of an outage
        outage = shared_outage(rollout, view, situation)
        if outage:
            return _for_end_of_outage(rollout, outage, view, situation)
    if relapse is not None:
        return Decision(rollout=rollout, wait=relapse)
    if not _waiting_protects_replicas(rollout, view):
        return None
    if doubt := _doubt(rollout, view):
        return Decision(rollout=rollout, wait=doubt)
    return _at_step(rollout, situation)


def _for_end_of_outage(rollout: Rollout, outage: str, view: View, situation: Situation) -> Decision | None:
    """Wait before retrying a replacement that was reverted because of an outage. Return None to retry it now.

    A service with data retries after `RETRY_AFTER` even if its stable replicas still fail: if the reverted copy has
    migrated the data, they will never recover.
    """
    if situation.outage:  # a dependency is down: reset the wait's clock, so that the limit counts from its return
        others = {reason: at for reason, at in rollout.waiting_since.items() if reason is not WaitReason.OUTAGE}
        return wait_by(replace(rollout, waiting_since=others), WaitReason.OUTAGE, outage)
    rollout, waited = timed(rollout, WaitReason.OUTAGE, situation.now)
    has_data = bool(start_allowance_s(view, situation, release=True))
    if waited >= RETRY_AFTER and has_data:
        return None
    return wait_by(rollout, WaitReason.OUTAGE, outage)


def _waiting_protects_replicas(rollout: Rollout, view: View) -> bool:
    """Whether a pause before the next replica keeps working replicas in service, instead of prolonging an outage."""
    pending = pending_replicas(rollout, view)
    goes_back = rollout.kind == Kind.ROLLBACK or rollout.returns
    if goes_back or rollout.stopped or any(each.leftover for each in pending):
        return False
    if any(is_in(each.old, Life.READY) for each in pending):
        return True
    # An old replica that has failed during the rollout is repaired on the stable revision while the new ones serve.
    new_ones_serve = any(is_in(each.newest, Life.READY) for each in view.replicas if each.id in rollout.replaced)
    return rollout.release and new_ones_serve and any(each.id in rollout.ready_before for each in pending)


def _doubt(rollout: Rollout, view: View) -> Wait | None:
    """Return the wait for a check or a probe of the new replicas that fails, but has not failed for long enough."""
    for state in rollout.checks.values():
        if state.problem and not state.shared:
            return wait_for(WaitReason.CHECK, state.problem)
    for replica in view.replicas:
        is_new = rollout.release and replica.id in rollout.replaced
        if is_new and replica.newest is not None and replica.newest.failing:
            return wait_for(WaitReason.PROBE, show_replica(replica.id))
    return None


def _at_step(rollout: Rollout, situation: Situation) -> Decision | None:
    """Wait if the rollout has reached a point at which it is configured to pause. Otherwise return None.

    The pause lasts `pause_s`. If the service declares `steps`, it then lasts until every check has had a good value
    since the last replacement.
    """
    if not _has_reached_step(rollout, situation):
        return None
    until = rollout.replaced_at + int(situation.block.pause_s * SECOND)
    if situation.now < until:
        pause = Wait(reason=WaitReason.STEP_PAUSE, detail=(str(rollout.updated), str(rollout.total)), until=until)
        return Decision(rollout=replace(rollout, paused=True), wait=pause)
    if not situation.block.steps:
        return None
    for signal, state in rollout.checks.items():
        if state.problem or state.passed_at <= rollout.replaced_at:
            cause = state.problem or f"{signal} has had no value within bounds since the last replica"
            return wait_by(rollout, WaitReason.NO_SIGNAL, cause)
    return None


def _has_reached_step(rollout: Rollout, situation: Situation) -> bool:
    """Whether the rollout has updated enough replicas for a pause, and has not gone or been promoted past that pause.

    If the service declares `steps`, a release pauses at those counts. Otherwise `pause_s` applies after each replica.
    """
    block = situation.block
    if not rollout.replaced:
        return False
    if block.steps:
        counts = block.counts(rollout.total)
        return rollout.release and any(rollout.promoted < count <= rollout.updated for count in counts)
    return bool(block.pause_s) and rollout.promoted < rollout.updated

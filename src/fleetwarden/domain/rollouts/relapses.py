"""Judge replicas that fail again after their replacement, and tell that from an outage that all replicas share."""

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.failures import Failing, Halted, as_observed
from fleetwarden.domain.identifiers import SECOND, Micros, show_replica
from fleetwarden.domain.releases.versions import NOT_UP, SUPERSEDED
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollout_waits import Wait, WaitReason, wait_for
from fleetwarden.domain.rollouts.decisions import halted
from fleetwarden.domain.rollouts.views import Copy, Life, Situation, View, is_in, pending_replicas

RECOVERY: Micros = 60 * SECOND  # the time that new replicas get once an outage that they shared is over


def judged(rollout: Rollout, view: View, situation: Situation) -> tuple[Rollout, Wait | None]:
    """Judge the replicas that are already replaced. Return the rollout, and the wait for one of them, if any.

    The rollout halts if a new copy has crashed or lost its health, or another tool has changed its revision. It waits
    instead if an outage may explain the failure.
    """
    if rollout.kind == Kind.ROLLBACK or rollout.halt is not None:  # a rollback has nothing better to return to
        return rollout, None
    for replica in view.replicas:
        if rollout.release and rollout.replaced.get(replica.id) and not replica.current:
            reason = Halted.REPLICA_HAS_OTHER_REVISION.of(replica=show_replica(replica.id))
            return halted(rollout, SUPERSEDED, reason), None
    for name, copy in _relapsed(rollout, view).items():
        rollout, wait = _judge_relapse(rollout, name, copy, view, situation)
        if wait is not None or rollout.halt is not None:
            return rollout, wait
    return rollout, None


def shared_outage(rollout: Rollout, view: View, situation: Situation) -> str:
    """Return a cause outside the release that would explain failures of new replicas, or "".

    A rollout that has stopped its replicas for a snapshot accepts no such cause, since it must not keep them down.
    """
    if rollout.stopped:
        return ""
    if situation.outage:
        return situation.outage
    return "the stable replicas fail their health checks too" if _stable_replicas_fail(rollout, view) else ""


def suspects(rollout: Rollout, view: View) -> dict[str, Copy]:
    """Return, by replica, the new copies that fail: they have crashed, exited, are unhealthy or have relapsed."""
    new = {each.id: each.new for each in view.replicas if each.new is not None}
    failed = {name: copy for name, copy in new.items() if copy.crashes or is_in(copy, Life.UNHEALTHY, Life.EXITED)}
    return failed | _relapsed(rollout, view)


def _judge_relapse(
    rollout: Rollout, name: str, copy: Copy, view: View, situation: Situation
) -> tuple[Rollout, Wait | None]:
    """Judge the relapsed copy of the replica `name`: wait for it, accept its restart, or halt the rollout."""
    outage = shared_outage(rollout, view, situation)
    shown = show_replica(name)
    is_ready = copy.life is Life.READY  # then it has relapsed by restarting
    may_recover = situation.now < rollout.excused_at + RECOVERY
    outage_wait = wait_for(WaitReason.RESTARTED_IN_OUTAGE if is_ready else WaitReason.FAILS_IN_OUTAGE, shown, outage)
    # With its present identity recorded, the restarted copy no longer counts as relapsed.
    restart_accepted = replace(rollout, replaced={**rollout.replaced, name: copy.identity})
    if _is_done_and_steady(rollout, view):
        if outage and may_recover:
            return rollout, outage_wait
        return restart_accepted, None  # the watch judges whatever follows
    if outage:
        excused = tuple(each.identity for each in _once_ready_copies(rollout, view).values())
        return replace(rollout, excused_at=situation.now, excused=excused), outage_wait
    if copy.life is Life.EXITED and copy.identity in rollout.excused:
        # The copy was in an outage that is now over, and its repair may still be in backoff.
        return replace(rollout, excused_at=situation.now), wait_for(WaitReason.REPAIR, shown)
    if may_recover:
        return (restart_accepted, None) if is_ready else (rollout, wait_for(WaitReason.RECOVERY, shown))
    if copy.identity != rollout.replaced[name] and not copy.detail:
        state = Failing.RESTARTED_BY_PLATFORM.of()
    else:
        state = as_observed(copy.detail or copy.life.value, copy.output)
    return halted(rollout, NOT_UP, Halted.FAILED_AFTER_REPLACEMENT.of(replica=shown, state=state)), None


def _is_done_and_steady(rollout: Rollout, view: View) -> bool:
    """Whether every replica is replaced and ready, and none has restarted since the outage was last seen."""
    copies = _once_ready_copies(rollout, view).values()
    steady = all(each.life is Life.READY and each.identity in rollout.excused for each in copies)
    return steady and not pending_replicas(rollout, view)


def _once_ready_copies(rollout: Rollout, view: View) -> dict[str, Copy]:
    """Return, by replica, the present state of each new copy that was ready when its replacement was committed."""
    copies = {}
    for replica in view.replicas:
        new_copy_was_ready = bool(rollout.replaced.get(replica.id))  # only a ready copy has its identity recorded
        if new_copy_was_ready and replica.newest is not None:
            copies[replica.id] = replica.newest
    return copies


def _relapsed(rollout: Rollout, view: View) -> dict[str, Copy]:
    """Return, by replica, the new copies that were ready once, and have since lost their readiness or restarted."""
    return {
        name: copy
        for name, copy in _once_ready_copies(rollout, view).items()
        if copy.life is not Life.READY or copy.identity != rollout.replaced[name]
    }


def _stable_replicas_fail(rollout: Rollout, view: View) -> bool:
    """Whether the rollout has left some stable replicas untouched, and all of them fail.

    The stable replicas are those that were ready when the rollout began. If none was, a release takes those that still
    run the earlier revision.
    """
    stable = rollout.ready_before or [each.id for each in view.replicas if rollout.release and not each.current]
    untouched = set(stable) - {rollout.replica, *rollout.replaced}
    copies = [each.old for each in view.replicas if each.id in untouched]
    return bool(copies) and all(copy is not None and _fails(copy, release=rollout.release) for copy in copies)


def _fails(copy: Copy, *, release: bool) -> bool:
    """Whether a stable copy fails. One failed probe counts, since replicas are probed at different moments."""
    if copy.failing:
        return True
    if release:
        return copy.life is not Life.READY
    return copy.life is Life.UNHEALTHY  # an exited copy does not count, since a rolling restart repairs it

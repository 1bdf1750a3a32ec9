"""Judge replicas that fail again after their replacement, and tell that from an outage that all replicas share."""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.identifiers import SECOND, Micros, show_replica
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollout_waits import Wait, WaitReason, wait_for
from fleetwarden.domain.rollouts.decisions import halted
from fleetwarden.domain.rollouts.versions import NOT_UP, SUPERSEDED
from fleetwarden.domain.rollouts.views import Copy, Life, Situation, View, is_in, pending_replicas

__all__ = ["RECOVERY", "judged", "shared_outage", "suspects"]

RECOVERY: Micros = 60 * SECOND  # the time that new replicas get once an outage that they shared is over


def judged(rollout: Rollout, view: View, situation: Situation) -> tuple[Rollout, Wait | None]:
    """Halt the rollout if a replaced replica has crashed or lost its health. If an outage explains that, wait."""
    if rollout.kind == Kind.ROLLBACK or rollout.halt is not None:  # a rollback has nothing better to return to
        return rollout, None
    for replica in view.replicas:
        if rollout.release and rollout.replaced.get(replica.id) and not replica.current:
            reason = f"another tool has given {show_replica(replica.id)} a different revision"
            return halted(rollout, SUPERSEDED, reason), None
    for name, copy in _relapsed(rollout, view).items():
        rollout, wait = _judge(rollout, name, copy, view, situation)
        if wait is not None or rollout.halt is not None:
            return rollout, wait
    return rollout, None


def shared_outage(rollout: Rollout, view: View, situation: Situation) -> str:
    """Return a cause outside the release that would explain failures of new replicas, or ""."""
    if rollout.stopped:
        return ""
    if situation.outage:
        return situation.outage
    return "the stable replicas fail their health checks too" if _stable_replicas_fail(rollout, view) else ""


def suspects(rollout: Rollout, view: View) -> dict[str, Copy]:
    """Return, by replica, the new copies whose failure the next step may hold against the release."""
    new = {each.id: each.new for each in view.replicas if each.new is not None}
    failed = {name: copy for name, copy in new.items() if copy.crashes or is_in(copy, Life.UNHEALTHY, Life.EXITED)}
    return failed | _relapsed(rollout, view)


def _judge(rollout: Rollout, name: str, copy: Copy, view: View, situation: Situation) -> tuple[Rollout, Wait | None]:
    """Judge one relapsed replica: wait for it, halt the rollout, or accept its restart."""
    outage, shown = shared_outage(rollout, view, situation), show_replica(name)
    is_ready, may_recover = copy.life is Life.READY, situation.now < rollout.excused_at + RECOVERY
    in_outage = wait_for(WaitReason.RESTARTED_IN_OUTAGE if is_ready else WaitReason.FAILS_IN_OUTAGE, shown, outage)
    accepted = replace(rollout, replaced={**rollout.replaced, name: copy.identity})
    if _is_done_and_steady(rollout, view):  # the watch judges whatever follows
        return (rollout, in_outage) if outage and may_recover else (accepted, None)
    if outage:
        excused = tuple(each.identity for each in _proven_copies(rollout, view).values())
        return replace(rollout, excused_at=situation.now, excused=excused), in_outage
    if copy.life is Life.EXITED and copy.identity in rollout.excused:  # its repair may be in backoff
        return replace(rollout, excused_at=situation.now), wait_for(WaitReason.REPAIR, shown)
    if may_recover:
        return (accepted, None) if is_ready else (rollout, wait_for(WaitReason.RECOVERY, shown))
    how = "it exited and was restarted" if copy.identity != rollout.replaced[name] else copy.life.value
    return halted(rollout, NOT_UP, f"{shown} failed after its replacement: {copy.detail or how}"), None


def _is_done_and_steady(rollout: Rollout, view: View) -> bool:
    """Whether every replica is replaced and ready, and none has restarted since the outage was last seen."""
    copies = _proven_copies(rollout, view).values()
    steady = all(each.life is Life.READY and each.identity in rollout.excused for each in copies)
    return steady and not pending_replicas(rollout, view)


def _proven_copies(rollout: Rollout, view: View) -> dict[str, Copy]:
    """Return, by replica, the present copy of each replica that was ready when it was replaced."""
    return {each.id: each.newest for each in view.replicas if rollout.replaced.get(each.id) and each.newest is not None}


def _relapsed(rollout: Rollout, view: View) -> dict[str, Copy]:
    """Return those of the proven copies that are no longer ready, or that have restarted."""
    return {
        name: copy
        for name, copy in _proven_copies(rollout, view).items()
        if copy.life is not Life.READY or copy.identity != rollout.replaced[name]
    }


def _stable_replicas_fail(rollout: Rollout, view: View) -> bool:
    """Whether the rollout has left some stable replicas untouched, and all of them fail."""
    stable = rollout.ready_before or [each.id for each in view.replicas if rollout.release and not each.current]
    untouched = set(stable) - {rollout.replica, *rollout.replaced}
    copies = [each.old for each in view.replicas if each.id in untouched]
    return bool(copies) and all(copy is not None and _fails(copy, release=rollout.release) for copy in copies)


def _fails(copy: Copy, *, release: bool) -> bool:
    """Whether a stable copy fails. One failed probe counts, since replicas are probed at different moments."""
    if copy.failing:
        return True
    return copy.life is not Life.READY if release else copy.life is Life.UNHEALTHY  # a restart repairs exited copies

"""Take one copy of a replica out of service: drain it, ask it to stop, and kill it after its grace period. Pure."""

from msgspec.structs import replace

from fleetwarden.domain.failures import Halted
from fleetwarden.domain.rollout_state import Step, Verb
from fleetwarden.domain.rollout_waits import WaitReason
from fleetwarden.domain.rollouts.decisions import (
    Decision,
    halted,
    replacement_of,
    wait_by,
    with_replacement,
    without_replacement,
)
from fleetwarden.domain.rollouts.new_copy import Turn
from fleetwarden.domain.rollouts.views import Copy, Life

KILL_WAIT_S = 30.0  # after SIGKILL, only an uninterruptible system call keeps a process


def retire(turn: Turn, copy: Copy | None, *, new: bool) -> Decision | None:
    """Return the next step or wait that takes `copy` out of service, or None once it does not run.

    `new` says whether `copy` is the replica's new copy or its old one.
    """
    if copy is None:
        return None
    if copy.life in (Life.EXITED, Life.PENDING):
        return wait_by(turn.rollout, WaitReason.REPLICA, turn.name, "the engine") if copy.busy else None
    stop, kill = Step(verb=Verb.STOP, new=new), Step(verb=Verb.KILL, new=new)
    done_at = replacement_of(turn.rollout).done_at
    if copy.returned and not copy.busy:
        # The platform has started the copy again. Forget the earlier stop, so that this run gets its own grace period.
        done_at = {name: at for name, at in done_at.items() if name not in (stop.name, kill.name)}
        turn = replace(turn, rollout=with_replacement(turn.rollout, done_at=done_at))
    return _await_exit(turn, copy, new=new) if stop.name in done_at else _drain_and_stop(turn, copy, new=new)


def _drain_and_stop(turn: Turn, copy: Copy, *, new: bool) -> Decision:
    """Drain the copy if it has a proxy, a hook or a declared drain time. Then wait for the drain, and stop the copy."""
    drain, stop = Step(verb=Verb.DRAIN, new=new), Step(verb=Verb.STOP, new=new)
    declared_s = turn.situation.block.drain_s
    if drain.name not in replacement_of(turn.rollout).done_at:
        return Decision(rollout=turn.rollout, step=drain if copy.drains or declared_s else stop)
    drain_s = turn.view.drain_s if declared_s is None else declared_s
    still_drains = copy.life is Life.READY and not turn.elapsed(drain.name, drain_s)
    if copy.busy or still_drains:
        return wait_by(turn.rollout, WaitReason.REPLICA, turn.name, f"{_named(new=new)} to drain")
    return Decision(rollout=turn.rollout, step=stop)


def _await_exit(turn: Turn, copy: Copy, *, new: bool) -> Decision:
    """Wait for a copy that was asked to stop. Signal its orphaned children, and kill it after the grace period.

    If the copy outlives the kill by `KILL_WAIT_S`, give up the replacement and halt the rollout.
    """
    stop, sweep, kill = (Step(verb=verb, new=new) for verb in (Verb.STOP, Verb.SWEEP, Verb.KILL))
    done_at = replacement_of(turn.rollout).done_at
    if kill.name not in done_at and turn.elapsed(stop.name, turn.view.stop_grace_s):
        return Decision(rollout=turn.rollout, step=kill)
    if copy.life is Life.ORPHANED and sweep.name not in done_at:
        return Decision(rollout=turn.rollout, step=sweep)
    if kill.name in done_at and turn.elapsed(kill.name, KILL_WAIT_S):
        reason = Halted.SURVIVED_SIGKILL.of(copy="new" if new else "old", replica=turn.name)
        return Decision(rollout=without_replacement(halted(turn.rollout, "still_ending", reason)))
    return wait_by(turn.rollout, WaitReason.REPLICA, turn.name, f"{_named(new=new)} to exit")


def _named(*, new: bool) -> str:
    return "its new copy" if new else "its old copy"

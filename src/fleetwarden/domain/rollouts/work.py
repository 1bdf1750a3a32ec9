"""Keep an automatic rollout from stopping a replica that has work in progress. Pure.

The rolling logic decides as if no replica were busy. `guarded` then turns a decision that would stop one into a wait.
"""

import math
from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from fleetwarden.domain.busy.choice import FINISH_S
from fleetwarden.domain.busy.readings import describe
from fleetwarden.domain.failures import Note
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Rollout, Stage, Verb
from fleetwarden.domain.rollout_waits import WaitReason, wait_for
from fleetwarden.domain.rollouts.decisions import Decision, noted, timed, wait_by
from fleetwarden.domain.rollouts.views import Life, Replica, Situation, View, is_in

WITHOUT_WAITING: Final = "without waiting for work in progress"  # among the things that a person has confirmed


class Work(Record):
    """The work in progress of a service that is being rolled out."""

    amounts: Mapping[str, float] | None = None  # by replica, where known; None if the rollout waits for no work
    limit_s: float = 0.0
    is_declared: bool = False  # at the limit, the rollout then waits for a person
    stopping: int = 0  # see `ObservedService`

    def of(self, replica: Replica) -> float:
        """Return the amount of work that the replica has in progress.

        A replica that is not ready has no work to wait for, and a replica without a reading counts as the busiest.
        """
        if self.amounts is None or not is_in(replica.old, Life.READY):
            return 0
        return self.amounts.get(replica.id, math.inf)


def having_waited(rollout: Rollout, since: Micros | None) -> Rollout:
    """Count the wait before the rollout's start towards that for its first replica."""
    return rollout if since is None else replace(rollout, waiting_since={WaitReason.WORK: since})


def waits_for_work(rollout: Rollout) -> bool:
    return rollout.wait is not None and rollout.wait.reason in (WaitReason.WORK, WaitReason.WORK_OVERDUE)


def may_stop_more(rollout: Rollout) -> bool:
    """Whether a reading could change the rollout's next step."""
    return not (rollout.halt or rollout.stopped or rollout.stopped_old or WITHOUT_WAITING in rollout.confirmed)


def idle_first(view: View, work: Work) -> View:
    return view if view.ordered else replace(view, replicas=tuple(sorted(view.replicas, key=work.of)))


def guarded(before: Rollout, decision: Decision, view: View, situation: Situation, work: Work) -> Decision:
    """Return the decision, or the wait that takes its place. `before` is the rollout that it was made for."""
    after, step = decision.rollout, decision.step
    if before.stopped or after.halt is not None:
        return decision
    if after.stage is Stage.STOP and work.stopping:  # they could still write to the data
        return wait_by(before, WaitReason.STOP)
    if situation.application.stopped:
        return decision
    current = [each for each in view.replicas if each.id == after.replica and not each.leftover]
    if after.stage in (Stage.READY, Stage.STOP):  # so that nothing is prepared long before the stop
        return _wait_if_busy(decision, before, view.replicas, situation.now, work)
    if after.replacement is not None and before.replacement is None:
        not_begun = replace(after, replacement=None, replacing=before.replacing, data=before.data)
        return _wait_if_busy(decision, not_begun, current, situation.now, work)
    if after.replacement is None or step is None or step.new or step.verb not in (Verb.DRAIN, Verb.STOP):
        return decision
    if (drained_at := after.replacement.done_at.get(Verb.DRAIN)) is None:
        return _wait_if_busy(decision, after, current, situation.now, work)
    # Out of rotation it gets no new work, and must not stay so for long.
    drained = replace(after, waiting_since={**after.waiting_since, WaitReason.WORK: drained_at})
    return _wait_if_busy(decision, drained, current, situation.now, replace(work, limit_s=FINISH_S, is_declared=False))


def _wait_if_busy(
    decision: Decision, waiting: Rollout, replicas: Sequence[Replica], now: Micros, work: Work
) -> Decision:
    """Replace the decision with a wait while these replicas have work in progress.

    `waiting` is the rollout's state for that wait. After the time limit, only declared work is still awaited.
    """
    busy = {each.id: None if math.isinf(amount) else amount for each in replicas if (amount := work.of(each))}
    if not busy:
        return decision
    waiting, waited = timed(waiting, WaitReason.WORK, now)
    until = now - waited + round(work.limit_s * SECOND)
    if now < until or work.is_declared:
        reason = WaitReason.WORK if now < until else WaitReason.WORK_OVERDUE
        return Decision(rollout=waiting, wait=wait_for(reason, describe(busy), rfc3339(until)))
    rollout = replace(decision.rollout, waiting_since=waiting.waiting_since)
    stops = decision.step is not None and (decision.step.verb is Verb.STOP or bool(rollout.stopped))
    return replace(
        decision, rollout=noted(rollout, Note.WORK_NOT_AWAITED.of(replicas=describe(busy))) if stops else rollout
    )

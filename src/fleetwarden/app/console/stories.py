"""The story of one request: its decision, approval, action and watch, found from the id of any of them."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.responses import core
from fleetwarden.app.responses.rollouts import Watch
from fleetwarden.app.rollouts.operations import watch_view
from fleetwarden.controllers.admission.context import PolicyContext, PolicyInputs
from fleetwarden.domain.actions import ActionApproval, OutboxRecord, Verdict
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.identifiers import SECOND, parse_id
from fleetwarden.domain.lifecycles import ApprovalState, OutboxState
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.wording.progress import activity

PREFIXES = ("D-", "A-", "X-")
RENEWALS_MAX = 20
START_WAIT = 30 * SECOND  # a grant that has not begun by then counts as held, even if policy allows it
JUDGED_MAX = 50  # of the held grants, for which policy is asked


@dataclass(frozen=True, slots=True, kw_only=True)
class Story:
    """The records of one request: its decision, approval, action and watch.

    `held` is why policy keeps a granted request from beginning, and `doing` what its rollout is doing now.
    """

    decision: core.Decision
    approval: core.Approval | None
    action: core.Action | None
    watch: Watch | None
    held: str
    doing: str


@dataclass(frozen=True, slots=True)
class HeldGrant:
    """An approved request that has not begun. `reason` is "" if policy does not explain that."""

    approval: core.Approval
    group: str
    reason: str


class Stories:
    """Looks up the story of a request. Each method may raise Forbidden or StoreUnavailable."""

    def __init__(self, store: Store, configuration: ConfigurationSource) -> None:
        self._store = store
        self._configuration = configuration

    def of(self, caller: Caller, record_id: str) -> Story:
        """Return the story that a record belongs to.

        Raises NotFound, or Misconfigured for an id without one of the `PREFIXES`.
        """
        require(caller, Role.VIEWER)
        inputs = PolicyInputs(self._configuration)

        def read(tx: Tx) -> Story:
            decision_seq, approval, action = _records(tx, record_id)
            watch = None if action is None else tx.watches.of_action(action.seq)
            held = ""
            if approval is not None and approval.status is ApprovalState.GRANTED and action is None:
                held = _obstacle(inputs.open(tx, [approval.request.target]), approval)
            return Story(
                decision=serializers.decision(tx.decisions.get(decision_seq)),
                approval=None if approval is None else serializers.approval(approval),
                action=None if action is None else serializers.record(action),
                watch=None if watch is None else watch_view(watch),
                held=held,
                doing=_doing(action),
            )

        return self._store.read(read)

    def held_grants(self, caller: Caller) -> Sequence[HeldGrant]:
        """Return the approved requests that a freeze, a limit or something else keeps waiting, oldest first."""
        require(caller, Role.VIEWER)
        inputs = PolicyInputs(self._configuration)

        def read(tx: Tx) -> Sequence[HeldGrant]:
            granted = sorted(tx.approvals.in_state(ApprovalState.GRANTED), key=lambda each: each.seq)
            waiting = [each for each in granted if tx.outbox.by_approval(each.seq) is None]
            if not waiting:
                return ()
            context = inputs.open(tx, [each.request.target for each in waiting[:JUDGED_MAX]])
            reasons = {each.seq: _obstacle(context, each) for each in waiting[:JUDGED_MAX]}
            return [
                HeldGrant(serializers.approval(each), each.request.group, reasons.get(each.seq, ""))
                for each in waiting
                if reasons.get(each.seq) or all(tx.now() - vote.at >= START_WAIT for vote in each.votes)
            ]

        return self._store.read(read)


def _records(tx: Tx, record_id: str) -> tuple[int, ActionApproval | None, OutboxRecord | None]:
    """Return the seq of the request's first decision, its latest approval and its action."""
    action: OutboxRecord | None = None
    if record_id.startswith("X-"):
        action = tx.outbox.get(parse_id("X", record_id))
        decision_seq, approval_seq = action.decision_seq, action.approval_seq
    elif record_id.startswith("A-"):
        decision_seq, approval_seq = 0, parse_id("A", record_id)
    else:
        decision = tx.decisions.get(parse_id("D", record_id))
        decision_seq, approval_seq = decision.seq, decision.approval_seq
        with suppress(NotFound):  # retention has removed it
            action = None if decision.action_seq is None else tx.outbox.get(decision.action_seq)
    if approval_seq is None:
        return decision_seq, None, action
    first = approval = tx.approvals.get(approval_seq)
    for _ in range(RENEWALS_MAX):
        if approval.superseded_by is not None:
            approval = tx.approvals.get(approval.superseded_by)
    return first.decision_seq, approval, action or tx.outbox.by_approval(approval.seq)


def _obstacle(context: PolicyContext, approval: ActionApproval) -> str:
    ruling = context.evaluate(approval.request, approval=approval)
    return ruling.reason if ruling.verdict is Verdict.DENY else ""


def _doing(action: OutboxRecord | None) -> str:
    if action is None or action.state is not OutboxState.RUNNING or (rollout := action.rollout) is None:
        return ""
    return f"{rollout.updated} of {rollout.total} done; {activity(rollout)}" if rollout.total else activity(rollout)

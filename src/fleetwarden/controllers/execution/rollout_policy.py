"""A running rollout under the declaration and the policy in force, which are checked before each of its steps."""

from __future__ import annotations

from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.domain.actions import Kind, Needed, OutboxRecord, Verdict
from fleetwarden.domain.blocks import Cause
from fleetwarden.domain.fleet import DesiredState, Mode, Service
from fleetwarden.domain.policy.approvers import needed_for
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts import steps, versions
from fleetwarden.domain.rollouts.versions import FORBIDDEN, SUPERSEDED

__all__ = ["approvers_of", "ruling_on", "under_policy"]

_HOLDS = (Cause.FREEZE, Cause.FREEZE_FILE, Cause.RESTORED, Cause.POLICY_ERROR)
_RECHECKED = frozenset({"tier", "window"})  # the other checks limit how many changes begin


def ruling_on(context: PolicyContext, record: OutboxRecord) -> Ruling:
    approval = None if record.approval_seq is None else context.tx.approvals.get(record.approval_seq)
    return context.evaluate(record.request, approval=approval, exclude=record.decision_seq)


def approvers_of(context: PolicyContext, record: OutboxRecord, service: Service) -> Needed | None:
    """Who would have to approve the rollout if it were requested now, or None if nobody."""
    ruling = context.evaluate(record.request, exclude=record.decision_seq)
    return needed_for(ruling.approvers, service.owner) if ruling.verdict is Verdict.QUEUE_APPROVAL else None


def under_policy(context: PolicyContext, record: OutboxRecord, rollout: Rollout) -> tuple[Rollout, str, str]:
    """The rollout, halted if it is forbidden or withdrawn; why it is held; and why its next replica needs approval."""
    if (service := context.configuration.fleet.services.get(record.request.target)) is None:
        return rollout, "the registry cannot be read", ""
    if reason := _withdrawn(record, rollout, service):
        return steps.halted(rollout, SUPERSEDED, reason), "", ""
    if service.mode is not Mode.LIVE:
        return rollout, f"its mode is now {service.mode}", ""
    ruling = ruling_on(context, record)
    if (block := ruling.block) is None:
        return rollout, "", ""
    if block.cause is Cause.FORBIDDEN:
        return steps.halted(rollout, FORBIDDEN, block.reason), "", ""
    if block.cause in _HOLDS:
        return rollout, block.reason.removeprefix("denied, ").partition("; retry")[0], ""
    new = ruling.verdict is Verdict.QUEUE_APPROVAL and _RECHECKED.intersection(ruling.queued_by) - set(rollout.waives)
    return rollout, "", f"it now requires approval ({ruling.reason})" if new and rollout.release else ""


def _withdrawn(record: OutboxRecord, rollout: Rollout, service: Service) -> str:
    request = record.request
    if service.desired is DesiredState.STOPPED and not request.is_manual:
        return "its desired state is now stopped"
    if request.kind == Kind.DEPLOY and service.version not in ("", request.params.get("version")):
        return f"version {service.version} is declared now"
    named = request.revision if rollout.release else None
    if (
        named is not None
        and named.definition
        and versions.definition(service, named.version) not in ("", named.definition)
    ):
        return "another definition is declared now"
    return ""

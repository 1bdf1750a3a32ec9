"""A running rollout under the declaration and the policy in force, which are checked before each of its steps."""

from __future__ import annotations

from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.domain.actions import Kind, Needed, OutboxRecord, Source, Verdict
from fleetwarden.domain.blocks import Cause
from fleetwarden.domain.fleet import DesiredState, Mode, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import abbreviated, digest_in
from fleetwarden.domain.policy.approvers import needed_for
from fleetwarden.domain.policy.difference import restated
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.rollout_state import Halt, Rollout
from fleetwarden.domain.rollouts import versions
from fleetwarden.domain.rollouts.decisions import halted
from fleetwarden.domain.rollouts.members import Others
from fleetwarden.domain.rollouts.versions import FORBIDDEN, INCOMPLETE, MEMBER_FAILED, SUPERSEDED
from fleetwarden.domain.updates.model import UpdateState
from fleetwarden.ports.stores import Tx

__all__ = ["approvers_of", "forbids_rollback", "is_forbidden", "ruling_on", "under_policy"]

JOIN_WITHIN: Micros = 600 * SECOND
_HOLDS = (Cause.FREEZE, Cause.FREEZE_FILE, Cause.RESTORED, Cause.POLICY_ERROR)
_RECHECKED = frozenset({"tier", "window"})  # the other checks limit how many changes begin


def ruling_on(context: PolicyContext, record: OutboxRecord) -> Ruling:
    approval = None if record.approval_seq is None else context.tx.approvals.get(record.approval_seq)
    return context.evaluate(record.request, approval=approval, exclude=record.decision_seq)


def approvers_of(context: PolicyContext, record: OutboxRecord, service: Service) -> Needed | None:
    """Return who would have to approve the rollout if it were requested now, or None if nobody."""
    ruling = context.unapproved(record.request, exclude=record.decision_seq)
    return needed_for(ruling.approvers, service.owner) if ruling.verdict is Verdict.QUEUE_APPROVAL else None


def under_policy(
    context: PolicyContext, record: OutboxRecord, rollout: Rollout, others: Others
) -> tuple[Rollout, str, str]:
    """Apply the declaration and the policy to a rollout.

    Return the rollout, halted if it is forbidden or withdrawn; why it is held; and why its next replica needs approval.
    """
    if (service := context.configuration.fleet.services.get(record.request.target)) is None:
        return rollout, "the registry cannot be read", ""
    if halt := _with_others(context.tx, record, rollout, others):
        return halted(rollout, halt.code, halt.reason), "", ""
    if reason := _withdrawn(record, rollout, service):
        return halted(rollout, SUPERSEDED, reason), "", ""
    if not _has_to_go_on(rollout, others) and (reason := _no_longer_offered(context.tx, record, rollout)):
        return halted(rollout, SUPERSEDED, reason), "", ""
    if service.mode is not Mode.LIVE:
        return rollout, f"its mode is now {service.mode}", ""
    ruling = ruling_on(context, record)
    if (block := ruling.block) is None:
        return rollout, "", ""
    if block.cause is Cause.FORBIDDEN:
        return halted(rollout, FORBIDDEN, block.reason), "", ""
    if block.cause in _HOLDS:
        return rollout, block.reason.removeprefix("denied, ").partition("; retry")[0], ""
    new = ruling.verdict is Verdict.QUEUE_APPROVAL and _RECHECKED.intersection(ruling.queued_by) - set(rollout.waives)
    return rollout, "", ruling.reason if new and rollout.release else ""


def is_forbidden(context: PolicyContext, record: OutboxRecord) -> bool:
    block = ruling_on(context, record).block
    return block is not None and block.cause is Cause.FORBIDDEN


def forbids_rollback(context: PolicyContext, record: OutboxRecord) -> bool:
    """Whether a rule forbids the rollback of this release. The policy's defaults are no rule."""
    version = {"version": record.request.evidence.facts.get("version") or record.request.params.get("version", "")}
    return context.forbidden_by_rule(restated(record.request, Kind.ROLLBACK, version))


def _with_others(tx: Tx, record: OutboxRecord, rollout: Rollout, others: Others) -> Halt | None:
    """Return the halt that another member's failure, end or absence causes, if any."""
    action = "rollback" if record.request.kind == Kind.ROLLBACK else "update"

    def halt(code: str, member: str, what: str) -> Halt:
        return Halt(code=code, reason=f"the {action} of {member}, which it moves with, {what}")

    is_stopped = rollout.stopped or others.stopped
    if is_stopped and (rollout.replaced or others.are_one_way):  # from here on, only a rollback undoes the update
        if others.stranded and rollout.release and rollout.has_started_new_copy:
            return halt(MEMBER_FAILED, others.stranded, "has ended before it was ready")
        return None
    code = MEMBER_FAILED if rollout.replacing else SUPERSEDED
    if others.failed:
        return halt(code, others.failed, "has failed")
    if others.recalled:
        return halt(code, others.recalled, "was rolled back")
    if others.cancelled and (others.unproven or not rollout.replacing):  # nothing can prove its new replica now
        return halt(SUPERSEDED, others.cancelled, "has ended")
    is_late = others.absent and tx.now() > (record.started_at or 0) + JOIN_WITHIN
    if is_late and not tx.approvals.open_of(others.absent, record.request.kind):
        return halt(INCOMPLETE, others.absent, "has not begun")
    return None


def _has_to_go_on(rollout: Rollout, others: Others) -> bool:
    """Whether the old replicas may no longer work, and the rollout is on its way to replacing them."""
    if not (rollout.jobs or rollout.stopped or others.have_begun):
        return False
    if rollout.replaced and (rollout.until or rollout.paused_by or rollout.needs_person):
        return False
    is_stuck = rollout.replacement is not None and rollout.needs_person and not rollout.replacement.unreachable
    return not is_stuck


def _no_longer_offered(tx: Tx, record: OutboxRecord, rollout: Rollout) -> str:
    """Say why a waiting update is out of date, if a poll of its registry since it began shows that. Else ""."""
    request = record.request
    if request.source != Source.FOLLOW or (rollout.replica and not rollout.needs_person):
        return ""
    update = tx.updates.all().get(request.target)
    repository = None if update is None else tx.updates.repositories().get(update.repository)
    if update is None or repository is None or repository.checked_at <= (record.started_at or 0):
        return ""
    if update.state is UpdateState.CURRENT and not update.running:  # of a mixture, the earlier image
        return "its registry no longer offers that image"
    same = digest_in(update.available) in ("", digest_in(str(request.params["version"])))
    return "" if same else f"its registry now offers {abbreviated(update.available)}"


def _withdrawn(record: OutboxRecord, rollout: Rollout, service: Service) -> str:
    """Say how the service's declaration has changed so that it no longer wants this rollout. Else ""."""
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

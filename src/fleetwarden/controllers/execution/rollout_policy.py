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
    """Evaluate the running action under the present policy, with the approval that the action has, if any."""
    approval = None if record.approval_seq is None else context.tx.approvals.get(record.approval_seq)
    return context.evaluate(record.request, approval=approval, exclude=record.decision_seq)


def approvers_of(context: PolicyContext, record: OutboxRecord, service: Service) -> Needed | None:
    """Return who would have to approve the rollout if it were requested now, or None if nobody."""
    ruling = context.unapproved(record.request, exclude=record.decision_seq)
    return needed_for(ruling.approvers, service.owner) if ruling.verdict is Verdict.QUEUE_APPROVAL else None


def under_policy(
    context: PolicyContext, record: OutboxRecord, rollout: Rollout, others: Others
) -> tuple[Rollout, str, str]:
    """Apply the service's present declaration, the policy and the other members' progress to a running rollout.

    Return three values:

    - the rollout, which is halted if it must not go on;
    - why the rollout may begin nothing for now, such as a freeze, or "";
    - why its next replica requires an approval that it does not have, or "".
    """
    service = context.configuration.fleet.services.get(record.request.target)
    if service is None:
        return rollout, "the registry cannot be read", ""
    if halt := _with_others(context.tx, record, rollout, others):
        return halted(rollout, halt.code, halt.reason), "", ""
    if reason := _withdrawn(record, rollout, service):
        return halted(rollout, SUPERSEDED, reason), "", ""
    outdated = "" if _has_to_go_on(rollout, others) else _no_longer_offered(context.tx, record, rollout)
    if outdated:
        return halted(rollout, SUPERSEDED, outdated), "", ""
    if service.mode is not Mode.LIVE:
        return rollout, f"its mode is now {service.mode}", ""
    ruling = ruling_on(context, record)
    block = ruling.block
    if block is None:
        return rollout, "", ""
    if block.cause is Cause.FORBIDDEN:
        return halted(rollout, FORBIDDEN, block.reason), "", ""
    if block.cause in _HOLDS:
        # The rollout waits, so the words that deny a request and advise a retry do not apply.
        held = block.reason.removeprefix("denied, ").partition("; retry")[0]
        return rollout, held, ""
    has_unapproved_check = any(check in _RECHECKED and check not in rollout.waives for check in ruling.queued_by)
    if rollout.release and ruling.verdict is Verdict.QUEUE_APPROVAL and has_unapproved_check:
        return rollout, "", ruling.reason
    return rollout, "", ""


def is_forbidden(context: PolicyContext, record: OutboxRecord) -> bool:
    """Whether the present policy forbids the running action, rather than only delaying it."""
    block = ruling_on(context, record).block
    return block is not None and block.cause is Cause.FORBIDDEN


def forbids_rollback(context: PolicyContext, record: OutboxRecord) -> bool:
    """Whether an explicit rule of the policy forbids the rollback of this release. A default does not count."""
    version = {"version": record.request.evidence.facts.get("version") or record.request.params.get("version", "")}
    return context.forbidden_by_rule(restated(record.request, Kind.ROLLBACK, version))


def _with_others(tx: Tx, record: OutboxRecord, rollout: Rollout, others: Others) -> Halt | None:
    """Return the halt that another member of the application causes, or None.

    A member causes a halt if it has failed, was rolled back, has ended early, or has not begun in time.
    """
    action = "rollback" if record.request.kind == Kind.ROLLBACK else "update"

    def halt(code: str, member: str, what: str) -> Halt:
        return Halt(code=code, reason=f"the {action} of {member}, which it moves with, {what}")

    application_has_stopped = rollout.stopped or others.stopped  # for a snapshot
    data_is_in_use = rollout.replaced or others.are_one_way  # by the revision that the members move to
    if application_has_stopped and data_is_in_use:  # from here on, only a rollback undoes the update
        if others.stranded and rollout.release and rollout.has_started_new_copy:
            return halt(MEMBER_FAILED, others.stranded, "has ended before it was ready")
        return None
    code = MEMBER_FAILED if rollout.replacing else SUPERSEDED
    if others.failed:
        return halt(code, others.failed, "has failed")
    if others.recalled:
        return halt(code, others.recalled, "was rolled back")
    # After another member's early end, only a rollout that has begun and needs no other's health check goes on.
    if others.cancelled and (others.unproven or not rollout.replacing):
        return halt(SUPERSEDED, others.cancelled, "has ended")
    is_late = others.absent and tx.now() > (record.started_at or 0) + JOIN_WITHIN
    if is_late and not tx.approvals.open_of(others.absent, record.request.kind):  # an approval may take any time
        return halt(INCOMPLETE, others.absent, "has not begun")
    return None


def _has_to_go_on(rollout: Rollout, others: Others) -> bool:
    """Whether the rollout has to be completed even if its registry now offers another image.

    That is so once the old replicas may no longer work, for as long as the rollout makes progress in replacing them.
    """
    old_replicas_may_not_work = rollout.jobs or rollout.stopped or others.have_begun
    if not old_replicas_may_not_work:
        return False
    is_paused_or_stalled = rollout.until or rollout.paused_by or rollout.needs_person
    if rollout.replaced and is_paused_or_stalled:
        return False
    # A new copy that no health check reaches may well work, so it does not count as stuck.
    is_stuck = rollout.replacement is not None and rollout.needs_person and not rollout.replacement.unreachable
    return not is_stuck


def _no_longer_offered(tx: Tx, record: OutboxRecord, rollout: Rollout) -> str:
    """Say why the image of an automatic update is out of date, or return "".

    Only a poll of the registry since the update began counts. A replacement in progress is completed, unless it stalls.
    """
    request = record.request
    if request.source != Source.FOLLOW or (rollout.replica and not rollout.needs_person):
        return ""
    update = tx.updates.all().get(request.target)
    repository = None if update is None else tx.updates.repositories().get(update.repository)
    if update is None or repository is None or repository.checked_at <= (record.started_at or 0):
        return ""
    # While the replicas run a mixture of images, `running` is "", and CURRENT refers to the earlier image.
    if update.state is UpdateState.CURRENT and not update.running:
        return "its registry no longer offers that image"
    offers_no_other_image = digest_in(update.available) in ("", digest_in(str(request.params["version"])))
    return "" if offers_no_other_image else f"its registry now offers {abbreviated(update.available)}"


def _withdrawn(record: OutboxRecord, rollout: Rollout, service: Service) -> str:
    """Say which change of the service's declaration contradicts this rollout, or return "" if none does."""
    request = record.request
    if service.desired is DesiredState.STOPPED and not request.is_manual:
        return "its desired state is now stopped"
    if request.kind == Kind.DEPLOY and service.version not in ("", request.params.get("version")):
        return f"version {service.version} is declared now"
    requested = request.revision
    if not rollout.release or requested is None or not requested.definition:
        return ""
    declared_definition = versions.definition(service, requested.version)
    if declared_definition not in ("", requested.definition):
        return "another definition is declared now"
    return ""

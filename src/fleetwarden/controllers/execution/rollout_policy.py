"""A running rollout under the declaration and the policy in force, which are checked before each of its steps."""

from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.domain.actions import Kind, Needed, OutboxRecord, Source, Verdict
from fleetwarden.domain.blocks import Cause
from fleetwarden.domain.failures import Halted
from fleetwarden.domain.fleet import DesiredState, Mode, Service
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.policy.approvers import needed_for
from fleetwarden.domain.policy.difference import restated
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.reasons import Reason, untyped
from fleetwarden.domain.releases import versions
from fleetwarden.domain.releases.turns import Proceed
from fleetwarden.domain.releases.versions import FORBIDDEN, SUPERSEDED
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts.decisions import halted
from fleetwarden.domain.updates.model import UpdateState
from fleetwarden.ports.stores import Tx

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
    context: PolicyContext, record: OutboxRecord, rollout: Rollout, application: Proceed
) -> tuple[Rollout, str, str]:
    """Apply the service's present declaration, the policy and its application's turn to a running rollout.

    Return three values:

    - the rollout, which is halted if it must not go on;
    - why the rollout may begin nothing for now, such as a freeze, or "";
    - why its next replica requires an approval that it does not have, or "".
    """
    service = context.configuration.fleet.services.get(record.request.target)
    if service is None:
        return rollout, "the registry cannot be read", ""
    if halt := application.halt:
        return halted(rollout, halt.code, halt.reason), "", ""
    if reason := _withdrawn(record, rollout, service):
        return halted(rollout, SUPERSEDED, reason), "", ""
    outdated = None if _has_to_go_on(rollout, application) else _no_longer_offered(context.tx, record, rollout)
    if outdated:
        return halted(rollout, SUPERSEDED, outdated), "", ""
    if service.mode is not Mode.LIVE:
        return rollout, f"its mode is now {service.mode}", ""
    ruling = ruling_on(context, record)
    block = ruling.block
    if block is None:
        return rollout, "", ""
    if block.cause is Cause.FORBIDDEN:
        return halted(rollout, FORBIDDEN, untyped(block.reason)), "", ""
    if block.cause in _HOLDS:
        return rollout, block.reason, ""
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


def _has_to_go_on(rollout: Rollout, application: Proceed) -> bool:
    """Whether the rollout has to be completed even if its registry now offers another image.

    That is so once the old replicas may no longer work, for as long as the rollout makes progress in replacing them.
    """
    old_replicas_may_not_work = rollout.jobs or rollout.stopped or application.begun_elsewhere
    if not old_replicas_may_not_work:
        return False
    is_paused_or_stalled = rollout.until or rollout.paused_by or rollout.needs_person
    if rollout.replaced and is_paused_or_stalled:
        return False
    # A new copy that no health check reaches may well work, so it does not count as stuck.
    is_stuck = rollout.replacement is not None and rollout.needs_person and not rollout.replacement.unreachable
    return not is_stuck


def _no_longer_offered(tx: Tx, record: OutboxRecord, rollout: Rollout) -> Reason | None:
    """Say why the image of an automatic update is out of date, or return None.

    Only a poll of the registry since the update began counts. A replacement in progress is completed, unless it stalls.
    """
    request = record.request
    if request.source != Source.FOLLOW or (rollout.replica and not rollout.needs_person):
        return None
    update = tx.updates.all().get(request.target)
    repository = None if update is None else tx.updates.repositories().get(update.repository)
    if update is None or repository is None or repository.checked_at <= (record.started_at or 0):
        return None
    # While the replicas run a mixture of images, `running` is "", and CURRENT refers to the earlier image.
    if update.state is UpdateState.CURRENT and not update.running:
        return Halted.NO_LONGER_OFFERED.of()
    offers_no_other_image = digest_in(update.available) in ("", digest_in(str(request.params["version"])))
    return None if offers_no_other_image else Halted.OTHER_IMAGE_OFFERED.of(version=update.available)


def _withdrawn(record: OutboxRecord, rollout: Rollout, service: Service) -> Reason | None:
    """Say which change of the service's declaration contradicts this rollout, or return None if none does."""
    request = record.request
    if service.desired is DesiredState.STOPPED and not request.is_manual:
        return Halted.NOW_DECLARED_STOPPED.of()
    if request.kind == Kind.DEPLOY and service.version not in ("", request.params.get("version")):
        return Halted.OTHER_VERSION_DECLARED.of(version=service.version)
    requested = request.revision
    if not rollout.release or requested is None or not requested.definition:
        return None
    declared_definition = versions.definition(service, requested.version)
    if declared_definition not in ("", requested.definition):
        return Halted.OTHER_DEFINITION_DECLARED.of()
    return None

"""Read what decides whether the repair of a failed release waits for its rollback. See `failed_repairs`."""

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.state.rollback_facts import rollback_facts
from fleetwarden.domain.actions import ActionRequest, Kind, Verdict
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.policy.difference import restated
from fleetwarden.domain.releases.failed_repairs import NeededRollback, Repair, RollbackProgress, needed_rollback
from fleetwarden.domain.releases.rollback_decision import decide, target_of
from fleetwarden.ports.stores import Tx


def rollback_before(
    tx: Tx, inputs: PolicyInputs, request: ActionRequest, service: Service, seen: ObservedService
) -> NeededRollback | None:
    """Return the rollback that would cure what this request only restarts, or None if there is none."""
    history = tx.releases.open([service.name]).get(service.name)
    if history is None:
        return None
    release = next((each for each in history.releases if each.phase is Phase.FAILED), None)
    if release is None or release.rollback is None:
        return None
    repair = Repair(request=request, service=service, seen=seen, release=release, now=tx.now())
    if repair.yields_until is None and not repair.restarts_bad_revision:
        return None
    target = target_of(decide(rollback_facts(tx, history, release, service, seen)))
    if target is None:
        return None
    context = inputs.open(tx, [service.name])
    action = tx.outbox.rollout_of(service.name) or tx.outbox.open_of(service.name)
    approvals = context.ahead.open_approvals(service.name) or ()
    ruling = context.evaluate(restated(request, Kind.ROLLBACK, target.params))
    progress = RollbackProgress(
        target=target,
        action=action if action is not None and action.request.kind == Kind.ROLLBACK else None,
        approval=next((each for each in approvals if each.request.kind == Kind.ROLLBACK), None),
        denial=ruling.block if ruling.verdict is Verdict.DENY else None,
    )
    return needed_rollback(repair, progress, context.evaluate(request).block)

"""A request that does the work of another kind must not get past the rules of that kind.

A start with a count of its own scales, and a rollback to a version that never ran here deploys.  Policies are commonly
lenient with starts and rollbacks, because those only bring back what was there.  This only reads and refuses.
"""

from __future__ import annotations

import msgspec

from fleetwarden.controllers.admission.gate import evaluate_policy
from fleetwarden.controllers.state.versions import HISTORY_MAX
from fleetwarden.domain.actions import ActionRequest, Kind, Verdict
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import ObservedService, Presence, Service
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.rollouts import versions
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Tx

__all__ = ["EQUIVOCAL", "refuse_bypass"]

EQUIVOCAL = frozenset({Kind.START, Kind.ROLLBACK})


def refuse_bypass(
    tx: Tx, files: Configuration, freeze_file: str, request: ActionRequest, service: Service, seen: ObservedService
) -> None:
    """Raises Refused where a start or a rollback amounts to another kind, with which the policy is stricter now."""
    if request.kind == Kind.START:
        other = _as_scale(request, service, seen)
        what = f"this start changes the count of {service.name}"
        hint = "propose scale_service for another count, or restart_service for what is down"
    else:
        other = _as_deploy(tx, request, seen)
        what = f"version {request.params.get('version')} of {service.name} is not known to have run here"
        hint = f"declare the version, or roll back to one that ran: fleetwarden versions {service.name}"
    if other is None:
        return
    own, theirs = (evaluate_policy(tx, files, freeze_file, one) for one in (request, other))
    if _stricter(theirs, own):
        raise Refused(
            f"nothing was proposed: {what}, so the rules of {other.kind} apply: {theirs.reason}",
            code="other_kind",
            hint=hint,
        )


def _as_scale(request: ActionRequest, service: Service, seen: ObservedService) -> ActionRequest | None:
    count = request.params.get("replicas")
    before = seen.total if seen.presence is Presence.STARTED else service.replicas
    if type(count) is not int or count == before:
        return None
    return msgspec.structs.replace(request, kind=Kind.SCALE, direction="up" if count > before else "down")


def _as_deploy(tx: Tx, request: ActionRequest, seen: ObservedService) -> ActionRequest | None:
    ran = list(versions.running(seen))
    for one in tx.versions.of_service(request.target, HISTORY_MAX):
        ran += [one.version, *map(str.strip, one.before.split(","))]
    return None if request.params.get("version") in ran else msgspec.structs.replace(request, kind=Kind.DEPLOY)


def _stricter(theirs: Ruling, own: Ruling) -> bool:
    if own.verdict is Verdict.DENY:
        return False  # the gate says so, on record
    if theirs.verdict is Verdict.QUEUE_APPROVAL:
        return own.verdict is not Verdict.QUEUE_APPROVAL or own.approvers != theirs.approvers
    return theirs.verdict is Verdict.DENY

"""Read the stored facts that the decision on a rollback needs."""

from __future__ import annotations

from fleetwarden.controllers.state import applications
from fleetwarden.controllers.state.versions import restorable
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.lifecycles import OPEN_APPROVALS
from fleetwarden.domain.reconciliation.planner import facts as evidence_of
from fleetwarden.domain.rollouts.releases import History, Release
from fleetwarden.domain.rollouts.rollback_decision import (
    Facts,
    Members,
    OpenApproval,
)
from fleetwarden.ports.stores import Tx

__all__ = ["rollback_facts"]


def rollback_facts(tx: Tx, history: History, release: Release, service: Service, seen: ObservedService) -> Facts:
    """Return the stored facts, which settle the target. A caller that proposes the rollback adds the others."""
    return Facts(
        service=service,
        seen=seen,
        history=history,
        release=release,
        restorable=restorable(tx, service, history, evidence_of(seen)),
        removed_snapshot=applications.removed_snapshot(tx, history, release),
        members=_members(tx, release) if release.application else Members(),
    )


def _members(tx: Tx, release: Release) -> Members:
    """Return what the other members of the release's application have done since that release."""
    application = applications.application_to_roll_back(tx, release)
    leaders = [history.current for history in tx.releases.these(list(release.follows)).values()]
    return Members(
        application=application,
        restoring=applications.is_being_restored(tx, release),
        snapshot_skipped=not applications.restores(tx, release),
        leader_left=any(
            each is None or each.is_rollback or each.application != release.application for each in leaders
        ),
        approvals=_open_approvals(tx, release),
    )


def _open_approvals(tx: Tx, release: Release) -> tuple[OpenApproval, ...]:
    """Return the pending and granted approvals of the rollbacks of the application's members."""
    found = []
    for part in applications.parts_of(tx, release.application, release.members).values():
        if part.rollback is None or part.rollback.approval_seq is None:
            continue
        approval = tx.approvals.get(part.rollback.approval_seq)
        if approval.status in OPEN_APPROVALS:
            found.append(OpenApproval(id=approval.id, provisional=part.rollback.provisional))
    return tuple(found)

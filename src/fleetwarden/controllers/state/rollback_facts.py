"""Read the stored facts that the decision on a rollback needs."""

from fleetwarden.controllers.state.application_reports import reported
from fleetwarden.controllers.state.snapshots import removed_snapshot
from fleetwarden.controllers.state.versions import restorable
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.lifecycles import OPEN_APPROVALS
from fleetwarden.domain.reconciliation.planner import facts as evidence_of
from fleetwarden.domain.releases.application_release import Reported
from fleetwarden.domain.releases.history import History, Release
from fleetwarden.domain.releases.rollback_decision import (
    Facts,
    Members,
    OpenApproval,
)
from fleetwarden.ports.stores import Tx


def rollback_facts(tx: Tx, history: History, release: Release, service: Service, seen: ObservedService) -> Facts:
    """Return the stored facts, which settle the target. A caller that proposes the rollback adds the others."""
    return Facts(
        service=service,
        seen=seen,
        history=history,
        release=release,
        restorable=restorable(tx, service, history, evidence_of(seen)),
        removed_snapshot=removed_snapshot(tx, history, release),
        members=_members(tx, service.name, release),
    )


def _members(tx: Tx, name: str, release: Release) -> Members:
    """Return what the record of the release's application says about this member's rollback."""
    if (application := reported(tx, release.application)) is None:
        return Members()
    return Members(
        application=application.returning_with(name),
        restoring=any(each.is_restoring for each in application.reports.values()),
        snapshot_skipped=application.skips_snapshot(name),
        leader_left=application.has_lost_leader(name),
        approvals=_open_approvals(tx, application),
    )


def _open_approvals(tx: Tx, application: Reported) -> tuple[OpenApproval, ...]:
    """Return the pending and granted approvals of the rollbacks of the application's members."""
    found = []
    for part in (each.part for each in application.reports.values() if each.part is not None):
        if part.rollback is None or part.rollback.approval_seq is None:
            continue
        approval = tx.approvals.get(part.rollback.approval_seq)
        if approval.status in OPEN_APPROVALS:
            found.append(OpenApproval(id=approval.id, provisional=part.rollback.provisional))
    return tuple(found)

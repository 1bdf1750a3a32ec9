"""Decide whether the repair of a failed release waits for its rollback. Pure.

A restart does not cure a failed revision. So a repair that waits reports what blocks the rollback.
"""

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, OutboxRecord
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases import revisions
from fleetwarden.domain.releases.history import Origin, Release, running_revisions
from fleetwarden.domain.releases.rollback import Target

ROLLBACK_FIRST: Micros = 30 * SECOND  # the longest that a rollback which is not yet decided delays a repair


class Repair(Record):
    """A restart that the reconciler is about to propose for a service whose `release` has failed."""

    request: ActionRequest
    service: Service
    seen: ObservedService
    release: Release
    now: Micros

    @property
    def yields_until(self) -> Micros | None:
        """Return until when the repair waits for the rollback to be proposed, or None if it does not wait."""
        if self.release.failure is None or not self.release.undecided:
            return None
        until = self.release.failure.at + ROLLBACK_FIRST
        return until if self.now < until else None

    @property
    def restarts_bad_revision(self) -> bool:
        """Whether the repair would start a quarantined revision, or restart another tool's failed release in vain."""
        revision = revisions.to_run(self.request, self.service)
        return _is_useless(self) or (revision is not None and bool(self.service.quarantine_of(revision)))


class RollbackProgress(Record):
    """How far the rollback to `target` has come."""

    target: Target
    action: OutboxRecord | None = None  # if the rollback is running
    approval: ActionApproval | None = None  # if one is pending or granted
    denial: Block | None = None  # by policy


class NeededRollback(Record):
    """Why a rollback has not finished, and whether the repair waits for it.

    With `first`, the rollback goes first, and the repair waits: until the time `until`, if that is set.
    """

    block: Block
    first: bool
    until: Micros | None = None


def needed_rollback(repair: Repair, rollback: RollbackProgress, repair_block: Block | None) -> NeededRollback:
    """Return why the rollback has not finished, and whether the repair waits for it.

    `repair_block` is the reason, if any, why policy blocks the repair itself.
    """
    if rollback.action is not None and repair.restarts_bad_revision:
        action = rollback.action.id
        return NeededRollback(
            block=_block(repair, rollback, Cause.ROLLBACK, f"is running ({action})", action), first=True
        )
    block = _holding(repair, rollback)
    if repair.yields_until is not None:
        return NeededRollback(block=block, first=True, until=repair.yields_until)
    if repair_block is not None and repair_block.cause is Cause.RATE:  # the restarts have used up their limit
        return NeededRollback(block=block, first=True, until=repair_block.until)
    if rollback.approval is not None:
        return NeededRollback(block=block, first=_is_futile(repair))
    return NeededRollback(block=block, first=_is_harmful(repair))


def _holding(repair: Repair, rollback: RollbackProgress) -> Block:
    """Return why the rollback has not run yet."""
    approval = rollback.approval
    if approval is not None and approval.status is ApprovalState.PENDING:
        return _block(repair, rollback, Cause.APPROVAL, f"waits for approval {approval.id}", approval.id)
    if approval is not None:
        return _block(repair, rollback, Cause.ROLLBACK, f"is approved ({approval.id})", approval.id)
    if rollback.denial is not None:
        return replace(rollback.denial, reason=_reason(repair, rollback, f"is blocked: {rollback.denial.reason}"))
    if repair.yields_until is not None:
        block = _block(repair, rollback, Cause.ROLLBACK, "takes precedence over a repair")
        return replace(block, until=repair.yields_until)
    return _block(repair, rollback, Cause.ROLLBACK, "has not run")


def _block(repair: Repair, rollback: RollbackProgress, cause: Cause, state: str, ref: str = "") -> Block:
    """Return a block of the rollback. `state` ends its reason, and `ref` is the id of its action or approval."""
    reason = _reason(repair, rollback, state)
    return Block(cause=cause, reason=reason, service=repair.service.name, kind=Kind.ROLLBACK, ref=ref)


def _reason(repair: Repair, rollback: RollbackProgress, state: str) -> str:
    version = repair.release.revision.version or "unversioned"
    return f"version {version} failed, and its rollback to {rollback.target.name} {state}"


def _is_useless(repair: Repair) -> bool:
    """Whether the repair would restart only another tool's failed release, with no prospect of making it work.

    There is no prospect if the release has never been ready, or if the restart is an update of the whole service.
    """
    if repair.release.origin is not Origin.EXTERNAL or not _restarts_only_failed(repair):
        return False
    return repair.release.ready_at is None or _updates_whole_service(repair.service)


def _is_futile(repair: Repair) -> bool:
    """Whether the repair is not worth making while the rollback awaits its approval.

    That is so if the repair is useless, if it updates the whole service, or if some replicas are ready and the repair
    would start another revision than theirs.
    """
    if _is_useless(repair) or _updates_whole_service(repair.service):
        return True
    serving = [known.revision for known in revisions.known_from(repair.request.evidence.facts) if known.ready]
    return bool(serving) and revisions.to_run(repair.request, repair.service) not in serving


def _is_harmful(repair: Repair) -> bool:
    """Whether the repair would only spoil the platform's own rollback, for a release that has never been ready."""
    if repair.release.ready_at is not None or repair.release.accepted:
        return False
    return _updates_whole_service(repair.service) and _restarts_only_failed(repair)


def _restarts_only_failed(repair: Repair) -> bool:
    """Whether every replica that the repair restarts runs the failed revision."""
    revision = revisions.to_run(repair.request, repair.service)
    if revision is None or _updates_whole_service(repair.service):
        restarted = running_revisions(repair.seen)
    else:
        restarted = [revision]
    return len(restarted) == 1 and repair.release.revision.matches(restarted[0])


def _updates_whole_service(service: Service) -> bool:
    """Whether the platform restarts the service by updating all of it, as Swarm does.

    After such a restart, the platform's own rollback would undo only the restart, and not the failed release.
    """
    return service.capabilities.async_rollout and not service.capabilities.replica_restart

"""Repairs of a failed revision. The cure is its rollback, so a held repair reports what holds the rollback."""

from __future__ import annotations

import msgspec

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.state.versions import remedy_of
from fleetwarden.domain.actions import ActionRequest, Kind, Verdict
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import ApprovalState, Phase
from fleetwarden.domain.policy.difference import restated
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts import revisions
from fleetwarden.domain.rollouts.releases import Origin, running_revisions
from fleetwarden.domain.rollouts.rollback import Target
from fleetwarden.ports.stores import Tx

__all__ = ["NeededRollback", "rollback_before"]

ROLLBACK_FIRST: Micros = 30 * SECOND  # the longest that a rollback which is not yet decided delays a repair


class NeededRollback(Record):
    """The block of a rollback. With `first`, the repair waits for it, but no longer than `until`."""

    block: Block
    first: bool
    until: Micros | None = None


def rollback_before(
    tx: Tx, inputs: PolicyInputs, repair: ActionRequest, service: Service, seen: ObservedService
) -> NeededRollback | None:
    """The rollback that would cure what this repair only restarts, if there is one."""
    history = tx.releases.open([service.name]).get(service.name)
    release = None if history is None else next((each for each in history.releases if each.phase is Phase.FAILED), None)
    if history is None or release is None or release.failure is None or release.rollback is None:
        return None
    until = release.failure.at + ROLLBACK_FIRST
    undecided = release.undecided and tx.now() < until
    revision = revisions.to_run(repair, service)
    restarted = running_revisions(seen) if revision is None or _rewrites(service) else [revision]
    only_failed = len(restarted) == 1 and release.revision.matches(restarted[0])
    never_ready = only_failed and release.ready_at is None  # one that was ready may work again
    useless = release.origin is Origin.EXTERNAL and (never_ready or (only_failed and _rewrites(service)))
    condemned = useless or (revision is not None and service.quarantine_of(revision))
    if not (undecided or condemned) or not isinstance(target := remedy_of(tx, history, release, service, seen), Target):
        return None
    failed = f"version {release.revision.version or 'unversioned'} failed, and its rollback to {target.name}"

    def blocked(cause: Cause, state: str, *, until: Micros | None = None, ref: str = "") -> Block:
        reason = f"{failed} {state}"
        return Block(cause=cause, reason=reason, service=service.name, kind=Kind.ROLLBACK, until=until, ref=ref)

    running = tx.outbox.rollout_of(service.name) or tx.outbox.open_of(service.name)
    if condemned and running is not None and running.request.kind == Kind.ROLLBACK:
        return NeededRollback(block=blocked(Cause.ROLLBACK, f"is running ({running.id})", ref=running.id), first=True)
    context = inputs.open(tx, [service.name])
    ruling, own = context.evaluate(restated(repair, Kind.ROLLBACK, target.params)), context.evaluate(repair).block
    spent = own if own is not None and own.cause is Cause.RATE else None  # more restarts would not help either
    first, retry_at = undecided or spent is not None, until if undecided else None if spent is None else spent.until
    for approval in context.ahead.open_approvals(service.name) or ():
        if approval.request.kind == Kind.ROLLBACK:
            ready = [known.revision for known in revisions.known_from(repair.evidence.facts) if known.ready]
            futile = useless or _rewrites(service) or (bool(ready) and revision not in ready)
            block = blocked(Cause.APPROVAL, f"waits for approval {approval.id}", ref=approval.id)
            if approval.status is not ApprovalState.PENDING:
                block = blocked(Cause.ROLLBACK, f"is approved ({approval.id})", ref=approval.id)
            return NeededRollback(block=block, first=first or futile, until=retry_at)
    if ruling.verdict is Verdict.DENY and (held := ruling.block) is not None:
        block = msgspec.structs.replace(held, reason=f"{failed} is blocked: {held.reason}")
    elif undecided:
        block = blocked(Cause.ROLLBACK, "takes precedence over a repair", until=until)
    else:
        block = blocked(Cause.ROLLBACK, "has not run")
    harmful = never_ready and _rewrites(service) and not release.accepted  # the platform keeps starting it anyway
    return NeededRollback(block=block, first=first or harmful, until=retry_at)


def _rewrites(service: Service) -> bool:
    """Whether a restart updates the whole service, as on Swarm, whose own rollback would then undo only that."""
    return service.capabilities.async_rollout and not service.capabilities.replica_restart

"""Keep two actions from overlapping on a workload that either of them stops, copies or restores. Pure.

A rollout that stops its application for a snapshot also stops its companions, such as its database server. It reserves
them in the transaction that begins that stop, and until its own end. Workloads are named by their selectors, since a
companion need not be in the registry.
"""

from collections.abc import Collection, Iterable

from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord
from fleetwarden.domain.releases.applications import Application, application_of
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.domain.rollout_state import Rollout, Stage

_COMPANIONS_STOP = (Stage.STOP, Stage.COPY, Stage.UNDO)


def reserving(request: ActionRequest, running: Iterable[OutboxRecord]) -> OutboxRecord | None:
    """Return the running rollout that has reserved the request's target as a companion, if there is one.

    A release waits for the end of that rollout. Any other action, such as a repair, waits only while the companions are
    stopped.
    """
    for record in _others(request, running):
        rollout = record.rollout
        if rollout is None or selector_of(request) not in rollout.reserved:
            continue
        if request.kind in ROLLOUTS or rollout.stage in _COMPANIONS_STOP:
            return record
    return None


def occupying(own: OutboxRecord, companions: Collection[str], running: Collection[OutboxRecord]) -> OutboxRecord | None:
    """Return the running action for which a rollout with these companions has to wait, if there is one."""
    assert own.rollout is not None
    others = _others(own.request, running)
    if has_begun(own.rollout):  # only a repair can have reached a companion since
        return next((each for each in others if selector_of(each.request) in companions and _is_at_work(each)), None)
    if (holder := reserving(own.request, others)) is not None or own.request.kind not in ROLLOUTS:
        return holder
    members = _members(own.request)
    for record in others:
        reserved = () if record.rollout is None else record.rollout.reserved
        changes_companion = _is_at_work(record) and not _members(record.request).isdisjoint(companions)
        if changes_companion or not members.union(companions).isdisjoint(reserved):
            return record
    return None


def has_begun(rollout: Rollout) -> bool:
    """Whether the rollout has begun to change its service, so that it no longer gives way to another."""
    return bool(rollout.reserved or rollout.stopped_at or rollout.jobs) or rollout.replacing


def _is_at_work(record: OutboxRecord) -> bool:
    return record.rollout is None or has_begun(record.rollout)


def _others(request: ActionRequest, running: Iterable[OutboxRecord]) -> list[OutboxRecord]:
    """Return the actions on the same engine, without the request's own and those that move in step with it."""
    own = _lockstep(request)

    def is_other(other: ActionRequest) -> bool:
        same_engine = all(other.identity.get(each) == request.identity.get(each) for each in ("host", "endpoint"))
        same_release = own is not None and (theirs := _lockstep(other)) is not None and theirs.id == own.id
        return same_engine and other.target != request.target and not (same_release or other.dry_run)

    return [each for each in running if is_other(each.request)]


def _lockstep(request: ActionRequest) -> Application | None:
    """Return the application whose members take turns in this action. In a rollback, they do only for a restore."""
    application = application_of(request)
    return application if application and (request.kind == Kind.DEPLOY or application.stops_for_s) else None


def selector_of(request: ActionRequest) -> str:
    return str(request.identity.get("selector", ""))


def _members(request: ActionRequest) -> set[str]:
    """Return the selectors of the request's target, and of the services that move with it."""
    application = _lockstep(request)
    return {selector_of(request), *(each.workload for each in (application.members if application else ()))} - {""}

"""Check that a playbook's remedy is still wanted, and write the state that lasts beyond its action."""

from msgspec.structs import replace

from fleetwarden.controllers.state import releases
from fleetwarden.controllers.state.alerts import alert_notice, firing_with, why_not_resolved
from fleetwarden.controllers.state.overrides import note_override
from fleetwarden.controllers.state.snapshots import removed_snapshot
from fleetwarden.controllers.state.symptoms import open_alerts
from fleetwarden.controllers.state.watch_finish import end_watch
from fleetwarden.controllers.state.watch_start import watch_of_release
from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, OutboxRecord, Source
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.fleet import DesiredState, ObservedService, Presence, Service
from fleetwarden.domain.identifiers import SECOND, rfc3339, show_id
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.playbooks.remedies import Remedy, count_limit, remedy_of
from fleetwarden.domain.reconciliation.overrides import PLAYBOOK_AUTHOR
from fleetwarden.domain.reconciliation.ownership import not_ours, writer_conflict
from fleetwarden.domain.releases.history import FailureCause, Rollback
from fleetwarden.domain.releases.restoring import cannot_restore
from fleetwarden.domain.releases.rollback import obsolete
from fleetwarden.domain.watches.watch import OnFail, WatchStatus, WatchVerdict
from fleetwarden.ports.desired import OverrideDraft
from fleetwarden.ports.stores import Tx


def remedy_obstacle(tx: Tx, request: ActionRequest, service: Service, seen: ObservedService | None) -> str | None:
    """Return why a remedy must no longer run, or None. Any other request has no such obstacle."""
    remedy = remedy_of(request)
    if remedy is None:
        return None
    if not _alert_fires(tx, remedy):
        event = tx.events.these([remedy.event]).get(remedy.event)
        doubt = "" if event is None else why_not_resolved(tx, event)
        return f"{doubt or 'its alert no longer fires'} ({show_id('E', remedy.event)})"
    if service.desired is DesiredState.STOPPED or (seen is not None and seen.presence is not Presence.STARTED):
        return f"{service.name} is no longer running"
    if request.kind == Kind.SCALE:
        return count_obstacle(tx, service, seen) or _count_outdated(int(request.params["replicas"]), service, seen)
    if request.kind == Kind.ROLLBACK:
        return _rollback_obstacle(tx, request, remedy, service, seen)
    return None


def _alert_fires(tx: Tx, remedy: Remedy) -> bool:
    """Whether the alert that the remedy answers still fires."""
    try:
        return firing_with(tx, tx.events.get(remedy.event)) is not None
    except NotFound:  # retention has deleted the event
        return False


def count_obstacle(tx: Tx, service: Service, seen: ObservedService | None) -> str | None:
    """Return why a playbook may not raise the service's replica count, or None."""
    other_writer = not_ours(service, Kind.SCALE) or writer_conflict(service, None if seen is None else seen.scalers)
    if other_writer:
        return other_writer
    override = next(iter(tx.service_overrides.active([service.name])), None)
    if override is not None and not override.is_minimum:
        return f"override {override.id} of {override.by} is active, and a playbook never replaces that"
    if service.count_origin is not None and service.count_origin.drift is not None:
        return f"the count of {service.name} was changed outside fleetwarden, and that change is kept"
    if service.scaling_error is not None or (service.scaling is not None and service.scaling.paused):
        return f"the scaling of {service.name} is paused or invalid"
    if service.replicas_unmanaged and service.scaling is None:
        return f"{service.name} has no count to return to: declare replicas or scaling"
    return None


def _count_outdated(count: int, service: Service, seen: ObservedService | None) -> str | None:
    """Return why `count` is no longer an increase within the service's maximum, or None."""
    if count > count_limit(service):
        return f"the maximum of {service.name} is now {count_limit(service)}"
    if seen is not None and seen.total >= count:
        return f"{service.name} has {seen.total} replicas now"
    return None


def _rollback_obstacle(
    tx: Tx, request: ActionRequest, remedy: Remedy, service: Service, seen: ObservedService | None
) -> str | None:
    """Return why the release has moved on, or its target can no longer be restored, or None."""
    history = tx.releases.of(service.name)
    if (moved_on := obsolete(history, remedy.release, service, seen)) is not None:
        return moved_on.reason
    release = history.numbered(remedy.release)
    if release is None or seen is None or request.revision is None:
        return None
    return cannot_restore(request.revision, service, seen) or removed_snapshot(tx, history, release) or None


def is_overtaken(tx: Tx, request: ActionRequest) -> bool:
    """Whether the request is a playbook's rollback of a release that another has replaced meanwhile."""
    remedy = remedy_of(request)
    if remedy is None or request.kind != Kind.ROLLBACK:
        return False
    history = tx.releases.of(request.target)
    return any(each.number > remedy.release for each in history.effective)


def notify_of_renewal(tx: Tx, approval: ActionApproval) -> None:
    """Report with the alert's severity that a granted remedy waits for a further approval."""
    request = approval.request
    remedy = remedy_of(request)
    if remedy is None or not _alert_fires(tx, remedy):
        return
    stored = tx.events.get(remedy.event)
    alert = stored.event
    text = f"its remedy waits for another approval, {approval.id}, because {approval.reason}"
    actor = f"{PLAYBOOK_AUTHOR}{remedy.playbook}"
    notice = alert_notice(stored, text, actor=actor, severity=alert.severity.value, looks_healthy=True)
    tx.journal.notify(replace(notice, facts={**notice.facts, "playbook": remedy.playbook}))


def begin_remedy(tx: Tx, record: OutboxRecord, service: Service) -> None:
    """Store the minimum or the failed release that keeps a remedy from being undone. Part of commit 1.

    Nothing of this is written before policy has let the action begin. A second call for the record changes nothing.
    """
    request = record.request
    remedy = remedy_of(request)
    if remedy is None or request.dry_run:
        return
    if request.kind == Kind.SCALE:
        _raise_minimum(tx, request, remedy, service)
    elif request.kind == Kind.ROLLBACK:
        _fail_release(tx, record, remedy)


def _raise_minimum(tx: Tx, request: ActionRequest, remedy: Remedy, service: Service) -> None:
    """Keep the new count as the service's minimum until the remedy expires."""
    draft = OverrideDraft(
        service=service.name,
        replicas=int(request.params["replicas"]),
        state=None,
        reason=request.reason,
        by=f"{PLAYBOOK_AUTHOR}{remedy.playbook}",
        until=tx.now() + int(remedy.for_s * SECOND),
    )
    standing = tx.service_overrides.active([service.name])
    if any((each.by, each.replicas, each.reason) == (draft.by, draft.replicas, draft.reason) for each in standing):
        return
    override = tx.service_overrides.put(draft)
    note_override(tx, service, override)
    tx.journal.write(
        topic="override",
        actor=override.by,
        subject=service.name,
        severity="warning",
        summary=f"{service.name} keeps {override.words} until {rfc3339(override.until)} ({override.id})",
        detail={"override": override.id, "reason": request.reason, "until": rfc3339(override.until)},
    )


def _fail_release(tx: Tx, record: OutboxRecord, remedy: Remedy) -> None:
    """Fail the release as a check of its watch would, quarantine included, and record this action as its rollback."""
    name = record.request.target
    release = tx.releases.of(name).numbered(remedy.release)
    assert release is not None  # `remedy_obstacle` has found it
    if release.phase is not Phase.FAILED:
        stored = tx.events.get(remedy.event)
        reason = f"the alert {stored.event.name} fired ({stored.id})"
        alert = next((each for each in open_alerts(tx, [name]).get(name, ()) if each.name == stored.event.name), None)
        verdict = WatchVerdict(
            status=WatchStatus.FAILED,
            reason=reason if alert is None else alert.explained(reason),
            cause=FailureCause.CHECK,
            alert=stored.event.name,
        )
        # The watch needs no follow-up, since this action is its rollback.
        watch = replace(watch_of_release(tx, name, release, Source.PLAYBOOK), on_fail=OnFail.ESCALATE)
        end_watch(tx, watch, verdict)
    key = record.key.partition(".")[0]  # a grant appends to the key of its request
    rollback = Rollback(key=key, decided=True, approval_seq=record.approval_seq, action_seq=record.seq)
    releases.rollback_began(tx, name, remedy.release, rollback)

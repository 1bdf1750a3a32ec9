"""Read whether the alert behind an event still fires, and make the notices about it."""

from fleetwarden.domain.events.model import DISMISSED, Phase, StoredEvent
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.ports.stores import Page, Tx

READ_MAX = 200


def still_fires(tx: Tx, event: StoredEvent) -> bool:
    """Whether the event's alert has not resolved, begun anew, or gone too long without a delivery."""
    if not event.open:
        return False
    state = tx.events.states_of([event.event.alert]).get(event.event.alert)
    return state is not None and state.event_seq == event.seq and state.fires_at(tx.now())


def firing_with(tx: Tx, event: StoredEvent) -> StoredEvent | None:
    """Return the event if its alert fires, or else another firing one of its service with the same rule or playbook.

    A rule may fire once for each pod, and one remedy answers all of those alerts.
    """
    if still_fires(tx, event):
        return event
    recent = tx.events.list(Page(target=event.event.service, state=Phase.FIRING, limit=READ_MAX))
    related = (other for other in recent if _is_related(event, other))
    return next((other for other in related if still_fires(tx, other)), None)


def firing_before(tx: Tx, event: StoredEvent) -> list[StoredEvent]:
    """Return the earlier events of the same service and playbook whose alerts still fire."""
    recent = tx.events.list(Page(target=event.event.service, state=Phase.FIRING, limit=READ_MAX))
    earlier = (other for other in recent if other.seq < event.seq and other.playbook == event.playbook)
    return [other for other in earlier if still_fires(tx, other)]


def why_not_resolved(tx: Tx, event: StoredEvent) -> str:
    """Return why an alert that no longer fires shows no recovery, or "" if its sender has resolved it."""
    state = tx.events.states_of([event.event.alert]).get(event.event.alert)
    if state is None or state.firing:
        heard_at = max(event.seen_at, 0 if state is None else state.seen_at)
        return f"the alert has not been heard of since {rfc3339(heard_at)}, and may only have expired"
    ended_by = tx.events.these([state.event_seq]).get(state.event_seq)
    return "the alert was dismissed" if ended_by is not None and ended_by.event.status == DISMISSED else ""


def alert_notice(event: StoredEvent, note: str, *, actor: str, severity: str, looks_healthy: bool) -> Notice:
    """Return a notice about an event, with the alert's summary, this note, and the link to the alert's runbook."""
    alert = event.event
    reason = (NoticeCode.ALERT_ON_HEALTHY_SERVICE if looks_healthy else NoticeCode.ALERT_ON_FAILING_SERVICE).of(
        other="" if alert.service else alert.subject,
        alert=alert.summary or alert.status,
        note=note,
        source=alert.source,
        event=event.id,
        runbook=alert.runbook_url,
    )
    return Notice(
        kind=NoticeKind.ALERT,
        reason=reason,
        actor=actor,
        subject=alert.service or "",
        severity=severity,
        facts={"event": event.id},
    )


def _is_related(event: StoredEvent, other: StoredEvent) -> bool:
    """Whether the other event has the same playbook, or the same sender, rule and severity."""
    if other.playbook:
        return other.playbook == event.playbook
    own, theirs = event.event, other.event
    return (own.source, own.name, own.severity) == (theirs.source, theirs.name, theirs.severity)

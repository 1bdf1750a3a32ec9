"""Derive the state of a service that has no observer from its alerts.

A firing alert shows the service as down until the alert resolves, or goes 13 hours without a delivery. One firing
justifies one repair. Alerts carry no counts or versions.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionExecution, Kind
from fleetwarden.domain.events.model import RESOLVE_WITHIN, AlertState
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Service, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.playbooks.model import FLAP_WINDOW
from fleetwarden.ports.stores import Tx

SOURCE: Final = "events"


def observed_from_events(
    tx: Tx, services: Sequence[Service], at: Micros, max_age: Micros
) -> Mapping[str, ObservedService]:
    """Return the state of each service that has alerts, as of `at`. A resolved alert counts for `max_age`."""
    named = {service.name: service for service in services}
    alerts: dict[str, list[AlertState]] = {}
    for alert in tx.events.alerts(list(named)):
        if alert.fires_at(at) or (not alert.firing and alert.seen_at >= at - max_age):
            alerts.setdefault(alert.service, []).append(alert)
    if not alerts:
        return {}
    flaps = tx.events.flaps(list(alerts), at - FLAP_WINDOW)
    actions = tx.executions.latest_by_target(list(alerts))
    return {
        name: _after_action(_observed(named[name], found, flaps.get(name, 0), at), found, actions.get(name))
        for name, found in alerts.items()
    }


def _observed(service: Service, alerts: Sequence[AlertState], flaps: int, at: Micros) -> ObservedService:
    """Return the service as down at `at` if an alert fires, or else as up when the last one was resolved."""
    firing = [alert for alert in alerts if alert.firing]
    newest = max(alerts, key=lambda alert: (alert.seen_at, alert.event_seq))
    detail = f"{len(firing)} alert{'s' if len(firing) != 1 else ''} of it firing" if firing else "its alerts have ended"
    if flaps:
        detail += f"; it began again {flaps} time{'s' if flaps != 1 else ''} within {FLAP_WINDOW // SECOND // 60} min"
    return ObservedService(
        name=service.name,
        observed_at=at if firing else newest.seen_at,
        source=SOURCE,
        status=ServiceStatus.DOWN if firing else ServiceStatus.UP,
        ready=0 if firing else service.replicas,
        total=service.replicas,  # alerts have no counts; the declared one avoids triggering a scale
        version=service.version,
        detail=detail,
        since=min(alert.changed_at for alert in firing) if firing else newest.changed_at,
    )


def _after_action(seen: ObservedService, alerts: Sequence[AlertState], last: ActionExecution | None) -> ObservedService:
    """Return the observation given the service's last action, if every firing alert began before that action.

    Until the sender has had time to resolve them, such alerts say nothing about the action. Afterwards they show that
    a restart has not helped.
    """
    began = [alert.changed_at for alert in alerts if alert.firing]
    if not began or last is None or not last.ok or last.dry_run or max(began) > last.at:
        return seen
    if seen.observed_at < last.at + RESOLVE_WITHIN:
        return replace(seen, observed_at=min(seen.observed_at, last.at - 1))
    if last.kind != Kind.RESTART:
        return seen
    detail = f"its alert still fires after the restart {last.id}"
    unrepaired = ObservedInstance(id=seen.name, status=InstanceStatus.DOWN, incurable=True, detail=detail)
    return replace(seen, instances=(unrepaired,), detail=detail)

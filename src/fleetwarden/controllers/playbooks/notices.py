"""Write a playbook's notices about an alert."""

from __future__ import annotations

from collections.abc import Callable

from fleetwarden.controllers.observation.circuit_breaker import severity_in
from fleetwarden.domain.availability.judgement import is_healthy
from fleetwarden.domain.events.model import StoredEvent
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.notifications.kinds import UNCOVERED, NoticeKind
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Tx

__all__ = ["AlertNotices"]


class AlertNotices:
    """Writes notices about events. `seen` returns a service's last observation."""

    def __init__(self, configuration: ConfigurationSource, seen: Callable[[str], ObservedService | None]) -> None:
        self._configuration = configuration
        self._seen = seen

    def write(self, tx: Tx, event: StoredEvent, text: str, *, playbook: str = "", severity: str = "") -> None:
        """Write a notice, by default with the alert's severity. In a storm, which has paged already, it is an error."""
        alert, name = event.event, event.event.service or ""
        service = self._configuration.current().last_good_fleet.services.get(name)
        detail: dict[str, JsonValue] = {"event": event.id}
        if playbook:
            detail["playbook"] = playbook
        if self._looks_healthy(name):
            detail[UNCOVERED] = True
        tx.journal.write(
            topic="notice",
            actor=f"playbook:{playbook}" if playbook else "triage",
            subject=name,
            severity=severity or severity_in(tx, alert.severity.value, "" if service is None else service.group),
            summary=f"{name or alert.subject}: {alert.summary or alert.status}: {text} ({alert.source}, {event.id})",
            detail={**NoticeKind.ALERT.detail(), **detail},
        )

    def is_left_to_incident(self, tx: Tx, name: str) -> bool:
        """Whether the service is seen to fail and an incident reports that, so that its alert is no news."""
        return not self._looks_healthy(name) and bool(tx.incidents.covering([name]))

    def _looks_healthy(self, name: str) -> bool:
        seen = self._seen(name)
        return seen is not None and is_healthy(seen)

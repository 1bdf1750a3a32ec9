"""Write a playbook's notices about an alert."""

from collections.abc import Callable

from msgspec.structs import replace

from fleetwarden.controllers.observation.circuit_breaker import severity_in
from fleetwarden.controllers.state.alerts import alert_notice
from fleetwarden.domain.availability.judgement import is_healthy
from fleetwarden.domain.events.model import StoredEvent
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Tx


def approval_key(event: StoredEvent) -> str:
    """Return the key of the notice that the event's remedy waits for approval. Ids repeat across installations."""
    return f"fleetwarden-{event.id}-{event.at}"


class AlertNotices:
    """Writes notices about events. `seen` returns a service's last observation."""

    def __init__(self, configuration: ConfigurationSource, seen: Callable[[str], ObservedService | None]) -> None:
        self._configuration = configuration
        self._seen = seen

    def write(
        self,
        tx: Tx,
        event: StoredEvent,
        text: str,
        *,
        playbook: str = "",
        severity: str = "",
        key: str = "",
    ) -> None:
        """Write a notice, by default with the alert's severity. In a storm, which has paged already, it is an error."""
        alert, name = event.event, event.event.service or ""
        service = self._configuration.current().last_good_fleet.services.get(name)
        notice = alert_notice(
            event,
            text,
            actor=f"playbook:{playbook}" if playbook else "triage",
            severity=severity or severity_in(tx, alert.severity.value, "" if service is None else service.group),
            looks_healthy=self._looks_healthy(name),
        )
        facts = {**notice.facts, "playbook": playbook} if playbook else notice.facts
        tx.journal.notify(replace(notice, key=key, facts=facts))

    def withdraw(self, tx: Tx, event: StoredEvent, text: str, *, playbook: str) -> None:
        """Close the notice that the event's remedy waits for approval, at every target that got that notice."""
        notice = alert_notice(event, text, actor=f"playbook:{playbook}", severity="info", looks_healthy=True)
        tx.journal.notify(replace(notice, key=approval_key(event), closed=True))

    def is_left_to_incident(self, tx: Tx, name: str) -> bool:
        """Whether the service is seen to fail and an incident reports that, so that its alert is no news."""
        return not self._looks_healthy(name) and bool(tx.incidents.covering([name]))

    def _looks_healthy(self, name: str) -> bool:
        seen = self._seen(name)
        return seen is not None and is_healthy(seen)

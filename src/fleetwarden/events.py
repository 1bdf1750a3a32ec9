"""Public API for parsing the webhook payloads of monitoring systems into normalised events.

Parsing uses no store, clock or fleet, so events are not yet matched to services.
"""

from fleetwarden.adapters.ingress.parser import UnreadableEvents, read_events
from fleetwarden.domain.events.model import EventClass, FleetEvent, Phase, Severity, StoredEvent

__all__ = ["EventClass", "FleetEvent", "Phase", "Severity", "StoredEvent", "UnreadableEvents", "normalise"]


def normalise(body: bytes, *, content_type: str = "application/json", source: str | None = None) -> list[FleetEvent]:
    """Parse a JSON payload from Alertmanager, Uptime Kuma, Grafana, Portainer or any other sender.

    `source` names the sender if the payload does not identify it. Raises UnreadableEvents (invalid payload) or Refused
    (`too_large`).
    """
    return read_events(body, content_type=content_type, source=source)

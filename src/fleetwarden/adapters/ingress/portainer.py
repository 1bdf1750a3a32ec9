"""Parser for Portainer alerts, which use the Alertmanager format and are identified by name or configured source."""

from collections.abc import Mapping
from typing import Any, Final

from fleetwarden.adapters.ingress import alertmanager
from fleetwarden.domain.events.model import FleetEvent

SOURCE: Final = "portainer"
_SAYING = ("externalURL", "receiver", "generatorURL")


def is_portainer(body: Mapping[str, Any]) -> bool:
    """Whether a group of alerts says by its addresses, receiver or labels that Portainer sent it."""
    if any(SOURCE in str(body.get(key, ""))[:512].lower() for key in _SAYING):
        return True
    for alert in body["alerts"][:1]:
        labels = alert.get("labels") if isinstance(alert, Mapping) else None
        if isinstance(labels, Mapping) and any(_names_portainer(key, value) for key, value in labels.items()):
            return True
    return False


def _names_portainer(key: Any, value: Any) -> bool:
    if str(key).lower().startswith(SOURCE):
        return True
    return str(key) in ("source", "origin", "generator", "sender") and str(value)[:64].lower() == SOURCE


def read(body: Mapping[str, Any]) -> list[FleetEvent]:
    """Return one event per alert in the webhook body, skipping alerts that are not JSON objects."""
    return alertmanager.read(body, SOURCE)

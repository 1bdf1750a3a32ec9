"""Port for polling a monitoring system's alerts, to recover from missed or incomplete webhooks."""

from collections.abc import Sequence
from typing import Protocol

from fleetwarden.domain.events.model import FleetEvent
from fleetwarden.domain.events.parser import EventSource
from fleetwarden.domain.records import Record


class CurrentAlerts(Record):
    """A source's current alerts.

    `present` lists every firing alert, including silenced ones. `events` covers unsilenced and resolved alerts.
    """

    present: frozenset[str]
    events: tuple[FleetEvent, ...]
    instance: str = ""  # changes when the source restarts and forgets its alerts; "" if unknown
    warning: str = ""


class AlertSources(Protocol):
    def ask(self, source: EventSource) -> CurrentAlerts:
        """Fetch a source's alerts within 10 s. Raises Retryable; an unreachable source never implies health."""

    def known(self) -> Sequence[EventSource]:
        """Return the sources that can be polled."""

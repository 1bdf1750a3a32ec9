"""Matches events to services using the registry's `match:` entries.

The index is built once per configuration snapshot. If the registry is invalid, the last valid one is used, so an
unrelated typo does not break matching.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from threading import Lock

import msgspec

from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.events.matching import Matcher
from fleetwarden.domain.events.model import FleetEvent
from fleetwarden.domain.fleet import Fleet
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

__all__ = ["EventMatcher", "with_open_identity"]


class EventMatcher:
    """Matches events to the services of the fleet."""

    def __init__(self, configuration: ConfigurationSource) -> None:
        self._configuration = configuration
        self._lock = Lock()
        self._fleet: Fleet | None = None
        self._matcher = Matcher(())

    def placed(self, events: Sequence[FleetEvent]) -> list[FleetEvent]:
        """The events, each with its service or None."""
        matcher = self._current()
        return [msgspec.structs.replace(event, service=matcher.service_of(event)) for event in events]

    def _current(self) -> Matcher:
        fleet = self._configuration.current().last_good_fleet
        with self._lock:
            if fleet is not self._fleet:
                self._matcher = Matcher((name, service.match) for name, service in fleet.services.items())
                self._fleet = fleet
            return self._matcher


def with_open_identity(store: Store, event: FleetEvent) -> FleetEvent:
    """Give a resolution the identity under which its alert was opened, where that has changed since.

    A monitor's fingerprint changes with its address, and 0.1.0 stored every generic sender as `generic`.
    """
    monitor = event.labels.get("monitor_id") if event.source == "uptime-kuma" else None
    if not event.resolved or (not monitor and event.format == event.source):
        return event

    def find(tx: Tx) -> FleetEvent:
        states = [*tx.events.standing([event.alert, f"{event.format}:{event.fingerprint}"]).values()]
        if any(state.firing and state.alert == event.alert for state in states):
            return event
        for state in tx.events.alerts([event.service]) if monitor and event.service else states:
            if state.firing and state.origin == event.origin and state.alert.startswith(f"{event.format}:"):
                with suppress(NotFound):  # pruned
                    opened = tx.events.get(state.event_seq).event
                    if not monitor or opened.labels.get("monitor_id") == monitor:
                        return msgspec.structs.replace(event, source=opened.source, fingerprint=opened.fingerprint)
        return event

    return store.read(find)

"""Matches events to services using the registry's `match:` entries.

The index is built once per configuration snapshot. If the registry is invalid, the last valid one is used, so an
unrelated typo does not break matching.
"""

from __future__ import annotations

from collections.abc import Sequence
from threading import Lock

import msgspec

from fleetwarden.domain.events.matching import Matcher
from fleetwarden.domain.events.model import FleetEvent
from fleetwarden.domain.fleet import Fleet
from fleetwarden.ports.configuration import ConfigurationSource

__all__ = ["EventMatcher"]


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

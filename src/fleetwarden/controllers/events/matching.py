"""Matches events to services using the registry's `match:` entries and workloads.

The index is built once per configuration snapshot. If the registry is invalid, the last valid one is used, so an
unrelated typo does not break matching.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from threading import Lock

import msgspec

from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.events.matching import Matcher
from fleetwarden.domain.events.model import AlertState, FleetEvent, Phase
from fleetwarden.domain.events.workloads import HasWorkload
from fleetwarden.domain.fleet import Fleet
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx


class EventMatcher:
    """Matches events to the services of the fleet."""

    def __init__(self, configuration: ConfigurationSource) -> None:
        self._configuration = configuration
        self._lock = Lock()
        self._fleet: Fleet | None = None
        self._matcher = Matcher(())

    def placed(self, events: Sequence[FleetEvent]) -> list[FleetEvent]:
        """Return the events, each with its service or None."""
        matcher = self._current_matcher()
        return [msgspec.structs.replace(event, service=matcher.service_of(event)) for event in events]

    def _current_matcher(self) -> Matcher:
        fleet = self._configuration.current().last_good_fleet
        with self._lock:
            if fleet is not self._fleet:
                self._matcher = _matcher_of(fleet)
                self._fleet = fleet
            return self._matcher


def _matcher_of(fleet: Fleet) -> Matcher:
    specs: dict[str, object] = {name: service.spec for name, service in fleet.services.items()}
    workloads = {name: spec.workload for name, spec in specs.items() if isinstance(spec, HasWorkload)}
    return Matcher(((name, service.match) for name, service in fleet.services.items()), workloads)


def with_open_identity(store: Store, event: FleetEvent) -> FleetEvent:
    """Give an event the identity under which its alert was opened, where that has changed since.

    An Uptime Kuma monitor's fingerprint changes with its name and address, so it is found by its id.
    A generic sender's open alert may be stored under the source `generic` instead of the sender's name.
    """
    monitor = event.labels.get("monitor_id") if event.source == "uptime-kuma" else None
    if monitor and event.phase is not Phase.NOTE:
        return store.read(lambda tx: _match_monitor_alert(tx, event, monitor))
    if not event.resolved or event.format == event.source:
        return event

    def find(tx: Tx) -> FleetEvent:
        states = [*tx.events.states_of([event.alert, f"{event.format}:{event.fingerprint}"]).values()]
        if any(state.firing and state.alert == event.alert for state in states):
            return event
        for opened in _openers(tx, event, states):
            return msgspec.structs.replace(event, source=opened.source, fingerprint=opened.fingerprint)
        return event

    return store.read(find)


def _match_monitor_alert(tx: Tx, event: FleetEvent, monitor: str) -> FleetEvent:
    """Give the event the fingerprint of the open alert with the same monitor id, if there is one."""
    if any(state.firing for state in tx.events.states_of([event.alert]).values()):
        return event
    for opened in _openers(tx, event, tx.events.alerts([event.service]) if event.service else ()):
        if opened.labels.get("monitor_id") == monitor:
            return msgspec.structs.replace(event, fingerprint=opened.fingerprint)
    # The edit may have changed the matching service too. Undeclared senders share an origin, so ids alone could clash.
    for opened in _openers(tx, event, tx.events.firing(event.origin) if event.resolved else ()):
        if opened.labels.get("monitor_id") == monitor and (event.origin or opened.subject == event.subject):
            return msgspec.structs.replace(event, fingerprint=opened.fingerprint, service=opened.service)
    return event


def _openers(tx: Tx, event: FleetEvent, states: Iterable[AlertState]) -> Iterator[FleetEvent]:
    """Yield the events that opened those of the alerts that still fire, and have the event's origin and format."""
    for state in states:
        if state.firing and state.origin == event.origin and state.alert.startswith(f"{event.format}:"):
            with suppress(NotFound):  # pruned
                yield tx.events.get(state.event_seq).event

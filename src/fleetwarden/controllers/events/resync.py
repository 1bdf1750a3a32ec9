"""Resync: polls alert sources to recover missed webhooks.

Uptime Kuma never retries, and Alertmanager truncates large groups. Differences from the stored state become events
through the normal ingest path. An unreachable source changes nothing. An alert is resolved only after it has been
absent from its own source for a while, because a restarted source is initially empty.
"""

from collections.abc import Sequence
from threading import Lock
from typing import Final

import msgspec
import structlog

from fleetwarden.controllers.events.queue import IngestQueue
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.errors import FleetError, NotFound
from fleetwarden.domain.events.model import AlertState, FleetEvent, Phase
from fleetwarden.domain.events.parser import EventSource
from fleetwarden.ports.alert_sources import AlertSources, CurrentAlerts
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
CADENCE: Final = "event_healing"
ABSENT_S: Final = 300.0


class EventResync:
    """Polls each source at its own interval."""

    def __init__(self, clock: Clock, store: Store, sources: AlertSources, admission: IngestQueue) -> None:
        self._clock = clock
        self._store = store
        self._sources = sources
        self._admission = admission
        self._lock = Lock()
        self._due: dict[str, float] = {}
        self._absent: dict[str, dict[str, float]] = {}  # by source: when each missing alert was first absent
        self._last: dict[str, CurrentAlerts] = {}  # by source
        self.failures: dict[str, str] = {}  # last poll error by source

    def hurry(self, name: str) -> None:
        """Poll a source on the next pass, because it sent a truncated notification."""
        with self._lock:
            self._due[name] = 0.0

    def run(self, _: LeaseFence | None = None) -> int:
        """Poll the due sources and return the number of new events."""
        healed = 0
        for source in self._sources.known():
            assert source.poll is not None
            now = self._clock.monotonic()
            with self._lock:
                if now < self._due.get(source.name, 0.0):
                    continue
                self._due[source.name] = now + source.poll.every_s
            try:
                healed += self._poll(source)
                self.failures.pop(source.name, None)
            except FleetError as error:
                if source.name not in self.failures:
                    log.warning("polling an event source failed", source=source.name, reason=str(error))
                self.failures[source.name] = str(error)
        return healed

    def warnings(self) -> list[str]:
        """Problems of polled sources, for `status`."""
        found = {name: last.warning for name, last in dict(self._last).items()} | self.failures
        return [
            f"polling {source.name}: {found[source.name]}" for source in self._sources.known() if found.get(source.name)
        ]

    def _poll(self, source: EventSource) -> int:
        current, last = self._sources.ask(source), self._last.get(source.name)
        # An alert that the same running instance listed a moment ago has ended, whichever way it reached us.
        same = last is not None and current.instance and current.instance == last.instance
        dropped = last.present - current.present if last is not None and same else frozenset()
        wanted = [*(event.alert for event in current.events), *dropped]
        known, firing = self._store.read(lambda tx: (tx.events.states_of(wanted), tx.events.firing(source.name)))
        events = [new for event in current.events if (new := _difference(event, known.get(event.alert))) is not None]
        accounted = current.present | dropped | {event.alert for event in events}
        now, before = self._clock.monotonic(), self._absent.get(source.name, {})
        gone = [state for state in firing if state.alert not in accounted]
        absent = self._absent[source.name] = {state.alert: before.get(state.alert, now) for state in gone}
        ended = [state for state in gone if now - absent[state.alert] >= ABSENT_S]
        ended += [known[alert] for alert in sorted(dropped) if alert in known and known[alert].firing]
        events += self._store.read(lambda tx: _ends(tx, ended))
        receipts = self._admission.take(f"asked {source.name}", events) if events else ()
        self._last[source.name] = current
        return sum(not receipt.duplicate for receipt in receipts)


def _difference(event: FleetEvent, known: AlertState | None) -> FleetEvent | None:
    """Return the event to ingest, or None. An alert that is still firing is redelivered, which keeps it fresh."""
    if event.phase is Phase.RESOLVED:
        return event if known is not None and known.firing else None
    if known is None or not known.firing:
        return event
    return event if event.starts_at is not None else msgspec.structs.replace(event, starts_at=known.starts_at)


def _ends(tx: Tx, alerts: Sequence[AlertState]) -> list[FleetEvent]:
    """Build resolved events for these alerts from their original firing events."""
    found = []
    for state in alerts:
        try:
            original = tx.events.get(state.event_seq).event
        except NotFound:  # it was pruned
            continue
        found.append(original.as_resolved())
    return found

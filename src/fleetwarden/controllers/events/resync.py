"""Resync: polls alert sources to recover missed webhooks.

Uptime Kuma never retries, and Alertmanager truncates large groups. Differences from the stored state become events
through the normal ingest path. An unreachable source changes nothing. An alert is resolved only after it has been
absent from its own source for a while, because a restarted source is initially empty.
"""

from __future__ import annotations

from collections.abc import Sequence
from threading import Lock
from typing import Final

import msgspec
import structlog

from fleetwarden.controllers.events.queue import IngestQueue
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.errors import FleetError, NotFound
from fleetwarden.domain.events.model import AlertState, FleetEvent, Phase, Severity
from fleetwarden.domain.events.parser import EventSource
from fleetwarden.ports.alert_sources import AlertSources
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock

__all__ = ["CADENCE", "EventResync"]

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
                healed += self._ask(source)
                self.failures.pop(source.name, None)
            except FleetError as error:
                if source.name not in self.failures:
                    log.warning("source of events cannot be asked", source=source.name, reason=str(error))
                self.failures[source.name] = str(error)
        return healed

    def _ask(self, source: EventSource) -> int:
        current = self._sources.ask(source)
        wanted = [event.alert for event in current.events]
        known, firing = self._store.read(lambda tx: (tx.events.standing(wanted), tx.events.firing(source.name)))
        events = [
            update for event in current.events if (update := _difference(event, known.get(event.alert))) is not None
        ]
        updated = {event.alert for event in events}
        now, before = self._clock.monotonic(), self._absent.get(source.name, {})
        gone = [state for state in firing if state.alert not in current.present and state.alert not in updated]
        self._absent[source.name] = {state.alert: before.get(state.alert, now) for state in gone}
        ended = [state for state in gone if now - self._absent[source.name][state.alert] >= ABSENT_S]
        events += self._store.read(lambda tx: _ends(tx, ended))
        if not events:
            return 0
        return sum(not receipt.duplicate for receipt in self._admission.take(f"asked {source.name}", events))


def _difference(event: FleetEvent, known: AlertState | None) -> FleetEvent | None:
    """Return the event needed to bring the stored alert state up to date, or None."""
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
        over = {"phase": Phase.RESOLVED, "status": "resolved", "severity": Severity.INFO, "ends_at": None}
        starts_at = None if original.repeating else original.starts_at
        found.append(msgspec.structs.replace(original, **over, starts_at=starts_at))
    return found

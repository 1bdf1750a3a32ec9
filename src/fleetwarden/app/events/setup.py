"""Wiring for event ingestion, resync, triage and retention."""

from collections.abc import Sequence

from fleetwarden.adapters.files.reloading import EventsFile
from fleetwarden.adapters.ingress import alertmanager
from fleetwarden.adapters.ingress.polling import PolledSources
from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.app.events.dismissal import AlertDismissal
from fleetwarden.app.events.operations import EventOperations
from fleetwarden.controllers.events.matching import EventMatcher, with_open_identity
from fleetwarden.controllers.events.queue import IngestQueue
from fleetwarden.controllers.events.resync import CADENCE as HEALING
from fleetwarden.controllers.events.resync import EventResync
from fleetwarden.controllers.events.retention import CADENCE as KEEPING
from fleetwarden.controllers.events.retention import EventRetention
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.domain.events.model import FleetEvent
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.ports.events import Receipt
from fleetwarden.ports.stores import Tx

WORKER = "worker"
DAY_S = 86_400


class EventIntake(Component):
    """A plane's event ingestion component."""

    def __init__(self, parts: ComponentContext) -> None:
        self.parts = parts
        settings = parts.settings
        self.file = EventsFile(settings.config_dir)
        self._matcher = EventMatcher(parts.configuration)
        self.admission = IngestQueue(
            parts.store,
            self._placed,
            self._on_events_stored,
            waiting_max=settings.fleet_events_waiting_max,
        )
        self.operations = EventOperations(
            self.admission,
            self.file.current,
            parts.clock,
            settings.config_dir,
            body_bytes_max=settings.fleet_events_body_bytes_max,
        )
        self.dismissal = AlertDismissal(CommandGate(parts.store, parts.configuration))
        self.healing = EventResync(
            parts.clock, parts.store, PolledSources(self.file.current, settings.config_dir), self.admission
        )
        self.keeping = EventRetention(
            parts.store,
            kept=settings.fleet_events_kept_days * DAY_S * SECOND,
            events_max=settings.fleet_events_max,
        )

    def subscriptions(self) -> Sequence[Subscription]:
        poll = self.parts.settings.fleet_config_poll_s
        return [
            Subscription(name=HEALING, interval_s=5.0, run=self.healing.run, vital=False, rests=True),
            Subscription(name=KEEPING, interval_s=60.0, run=self.keeping.run, vital=False),
            Subscription(
                name="event_sources", interval_s=poll, run=lambda _: self.file.refresh(), leased=False, vital=False
            ),
        ]

    def warnings(self) -> list[str]:
        return self.healing.warnings()

    def _placed(self, events: Sequence[FleetEvent]) -> list[FleetEvent]:
        """Return the events as they are stored: with their services, and without resolutions that may be expiries."""
        placed = [with_open_identity(self.parts.store, event) for event in self._matcher.placed(events)]
        if not self.parts.is_prometheus_down():
            return placed
        # Alertmanager reports an alert as resolved once Prometheus has stopped renewing it.
        return [each.as_unheard() if each.resolved and each.source == alertmanager.SOURCE else each for each in placed]

    def _on_events_stored(self, tx: Tx, receipts: Sequence[Receipt]) -> None:
        """After the commit, wake the worker and trigger a check of the services reported down."""
        if not receipts:
            return
        tx.after_commit(self.parts.wakes.waker(WORKER))
        for name in {receipt.event.origin for receipt in receipts if receipt.event.truncated and receipt.event.origin}:
            self.healing.hurry(name)
            tx.after_commit(self.parts.wakes.waker(HEALING))
        named = {
            receipt.event.service
            for receipt in receipts
            if receipt.event.service is not None and not receipt.event.resolved
        }
        if named:
            tx.after_commit(lambda: self._trigger_reconcile(sorted(named)))

    def _trigger_reconcile(self, services: Sequence[str]) -> None:
        if not self.parts.settings.fleet_reconciler:
            return
        for name in services:
            self.parts.push.alerted(name)

"""Wiring for incidents."""

from collections.abc import Sequence
from functools import partial

from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.app.incidents.operations import IncidentViews
from fleetwarden.app.settings import Settings
from fleetwarden.controllers.incidents import controller, recorder
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.incidents.situation import Delays

EVERY_S = 1.0


class Incidents(Component):
    """The component that records faults and manages incidents.

    With the reconciler on, each plane records the faults of its shards. Otherwise the leader records them all.
    """

    def __init__(self, parts: ComponentContext) -> None:
        self._parts = parts
        self._reconciling = parts.settings.fleet_reconciler
        self._fence: LeaseFence | None = None
        self.views = IncidentViews(parts.store)
        self._controller = controller.IncidentController(parts.store)
        self._recorder = recorder.FaultRecorder(
            parts.store,
            parts.configuration,
            statuses=parts.reconciler.statuses if self._reconciling else None,
            seen=parts.observations.last,
            is_answering=parts.is_answering,
            lease=parts.reconciler_lease if self._reconciling else lambda: self._fence,
            captures=parts.captures,
            acting=parts.acting,
            delays=_delays(parts.settings),
        )

    def subscriptions(self) -> Sequence[Subscription]:
        polling = partial(Subscription, interval_s=EVERY_S, vital=False, rests=True)
        lead = polling(name=controller.CADENCE, run=self._lead)
        record = polling(name=recorder.CADENCE, run=self._record_faults, leased=False)
        return [record, lead] if self._reconciling else [lead]

    def has_suspects(self) -> bool:
        """Whether a service has a fault or may get one, so that a page may fall due at any moment."""
        return self._recorder.has_suspects

    def _record_faults(self, _: LeaseFence | None) -> int:
        if self._parts.reconciler.paused:  # a plane that is stopping no longer observes
            return 0
        if changed := self._recorder.run():
            self._parts.wakes.wake(controller.CADENCE)
        return changed

    def _lead(self, fence: LeaseFence | None) -> int:
        if not self._reconciling:
            self._fence = fence
            self._recorder.run()
        return self._controller.run(fence)


def _delays(settings: Settings) -> Delays:
    if settings.blocked_page_s is None:
        return Delays()
    delay = int(settings.blocked_page_s * SECOND)
    return Delays(person=delay, outage=delay, other=delay)

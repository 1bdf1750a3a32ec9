"""Schedules retention, if it is configured."""

from collections.abc import Sequence

from fleetwarden.adapters.files.archive import ArchiveFolder
from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.controllers.maintenance.retention import CADENCE, DAY, RetentionController
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.domain.identifiers import SECOND

INTERVAL_S = 3600.0


class Retention(Component):
    def __init__(self, parts: ComponentContext) -> None:
        self._parts = parts

    def subscriptions(self) -> Sequence[Subscription]:
        parts, settings = self._parts, self._parts.settings
        if settings.fleet_retention_days is None:
            return ()
        kept = max(settings.fleet_retention_days * DAY, int(settings.fleet_gate_pass_s * SECOND))
        archive = ArchiveFolder(settings.archive_dir)
        controller = RetentionController(parts.store, parts.configuration, archive, parts.wakes, kept=kept)
        return [Subscription(name=CADENCE, interval_s=INTERVAL_S, run=controller.run, vital=False)]

"""Wiring for the services that follow a registry."""

import os
from collections.abc import Sequence

from fleetwarden.adapters.docker_config import config_file
from fleetwarden.adapters.registries.client import RegistryClient
from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.app.updates.choices import Quarantines, UpdateChoices
from fleetwarden.app.updates.operations import UpdateOperations
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.controllers.updates import cleanup
from fleetwarden.controllers.updates.controller import CADENCE, UpdateController
from fleetwarden.controllers.updates.poller import RepositoryPoller
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.parsing.spellings import as_list

EVERY_S = 5.0


class Updates(Component):
    """The leader polls and proposes. Each plane looks after the images on its own engines."""

    def __init__(self, parts: ComponentContext, quarantines: Quarantines) -> None:
        self._parts = parts
        environment = {**os.environ, **parts.settings.client_variables}
        insecure = as_list(parts.settings.fleet_insecure_registries.lower())
        self.registry = RegistryClient(config_file(environment), environment, insecure=insecure)
        self._poller = RepositoryPoller(parts.clock, self.registry, self._wake, inline=parts.by_hand)
        self.operations = UpdateOperations(parts.store, self._wake)
        commands = CommandGate(parts.store, parts.configuration)
        self.choices = UpdateChoices(parts.store, commands, quarantines, self._wake)
        self.controller = UpdateController(
            parts.ids,
            parts.store,
            parts.configuration,
            parts.observations,
            parts.gate,
            parts.deferrals,
            self._poller,
            parts.readiness,
            refusal=parts.refusal,
            acting=parts.acting if parts.settings.fleet_reconciler else frozenset(),
            first_host=parts.settings.fleet_update_first,
        )
        self._cleanup = cleanup.ImageCleanup(
            parts.store, parts.configuration, parts.image_changes, parts.expired_images
        )

    def subscriptions(self) -> Sequence[Subscription]:
        every_s = min(EVERY_S, self._parts.settings.fleet_reconciler_interval)
        return [
            Subscription(name=CADENCE, interval_s=every_s, run=self._run, vital=False),
            Subscription(
                name=cleanup.CADENCE, interval_s=every_s, run=lambda _: self._cleanup.run(), leased=False, vital=False
            ),
        ]

    def in_use(self) -> bool:
        index = self._parts.configuration.current().last_good_fleet.index
        return bool(index.followers or index.unfollowed)

    def warnings(self) -> Sequence[str]:
        return self.operations.problems() if self.in_use() else ()

    def close(self, *, wait: bool) -> None:  # noqa: ARG002 - a poll changes nothing
        self._poller.close()

    def _run(self, fence: LeaseFence | None) -> int:
        assert fence is not None
        return 0 if self._parts.reconciler.paused else self.controller.run(fence)

    def _wake(self) -> None:
        self._parts.wakes.wake(CADENCE)

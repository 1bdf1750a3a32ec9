"""Wiring for the watches that monitor a service after an action."""

from collections.abc import Sequence

from fleetwarden.adapters.front_door import request_all
from fleetwarden.app.autoscaling.setup import approval_validity_of
from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.controllers.autoscaler.intent_writer import IntentWriter
from fleetwarden.controllers.runtime.scheduler import Subscription
from fleetwarden.controllers.watches import watcher
from fleetwarden.controllers.watches.follow_up import WatchFollowUp
from fleetwarden.controllers.watches.rollback import RollbackFollowUp
from fleetwarden.controllers.watches.scale_back import ScaleBackFollowUp
from fleetwarden.controllers.watches.watcher import DeployWatches, WatchDefaults
from fleetwarden.domain.actions import LeaseFence

STEP_S = 1.0  # poll interval for due steps


class Rollouts(Component):
    """The watches of one plane."""

    def __init__(self, parts: ComponentContext) -> None:
        self.parts = parts
        settings = parts.settings
        rollbacks = RollbackFollowUp(
            parts.store,
            parts.configuration,
            parts.observations,
            parts.gate,
            acting=parts.acting,
            refusal=parts.refusal,
            captures=parts.captures,
            harmless_changes=parts.harmless_changes,
        )
        intents = IntentWriter(
            parts.store,
            parts.configuration,
            parts.wakes,
            parts.gate.texts,
            skew_s=settings.ledger_skew_s,
            validity=approval_validity_of(settings),
        )
        scale_backs = ScaleBackFollowUp(parts.store, parts.configuration, intents, acting=parts.acting)
        self.follow_up = WatchFollowUp(parts.store, parts.configuration, parts.observations, rollbacks, scale_backs)
        self.watches = DeployWatches(
            parts.store,
            parts.configuration,
            parts.observations,
            parts.provider,
            self.follow_up.step,
            holder=parts.holder,
            lease_s=settings.fleet_lease_ttl_s * 4,
            request=request_all,
            probe_ports=parts.probe_ports,
            terms=WatchDefaults(window_s=settings.deploy_watch_window, poll_s=settings.deploy_watch_poll),
        )

    def subscriptions(self) -> Sequence[Subscription]:

        def run(fence: LeaseFence | None) -> int:
            assert fence is not None
            return self.watches.run(fence)

        return [Subscription(name=watcher.CADENCE, interval_s=STEP_S, run=run, rests=True)]

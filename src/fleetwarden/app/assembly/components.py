"""The list of components that a plane runs around its reconciler and executor."""

from collections.abc import Sequence

from fleetwarden.app.actions.external import ExternalOperations
from fleetwarden.app.actions.rollout_gates import RolloutGates
from fleetwarden.app.actions.suggestions import SuggestionOperations
from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.app.events.playbooks import Playbooks
from fleetwarden.app.events.setup import EventIntake
from fleetwarden.app.fleet.circuit_breaker import CircuitBreakerOperations
from fleetwarden.app.incidents.setup import Incidents
from fleetwarden.app.ledger.retention import Retention
from fleetwarden.app.monitoring.setup import SelfMonitoring
from fleetwarden.app.notifications.setup import Notifications
from fleetwarden.app.rollouts.control import RolloutControl
from fleetwarden.app.rollouts.operations import QuarantineOperations
from fleetwarden.app.rollouts.progress import RolloutProgress
from fleetwarden.app.rollouts.setup import Rollouts
from fleetwarden.app.rollouts.snapshots import SnapshotOperations
from fleetwarden.app.updates.protection import ProtectionOperations
from fleetwarden.app.updates.setup import Updates
from fleetwarden.controllers.updates.controller import CADENCE as UPDATES
from fleetwarden.domain.fleet import Fleet


class Components:
    """The plane runs `all`; entry points use the named attributes."""

    def __init__(self, parts: ComponentContext) -> None:

        def fleet() -> Fleet:
            return parts.configuration.current().last_good_fleet

        rules = CommandGate(parts.store, parts.configuration)
        self.storms = CircuitBreakerOperations(parts.store, fleet, rules)
        self.quarantining = QuarantineOperations(parts.store, fleet, parts.wakes, rules)
        self.protection = ProtectionOperations(parts.store, parts.observations, rules, parts.wakes.waker(UPDATES))
        self.snapshots = SnapshotOperations(parts.store, fleet, parts.snapshot_keeper, rules, self.protection)
        self.rollout_control = RolloutControl(parts.store, fleet, parts.wakes, rules, parts.configuration)
        self.rollout_progress = RolloutProgress(
            parts.store, parts.configuration, parts.observations, parts.reconciler.status_of
        )
        self.rollouts = Rollouts(parts)
        self.events = EventIntake(parts)
        self.playbooks = Playbooks(parts)
        self.external = ExternalOperations(parts)
        self.gates = RolloutGates(parts, self.external.claims)
        self.suggestions = SuggestionOperations(parts)
        self.incidents = Incidents(parts)
        self.updates = Updates(parts, self.quarantining)
        self.notifications = Notifications(parts)
        self.monitoring = SelfMonitoring(parts, self.notifications)
        self.all: Sequence[Component] = (
            self.rollouts,
            self.incidents,
            self.updates,
            self.notifications,
            self.events,
            self.external,
            self.playbooks,
            self.suggestions,
            self.monitoring,
            Retention(parts),
        )

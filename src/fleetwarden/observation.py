"""Public API for observers: the protocol and the observation records.

Pass a custom observer to `fleetwarden.wiring.set_fleet_observer`.
"""

from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.app.plugins.injection import set_fleet_observer
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Presence, Service, ServiceStatus
from fleetwarden.domain.wall_time import from_wall
from fleetwarden.ports.observation import FleetObserver

__all__ = [
    "DockerFleetObserver",
    "FleetObserver",
    "InstanceStatus",
    "ObservedInstance",
    "ObservedService",
    "Presence",
    "Retryable",
    "Service",
    "ServiceStatus",
    "from_wall",
    "set_fleet_observer",
]

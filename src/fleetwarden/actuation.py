"""Public API for actuators: the protocol, the dry-run actuator and the execution record.

Pass a custom actuator to `fleetwarden.wiring.set_fleet_actuator`.
"""

from fleetwarden.adapters.substrates.docker.actuator import DockerActuator
from fleetwarden.adapters.substrates.dry_run import DryRunActuator
from fleetwarden.adapters.substrates.kubernetes.actuator import KubernetesActuator
from fleetwarden.app.plugins.injection import set_drain_provider, set_fleet_actuator
from fleetwarden.domain.actions import ActionExecution, Kind, Outcome
from fleetwarden.domain.errors import NotCalled
from fleetwarden.domain.fleet import Service
from fleetwarden.ports.actuation import ActuationCall, FleetActuator
from fleetwarden.ports.drain import DrainEvidence, DrainProvider

__all__ = [
    "ActionExecution",
    "ActuationCall",
    "DockerActuator",
    "DrainEvidence",
    "DrainProvider",
    "DryRunActuator",
    "FleetActuator",
    "Kind",
    "KubernetesActuator",
    "NotCalled",
    "Outcome",
    "Service",
    "set_drain_provider",
    "set_fleet_actuator",
]

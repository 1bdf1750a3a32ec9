"""Public types for the health of a plane's dependencies, in schema `fleet.health.v1`."""

from fleetwarden.domain.health import SCHEMA, DependencyEvidence, FleetHealthEvidence, HealthStatus, roll_up

__all__ = ["SCHEMA", "DependencyEvidence", "FleetHealthEvidence", "HealthStatus", "roll_up"]

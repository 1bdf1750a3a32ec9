"""The ports that a count needs, for counts that people ask for besides the registry, which checks its own."""

from __future__ import annotations

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.process_block import PORT_MAX

__all__ = ["check_ports"]


def check_ports(service: Service, count: object, fleet: Fleet) -> None:
    """Raises Misconfigured where so many replicas need a port that does not exist, or is another service's."""
    spec = service.process
    if spec is None or spec.port is None or type(count) is not int or count <= service.replicas:
        return
    limits = [(PORT_MAX + 1, "does not exist")]
    for other in fleet.services.values():
        theirs = other.process
        if theirs is not None and theirs.host == spec.host and theirs.port is not None and theirs.port > spec.port:
            limits += [(theirs.port, f"belongs to {other.name}")] if other.replicas or other.scaling else []
    port, why = min(limits)
    if spec.port + count > port:
        raise Misconfigured(
            f"{count} replicas of {service.name} need port {port}, which {why}",
            hint=f"ask for at most {port - spec.port}, or declare another first port",
        )

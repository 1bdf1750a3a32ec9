"""The substrate provider for Docker."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import closing

from fleetwarden.adapters.substrates.docker.spec import DockerSpec, read_docker
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.registry.substrates import InvalidService, ParseContext
from fleetwarden.ports.substrates import Substrate, SubstrateContext

__all__ = ["DockerProvider"]


class DockerProvider:
    """See `SubstrateProvider`."""

    name = DockerSpec.substrate
    capabilities = DockerSpec.capabilities

    def parse(self, node: Node, findings: Findings, _context: ParseContext) -> DockerSpec | None:
        return read_docker(findings, node)

    def validate(self, services: Sequence[Service]) -> Sequence[InvalidService]:
        owners: dict[DockerSpec, Service] = {}
        invalid = []
        for service in services:
            spec = service.spec
            assert isinstance(spec, DockerSpec)
            if (owner := owners.setdefault(spec, service)) is not service:
                reason = f"{spec.selector} already belongs to {owner.name!r} ({owner.source}): remove one entry"
            elif service.scaling is not None:
                reason = "autoscaling is not supported on Docker yet: remove the scaling block"
            elif spec.container and service.replicas != 1:
                reason = "a named container is one replica: remove replicas, or select a Compose service"
            else:
                continue
            invalid.append(InvalidService(service=service.name, reason=reason))
        return invalid

    def check_count(self, service: Service, _count: int, _fleet: Fleet) -> None:
        raise Misconfigured(
            f"cannot set the replica count of {service.name}: only restarts are supported on Docker",
            hint="start or scale it with docker or docker compose",
        )

    def diagnose(self, services: Sequence[Service], environment: Mapping[str, str]) -> Sequence[str]:
        from fleetwarden.adapters.substrates.docker.engine import Engine

        selectors = {
            service.name: service.spec.selector for service in services if isinstance(service.spec, DockerSpec)
        }
        with closing(Engine(environment)) as engine:
            try:
                found = engine.containers(selectors.values())
            except FleetError as error:
                return [str(error)]
            return [
                f"{name}: {engine.not_found(selector)}" for name, selector in selectors.items() if not found[selector]
            ]

    def open(self, context: SubstrateContext) -> Substrate:
        from fleetwarden.adapters.substrates.docker.substrate import DockerSubstrate

        return DockerSubstrate(context)

"""The substrate provider for Docker."""

from collections.abc import Mapping, Sequence
from typing import ClassVar

from fleetwarden.adapters.substrates.docker.spec import CONTAINERS, DockerSpec, read_docker, reference_problem, spec_of
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.registry.substrates import InvalidService, ParseContext
from fleetwarden.ports.substrates import Discovery, Substrate, SubstrateContext
lazy from fleetwarden.adapters.substrates.docker.diagnosis import diagnose
lazy from fleetwarden.adapters.substrates.docker.discovery import discover
lazy from fleetwarden.adapters.substrates.docker.substrate import DockerSubstrate


class DockerProvider:
    """See `SubstrateProvider` and `Discoverer`."""

    name = DockerSpec.substrate
    capabilities = CONTAINERS
    discovers = opt_in_sources = ("docker", "swarm")
    selector_flags: ClassVar[Mapping[str, Sequence[str]]] = {
        "docker": ("trust_clone", "write_tag", "hooks", "guard_folders"),
        "swarm": ("registry_auth",),
    }

    def parse(self, node: Node, findings: Findings, context: ParseContext) -> DockerSpec | None:
        return read_docker(findings, node, context.folder)

    def validate(self, services: Sequence[Service]) -> Sequence[InvalidService]:
        owners: dict[object, Service] = {}
        invalid = []
        for service in services:
            spec = spec_of(service)
            if (owner := owners.setdefault((spec.host, spec.endpoint, spec.selector), service)) is not service:
                reason = f"{spec.selector} already belongs to {owner.name!r} ({owner.source}): remove one entry"
            elif spec.container and (service.scaling.max if service.scaling else service.replicas) > 1:
                reason = "a named container is one replica: remove replicas and scaling, or select a Compose service"
            elif spec.container and service.rollout.before is not None and service.rollout.before.service:
                reason = (
                    "rollout before service names a service of the same Compose project: select this one by compose"
                )
            elif service.version and (problem := reference_problem(service.version)):
                reason = problem
            else:
                continue
            invalid.append(InvalidService(service=service.name, reason=reason))
        return invalid

    def check_count(self, service: Service, count: int, _fleet: Fleet) -> None:
        if spec_of(service).container and count > 1:
            raise Misconfigured(
                f"cannot scale {service.name} to {count}: a named container is one replica",
                hint="select a Compose or Swarm service in fleet.yml",
            )

    def diagnose(self, services: Sequence[Service], environment: Mapping[str, str]) -> Sequence[str]:
        return diagnose(services, environment)

    def discover(self, name: str, environment: Mapping[str, str], options: Mapping[str, str]) -> Discovery:
        return discover(name, environment, options)

    def open(self, context: SubstrateContext) -> Substrate:
        return DockerSubstrate(context)

"""The substrate provider for Kubernetes."""

from collections.abc import Mapping, Sequence

from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec, read_kubernetes, spec_of
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.registry.substrates import InvalidService, ParseContext
from fleetwarden.ports.substrates import Discovery, Substrate, SubstrateContext
lazy from fleetwarden.adapters.substrates.kubernetes.diagnosis import diagnose
lazy from fleetwarden.adapters.substrates.kubernetes.discovery import discover
lazy from fleetwarden.adapters.substrates.kubernetes.substrate import KubernetesSubstrate


class KubernetesProvider:
    """See `SubstrateProvider` and `Discoverer`."""

    name = KubernetesSpec.substrate
    capabilities = KubernetesSpec.capabilities
    discovers = ("kubernetes",)

    def parse(self, node: Node, findings: Findings, _context: ParseContext) -> KubernetesSpec | None:
        return read_kubernetes(findings, node)

    def validate(self, services: Sequence[Service]) -> Sequence[InvalidService]:
        owners: dict[tuple[str, str], Service] = {}
        invalid = []
        for service in services:
            spec = spec_of(service)
            if (owner := owners.setdefault((spec.cluster, str(spec)), service)) is not service:
                reason = f"{spec} already belongs to {owner.name!r} ({owner.source}): remove one entry"
            elif spec.quorum and (service.scaling is not None or service.controller_mode != "native"):
                reason = "a StatefulSet with a quorum is scaled manually: remove the scaling block and controller_mode"
            elif (
                service.version and not set(service.version) & set(":/@") and service.version.lstrip("v")[:1].isdigit()
            ):
                reason = f"version {service.version!r} is only a tag; expected an image, such as web:{service.version}"
            else:
                continue
            invalid.append(InvalidService(service=service.name, reason=reason))
        return invalid

    def check_count(self, service: Service, count: int, _fleet: Fleet) -> None:
        if (quorum := spec_of(service).quorum) and count < quorum:
            raise Misconfigured(
                f"{service.name} needs a quorum of {quorum} replicas, and {count} were requested",
                hint="request more, or lower kubernetes.quorum",
            )

    def diagnose(self, services: Sequence[Service], environment: Mapping[str, str]) -> Sequence[str]:
        return diagnose(services, environment)

    def discover(self, _name: str, environment: Mapping[str, str], options: Mapping[str, str]) -> Discovery:
        return discover(environment, options)

    def open(self, context: SubstrateContext) -> Substrate:
        return KubernetesSubstrate(context)

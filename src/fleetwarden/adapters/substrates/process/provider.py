"""The substrate provider for local processes, and its checks for port conflicts."""

from __future__ import annotations

import resource
from bisect import bisect_left, insort
from collections.abc import Mapping, Sequence

from fleetwarden.adapters.substrates.health.parser import PORT_MAX
from fleetwarden.adapters.substrates.process.parser import read_process
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Fleet, ProcessSpec, Service
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.registry.substrates import InvalidService, ParseContext
from fleetwarden.ports.substrates import Substrate, SubstrateContext

__all__ = ["ProcessProvider"]


class ProcessProvider:
    """See `SubstrateProvider`."""

    name = ProcessSpec.substrate
    capabilities = ProcessSpec.capabilities

    def parse(self, node: Node, findings: Findings, context: ParseContext) -> ProcessSpec | None:
        return read_process(findings, node, folder=context.folder, replicas=context.replicas, version=context.version)

    def validate(self, services: Sequence[Service]) -> Sequence[InvalidService]:
        """Reject services whose ports overlap those of an earlier one on the same host."""
        taken: dict[str, list[tuple[int, int, str, str]]] = {}
        invalid = []
        for service in services:
            count = max(service.replicas, 0 if service.scaling is None else service.scaling.max)
            if service.process is None or service.process.port is None or count == 0:
                continue
            first, last = service.process.port, service.process.port + count - 1
            ranges = taken.setdefault(service.process.host, [])
            place = bisect_left(ranges, (first,))
            for low, high, name, source in ranges[max(place - 1, 0) : place + 1]:
                if low <= last and first <= high:
                    owner = f"{name!r} ({_ports(low, high)}, {source})"
                    reason = f"{_ports(first, last)}: in use by {owner} on the same host, so this service is not used"
                    invalid.append(InvalidService(service=service.name, key="port", reason=reason))
                    break
            else:
                insort(ranges, (first, last, service.name, service.source))
        return invalid

    def check_count(self, service: Service, count: int, fleet: Fleet) -> None:
        """Raises Misconfigured where so many replicas need a port that does not exist, or is another service's."""
        spec = service.process
        if spec is None or spec.port is None or count <= service.replicas:
            return
        limits = [(PORT_MAX + 1, "does not exist")]
        for other in fleet.services.values():
            other_spec = other.process
            if (
                other_spec is not None
                and other_spec.host == spec.host
                and other_spec.port is not None
                and other_spec.port > spec.port
            ):
                limits += [(other_spec.port, f"belongs to {other.name}")] if other.replicas or other.scaling else []
        port, reason = min(limits)
        if spec.port + count > port:
            raise Misconfigured(
                f"{count} replicas of {service.name} need port {port}, which {reason}",
                hint=f"ask for at most {port - spec.port}, or declare another first port",
            )

    def diagnose(self, _services: Sequence[Service], _environment: Mapping[str, str]) -> Sequence[str]:
        from fleetwarden.adapters.substrates.process.proc import require_linux

        try:
            require_linux()
        except Misconfigured as error:
            return [str(error)]
        return []

    def open(self, context: SubstrateContext) -> Substrate:
        from fleetwarden.adapters.substrates.process.substrate import ProcessSubstrate

        if context.acting:  # each watched process takes a descriptor
            soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
            resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, 65_536)), hard))
        return ProcessSubstrate(
            context.clock,
            fleet=context.fleet_id,
            host=context.host,
            data=context.data_dir,
            on_exit=context.on_change,
        )


def _ports(first: int, last: int) -> str:
    return f"port {first}" if first == last else f"ports {first} to {last}"

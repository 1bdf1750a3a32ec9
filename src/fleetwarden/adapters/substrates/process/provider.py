"""The substrate provider for local processes, and its checks for port conflicts."""

import resource
from bisect import bisect_left, insort
from collections.abc import Mapping, Sequence

from fleetwarden.adapters.substrates.health.parser import PORT_MAX
from fleetwarden.adapters.substrates.placeholders import placeholders
from fleetwarden.adapters.substrates.process.parser import read_process
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Fleet, ProcessSpec, Service
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.registry.substrates import InvalidService, ParseContext
from fleetwarden.domain.specs.rollout import START_FIRST
from fleetwarden.ports.substrates import Substrate, SubstrateContext
lazy from fleetwarden.adapters.substrates.process.proc import require_linux
lazy from fleetwarden.adapters.substrates.process.substrate import ProcessSubstrate


class ProcessProvider:
    """See `SubstrateProvider`."""

    name = ProcessSpec.substrate
    capabilities = ProcessSpec.capabilities

    def parse(self, node: Node, findings: Findings, context: ParseContext) -> ProcessSpec | None:
        return read_process(findings, node, folder=context.folder, replicas=context.replicas, version=context.version)

    def validate(self, services: Sequence[Service]) -> Sequence[InvalidService]:
        """Reject services whose ports overlap those of an earlier one on the same host."""
        taken: dict[str, list[tuple[int, int, str, str]]] = {}
        files: dict[tuple[str, str], str] = {}
        invalid = []
        for service in services:
            count = max(service.replicas, 0 if service.scaling is None else service.scaling.max)
            if reason := _why_no_second_copy(service):
                invalid.append(InvalidService(service=service.name, reason=f"rollout order {START_FIRST}: {reason}"))
                continue
            if service.process is not None and (upstream := service.process.upstream) is not None:
                owner = files.setdefault((service.process.host, upstream.file), service.name)
                if owner != service.name:
                    reason = f"upstream: {upstream.file} belongs to {owner!r}; give each service its own file"
                    invalid.append(InvalidService(service=service.name, key="upstream", reason=reason))
                    continue
            if service.process is None or service.process.port is None or count == 0:
                continue
            first, last = service.process.port, service.process.port + count + service.rollout.spare - 1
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
        """Raise Misconfigured if `count` replicas need a port that does not exist or is another service's."""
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
        if spec.port + count + service.rollout.spare > port:
            raise Misconfigured(
                f"{count} replicas of {service.name} need port {port}, which {reason}",
                hint=f"ask for at most {port - spec.port - service.rollout.spare}, or declare another first port",
            )

    def diagnose(self, _services: Sequence[Service], _environment: Mapping[str, str]) -> Sequence[str]:
        try:
            require_linux()
        except Misconfigured as error:
            return [str(error)]
        return []

    def open(self, context: SubstrateContext) -> Substrate:
        if context.acting:  # each watched process takes a descriptor
            soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
            resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, 65_536)), hard))
        return ProcessSubstrate(
            context.clock,
            fleet=context.fleet_id,
            host=context.host,
            data=context.data_dir,
            on_exit=context.on_change,
            acting=context.acting,
        )


def _why_no_second_copy(service: Service) -> str:
    """Return why a replica cannot run two processes during a start-first rollout, or "".

    With a fixed port, the new process could not listen, and the old process would pass its health check.
    """
    spec = service.process
    if spec is None or not service.rollout.spare:
        return ""
    commands = [spec.command_of(version) for version in spec.versions] or [spec.command]
    texts = (" ".join((*command, *spec.env.values())) for command in commands)
    if spec.port is not None and not all("port" in placeholders(text) for text in texts):
        return "two processes cannot share a fixed port; pass {port} in the command or env"
    if (target := spec.health.http or spec.health.tcp) and "port" not in placeholders(target):
        return "the health check cannot tell two processes apart; declare a port, and use {port} in the check"
    return ""


def _ports(first: int, last: int) -> str:
    return f"port {first}" if first == last else f"ports {first} to {last}"

"""Probes an instance, with the port and version that it was started with."""

from collections.abc import Mapping

from fleetwarden.adapters.substrates.health import probes
from fleetwarden.adapters.substrates.health.history import ProbeResult
from fleetwarden.adapters.substrates.process.slots import SlotRecord
from fleetwarden.adapters.substrates.process.spawning import child_environment, fill, placeholder_values
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import HealthKind, ProcessSpec, Service


class Prober:
    """Probes an instance, blocking for at most the check's timeout. `environment` is the plane's own."""

    def __init__(self, environment: Mapping[str, str]) -> None:
        self._environment = environment

    def probe(self, service: Service, spec: ProcessSpec, index: int, record: SlotRecord | None) -> ProbeResult:
        """Run one probe. `record` is the instance's slot record, if any. Never raises."""
        try:
            return self._as_declared(service, spec, index, record)
        except Refused as error:  # an unusable declaration implies nothing about the instance
            return ProbeResult(None, error.message)

    def _as_declared(self, service: Service, spec: ProcessSpec, index: int, record: SlotRecord | None) -> ProbeResult:
        check, values = spec.health, values_of(service, spec, index, record)
        match check.kind:
            case HealthKind.HTTP:
                return probes.http_probe(fill(check.http, values), check.timeout_s)
            case HealthKind.TCP:
                port = fill(check.tcp, values)
                if not port.isdigit():
                    return ProbeResult(None, f"{port!r} is not a port")
                return probes.tcp_probe(int(port), check.timeout_s)
            case _:
                argv = [fill(word, values) for word in check.command]
                environment = child_environment(self._environment, spec, values, None)
                return probes.command_probe(argv, folder_of(spec, record, values), environment, check.timeout_s)


def values_of(service: Service, spec: ProcessSpec, index: int, record: SlotRecord | None) -> dict[str, str | int]:
    """Return the placeholders of an instance, with its actual port and version even if the declared ones changed."""
    values = placeholder_values(service, spec, index)
    if record is not None and record.port is not None:
        values["port"] = record.port
    if record is not None and record.version:
        values["version"] = record.version
    return values


def folder_of(spec: ProcessSpec, record: SlotRecord | None, values: Mapping[str, str | int]) -> str:
    return fill(spec.cwd, values) if record is None or record.folder is None else record.folder[1]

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
        check = spec.health
        values = placeholder_values(service, spec, index)
        if record is not None and record.port is not None:  # use its actual port, even if the declared one changed
            values["port"] = record.port
        if record is not None and record.version:
            values["version"] = record.version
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
                folder = fill(spec.cwd, values) if record is None or record.folder is None else record.folder[1]
                return probes.command_probe(argv, folder, environment, check.timeout_s)

"""Reach the metrics pages of local processes, on the port that the plane has given each one."""

import os
import socket
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from tempfile import TemporaryFile

from fleetwarden.adapters.substrates.health.metrics_pages import JSON, METRICS, Form, get_page
from fleetwarden.adapters.substrates.health.probes import command_probe
from fleetwarden.adapters.substrates.process.inventory import SlotView
from fleetwarden.adapters.substrates.process.port_probes import route_to
from fleetwarden.adapters.substrates.process.proc import ProcessId, stat_of
from fleetwarden.adapters.substrates.process.readiness import folder_of, values_of
from fleetwarden.adapters.substrates.process.spawning import child_environment, fill
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.domain.errors import FleetError, Retryable
from fleetwarden.domain.fleet import Service
from fleetwarden.ports.substrates import ReplicaEndpoint

ROUTES_MAX = 16_384
OUTPUT_MAX = 4096


class ProcessEndpoints:
    """The endpoint source for local processes. `starting` says whether a process has yet to become ready."""

    def __init__(
        self, supervisor: Supervisor, starting: Callable[[ProcessId], bool], environment: Mapping[str, str]
    ) -> None:
        self._environment = environment
        self._supervisor = supervisor
        self._starting = starting
        self._routes: dict[tuple[ProcessId, int], tuple[str, int]] = {}  # finding one reads all of the host's sockets

    def endpoints(self, services: Sequence[Service]) -> Mapping[str, Sequence[ReplicaEndpoint] | FleetError]:
        """See `EndpointSource`."""
        local = {each.name: each for each in services if each.host in ("", self._supervisor.host)}
        found: dict[str, Sequence[ReplicaEndpoint] | FleetError] = {
            each.name: Retryable(f"it runs on {each.host}: use a pushed or Prometheus signal") for each in services
        }
        for name, inventory in self._supervisor.inventories(local).items():
            found[name] = [
                self._endpoint(local[name], slot, slot.leader.id)
                for slot in inventory.counted
                if slot.leader is not None and not self._starting(slot.leader.id)
            ]
        return found

    def _endpoint(self, service: Service, slot: SlotView, run: ProcessId) -> ReplicaEndpoint:
        ports = () if slot.record is None or slot.record.port is None else (slot.record.port,)
        return ReplicaEndpoint(
            id=str(slot.index),
            run=str(run),
            ports=lambda: ports,
            get=partial(self._fetch_page, METRICS, run),
            get_json=partial(self._fetch_page, JSON, run),
            run_command=partial(self._output, service, slot, run),
            has_process=partial(_has_process, run),
        )

    def _output(
        self, service: Service, slot: SlotView, run: ProcessId, command: Sequence[str], timeout_s: float
    ) -> bytes:
        """Run a command in the replica's folder, with its variables and placeholders."""
        spec = service.process
        assert spec is not None
        values = {**values_of(service, spec, slot.index, slot.record), "pid": run.pid}
        argv = [fill(word, values) for word in command]
        environment = child_environment(self._environment, spec, values, None)
        with TemporaryFile() as output:
            result = command_probe(argv, folder_of(spec, slot.record, values), environment, timeout_s, output)
            if not output.seek(0, os.SEEK_END):
                raise Retryable(f"{result.detail.replace('health command', 'busy command')}, and printed nothing")
            output.seek(max(0, output.tell() - OUTPUT_MAX))
            return output.read()

    def _fetch_page(self, form: Form, run: ProcessId, port: int, path: str) -> bytes:
        route = self._routes.pop((run, port), None) or (route_to(run.pid, port) or {}).get(port)
        if route is None:
            raise Retryable("the process does not serve HTTP there")
        page = get_page(*route, path, form)
        if len(self._routes) >= ROUTES_MAX:
            self._routes.clear()
        self._routes[run, port] = route
        return page


def _has_process(leader: ProcessId, host: str, pid: int) -> bool:
    """Whether `pid` on `host` belongs to the replica of `leader`. Each replica leads its own session."""
    stat = stat_of(pid) if host == socket.gethostname() else None
    return stat is not None and stat.session == leader.pid

"""Reach the metrics pages of local processes, on the port that the plane has given each one."""

from collections.abc import Callable, Mapping, Sequence
from functools import partial

from fleetwarden.adapters.substrates.health.metrics_pages import get_page
from fleetwarden.adapters.substrates.process.port_probes import route_to
from fleetwarden.adapters.substrates.process.proc import ProcessId
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.domain.errors import FleetError, Retryable
from fleetwarden.domain.fleet import Service
from fleetwarden.ports.substrates import ReplicaEndpoint

ROUTES_MAX = 16_384


class ProcessEndpoints:
    """`starting` says whether a process has yet to become ready."""

    def __init__(self, supervisor: Supervisor, starting: Callable[[ProcessId], bool]) -> None:
        self._supervisor = supervisor
        self._starting = starting
        self._routes: dict[tuple[ProcessId, int], tuple[str, int]] = {}  # finding one reads all of the host's sockets

    def endpoints(self, services: Sequence[Service]) -> Mapping[str, Sequence[ReplicaEndpoint] | FleetError]:
        """See `EndpointSource`."""
        local = [each.name for each in services if each.host in ("", self._supervisor.host)]
        found: dict[str, Sequence[ReplicaEndpoint] | FleetError] = {
            each.name: Retryable(f"it runs on {each.host}: use a pushed or Prometheus signal") for each in services
        }
        for name, inventory in self._supervisor.inventories(local).items():
            found[name] = [
                self._endpoint(slot.index, slot.leader.id, slot.leader.pid, slot.record.port if slot.record else None)
                for slot in inventory.counted
                if slot.leader is not None and not self._starting(slot.leader.id)
            ]
        return found

    def _endpoint(self, index: int, run: ProcessId, pid: int, port: int | None) -> ReplicaEndpoint:
        ports = () if port is None else (port,)
        return ReplicaEndpoint(id=str(index), run=str(run), ports=lambda: ports, get=partial(self._page, run, pid))

    def _page(self, run: ProcessId, pid: int, port: int, path: str) -> bytes:
        route = self._routes.pop((run, port), None) or (route_to(pid, port) or {}).get(port)
        if route is None:
            raise Retryable("the process does not serve HTTP there")
        page = get_page(*route, path)
        if len(self._routes) >= ROUTES_MAX:
            self._routes.clear()
        self._routes[run, port] = route
        return page

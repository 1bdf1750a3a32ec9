"""The companions of one rollout: stopped after the members, and started again once their data is copied or restored.

One member of the application does that for all. Its stops are in the plane's state, so that the observer knows them.
"""

import json
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from threading import Event

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions import addresses, hooks, recreate
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import EngineError
from fleetwarden.adapters.substrates.docker.data.examination import side_by_side
from fleetwarden.adapters.substrates.docker.data.saving import stop_once_saved
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.state import Companion
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.protection.layout import Examination
from fleetwarden.domain.protection.record import COMPANION_PREFIX
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.rollouts.snapshots import DatabaseState

POLL_S = 0.2


def service_of(container: Container) -> str:
    return labels.specs_of(container.name, container.labels)[-1].service


def server_in(path: str) -> str:
    """Return the Compose service of the server that a snapshot's path belongs to, or ""."""
    return path.removeprefix(COMPANION_PREFIX).partition("/")[0] if path.startswith(COMPANION_PREFIX) else ""


class Companions:
    """For one view or step. `servers` and `users` are Compose services in the project of the container `own`.

    A container that another action has replaced, or has yet to start, is never among them.
    """

    def __init__(self, operation: Operation, own: Container, servers: Collection[str], users: Collection[str]) -> None:
        self._operation, self._endpoint = operation, operation.endpoint
        application = application_of(operation.call.request)
        self._release = operation.call.key if application is None else application.id
        project = self._endpoint.project_of(own) if servers or users else {}
        settled = [each for found in project.values() for each in found if labels.replica_name(each.name) == each.name]
        self.servers = [each for each in settled if service_of(each) in servers]
        self._users = [each for each in settled if service_of(each) in users]
        self.containers = [*self._users, *self.servers]

    def _record(self, container: Container) -> Companion:
        found = self._endpoint.state.history(container.id).companion
        return found if found is not None and found.release == self._release else Companion(self._release)

    def with_their_mounts(self, own: Container) -> Container:
        """Return the container as if it had mounted its servers' data, so that one snapshot covers it all."""
        if not self.servers:
            return own
        body = json.loads(own.inspection)
        mounts, declared = list(body["Mounts"] or ()), list(body["HostConfig"].get("Mounts") or ())
        for server in self.servers:
            its, folder = json.loads(server.inspection), COMPANION_PREFIX + service_of(server)
            mounts += [each | {"Destination": folder + each["Destination"]} for each in its["Mounts"] or ()]
            declared += [each | {"Target": folder + each["Target"]} for each in its["HostConfig"].get("Mounts") or ()]
        body |= {"Mounts": mounts, "HostConfig": body["HostConfig"] | {"Mounts": declared}}
        return replace(own, inspection=json.dumps(body).encode())

    @property
    def state(self) -> DatabaseState:
        if not self.containers:
            return DatabaseState.ABSENT
        if not any(self._record(each).paused for each in self.containers):
            return DatabaseState.RUNNING
        is_active = any(each.alive or each.restarts for each in self.containers)
        return DatabaseState.UNSETTLED if is_active else DatabaseState.STOPPED

    def failed_starts(self) -> list[Container]:
        """Return the servers that this rollout has started again, and whose run has ended since."""
        started = ((each, self._record(each)) for each in self.servers)
        resumed = ((each, record.resumed_run) for each, record in started if not record.paused)
        return [each for each, run in resumed if run >= 0 and (each.state != "running" or each.started_at != run)]

    def stop(self, operation: Operation, seen: Mapping[str, Examination]) -> None:
        """Stop the other users first, and then the servers. `seen` has what a probe has just found in those."""
        for container in self.containers:
            record = self._record(container)
            ports = seen.get(container.id, Examination()).ports or record.ports
            had = addresses.assigned(json.loads(container.inspection)) or record.addresses
            was_started = record.paused or record.resumed_run >= 0
            stays_stopped = record.stays_stopped if was_started else not container.alive
            stopping = replace(record, paused=True, ports=ports, addresses=had, stays_stopped=stays_stopped)
            self._endpoint.state.update(container.id, companion=stopping)
        for group in (self._users, self.servers):
            side_by_side(partial(_stop, operation), group)

    def start_servers(self) -> None:
        for server in self.servers:
            self._start(self._operation, server)

    def finish_start(self, operation: Operation) -> None:
        """Wait until each server takes connections, has exited or has used up the start allowance. Start the rest."""
        until_s = self._endpoint.clock.monotonic() + operation.call.service.rollout.start_allowance_s

        def await_one(server: Container) -> None:
            record = self._record(server)
            with suppress(EngineError):
                if not record.stays_stopped:
                    self._await_ready(operation, server, record.ports, until_s)
            self._endpoint.state.update(server.id, companion=replace(record, paused=False))

        side_by_side(await_one, self.servers)
        for user in self._users:
            with suppress(EngineError, Refused):  # a repair follows, and the members must not wait for that
                self._start(operation, user)
            self._endpoint.state.update(user.id, companion=replace(self._record(user), paused=False))

    def _start(self, operation: Operation, container: Container) -> None:
        """Start a container only if this release has stopped it, and so never one that has taken its place."""
        if not (record := self._record(container)).paused:
            return
        recreate.reinstate(operation, container)
        if not record.stays_stopped:
            recreate.start(operation, container.id, record.addresses)
            started_at = (self._endpoint.inventory.inspect(container.id) or container).started_at
            self._endpoint.state.update(container.id, companion=replace(record, resumed_run=started_at))

    def _await_ready(self, operation: Operation, server: Container, ports: Sequence[int], until_s: float) -> None:
        """Its health check is run at once, since the engine may wait a whole interval before the first one."""
        engine, clock = self._endpoint.engine, self._endpoint.clock
        if ports:
            wait_s = until_s - clock.monotonic()
            job = {"wait_s": wait_s, "awaited": list(ports), "shared_network": False}
            body = helper_containers.joining(engine, server.id, "listen", job)
            helper_containers.run(engine, f"fleetwarden-probe-start-{server.id[:12]}", body, wait_s)
        while clock.monotonic() < until_s:
            fresh = self._endpoint.inventory.inspect(server.id)
            if fresh is None or fresh.state != "running" or fresh.serving or hooks.passes_check(operation, fresh):
                return
            clock.wait(Event(), POLL_S)


def _stop(operation: Operation, container: Container) -> None:
    if container.alive:
        stop_once_saved(operation, container)
    if container.restarts:  # a reboot would start it, also on half of a restore
        recreate.set_restart_policy(operation, container, "no")

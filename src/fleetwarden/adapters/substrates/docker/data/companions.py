"""The companions of one rollout: stopped after the members, and started again once their data is copied or restored.

One member of the application does that for all. The rollout stores each container before its stop, and starts no other.
"""

import json
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from threading import Event

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions import hooks, recreate
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import EngineError
from fleetwarden.adapters.substrates.docker.data.examination import side_by_side
from fleetwarden.adapters.substrates.docker.data.saving import stop_for_snapshot
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.lifecycles import CompanionState
from fleetwarden.domain.protection.layout import Examination
from fleetwarden.domain.protection.record import COMPANION_PREFIX
from fleetwarden.domain.rollout_state import Rollout, StoppedContainer, Verb

POLL_S = 0.1


def service_of(container: Container) -> str:
    return labels.specs_of(container.name, container.labels)[-1].service


def server_in(path: str) -> str:
    """Return the Compose service of the server that a snapshot's path belongs to, or ""."""
    return path.removeprefix(COMPANION_PREFIX).partition("/")[0] if path.startswith(COMPANION_PREFIX) else ""


class Companions:
    """For one view or step. `servers` and `users` are Compose services in the project of the container `own`.

    A container that another action has replaced, or has yet to start, is never among them.
    """

    def __init__(
        self, operation: Operation, rollout: Rollout, own: Container, servers: Collection[str], users: Collection[str]
    ) -> None:
        self._operation, self._endpoint, self._rollout = operation, operation.endpoint, rollout
        project = self._endpoint.project_of(own) if servers or users else {}
        settled = [each for found in project.values() for each in found if labels.replica_name(each.name) == each.name]
        self.servers = [each for each in settled if service_of(each) in servers]
        self._users = [each for each in settled if service_of(each) in users]
        self.containers = [*self._users, *self.servers]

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

    def as_found(self, seen: Mapping[str, Examination]) -> dict[str, StoppedContainer]:
        """Return the containers as they are now, by id. `seen` has what a probe has found in them."""
        return {
            each.id: replace(
                recreate.as_found(self._operation, each),
                is_companion=True,
                ports=seen.get(each.id, Examination()).ports,
            )
            for each in self.containers
        }

    def _stored(self, containers: Sequence[Container]) -> list[Container]:
        """Leave out a container that has appeared since the rollout has decided on its step."""
        return [each for each in containers if each.id in self._rollout.containers]

    def _were_running(self, containers: Sequence[Container]) -> list[Container]:
        return [each for each in self._stored(containers) if self._rollout.containers[each.id].was_running]

    def failed_starts(self) -> list[Container]:
        """Return the servers that this rollout has started again, and whose run has ended since."""
        if Verb.STOP_DATABASES not in self._rollout.begun_at or self._rollout.companions is CompanionState.STOPPED:
            return []
        return [each for each in self._were_running(self.servers) if each.state != "running" or each.restart_count]

    def stop(self, operation: Operation) -> None:
        """Stop the other users first, and then the servers."""
        for group in (self._users, self.servers):
            side_by_side(partial(stop_for_snapshot, operation), self._stored(group))

    def start_servers(self) -> None:
        for server in self._stored(self.servers):
            self._start(self._operation, server)

    def finish_start(self, operation: Operation) -> None:
        """Wait until each server takes connections, has exited or has used up the start allowance. Start the rest."""
        until_s = self._endpoint.clock.monotonic() + operation.call.service.rollout.start_allowance_s

        def await_one(server: Container) -> None:
            with suppress(EngineError):
                self._await_ready(operation, server, self._rollout.containers[server.id].ports, until_s)

        side_by_side(await_one, self._were_running(self.servers))
        for user in self._stored(self._users):
            with suppress(EngineError, Refused):  # a repair follows, and the members must not wait for that
                self._start(operation, user)

    def _start(self, operation: Operation, container: Container) -> None:
        known = self._rollout.containers[container.id]
        recreate.reinstate(operation, container)
        if known.was_running:
            recreate.start(operation, container.id, known.addresses)
            started_at = (self._endpoint.inventory.inspect(container.id) or container).started_at
            self._endpoint.state.update(container.id, resumed_run=started_at)

    def _await_ready(self, operation: Operation, server: Container, ports: Sequence[int], until_s: float) -> None:
        """Its health check is run at once, since the engine may wait a whole interval before the first one."""
        engine, clock = self._endpoint.engine, self._endpoint.clock
        if ports:
            wait_s = until_s - clock.monotonic()
            job = {"wait_s": wait_s, "awaited": list(ports), "shared_network": False}
            body = helper_containers.joining(engine, server.id, "listen", job)
            helper_containers.run(engine, f"fleetwarden-probe-start-{server.id[:12]}", body, wait_s, is_urgent=True)
        while clock.monotonic() < until_s:
            fresh = self._endpoint.inventory.inspect(server.id)
            if fresh is None or fresh.state != "running" or fresh.serving or hooks.passes_check(operation, fresh):
                return
            clock.wait(Event(), POLL_S)

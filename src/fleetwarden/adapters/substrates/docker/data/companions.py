"""An application's own databases in one rollout: stopped after their users, copied or restored, and started first.

The first member of the application does that for all. What it has decided stays in the plane's state, so that the other
members and the observer know it.
"""

import json
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from threading import Event

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions import addresses, hooks, recreate
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import EngineError
from fleetwarden.adapters.substrates.docker.data import databases
from fleetwarden.adapters.substrates.docker.data.saving import stop_once_saved
from fleetwarden.adapters.substrates.docker.data.snapshot_tasks import is_member
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.state import Companion
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.images import same_repository
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts.snapshots import DatabaseState

POLL_S = 0.2
_OFF_LIMITS = "the policy, a freeze or its mode does not allow its stop"


class Companions:
    """For one view or step. `own` is a container of the service."""

    def __init__(self, operation: Operation, rollout: Rollout, own: Container) -> None:
        self._version = own.version
        self._operation, self._rollout, self._endpoint = operation, rollout, operation.endpoint
        application = application_of(operation.call.request)
        self._release = operation.call.key if application is None else application.id
        project = (each for found in self._endpoint.project_of(own).values() for each in found)
        self._project = [each for each in project if not each.name.endswith((labels.OLD, labels.NEW))]

    def _record(self, database: Container) -> Companion | None:
        found = self._endpoint.state.history(database.id).companion
        return found if found is not None and found.release == self._release else None

    def _doubt(self, database: Container) -> str:
        """Why a database that was examined is not copied, or ""."""
        if _selector(database) in self._rollout.off_limits:
            return _OFF_LIMITS
        return record.doubt if (record := self._record(database)) else ""

    # Which they are

    def in_use(self) -> list[Container]:
        """Return the databases that the members use, whether or not those are their own."""
        members = [each for each in self._project if is_member(self._operation, each)]
        return databases.used_by(self._endpoint, members) if members else []

    def in_paths(self, paths: Sequence[str]) -> list[Container]:
        """Return the databases whose data these paths of a snapshot have."""
        names = set(map(databases.service_in, paths)) - {""}
        found = (each for each in self._project if databases.service_of(each) in names)
        return [each for each in found if labels.specs_of(each.name, each.labels)[-1].service]

    def examine(self, candidates: Sequence[Container]) -> None:
        """Find out which of these databases are the application's own. This is slow."""
        for database, found in zip(candidates, _side_by_side(self._examined, candidates), strict=True):
            record = Companion(self._release, doubt=found.doubt, ports=found.ports)
            self._endpoint.state.update(database.id, companion=record)

    def _examined(self, database: Container) -> databases.Examination:
        return databases.examine(self._endpoint, database, self._is_of_application)

    def _is_of_application(self, container: Container) -> bool:
        """Whether the container is a member, or is left out of the update only because somebody has stopped it."""
        is_stopped_sibling = not container.alive and same_repository(container.version, self._version)
        in_project = any(each.id == container.id for each in self._project)
        return is_member(self._operation, container) or (is_stopped_sibling and in_project)

    @property
    def to_judge(self) -> dict[str, str]:
        """The names, by selector, of the databases whose stop the policy has to allow."""
        own = (each for each in self._project if (record := self._record(each)) and not record.doubt)
        return {_selector(each): labels.specs_of(each.name, each.labels)[-1].name for each in own}

    @property
    def chosen(self) -> list[Container]:
        return [each for each in self._project if self._record(each) and not self._doubt(each)]

    @property
    def left_out(self) -> dict[str, str]:
        """Why each other database in use has no copy."""
        doubts = {databases.service_of(each): self._doubt(each) for each in self._project if self._record(each)}
        return {f"the database {name}": doubt for name, doubt in doubts.items() if doubt}

    def obstacle(self, paths: Sequence[str]) -> str:
        """Why the databases in a snapshot with these paths cannot be restored, or ""."""
        present = {databases.service_of(each): each for each in self.in_paths(paths)}
        for name in filter(None, map(databases.service_in, paths)):
            doubt = self._doubt(present[name]) if name in present else "it has no container"
            if doubt:
                return f"its database {name} cannot be restored ({doubt}): change that, or roll back with --keep-data"
        return ""

    # Stopping and starting them

    def state_of(self, copied: Sequence[Container]) -> DatabaseState:
        if not copied:
            return DatabaseState.ABSENT
        if not any((record := self._record(each)) and record.paused for each in copied):
            return DatabaseState.RUNNING
        is_active = any(each.alive or each.restarts for each in copied)
        return DatabaseState.UNSETTLED if is_active else DatabaseState.STOPPED

    def stop(self, operation: Operation, copied: Sequence[Container]) -> None:
        """Raises Refused if a database has got another user since it was examined."""
        for database, found in zip(copied, _side_by_side(self._examined, copied), strict=True):
            if found.doubt:
                raise Refused(f"its database {databases.service_of(database)} is no longer its own: {found.doubt}")
        for database in copied:
            record = self._record(database) or Companion(self._release)
            had = addresses.assigned(json.loads(database.inspection)) or record.addresses
            self._endpoint.state.update(database.id, companion=replace(record, paused=True, addresses=had))
        self._endpoint.state.save()
        _side_by_side(partial(_stop, operation), copied)

    def start(self, copied: Sequence[Container]) -> None:
        """Start only the containers that this release has stopped, and never one that has taken their place."""
        for database in copied:
            if (record := self._record(database)) is None or not record.paused:
                continue
            recreate.reinstate(self._operation, database)
            recreate.start(self._operation, database.id, record.addresses)
            started_at = (self._endpoint.inventory.inspect(database.id) or database).started_at
            self._endpoint.state.update(database.id, companion=replace(record, resumed_run=started_at))

    def await_start(self, operation: Operation, copied: Sequence[Container]) -> None:
        """Wait until each takes connections again, has exited, or has used up the start allowance."""
        until_s = self._endpoint.clock.monotonic() + operation.call.service.rollout.start_allowance_s

        def await_one(database: Container) -> None:
            record = self._record(database) or Companion(self._release)
            with suppress(EngineError):
                self._await_ready(operation, database, record.ports, until_s)
            self._endpoint.state.update(database.id, companion=replace(record, paused=False))

        _side_by_side(await_one, copied)

    def _await_ready(self, operation: Operation, database: Container, ports: Sequence[int], until_s: float) -> None:
        """Its health check is run at once, since the engine may wait a whole interval before the first one."""
        engine, clock = self._endpoint.engine, self._endpoint.clock
        if ports:
            wait_s = until_s - clock.monotonic()
            job = {"wait_s": wait_s, "awaited": list(ports), "shared_network": False}
            body = helper_containers.joining(engine, database.id, "listen", job)
            helper_containers.run(engine, f"fleetwarden-probe-start-{database.id[:12]}", body, wait_s)
        while clock.monotonic() < until_s:
            fresh = self._endpoint.inventory.inspect(database.id)
            if fresh is None or fresh.state != "running" or fresh.serving or hooks.passes_check(operation, fresh):
                return
            clock.wait(Event(), POLL_S)


def _side_by_side[T](work: Callable[[Container], T], servers: Sequence[Container]) -> list[T]:
    """Do the work on all databases at once, since their application is down meanwhile. Raises the first error."""
    with ThreadPoolExecutor(len(servers) or 1, "docker-database") as pool:
        return list(pool.map(work, servers))


def _stop(operation: Operation, database: Container) -> None:
    if database.alive:
        stop_once_saved(operation, database)
    if database.restarts:  # a reboot would start it, also on half of a restore
        recreate.set_restart_policy(operation, database, "no")


def _selector(container: Container) -> str:
    return labels.specs_of(container.name, container.labels)[-1].selector

"""Crash-safe launch of a slot's process.

It first writes a plan with the action's key, then spawns the process with that key in its marker, then records the pid.
After a crash at any point, the next plane finds either an unused plan or a process identified by its marker.
"""

import contextlib
import os
from collections.abc import Mapping

import msgspec
import psutil

from fleetwarden.adapters.substrates.process.env_files import CurrentEnvFiles
from fleetwarden.adapters.substrates.process.logs import Logs
from fleetwarden.adapters.substrates.process.proc import Marker, stat_of
from fleetwarden.adapters.substrates.process.secrets import ProcessSecrets
from fleetwarden.adapters.substrates.process.slots import LaunchSpec, SlotRecord, SlotState
from fleetwarden.adapters.substrates.process.spawning import (
    Spawner,
    SpawnOrder,
    child_environment,
    fill,
    placeholder_values,
    port_holder,
    preflight,
)
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.domain.errors import FleetError, Refused
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.releases import versions


class Launched(msgspec.Struct, frozen=True):
    """A spawned process. `note` describes any non-fatal error."""

    pid: int
    note: str = ""


class Launcher:
    """Spawns processes in slots that the caller has emptied.

    The service passed in must already have the slot's version and that version's command. `folders` replace
    working folders; see `revisions.folders_for`.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        spawner: Spawner,
        logs: Logs,
        environment: Mapping[str, str],
        secrets: ProcessSecrets,
    ) -> None:
        self._secrets = secrets
        self._supervisor = supervisor
        self._spawner = spawner
        self._logs = logs
        self._environment = environment
        self._env_files = CurrentEnvFiles(supervisor.clock)

    def check(self, service: Service, index: int, folders: Mapping[str, str]) -> None:
        """Raise Refused (`spawn_failed`) if the spawn is certain to fail. Changes nothing."""
        try:
            preflight(self._spawn_order(self._env_files.applied_to(service), index, folders, key=""))
        except Refused as error:
            raise Refused(f"{service.name}#{index}: {error.message}", code=error.code) from error

    def launch(
        self,
        service: Service,
        index: int,
        key: str,
        *,
        folders: Mapping[str, str],
        port: int | None,
        fresh: bool,
        spare: bool = False,
    ) -> Launched:
        """Spawn a slot's process. A `fresh` slot or `spare` is new, and is removed if the spawn fails.

        Raises Refused (`spawn_failed`, `port_in_use`) or Retryable (`slot_unwritable`), in which case nothing was
        spawned.
        """
        name = f"{service.name}#{index}"
        service = self._env_files.applied_to(service)
        spec, order = service.process, self._spawn_order(service, index, folders, key, port)
        assert spec is not None
        supervisor, cwd = self._supervisor, fill(spec.cwd, placeholder_values(service, spec, index, port))
        plan = SlotRecord(
            service=service.name,
            index=index,
            state=SlotState.SPAWNING,
            key=key,
            fresh=fresh,
            version=service.version,
            definition=versions.definition(service, service.version),
            launched=LaunchSpec(spec.command, spec.cwd, spec.env, spec.port),
            folder=None if order.cwd == cwd else (cwd, order.cwd),
            port=port,
            boot=supervisor.boot,
        )
        self._secrets.note_start(service, order)
        with supervisor.spawning(service.name, index):
            if port is not None and (holder := _holder(port)) is not None:
                refused = Refused(f"{name}: port {port} is in use by {holder}", code="port_in_use")
                self._withdraw(plan, refused.message, planned=False)
                raise refused
            supervisor.slots.write(plan, spare=spare)
            try:
                self._logs.ready()
                pid = self._spawner.spawn(order)
            except (OSError, ValueError) as error:
                reason = f"{name} could not be started: {error}"
                self._withdraw(plan, reason, planned=True, spare=spare)
                raise Refused(reason, code="spawn_failed") from error
            return self._record(plan, pid, spare=spare)

    def _spawn_order(
        self, service: Service, index: int, folders: Mapping[str, str], key: str, port: int | None = None
    ) -> SpawnOrder:
        spec = service.process
        assert spec is not None
        values = placeholder_values(service, spec, index, port)
        marker = Marker(self._supervisor.fleet, service.name, index, key)
        cwd = fill(spec.cwd, values)
        return SpawnOrder(
            argv=tuple(fill(word, values) for word in spec.command),
            cwd=folders.get(cwd) or os.path.realpath(cwd),
            environment=child_environment(self._environment, spec, values, marker),
            log=self._logs.path(service.name, index),
        )

    def _record(self, plan: SlotRecord, pid: int, *, spare: bool) -> Launched:
        """Record the process's identity. If that fails, it keeps running and is found by its marker."""
        supervisor = self._supervisor
        try:
            stat = stat_of(pid)  # an unreaped child is visible even if it has exited
        except FleetError as error:
            return Launched(pid, f"pid {pid} was not recorded ({error.message}); it is known by its marker")
        record = msgspec.structs.replace(
            plan,
            state=SlotState.RUNNING,
            fresh=False,
            pid=pid,
            ticks=0 if stat is None else stat.ticks,
            started_at=supervisor.clock.now(),
        )
        if stat is not None:
            supervisor.track(stat.id, plan.service, plan.index)
        try:
            supervisor.slots.write(record, spare=spare)
        except FleetError as error:
            return Launched(pid, f"pid {pid} was not recorded ({error.message}); it is known by its marker")
        return Launched(pid)

    def _withdraw(self, plan: SlotRecord, reason: str, *, planned: bool, spare: bool = False) -> None:
        """Undo a failed launch: remove a fresh slot, or record the reason in an existing one."""
        slots = self._supervisor.slots
        with contextlib.suppress(FleetError):  # a leftover plan without a process is equivalent
            if not plan.fresh:
                slots.write(msgspec.structs.replace(plan, state=SlotState.FAILED, note=reason))
            elif planned:
                (slots.remove_spare if spare else slots.remove)(plan.service, plan.index)


def _holder(port: int) -> str | None:
    """Describe the port's listener, if it can be determined. Otherwise the new process detects any conflict."""
    try:
        return port_holder(port)
    except OSError, psutil.Error:
        return None

"""Crash-safe launch of a slot's process.

It first writes a plan with the action's key, then spawns the process with that key in its marker, then records the pid.
After a crash at any point, the next plane finds either an unused plan or a process identified by its marker.
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping

import msgspec
import psutil

from fleetwarden.adapters.substrates.process.logs import Logs
from fleetwarden.adapters.substrates.process.proc import Marker, stat_of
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
from fleetwarden.domain.fleet import ProcessSpec, Service
from fleetwarden.domain.rollouts import versions

__all__ = ["Launched", "Launcher"]


class Launched(msgspec.Struct, frozen=True):
    """A spawned process. `note` describes any non-fatal error."""

    pid: int
    note: str = ""


class Launcher:
    """Spawns processes in slots that the caller has emptied.

    The service passed in must already have the slot's version and that version's command.
    """

    def __init__(self, supervisor: Supervisor, spawner: Spawner, logs: Logs, environment: Mapping[str, str]) -> None:
        self._supervisor = supervisor
        self._spawner = spawner
        self._logs = logs
        self._environment = environment

    def check(self, service: Service, spec: ProcessSpec, index: int) -> None:
        """Raise Refused (`spawn_failed`) if the spawn is certain to fail. Changes nothing."""
        try:
            preflight(self._order(service, spec, index, key=""))
        except Refused as error:
            raise Refused(f"{service.name}#{index}: {error.message}", code=error.code) from error

    def launch(self, service: Service, spec: ProcessSpec, index: int, key: str, *, fresh: bool) -> Launched:
        """Spawn a slot's process. A `fresh` slot is new, and is removed if the spawn fails.

        Raises Refused (`spawn_failed`, `port_in_use`) or Retryable (`slot_unwritable`), in which case nothing was
        spawned.
        """
        name = f"{service.name}#{index}"
        order = self._order(service, spec, index, key)
        port = None if spec.port is None else spec.port + index
        supervisor = self._supervisor
        plan = SlotRecord(
            service=service.name,
            index=index,
            state=SlotState.SPAWNING,
            key=key,
            fresh=fresh,
            version=service.version,
            definition=versions.definition(service, service.version),
            launched=LaunchSpec(spec.command, spec.cwd, spec.env, spec.port),
            port=port,
            boot=supervisor.boot,
        )
        with supervisor.spawning(service.name, index):
            if port is not None and (holder := _holder(port)) is not None:
                refused = Refused(f"{name}: port {port} is in use by {holder}", code="port_in_use")
                self._withdraw(plan, refused.message, planned=False)
                raise refused
            supervisor.slots.write(plan)
            try:
                self._logs.ready()
                pid = self._spawner.spawn(order)
            except (OSError, ValueError) as error:
                reason = f"{name} could not be started: {error}"
                self._withdraw(plan, reason, planned=True)
                raise Refused(reason, code="spawn_failed") from error
            return self._record(plan, pid)

    def _order(self, service: Service, spec: ProcessSpec, index: int, key: str) -> SpawnOrder:
        values = placeholder_values(service, spec, index)
        marker = Marker(self._supervisor.fleet, service.name, index, key)
        return SpawnOrder(
            argv=tuple(fill(word, values) for word in spec.command),
            cwd=fill(spec.cwd, values),
            environment=child_environment(self._environment, spec, values, marker),
            log=self._logs.path(service.name, index),
        )

    def _record(self, plan: SlotRecord, pid: int) -> Launched:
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
            supervisor.slots.write(record)
        except FleetError as error:
            return Launched(pid, f"pid {pid} was not recorded ({error.message}); it is known by its marker")
        return Launched(pid)

    def _withdraw(self, plan: SlotRecord, reason: str, *, planned: bool) -> None:
        """Undo a failed launch: remove a fresh slot, or record the reason in an existing one."""
        slots = self._supervisor.slots
        with contextlib.suppress(FleetError):  # a leftover plan without a process is equivalent
            if not plan.fresh:
                slots.write(msgspec.structs.replace(plan, state=SlotState.FAILED, note=reason))
            elif planned:
                slots.remove(plan.service, plan.index)


def _holder(port: int) -> str | None:
    """Describe the port's listener, if it can be determined. Otherwise the new process detects any conflict."""
    try:
        return port_holder(port)
    except (OSError, psutil.Error):
        return None

"""Spawns detached processes that outlive the plane.

Each instance leads its own session, so terminal and group signals for the plane do not reach it. It reads /dev/null and
writes directly to its log. It inherits the plane's environment, minus the plane's own variables and plus its marker.
The spawner is a minimal interface so that tests can inject faults around it.
"""

import errno
import os
import shutil
import socket
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Protocol

import msgspec
import psutil

from fleetwarden.adapters.substrates.placeholders import expand
from fleetwarden.adapters.substrates.process.proc import MARKER_VARIABLE, Marker, command_of
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import ProcessSpec, Service

# The plane's own settings and secrets, and what a service manager gave to the plane alone.
_PRIVATE_PREFIXES = ("FLEET_", "FLEETWARDEN_", "ACTION_", "DEPLOY_WATCH_", "SCALING_")
_PRIVATE_NAMES = frozenset(
    {"NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC", "LISTEN_FDS", "LISTEN_FDNAMES", "LISTEN_PID"}
)


class SpawnOrder(msgspec.Struct, frozen=True, kw_only=True):
    """Fully expanded arguments for spawning one process."""

    argv: tuple[str, ...]
    cwd: str
    environment: Mapping[str, str]
    log: Path


class Spawner(Protocol):
    """Spawns processes."""

    def spawn(self, order: SpawnOrder) -> int:
        """Spawn a child process and return its pid once exec has succeeded. The caller must reap it.

        Raises OSError or ValueError if nothing was spawned.
        """


class PosixSpawner:
    """Spawns real processes."""

    def spawn(self, order: SpawnOrder) -> int:
        flags = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC
        output = os.open(order.log, flags, 0o640)
        try:
            process = subprocess.Popen(  # noqa: S603 - running declared commands is what this adapter is for
                order.argv,
                cwd=order.cwd,
                env=order.environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
                close_fds=True,
            )
        finally:
            os.close(output)
        # Mark the Popen object as finished, so that it neither warns when collected nor reaps the pid and takes the
        # exit status from the exit watcher.
        process.returncode = 0
        return process.pid


def placeholder_values(
    service: Service, spec: ProcessSpec, index: int, port: int | None = None
) -> dict[str, str | int]:
    """Return the slot's placeholder values, including `port` only if the service has one."""
    values: dict[str, str | int] = {"index": index, "version": service.version, "name": service.name}
    if spec.port is not None:
        values["port"] = port or spec.port + index
    return values


def fill(text: str, values: Mapping[str, str | int]) -> str:
    """Fill the placeholders in `text`. Raises Refused (`bad_placeholder`) if a value is missing."""
    try:
        return expand(text, values)
    except KeyError as error:
        raise Refused(f"{text!r} asks for {error.args[0]!r}, and there is none", code="bad_placeholder") from error


def child_environment(
    plane: Mapping[str, str], spec: ProcessSpec, values: Mapping[str, str | int], marker: Marker | None
) -> dict[str, str]:
    """The environment of an instance, or, without a marker, of a health command beside it."""
    kept = {
        name: value
        for name, value in plane.items()
        if not name.startswith(_PRIVATE_PREFIXES) and name not in _PRIVATE_NAMES
    }
    kept |= {name: fill(value, values) for name, value in spec.variables.items()}
    kept.pop(MARKER_VARIABLE, None)
    if marker is not None:
        kept[MARKER_VARIABLE] = str(marker)
    return kept


def preflight(order: SpawnOrder) -> None:
    """Raise Refused if the spawn is certain to fail. Call it before terminating the old instance."""
    if not Path(order.cwd).is_dir():
        raise Refused(f"the working folder {order.cwd} does not exist", code="spawn_failed")
    program = order.argv[0] if order.argv else ""
    place = program if "/" not in program else str(Path(order.cwd, program))
    if not program or shutil.which(place, path=order.environment.get("PATH", os.defpath)) is None:
        raise Refused(f"the command {program!r} was not found, or may not be executed", code="spawn_failed")


def port_in_use(port: int) -> bool:
    """Whether something listens on the port.  Other errors do not count: the service may be privileged."""
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(("127.0.0.1", port))
    except OSError as error:
        return error.errno == errno.EADDRINUSE
    return False


def port_holder(port: int) -> str | None:
    """Describe the listener on `port` (loopback or wildcard), or return None. This does not reserve the port."""
    if not port_in_use(port):
        return None
    for connection in psutil.net_connections(kind="tcp"):
        listens = connection.status == psutil.CONN_LISTEN
        if listens and connection.laddr and connection.laddr.port == port and connection.pid:
            command = command_of(connection.pid)
            return f"pid {connection.pid}" + (f" ({command})" if command else "")
    return "a process that cannot be seen from here"

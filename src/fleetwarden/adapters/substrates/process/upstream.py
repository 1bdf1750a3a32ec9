"""Keep a service's upstream file equal to its ready replicas, and have the proxy reload it."""

import contextlib
from collections.abc import Callable, Mapping
from pathlib import Path
from threading import Lock, Timer

from fleetwarden._fsync import atomic_write
from fleetwarden.adapters.substrates.health import probes
from fleetwarden.adapters.substrates.placeholders import expand
from fleetwarden.adapters.substrates.process.inventory import Inventory, SlotView
from fleetwarden.adapters.substrates.process.slots import SlotState
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import Mode, Service, Upstream

DRAIN_S = 2.0  # a reload command returns before the proxy has applied it
RELOAD_S = 5.0
RECHECK_S = 0.5
HEADER = "# Written by fleetwarden. Edits are overwritten.\n"

Readiness = Callable[[Service, Inventory, SlotView], bool | None]  # None: it has not been probed


def drain_s(service: Service) -> float:
    """The wait between a replica's removal from the upstream file and its SIGTERM."""
    return DRAIN_S if service.rollout.drain_s is None else service.rollout.drain_s


class Upstreams:
    """The writer of upstream files, which also has the proxy reload them.

    `recheck` requests another observation of a service. Without `acting`, nothing is written.
    """

    def __init__(
        self, supervisor: Supervisor, environment: Mapping[str, str], recheck: Callable[[str], None], *, acting: bool
    ) -> None:
        self._supervisor = supervisor
        self._environment = environment
        self._recheck = recheck
        self._acting = acting
        self._locks: dict[str, Lock] = {}
        self._loaded: dict[str, tuple[Upstream, str]] = {}
        self._timers: dict[str, Timer] = {}

    def close(self) -> None:
        for timer in list(self._timers.values()):
            timer.cancel()

    def recheck_soon(self, name: str) -> None:
        """Schedule an early observation, so that a starting replica gets traffic before the next regular pass."""
        if self._acting and not ((timer := self._timers.get(name)) and timer.is_alive()):
            self._timers[name] = timer = Timer(RECHECK_S, self._recheck, [name])
            timer.daemon = True
            timer.start()

    def sync(self, service: Service, is_ready: Readiness) -> None:
        """Write the ready replicas to the upstream file and reload the proxy, if anything has changed.

        Raises Refused (`upstream_failed`); the next call then tries again.
        """
        assert service.process is not None
        upstream = service.process.upstream
        if upstream is None or not self._acting or service.mode is not Mode.LIVE:
            return
        with self._locks.setdefault(service.name, Lock()):
            path, written = Path(upstream.file), ""
            with contextlib.suppress(OSError, UnicodeDecodeError):
                written = path.read_text(encoding="utf-8")
            text = HEADER + _lines(service, upstream, self._supervisor.inventory(service.name), is_ready, written)
            if text == written and self._loaded.get(service.name) == (upstream, text):
                return
            self._loaded.pop(service.name, None)  # a reload that fails may still take effect
            try:
                with atomic_write(path, mode=0o666) as file:
                    file.write(text.encode())
            except OSError as error:
                raise Refused(f"{path} cannot be written: {error.strerror}", code="upstream_failed") from error
            if upstream.reload:
                result = probes.command_probe(upstream.reload, upstream.folder, self._environment, RELOAD_S)
                if not result.ok:
                    detail = result.detail.replace("health command", "reload command")
                    reason = f"the proxy has not reloaded {path}: {detail}; run it in {upstream.folder} to see why"
                    raise Refused(reason, code="upstream_failed")
            self._loaded[service.name] = upstream, text


def _lines(service: Service, upstream: Upstream, inventory: Inventory, is_ready: Readiness, written: str) -> str:
    """List the ready replicas, or all of them if none is ready, since a proxy rejects an empty list."""
    assert service.process is not None
    every, ready = [], []
    for slot in inventory.counted:
        leaving = slot.record is not None and slot.record.draining
        for copy in filter(None, (slot, slot.spare)):
            if (record := copy.record) is None or record.port is None:
                continue
            values: dict[str, str | int] = {"index": slot.index, "version": record.version, "name": service.name}
            every.append(line := expand(upstream.line, values | {"port": record.port}) + "\n")
            serves = copy.leader and record.state is SlotState.RUNNING and not record.draining
            if serves and (copy is slot or leaving or slot.leader is None):
                found = is_ready(service, inventory, copy)
                ready += [line] if found or (found is None and line in written) else []
    first: dict[str, str | int] = {
        "port": service.process.port or 0,
        "index": 0,
        "version": service.version,
        "name": service.name,
    }
    return "".join(ready or every) or expand(upstream.line, first) + "\n"

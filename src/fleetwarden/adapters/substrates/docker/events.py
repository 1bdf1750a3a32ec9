"""Follow the engine's event stream, to trigger a pass at once and to distinguish a crash from a manual stop.

Events are never evidence of health: the triggered pass inspects the containers.  An exit counts as a crash only if it
was seen with a non-zero code and no stop or kill request before it.  After a gap, exits that the engine does not
replay are unknown, and those containers are left alone.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from threading import Event, Lock, Thread
from typing import Any

import structlog

from fleetwarden.adapters.substrates.docker.container import Container, ExitCause
from fleetwarden.adapters.substrates.docker.engine import Engine
from fleetwarden.adapters.substrates.docker.spec import selectors_of
from fleetwarden.domain.identifiers import Micros

__all__ = ["EventWatcher"]

log = structlog.get_logger(__name__)
RECONNECT_S = 1.0
_ACTIONS = ("start", "kill", "stop", "die", "destroy", "health_status")
_SIGHUP = "1"  # requests a reload; any other signal may be an image's STOPSIGNAL


class EventWatcher:
    """One thread, started by the first `watch`.  `on_change` receives the name of a service to reconcile."""

    def __init__(self, engine: Engine, on_change: Callable[[str], None]) -> None:
        self._engine = engine
        self._on_change = on_change
        self._lock = Lock()
        self._closed = Event()
        self._thread: Thread | None = None
        self._cancel: Callable[[], None] = lambda: None
        self._services: dict[str, str] = {}  # by selector
        self._stops: dict[str, Micros] = {}  # by container id: time of the last stop or kill request
        self._exits: dict[str, Micros] = {}
        self._failed_restarts: dict[str, Micros] = {}  # by container id: start time of the run that we ended

    def watch(self, services: Mapping[str, str]) -> None:
        """Report changes of these services, given by selector."""
        with self._lock:
            self._services = {**self._services, **services}
            if self._thread is None:
                self._thread = Thread(target=self._run, name="docker-events", daemon=True)
                self._thread.start()

    def exit_cause(self, container: Container) -> ExitCause:
        """Why the container's latest run ended."""
        if self._failed_restarts.get(container.id) == container.started_at:
            return ExitCause.CRASHED
        if self._stops.get(container.id, -1) >= container.started_at:
            return ExitCause.STOPPED
        if container.exit_code != 0 and self._exits.get(container.id, -1) >= container.started_at:
            return ExitCause.CRASHED
        return ExitCause.UNKNOWN

    def restart_failed(self, container: Container) -> None:
        """Our restart may have stopped it without starting it.  That is not a manual stop, so repairs continue."""
        self._failed_restarts[container.id] = container.started_at

    def close(self) -> None:
        with self._lock:
            self._closed.set()
        self._disconnect()
        if self._thread is not None:
            self._thread.join(RECONNECT_S)

    def _run(self) -> None:
        reconnecting = False
        while not self._closed.is_set():
            try:
                self._follow(reconnecting=reconnecting)
            except Exception as error:  # noqa: BLE001 -- the SDK leaks transport errors; the observer reports outages
                log.debug("event stream failed", error=str(error))
            reconnecting = True
            self._closed.wait(RECONNECT_S)

    def _follow(self, *, reconnecting: bool) -> None:
        stream = self._engine.events(_ACTIONS)
        try:
            with self._lock:
                self._cancel = stream.close
                if self._closed.is_set():
                    return
            if reconnecting:
                self._resync()
            for event in stream:
                self._handle(event)
        finally:
            self._disconnect()
            self._resync()

    def _disconnect(self) -> None:
        with suppress(Exception):  # the SDK's close() fails in several ways once the stream has ended
            self._cancel()

    def _resync(self) -> None:
        if not self._closed.is_set():
            for service in self._services.values():
                self._on_change(service)

    def _handle(self, event: Mapping[str, Any]) -> None:
        action, container_id, attributes = event["Action"], event["Actor"]["ID"], event["Actor"]["Attributes"]
        if action in ("start", "destroy"):
            for known in (self._exits, self._stops, self._failed_restarts):
                known.pop(container_id, None)
        elif action == "stop" or (action == "kill" and attributes.get("signal") != _SIGHUP):
            self._stops[container_id] = event["timeNano"] // 1000
        elif action == "die":
            self._exits[container_id] = event["timeNano"] // 1000
        if action.startswith("health_status") or (action == "die" and container_id not in self._stops):
            for selector in self._services.keys() & selectors_of(attributes.get("name", ""), attributes):
                self._on_change(self._services[selector])

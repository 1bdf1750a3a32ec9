"""Stop the containers that a scale-down has removed, without keeping their service waiting.

The stored state has each one's cause and deadline, so the next plane completes the removal too.
"""

from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from threading import Event, Lock, Thread

import structlog

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause
from fleetwarden.adapters.substrates.docker.workloads.inventory import Inventory
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
POLL_S = 1.0
REPLY_S = 30.0


class Departures:
    """Has one thread for each such container."""

    def __init__(self, engine: Engine, inventory: Inventory, state: EndpointState, clock: Clock) -> None:
        self._engine, self._inventory, self._state, self._clock = engine, inventory, state, clock
        self._lock = Lock()
        self._watched: set[str] = set()
        self._closed = Event()

    def cause_of(self, container: Container) -> ExitCause | None:
        """Return REMOVED or SCALED_TO_ZERO if a scale-down has taken the container's latest run, and else None."""
        history = self._state.history(container.id)
        is_taken = history.own_cause in (ExitCause.REMOVED, ExitCause.SCALED_TO_ZERO)
        return history.own_cause if is_taken and history.own_run == container.started_at else None

    def begin(self, container: Container, cause: ExitCause, key: str) -> Future[None]:
        """Send the stop. The future ends with the removal, or with the EngineError of a stop that has failed."""
        timeout_s = container.scale_down_timeout_s
        deadline = self._clock.now() + timeout_s * SECOND
        result: Future[None] = Future()

        def stop() -> None:
            try:
                self._stop(container, timeout_s)
            except FleetError as error:
                if not isinstance(error, EngineError) or (error.status or 500) < 500:  # nothing was signalled
                    self._state.update(container.id, own_run=-1, own_at=self._clock.now())
                result.set_exception(error)
            self._finish(container)
            if not result.done():
                result.set_result(None)

        with self._lock:
            self._state.update(
                container.id, own_run=container.started_at, own_cause=cause, own_key=key, own_at=deadline
            )
            self._start_thread(container, stop)
        return result

    def resume(self, container: Container) -> None:
        """Complete a departure that no thread attends to, as after a restart of the plane."""
        with self._lock:
            if self._engine.acting and container.id not in self._watched:
                self._start_thread(container, lambda: self._finish(container))

    def close(self) -> None:
        self._closed.set()

    def _start_thread(self, container: Container, work: Callable[[], None]) -> None:
        def run() -> None:
            try:
                work()
            finally:
                self._watched.discard(container.id)

        self._watched.add(container.id)
        Thread(target=run, name="docker-departure", daemon=True).start()

    def _stop(self, container: Container, timeout_s: int) -> None:
        try:
            self._engine.write("POST", f"/containers/{container.id}/stop", None, {"t": timeout_s}, timeout_s + REPLY_S)
        finally:
            self._inventory.invalidate(container.id)

    def _finish(self, container: Container) -> None:
        """Wait for the container to exit, and delete it if the scale-down has removed it.

        A second signal is sent only at the deadline, because it aborts many workers.
        """
        with suppress(EngineError):  # the next observation resumes it
            while not self._closed.is_set() and (current := self._inventory.inspect(container.id)):
                if (cause := self.cause_of(current)) is None:  # somebody has started it again
                    return
                if not current.alive:
                    self._state.update(container.id, own_at=self._clock.now())
                    if cause is ExitCause.REMOVED:
                        self._engine.write("DELETE", f"/containers/{container.id}", None, {}, REPLY_S)
                        self._inventory.invalidate(container.id)
                    return
                if self._clock.now() >= self._state.history(container.id).own_at:
                    log.warning("container stopped after its grace period", container=container.name)
                    self._stop(container, container.stop_timeout_s)  # the first stop may never have arrived
                self._closed.wait(POLL_S)

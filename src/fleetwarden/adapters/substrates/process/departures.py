"""Complete the removal of processes that a scale-down has signalled and left to finish their work.

The deadline is in the slot's file, so another plane completes the removal too.
"""

from signal import SIGKILL, SIGTERM
from threading import Event, Lock, Thread

import structlog

from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.adapters.substrates.process.termination import Terminator
from fleetwarden.domain.errors import FleetError

log = structlog.get_logger(__name__)
POLL_S = 0.5


class Departures:
    """Has one thread for each service with such processes."""

    def __init__(self, supervisor: Supervisor, terminator: Terminator) -> None:
        self._supervisor = supervisor
        self._terminator = terminator
        self._lock = Lock()
        self._watched: set[str] = set()
        self._orphaned: set[tuple[str, int]] = set()  # by action and slot: the children have had their SIGTERM
        self._closed = Event()

    def watch(self, service: str) -> None:
        with self._lock:
            if service not in self._watched:
                self._watched.add(service)
                Thread(target=self._sweep_until_done, args=(service,), name="process-departures", daemon=True).start()

    def close(self) -> None:
        self._closed.set()

    def sweep(self, service: str) -> None:
        """Free the slots whose processes have ended, and kill overdue processes. Raises FleetError."""
        with self._lock:
            self._sweep(service)

    def _sweep_until_done(self, service: str) -> None:
        while not self._closed.wait(POLL_S):
            with self._lock:
                try:
                    if self._sweep(service):
                        continue
                except FleetError as error:  # the next observation begins another watch
                    log.warning("stopping process not removed", service=service, error=str(error))
                self._watched.discard(service)
                return

    def _sweep(self, service: str) -> bool:
        """Return whether the service had any such slot."""
        leaving = self._supervisor.inventory(service).leaving
        for slot in leaving:
            record = slot.record
            assert record is not None
            assert record.kill_at is not None
            if slot.leader is None and not slot.leftovers:
                self._supervisor.slots.remove_unchanged(record)
                self._orphaned.discard((record.ended_by, slot.index))
            elif self._supervisor.clock.now() >= record.kill_at:
                log.warning("process killed after its grace period", service=service, index=slot.index)
                self._terminator.signal(service, slot, SIGKILL, spare=False, main_only=False)
            elif (
                record.signals_children and slot.leader is None and (record.ended_by, slot.index) not in self._orphaned
            ):
                self._orphaned.add((record.ended_by, slot.index))
                self._terminator.signal(service, slot, SIGTERM, spare=False, main_only=False)
        return bool(leaving)

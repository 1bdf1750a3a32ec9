"""Process state shared by the observer and the actuator.

It is derived from the slot files and /proc, so it survives a restart of the plane. Memory holds only caches and
transient data: observed exits and spawns in progress. It never sends signals, even when closed.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from threading import Lock, Thread

import msgspec
import structlog

from fleetwarden.adapters.substrates.process import inventory as census
from fleetwarden.adapters.substrates.process.exits import EXIT_UNKNOWN, ExitWatcher, ProcessExit
from fleetwarden.adapters.substrates.process.inventory import Inventory, SlotView
from fleetwarden.adapters.substrates.process.proc import ProcessId, ProcessTable, age_s, boot_id, require_linux, scan
from fleetwarden.adapters.substrates.process.slots import SlotFiles, SlotRecord, SlotState
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.domain.identifiers import SECOND, name_problem
from fleetwarden.ports.system import Clock

__all__ = ["Supervisor"]

log = structlog.get_logger(__name__)


class Supervisor:
    """Tracks a fleet's processes on `host`.

    The `fleet` id is part of every marker, which isolates fleets from each other. `on_exit` is called with the service
    name from a background thread when an instance exits, and should only trigger a wake-up.
    """

    def __init__(
        self,
        clock: Clock,
        *,
        fleet: str,
        host: str,
        data: Path,
        on_exit: Callable[[str], None] | None = None,
        pidfds: bool = True,
    ) -> None:
        require_linux()
        if problem := name_problem(fleet):
            raise Misconfigured(f"the fleet's id cannot mark processes: {problem}")
        self.clock = clock
        self.fleet = fleet
        self.host = host
        self.boot = boot_id()
        self.slots = SlotFiles(data / "processes")
        self.exits = ExitWatcher(self._ended, pidfds=pidfds)
        self._on_exit = on_exit
        self._lock = Lock()
        self._spawning: dict[str, set[int]] = {}
        self._adopting = Lock()
        self._adopted = False
        self._notes: SimpleQueue[ProcessExit | None] = SimpleQueue()
        self._note_writer: Thread | None = None

    def close(self) -> None:
        """Stop watching. Instances keep running."""
        self.exits.close()
        with self._lock:
            writer, self._note_writer = self._note_writer, None
        if writer is not None:
            self._notes.put(None)
            writer.join(timeout=5)

    def table(self) -> ProcessTable:
        """Scan all processes. The first scan also adopts those left by an earlier plane."""
        table = scan(self.fleet)
        if not self._adopted:
            with self._adopting:
                if not self._adopted:
                    self._adopt(table)
                    self._adopted = True
        return table

    def census(self, service: str, table: ProcessTable) -> Inventory:
        """Return the service's inventory and start watching its live processes."""
        with self._lock:
            spawning = tuple(self._spawning.get(service, ()))
        files = self.slots.read(service)
        taken = census.take(service, files, table, boot=self.boot, spawning=spawning)
        for slot in taken.slots:
            if slot.leader is not None:
                self.exits.watch(slot.leader.id, service, slot.index)
        return taken

    def is_spawning(self, service: str, index: int) -> bool:
        """Whether a spawn is in progress for the slot."""
        with self._lock:
            return index in self._spawning.get(service, ())

    @contextlib.contextmanager
    def spawning(self, service: str, index: int) -> Iterator[None]:
        """Report the slot as starting for the duration of the block."""
        with self._lock:
            self._spawning.setdefault(service, set()).add(index)
        try:
            yield
        finally:
            with self._lock:
                self._spawning[service].discard(index)

    def how_ended(self, slot: SlotView) -> str:
        """Describe the exit of the slot's recorded process."""
        record = slot.record
        if record is None or record.process is None or not slot.this_boot:
            return ""
        seen = self.exits.how(record.process)
        return seen if seen not in (None, EXIT_UNKNOWN) else record.note or EXIT_UNKNOWN

    def _ended(self, ended: ProcessExit) -> None:
        """Report an exit, then queue it to be persisted.

        Another thread writes to disk, so that a burst of exits is reported without delay.
        """
        if self._on_exit is not None:
            self._on_exit(ended.service)
        self._notes.put(ended)
        with self._lock:
            if self._note_writer is None:
                self._note_writer = Thread(target=self._write_notes, name="process-notes", daemon=True)
                self._note_writer.start()

    def _write_notes(self) -> None:
        while (ended := self._notes.get()) is not None:
            name, index = ended.service, ended.index
            try:
                self.slots.update(name, index, partial(_with_note, process=ended.process, how=ended.how))
            except FleetError as error:
                log.warning("end of a process not written down", service=name, index=index, error=str(error))

    def _adopt(self, table: ProcessTable) -> None:
        """Complete the records of processes that an earlier plane planned and spawned but did not record."""
        names = set(self.slots.services()) | table.services()
        for name in sorted(names):
            for slot in self.census(name, table).slots:
                if slot.leader is None or slot.is_recorded:
                    continue
                log.info("process adopted", service=name, index=slot.index, pid=slot.leader.pid, key=slot.leader_key)
                try:
                    self.slots.write(self._found(name, slot))
                except FleetError as error:
                    log.warning("adopted process not written down", service=name, index=slot.index, error=str(error))

    def _found(self, service: str, slot: SlotView) -> SlotRecord:
        """Build the record of an unrecorded process."""
        leader, plan = slot.leader, slot.record
        assert leader is not None
        began = self.clock.now() - int(age_s(leader.ticks) * SECOND)
        same = plan is not None and plan.key == slot.leader_key
        return SlotRecord(
            service=service,
            index=slot.index,
            state=SlotState.RUNNING,
            key=slot.leader_key,
            version=plan.version if plan is not None and same else "",
            port=plan.port if plan is not None and same else None,
            definition=plan.definition if plan is not None and same else "",
            launched=plan.launched if plan is not None and same else None,
            boot=self.boot,
            pid=leader.pid,
            ticks=leader.ticks,
            started_at=began,
        )


def _with_note(record: SlotRecord, process: ProcessId, how: str) -> SlotRecord | None:
    if record.process != process or record.note or record.state is not SlotState.RUNNING:
        return None
    return msgspec.structs.replace(record, note=how)

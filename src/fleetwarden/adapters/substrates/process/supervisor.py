"""Process state shared by the observer and the actuator.

It is derived from the slot files and /proc, so it survives a restart of the plane. Memory holds only caches and
transient data: observed exits and spawns in progress. It never sends signals, even when closed.
"""

import contextlib
from collections.abc import Callable, Container, Iterable, Iterator
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from threading import Lock, Thread

import msgspec
import structlog

from fleetwarden.adapters.substrates.process.exits import EXIT_UNKNOWN, ExitWatcher, ProcessExit
from fleetwarden.adapters.substrates.process.inventory import Inventory, SlotView, take
from fleetwarden.adapters.substrates.process.proc import ProcessId, age_s, boot_id, require_linux
from fleetwarden.adapters.substrates.process.slots import ServiceFiles, SlotFiles, SlotRecord, SlotState, Unreadable
from fleetwarden.adapters.substrates.process.table import ProcessIndex, ProcessTable
from fleetwarden.domain.errors import FleetError, Misconfigured
from fleetwarden.domain.identifiers import SECOND, name_problem
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
_LISTING_AGE_S = 0.001  # per watched process, which keeps the time spent on listings independent of the fleet's size


class _Steady(msgspec.Struct, frozen=True):
    """The inventory of a service that has only its recorded processes, with the inputs it was built from."""

    files: ServiceFiles
    keys: frozenset[tuple[int, str]]
    processes: frozenset[ProcessId]
    inventory: Inventory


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
        self.index = ProcessIndex(fleet, self.exits.pinned)
        self._on_exit = on_exit
        self._lock = Lock()
        self._spawning: dict[str, set[int]] = {}
        self._steady: dict[str, _Steady] = {}
        self._adopting = Lock()
        self._adopted = False
        self._notes: SimpleQueue[ProcessExit | None] = SimpleQueue()
        self._note_writer: Thread | None = None

    def close(self) -> None:
        """Stop watching. Instances keep running."""
        self.exits.close()
        self.slots.cache.close()
        with self._lock:
            writer, self._note_writer = self._note_writer, None
        if writer is not None:
            self._notes.put(None)
            writer.join(timeout=5)

    def inventories(self, services: Iterable[str]) -> dict[str, Inventory]:
        """Return the services' inventories and start watching their live processes. Raises Retryable.

        The first call adopts the processes that an earlier plane left.
        """
        if not self._adopted:
            with self._adopting:
                if not self._adopted:
                    self._adopt()
                    self._adopted = True
        return self._inventories(services)

    def inventory(self, service: str) -> Inventory:
        """Return the inventory of one service; see `inventories`."""
        return self.inventories([service])[service]

    def table(self, service: str, recorded: Iterable[int]) -> ProcessTable:
        """Snapshot a service's processes, including any that began just now. Raises Retryable."""
        self.exits.collect()
        self.index.refresh()
        return self.index.table(service, recorded)

    def track(self, process: ProcessId, service: str, index: int) -> None:
        """Watch and index a process that was just spawned."""
        self.exits.watch(process, service, index)
        with contextlib.suppress(FleetError):  # the next listing finds it
            self.index.add(process.pid)

    def _inventories(self, services: Iterable[str]) -> dict[str, Inventory]:
        """List /proc only if a slot has no live recorded process, or to find duplicates from time to time."""
        with self._lock:
            spawning = {name: tuple(slots) for name, slots in self._spawning.items()}
        files = self.slots.cache.get(services)
        self.exits.collect()
        steady = {
            name: known
            for name, current in files.items()
            if (known := self._steady.get(name)) is not None
            and known.files is current
            and known.processes <= self.exits.alive
            and name not in spawning
        }
        running = {name for name in files.keys() - steady.keys() if self._all_run(files[name], spawning.get(name, ()))}
        self.index.refresh(len(self.exits) * _LISTING_AGE_S if len(steady) + len(running) == len(files) else 0.0)
        inventories = {}
        for name, current in files.items():
            keys = self.index.keys(name)
            if (known := steady.get(name)) is not None and known.keys == keys:
                inventories[name] = known.inventory
                continue
            self._steady.pop(name, None)
            inventories[name] = inventory = self._take_inventory(name, current, spawning.get(name, ()))
            recorded = [slot for slot in inventory.slots if slot.is_recorded]
            complete = name in running and name not in spawning and len(recorded) == len(current.slots)
            if complete and keys <= {(slot.index, slot.leader_key) for slot in recorded}:
                processes = frozenset(slot.leader.id for slot in recorded if slot.leader is not None)
                self._steady[name] = _Steady(current, keys, processes, inventory)
        return inventories

    def _all_run(self, files: ServiceFiles, spawning: Container[int]) -> bool:
        return not (files.spares or isinstance(files.emptied, Unreadable)) and all(
            index in spawning or (isinstance(slot, SlotRecord) and self.exits.pinned(ProcessId(slot.pid, slot.ticks)))
            for index, slot in files.slots.items()
        )

    def _take_inventory(self, service: str, files: ServiceFiles, spawning: Iterable[int]) -> Inventory:
        recorded = [
            slot.pid
            for slot in (*files.slots.values(), *files.spares.values())
            if isinstance(slot, SlotRecord) and slot.pid > 1
        ]
        inventory = take(service, files, self.index.table(service, recorded), boot=self.boot, spawning=spawning)
        for slot in _with_spares(inventory):
            if slot.leader is not None:
                self.exits.watch(slot.leader.id, service, slot.index)
        return inventory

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
                if not self._spawning[service]:
                    del self._spawning[service]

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
                log.warning("process exit not recorded", service=name, index=index, error=str(error))

    def _adopt(self) -> None:
        """Complete the records of processes that an earlier plane planned and spawned but did not record."""
        self.index.refresh()
        for name, inventory in self._inventories(sorted({*self.slots.services(), *self.index.services()})).items():
            for slot in _with_spares(inventory):
                if slot.leader is None or slot.is_recorded:
                    continue
                log.info("process adopted", service=name, index=slot.index, pid=slot.leader.pid, key=slot.leader_key)
                try:
                    self.slots.write(self._found(name, slot), spare=slot is not inventory.slot(slot.index))
                except FleetError as error:
                    log.warning("adopted process not recorded", service=name, index=slot.index, error=str(error))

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
            folder=plan.folder if plan is not None and same else None,
            boot=self.boot,
            pid=leader.pid,
            ticks=leader.ticks,
            started_at=began,
        )


def _with_spares(inventory: Inventory) -> list[SlotView]:
    return [each for slot in inventory.slots for each in (slot, slot.spare) if each is not None]


def _with_note(record: SlotRecord, process: ProcessId, how: str) -> SlotRecord | None:
    if record.process != process or record.note or record.state is not SlotState.RUNNING:
        return None
    return msgspec.structs.replace(record, note=how)

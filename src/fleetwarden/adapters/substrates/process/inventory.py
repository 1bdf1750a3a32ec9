"""Pure rules for matching slot files with live processes.

Neither source suffices: a file can be out of date, and a process can be unrecorded. A recorded process is the instance
if pid, start time and boot id match. Otherwise a live session leader with the slot's marker is. With the same key, that
applies only if the file records a planned spawn, since anything else is a leftover of an exited instance. A second live
process with another key is reported as a duplicate.
"""

from collections.abc import Iterable

import msgspec

from fleetwarden.adapters.substrates.process.logs import log_name
from fleetwarden.adapters.substrates.process.proc import Marked, ProcessId, Stat
from fleetwarden.adapters.substrates.process.slots import (
    Emptied,
    EmptiedBy,
    Revisions,
    ServiceFiles,
    SlotRecord,
    SlotState,
    Unreadable,
)
from fleetwarden.adapters.substrates.process.table import ProcessTable
from fleetwarden.domain.fleet import Presence

_TAKEN_AWAY = (SlotState.STOPPING, SlotState.REMOVING)


class SlotView(msgspec.Struct, frozen=True, kw_only=True):
    """A slot's file and live processes.

    `leader` is the live instance and `others` are duplicates. `leftovers` are processes of an exited instance. `counts`
    means that the slot was created and has not been removed.
    """

    index: int
    file: SlotRecord | Unreadable | None
    leader: Stat | None = None
    leader_key: str = ""
    others: tuple[Marked, ...] = ()
    leftovers: tuple[Stat, ...] = ()
    counts: bool = True
    this_boot: bool = True
    spare: SlotView | None = None  # the process that is to replace this one

    @property
    def is_leaving(self) -> bool:
        """Whether a scale-down has removed it, and has left its processes to finish their work."""
        record = self.own_record
        return record is not None and record.kill_at is not None

    @property
    def is_half_replaced(self) -> bool:
        return self.spare is not None or (self.record is not None and self.record.draining and self.leader is not None)

    @property
    def record(self) -> SlotRecord | None:
        return self.file if isinstance(self.file, SlotRecord) else None

    @property
    def own_record(self) -> SlotRecord | None:
        """The slot's record, or None if another action has started the live process.

        The record of an unfinished spawn has no pid yet.
        """
        record = self.record
        return record if record is not None and (self.leader is None or record.key == self.leader_key) else None

    @property
    def is_recorded(self) -> bool:
        """Whether the slot's file names the very process that lives in it."""
        record = self.record
        return self.leader is not None and record is not None and record.process == self.leader.id


class Inventory(msgspec.Struct, frozen=True, kw_only=True):
    """A service's slots by index, its presence, and the key of the action that stopped it."""

    service: str
    slots: tuple[SlotView, ...]
    presence: Presence
    stop_key: str = ""
    doubt: str = ""  # why the service's state file is unreliable
    ran: str = ""  # last version, if all slots were removed
    stopped_from: int | None = None
    revisions: Revisions = Revisions()

    @property
    def counted(self) -> tuple[SlotView, ...]:
        return tuple(slot for slot in self.slots if slot.counts)

    @property
    def leaving(self) -> tuple[SlotView, ...]:
        return tuple(slot for slot in self.slots if slot.is_leaving)

    def slot(self, index: int) -> SlotView | None:
        return next((slot for slot in self.slots if slot.index == index), None)


def take(
    service: str, files: ServiceFiles, table: ProcessTable, *, boot: str, spawning: Iterable[int] = ()
) -> Inventory:
    """Build a service's inventory. `spawning` lists the slots that this plane is starting right now."""
    busy = frozenset(spawning)
    indices = sorted({*files.slots, *table.indices(service)})
    slots = tuple(
        _slot_view_with_spare(service, index, files, table, boot=boot, busy=index in busy) for index in indices
    )
    presence, stop_key, problem = _derive_presence(files, slots)
    emptied = files.emptied if isinstance(files.emptied, Emptied) else None
    return Inventory(
        service=service,
        slots=slots,
        presence=presence,
        stop_key=stop_key,
        doubt=problem,
        ran="" if emptied is None else emptied.version,
        stopped_from=None if emptied is None or any(slot.counts for slot in slots) else emptied.count,
        revisions=files.revisions,
    )


def family(service: str, index: int, recorded: ProcessId | None, table: ProcessTable) -> dict[ProcessId, Stat]:
    """Return every live process proven to belong to a slot.

    That covers processes with its marker and all members of the instance's session. A session is the instance's if its
    leader is marked or recorded, or has exited while a marked member remains (a session id is not reused while it has
    members). A marked process in another session counts alone, since someone may have copied the environment into a
    shell. Servers such as nginx overwrite their environment with a process title; for them the proof is a member of the
    recorded session that writes to the slot's log.
    """
    marked = [process.stat for process in table.marked(service, index)]
    found = {stat.id: stat for stat in marked}
    heads = {stat.pid for stat in marked if stat.leads}
    known = table.present(recorded)
    if known is not None and known.lives:
        found[known.id] = known
    if recorded is not None and (
        (known is not None and known.leads)
        or any(stat.session == recorded.pid for stat in marked)
        or any(table.outputs.get(stat.pid) == log_name(service, index) for stat in table.session(recorded.pid))
    ):
        heads.add(recorded.pid)
    for head in heads:
        found |= {stat.id: stat for stat in table.session(head)}
    return found


def _slot_view_with_spare(
    service: str, index: int, files: ServiceFiles, table: ProcessTable, *, boot: str, busy: bool
) -> SlotView:
    file, spare = files.slots.get(index), files.spares.get(index)
    if spare is None:
        return _slot_view(service, index, file, table, boot=boot, busy=busy)
    slot = _slot_view(service, index, file, table.of_key(spare.key, own=False), boot=boot, busy=busy)
    second = _slot_view(service, index, spare, table.of_key(spare.key, own=True), boot=boot, busy=busy)
    return msgspec.structs.replace(slot, spare=second)


def _slot_view(
    service: str, index: int, file: SlotRecord | Unreadable | None, table: ProcessTable, *, boot: str, busy: bool
) -> SlotView:
    record = file if isinstance(file, SlotRecord) else None
    this_boot = record is None or record.boot == boot
    recorded = record.process if record is not None and this_boot else None
    heads = sorted(
        (process for process in table.marked(service, index) if process.stat.leads),
        key=lambda process: process.stat.ticks,
    )
    leader, key = _find_leader(record, table.living(recorded), heads, this_boot=this_boot)
    others: tuple[Marked, ...] = ()
    leftovers: tuple[Stat, ...] = ()
    if leader is None:
        leftovers = tuple(sorted(family(service, index, recorded, table).values(), key=lambda stat: stat.ticks))
    else:
        others = _find_duplicates(leader, key, heads)
    view = SlotView(
        index=index,
        file=file,
        leader=leader,
        leader_key=key,
        others=others,
        leftovers=leftovers,
        counts=leader is not None or busy or _counts(file, this_boot=this_boot, empty=not leftovers),
        this_boot=this_boot or leader is not None,
    )
    return msgspec.structs.replace(view, counts=busy) if view.is_leaving else view


def _find_leader(
    record: SlotRecord | None, living: Stat | None, heads: list[Marked], *, this_boot: bool
) -> tuple[Stat | None, str]:
    """Return the slot's live main process and the key of the action that started it."""
    if living is not None and record is not None:
        return living, record.key
    if record is not None and this_boot:
        ours = [process for process in heads if process.marker.key == record.key]
        if record.state is SlotState.SPAWNING and ours:
            return ours[0].stat, record.key  # the oldest; the others are its children
        heads = [process for process in heads if process.marker.key != record.key]
    if not heads:
        return None, ""
    newest = heads[-1].marker.key
    first = next(process for process in heads if process.marker.key == newest)
    return first.stat, newest


def _find_duplicates(leader: Stat, key: str, heads: list[Marked]) -> tuple[Marked, ...]:
    """Return the first process of each action key in the slot, except the leader's key."""
    found: dict[str, Marked] = {}
    for process in heads:
        if process.marker.key != key and process.stat.id != leader.id:
            found.setdefault(process.marker.key, process)
    return tuple(found.values())


def _counts(file: SlotRecord | Unreadable | None, *, this_boot: bool, empty: bool) -> bool:
    """Whether a slot without a live instance still counts. `empty` means that none of its processes remain."""
    match file:
        case None:
            return False
        case Unreadable():
            return True
    if file.state in _TAKEN_AWAY and this_boot:
        return not empty  # with no processes left, only the file remains to be removed
    return not (file.state is SlotState.SPAWNING and file.fresh)


def _derive_presence(files: ServiceFiles, slots: tuple[SlotView, ...]) -> tuple[Presence, str, str]:
    counted = [slot for slot in slots if slot.counts]
    if counted:
        this_boot = any(slot.this_boot for slot in counted)
        return (Presence.STARTED if this_boot else Presence.NOT_SINCE_BOOT), "", ""
    match files.emptied:
        case Unreadable(reason):
            return Presence.STOPPED_BY_US, "", reason
        case None:
            pass
        case emptied:
            by_stop = emptied.by is EmptiedBy.STOP
            return (Presence.STOPPED_BY_US, emptied.key, "") if by_stop else (Presence.STARTED, "", "")
    ended = [slot.record for slot in slots if slot.record is not None and slot.record.state in _TAKEN_AWAY]
    stopped = [record for record in ended if record.state is SlotState.STOPPING]
    if stopped:
        return Presence.STOPPED_BY_US, stopped[0].ended_by, ""
    return (Presence.STARTED if ended else Presence.NEVER_STARTED), "", ""

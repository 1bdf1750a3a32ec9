"""Graceful termination: SIGTERM, a grace period, then SIGKILL.

Signals go to each instance's process group, and individually to its processes outside that group. An instance has ended
only when all its processes are gone, including orphans. No signal is sent at or after the call's deadline, and SIGKILL
is sent early enough to observe its effect. Only processes proven to belong to the slot are signalled.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from signal import SIGKILL, SIGTERM, Signals
from threading import Event

import msgspec

from fleetwarden.adapters.substrates.process.inventory import SlotView, family
from fleetwarden.adapters.substrates.process.proc import ProcessId, Stat, stat_of
from fleetwarden.adapters.substrates.process.signalling import Signaller, may_signal
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.domain.errors import FleetError, Refused

KILL_WAIT_S = 3.0  # after SIGKILL only an uninterruptible system call keeps a process
SPARE_GRACE_S = 10.0  # for a spare that an interrupted action has left
_STEP_FIRST_S = 0.005
_STEP_MAX_S = 0.05


class Termination(msgspec.Struct, frozen=True, kw_only=True):
    """Result of a termination: the pids signalled, killed with SIGKILL and still alive, and any signalling errors."""

    signalled: tuple[int, ...] = ()
    killed: tuple[int, ...] = ()
    remaining: tuple[int, ...] = ()
    trouble: str = ""

    @property
    def complete(self) -> bool:
        return not self.remaining


class Terminator:
    """Terminates all processes in some of a service's slots concurrently."""

    def __init__(self, supervisor: Supervisor, signaller: Signaller) -> None:
        self._clock = supervisor.clock
        self._supervisor = supervisor
        self._signaller = signaller

    def _recorded(self, slot: SlotView) -> ProcessId | None:
        return slot.record.process if slot.record is not None and slot.record.boot == self._supervisor.boot else None

    def _live_processes(self, service: str, slots: Sequence[SlotView], *, spare: bool | None) -> dict[ProcessId, Stat]:
        """Return the live processes of these slots.

        `spare` selects only those of the spares (True), only the others (False), or both (None).
        """
        copies = [(slot, each) for slot in slots for each in (slot, slot.spare) if each is not None]
        table = self._supervisor.table(service, [found.pid for _, each in copies if (found := self._recorded(each))])
        members: dict[ProcessId, Stat] = {}
        for slot, copy in copies:
            if spare in (None, copy is not slot):
                second = None if spare is None or slot.spare is None else slot.spare.record
                own = table if second is None else table.of_key(second.key, own=copy is not slot)
                members |= family(service, slot.index, self._recorded(copy), own)
        return members

    def signal(self, service: str, slot: SlotView, number: Signals, *, spare: bool, main_only: bool) -> list[int]:
        """Send one signal without waiting, and return the pids. Raises Refused or Retryable if none was sent."""
        alive = self._live_processes(service, [slot], spare=spare)
        for stat in alive.values():
            may_signal(stat)
        main = self._recorded(slot.spare if spare and slot.spare else slot)
        only = [alive[main]] if main_only and main is not None and main in alive else []
        run = _TerminationRun(self._signaller)
        run.send(only or alive.values(), number, groups=not only)
        if not (signalled := run.ending({}).signalled) and run.trouble:
            raise Refused(run.trouble, code="not_permitted")
        return list(signalled)

    def end_spare(self, service: str, slot: SlotView, deadline: float) -> Termination:
        return self.end(service, [slot], grace_s=SPARE_GRACE_S, deadline=deadline, spare=True)

    def end(
        self,
        service: str,
        slots: Sequence[SlotView],
        *,
        grace_s: float,
        deadline: float,
        main_first: bool = False,
        spare: bool | None = None,
        leave_after_s: float | None = None,
    ) -> Termination:
        """Terminate the slots' processes, with `grace_s` between SIGTERM and SIGKILL. `deadline` is monotonic.

        With `main_first`, the other processes get SIGTERM only once the recorded ones have ended.
        With `leave_after_s`, return that early in the grace period, and leave the rest of it to the caller.
        Raises Refused (`self_target`) or Retryable, but only before the first signal.
        """
        alive = self._live_processes(service, slots, spare=spare)
        for stat in alive.values():
            may_signal(stat)
        started = self._clock.monotonic()
        if not alive or started >= deadline:
            return Termination(remaining=_pids(alive))
        run = _TerminationRun(self._signaller)
        kill_at = min(started + grace_s, deadline - min(KILL_WAIT_S, (deadline - started) / 2))
        give_up = min(deadline, kill_at + KILL_WAIT_S)
        if leave_after_s is not None:
            kill_at, give_up = math.inf, min(deadline, started + leave_after_s)
        recorded = {self._recorded(each) for slot in slots for each in (slot, slot.spare) if each is not None}
        mains = {process for process in alive if main_first and process in recorded}
        run.send([alive[main] for main in mains] or alive.values(), SIGTERM, groups=not mains)
        step, never = _STEP_FIRST_S, Event()
        while True:
            now = self._clock.monotonic()
            try:
                still = _still(alive)
                if not still or now >= kill_at:  # rescan by session and marker for new children
                    still |= self._live_processes(service, slots, spare=spare)
                alive = still
            except FleetError as error:  # /proc is unreadable, so assume that they are alive
                run.trouble = error.message
            if not alive or now >= give_up:
                return run.ending(alive)
            if now >= kill_at:
                run.send(alive.values(), SIGKILL)
            elif mains and mains.isdisjoint(alive):
                mains = set()
                run.send(alive.values(), SIGTERM)
            until = give_up if now >= kill_at else min(kill_at, give_up)
            self._clock.wait(never, min(step, until - now))
            step = min(step * 2, _STEP_MAX_S)


class _TerminationRun:
    """Sends and records the signals of one termination."""

    def __init__(self, signaller: Signaller) -> None:
        self._signaller = signaller
        self._signalled: dict[int, None] = {}
        self._killed: dict[int, None] = {}
        self.trouble = ""

    def send(self, stats: Iterable[Stat], number: Signals, *, groups: bool = True) -> None:
        """Signal each group whose leader is listed, then the remaining processes individually."""
        reached: set[int] = set()
        for stat in sorted(stats, key=lambda stat: (stat.group != stat.pid, stat.ticks)):
            leads = groups and stat.group == stat.pid
            if leads or stat.group not in reached:
                if not self._try_send(stat, number, group=leads):
                    continue
                if leads:
                    reached.add(stat.group)
            self._note(stat, number)

    def _try_send(self, stat: Stat, number: Signals, *, group: bool) -> bool:
        try:
            return self._signaller.send(stat, number, group=group)
        except FleetError as error:
            self.trouble = error.message
            return False

    def _note(self, stat: Stat, number: Signals) -> None:
        self._signalled[stat.pid] = None
        if number == SIGKILL:
            self._killed[stat.pid] = None

    def ending(self, alive: Mapping[ProcessId, Stat]) -> Termination:
        return Termination(
            signalled=tuple(self._signalled),
            killed=tuple(self._killed),
            remaining=_pids(alive),
            trouble=self.trouble,
        )


def _still(stats: Mapping[ProcessId, Stat]) -> dict[ProcessId, Stat]:
    """Return the current status of the processes that are still alive."""
    found = ((process, stat_of(process.pid)) for process in stats)
    return {process: stat for process, stat in found if stat is not None and stat.id == process and stat.lives}


def _pids(stats: Mapping[ProcessId, Stat]) -> tuple[int, ...]:
    return tuple(sorted(process.pid for process in stats))

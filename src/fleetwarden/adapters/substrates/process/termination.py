"""Graceful termination: SIGTERM, a grace period, then SIGKILL.

Signals go to each instance's process group, and individually to its processes outside that group. An instance has ended
only when all its processes are gone, including orphans. No signal is sent at or after the call's deadline, and SIGKILL
is sent early enough to observe its effect. Only processes proven to belong to the slot are signalled.
"""

from __future__ import annotations

import signal
from collections.abc import Iterable, Mapping
from threading import Event

import msgspec

from fleetwarden.adapters.substrates.process.inventory import family
from fleetwarden.adapters.substrates.process.proc import ProcessId, Stat, stat_of
from fleetwarden.adapters.substrates.process.signalling import Signaller, may_signal
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.domain.errors import FleetError

__all__ = ["KILL_WAIT_S", "Termination", "Terminator"]

KILL_WAIT_S = 3.0  # after SIGKILL only an uninterruptible system call keeps a process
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

    def _members(self, service: str, recorded: Mapping[int, ProcessId | None]) -> dict[ProcessId, Stat]:
        """All live processes of these slots; `recorded`: the process that each slot's file names on this boot."""
        table = self._supervisor.table(service, [process.pid for process in recorded.values() if process is not None])
        found: dict[ProcessId, Stat] = {}
        for index, process in recorded.items():
            found |= family(service, index, process, table)
        return found

    def end(
        self,
        service: str,
        recorded: Mapping[int, ProcessId | None],
        *,
        grace_s: float,
        deadline: float,
        main_first: bool = False,
    ) -> Termination:
        """Terminate the slots' processes, with `grace_s` between SIGTERM and SIGKILL. `deadline` is monotonic.

        With `main_first`, the other processes get SIGTERM only once the recorded ones have ended.
        Raises Refused (`self_target`) or Retryable, but only before the first signal.
        """
        alive = self._members(service, recorded)
        for stat in alive.values():
            may_signal(stat)
        started = self._clock.monotonic()
        if not alive or started >= deadline:
            return Termination(remaining=_pids(alive))
        run = _TerminationRun(self._signaller)
        kill_at = min(started + grace_s, deadline - min(KILL_WAIT_S, (deadline - started) / 2))
        give_up = min(deadline, kill_at + KILL_WAIT_S)
        mains = alive.keys() & recorded.values() if main_first else set()
        run.send([alive[main] for main in mains] or alive.values(), signal.SIGTERM, groups=not mains)
        step, never = _STEP_FIRST_S, Event()
        while True:
            now = self._clock.monotonic()
            try:
                still = _still(alive)
                if not still or now >= kill_at:  # rescan by session and marker for new children
                    still |= self._members(service, recorded)
                alive = still
            except FleetError as error:  # /proc is unreadable, so assume that they are alive
                run.trouble = error.message
            if not alive or now >= give_up:
                return run.ending(alive)
            if now >= kill_at:
                run.send(alive.values(), signal.SIGKILL)
            elif mains and mains.isdisjoint(alive):
                mains = set()
                run.send(alive.values(), signal.SIGTERM)
            until = give_up if now >= kill_at else kill_at
            self._clock.wait(never, min(step, until - now))
            step = min(step * 2, _STEP_MAX_S)


class _TerminationRun:
    """Sends and records the signals of one termination."""

    def __init__(self, signaller: Signaller) -> None:
        self._signaller = signaller
        self._signalled: dict[int, None] = {}
        self._killed: dict[int, None] = {}
        self.trouble = ""

    def send(self, stats: Iterable[Stat], number: signal.Signals, *, groups: bool = True) -> None:
        """Signal each group whose leader is listed, then the remaining processes individually."""
        reached: set[int] = set()
        for stat in sorted(stats, key=lambda stat: (stat.group != stat.pid, stat.ticks)):
            leads = groups and stat.group == stat.pid
            if leads or stat.group not in reached:
                if not self._sent(stat, number, group=leads):
                    continue
                if leads:
                    reached.add(stat.group)
            self._note(stat, number)

    def _sent(self, stat: Stat, number: signal.Signals, *, group: bool) -> bool:
        try:
            return self._signaller.send(stat, number, group=group)
        except FleetError as error:
            self.trouble = error.message
            return False

    def _note(self, stat: Stat, number: signal.Signals) -> None:
        self._signalled[stat.pid] = None
        if number == signal.SIGKILL:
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

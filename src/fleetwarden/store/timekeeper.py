"""Store time: the wall clock minus the steps that it has made.

A step is detected by comparing the wall clock with the machine's uptime, also across a restart of the plane. After a
reboot, only a clock that is behind the newest stored time shows a step: one that is ahead looks like downtime.
"""

import threading
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from typing import NamedTuple

import msgspec

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.wall_time import ClockStep, offset_at, readings_of
from fleetwarden.ports.system import Boot, Clock

STEPS, ANCHOR, PINS = FACTS = "store.clock_steps", "store.clock_anchor", "store.clock_pins"
TOLERANCE = 2 * SECOND  # a smaller jump is followed
ANCHOR_DRIFT_MAX = SECOND // 2  # before the anchor is stored again
SKEW_MAX = 5 * SECOND  # of another machine's timestamp that is about the present
STEPS_MAX = 1000
PINS_MAX = 5000


class Reading(NamedTuple):
    """The wall clock, and the uptimes before and after it was read. They are None if uptime proves nothing."""

    wall: Micros
    uptimes: tuple[Micros, Micros] | None


class _Anchor(msgspec.Struct, frozen=True):
    """The store time at which a machine booted."""

    boot: str
    booted_at: Micros


def _steps_in(text: str | None) -> tuple[ClockStep, ...]:
    return msgspec.json.decode(text or "[]", type=tuple[ClockStep, ...])


def offset_in(text: str | None) -> Micros:
    """Return the wall clock minus store time, given the stored fact `STEPS`."""
    return next((step.offset for step in _steps_in(text)[-1:]), 0)


class Timekeeper(ABC):
    """Tracks the steps of a store's wall clock. It is a `Clock` in store time, and a `wall_time.Conversion`."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._boot: Callable[[], Boot] = getattr(clock, "boot", Boot)
        self._mutex = threading.RLock()
        self.steps: tuple[ClockStep, ...] = ()
        self._offset = self._newest = 0
        self._booted_at: Micros | None = None
        self._pins: dict[Micros, Micros] = {}  # by wall time: see `from_wall`
        self._stored_anchor: _Anchor | None = None
        self._stored_steps: tuple[ClockStep, ...] = ()
        self._stored_pins = 0

    @abstractmethod
    def now(self) -> Micros:
        """Store time, without a transaction."""

    def monotonic(self) -> float:
        return self._clock.monotonic()

    def wait(self, event: threading.Event, timeout_s: float) -> bool:
        return self._clock.wait(event, timeout_s)

    def to_wall(self, at: Micros) -> Micros:
        return at + offset_at(self.steps, at) if self.steps else at

    def from_wall(self, wall: Micros) -> Micros:
        """Convert a wall clock time to store time.

        Of the times that a step back has repeated, choose the latest that is not in the future. An earlier time is
        pinned, so that a container's start does not move when the clock reaches that time again.
        """
        now = self.now()
        if not self.steps:
            return wall
        with self._mutex:
            if wall in self._pins:
                return self._pins[wall]
            readings = readings_of(self.steps, wall)
            past = next((at for at in readings if at <= now + SKEW_MAX), None)
            if past is None:
                return wall - self._offset
            if past != readings[0] and len(self._pins) < PINS_MAX:
                self._pins[wall] = past
            return past

    def restore(self, facts: Mapping[str, str]) -> None:
        """Adopt the stored `FACTS`. A step that another plane has recorded replaces this plane's own measurement."""
        with self._mutex:
            if (steps := _steps_in(facts.get(STEPS))) != self._stored_steps:
                self.steps = self._stored_steps = steps
                self._offset, self._booted_at = offset_in(facts.get(STEPS)), None
            if not self._newest and ANCHOR in facts:
                self._stored_anchor = anchor = msgspec.json.decode(facts[ANCHOR], type=_Anchor)
                self._booted_at = anchor.booted_at if anchor.boot == self._boot().id else None
            pins = msgspec.json.decode(facts.get(PINS, "{}"), type=dict[Micros, Micros])
            self._pins, self._stored_pins = pins | self._pins, len(pins)

    def unsaved(self) -> dict[str, str]:
        """Return the `FACTS` that have changed since they were stored. Pass them to `saved` after the commit."""
        with self._mutex:
            changed: dict[str, object] = {}
            if self.steps != self._stored_steps:
                changed[STEPS] = self.steps
            if len(self._pins) != self._stored_pins:
                changed[PINS] = self._pins
            if self._booted_at is not None and (boot := self._boot().id):
                stored = self._stored_anchor
                if not stored or stored.boot != boot or abs(stored.booted_at - self._booted_at) > ANCHOR_DRIFT_MAX:
                    changed[ANCHOR] = _Anchor(boot, self._booted_at)
            return {name: msgspec.json.encode(value).decode() for name, value in changed.items()}

    def saved(self, facts: Mapping[str, str]) -> None:
        """Note that these facts from `unsaved` are now committed."""
        with self._mutex:
            if STEPS in facts:
                self._stored_steps = _steps_in(facts[STEPS])
            if PINS in facts:
                self._stored_pins = len(msgspec.json.decode(facts[PINS]))
            if ANCHOR in facts:
                self._stored_anchor = msgspec.json.decode(facts[ANCHOR], type=_Anchor)

    def _uptime(self) -> Micros:
        return round((self._clock.monotonic() + self._boot().suspended_s) * SECOND)

    def _expected(self, reading: Reading) -> Micros:
        """Return the store time nearest to this reading that needs no step."""
        at = reading.wall - self._offset
        if reading.uptimes is None or self._booted_at is None:
            return max(at, self._newest)
        earliest, latest = (self._booted_at + uptime for uptime in reading.uptimes)
        return min(max(at, earliest), latest)

    def _accept(self, reading: Reading) -> Micros | None:
        """Return the store time of a reading, or None if the clock seems to have stepped."""
        with self._mutex:
            at = reading.wall - self._offset
            error = at - self._expected(reading)
            if abs(error) > TOLERANCE:
                return None
            if reading.uptimes is not None:
                self._booted_at = at - reading.uptimes[1] if self._booted_at is None else self._booted_at + error
            self._newest = max(self._newest, at)
            return self._newest

    def _reconcile(self, reading: Reading, newest_stored: Micros) -> Micros:
        """Return the store time of a fresh reading, and record a step if there was one."""
        with self._mutex:
            self._newest = max(self._newest, newest_stored)
            if self._newest > self._expected(reading) + TOLERANCE:  # time has passed while this machine was paused
                self._booted_at = None
            if (accepted := self._accept(reading)) is not None:
                return accepted
            at = max(self._expected(reading), self._newest + 1)
            offset = reading.wall - at
            step = ClockStep(after=self._newest, at=at, size=offset - self._offset, offset=offset)
            self.steps = (*self.steps[-STEPS_MAX + 1 :], step)
            self._offset, self._newest = offset, at
            self._booted_at = None if reading.uptimes is None else at - reading.uptimes[1]
            return at


class UncorrectedTime(Timekeeper):
    """The time of a store that keeps no record of clock steps."""

    def now(self) -> Micros:
        return self._clock.now()


def timekeeper_of(store: object, clock: Clock) -> Timekeeper:
    """Return the timekeeper of a built-in or injected store."""
    time = getattr(store, "time", None)
    return time if isinstance(time, Timekeeper) else UncorrectedTime(clock)

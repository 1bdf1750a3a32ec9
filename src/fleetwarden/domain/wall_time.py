"""Conversion between store time and the wall clock, which differ after a clock step.

Every timestamp inside a plane is in store time, which a step does not move, so durations and the order of events
survive it. A timestamp is converted where it leaves or enters: when it is displayed, compared with a time of day, or
read from another program.

Like the time zone, the conversion belongs to the process. A plane installs its own with `follow`. Without one, and
until the first step, both times are equal. All times are in microseconds.
"""

from collections.abc import Callable, Sequence
from typing import Protocol

import msgspec


class ClockStep(msgspec.Struct, frozen=True, kw_only=True):
    """A jump of the wall clock. It happened between the store times `after` and `at`."""

    after: int
    at: int
    size: int  # negative if the clock was set back
    offset: int  # the wall clock minus store time, from then on


class Conversion(Protocol):
    def to_wall(self, at: int) -> int: ...

    def from_wall(self, wall: int) -> int: ...


_installed: list[Conversion] = []


def follow(conversion: Conversion) -> Callable[[], None]:
    """Install a conversion, and return the function that removes it."""
    _installed.append(conversion)

    def remove() -> None:
        if conversion in _installed:
            _installed.remove(conversion)

    return remove


def to_wall(at: int) -> int:
    """Return what the wall clock showed, or will show, at this store time."""
    for conversion in _installed[-1:]:
        return conversion.to_wall(at)
    return at


def from_wall(wall: int) -> int:
    """Return the store time of a timestamp from outside. 0, which stands for "never", stays 0."""
    for conversion in _installed[-1:]:
        return wall and conversion.from_wall(wall)
    return wall


def offset_at(steps: Sequence[ClockStep], at: int) -> int:
    """Return the wall clock minus store time, at this store time."""
    return next((step.offset for step in reversed(steps) if step.at <= at), 0)


def readings_of(steps: Sequence[ClockStep], wall: int) -> list[int]:
    """Return the store times at which the wall clock showed `wall`, the latest first.

    A step back repeats some times, and a step forward skips some.
    """
    found, until = [], float("inf")
    for step in reversed(steps):
        if step.after <= wall - step.offset <= until:
            found.append(wall - step.offset)
        until = step.at
    return [*found, wall] if wall <= until else found

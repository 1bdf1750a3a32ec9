"""Ports for the clock, id generation and notifications, injected into controllers.

No other code reads the time, sleeps or draws random numbers, so a seeded simulation can run the real code.
Implementations must never block beyond the given timeout.
"""

from collections.abc import Mapping
from threading import Event
from typing import NamedTuple, Protocol

import msgspec

from fleetwarden.domain.identifiers import JsonValue, Micros


class Boot(NamedTuple):
    """The machine's current boot. `Clock.monotonic` plus `suspended_s` is its uptime, if it has an `id`."""

    id: str = ""
    suspended_s: float = 0.0
    simulated: bool = False


class Clock(Protocol):
    """Time.  `now` may step; `monotonic` never goes back and is for durations only.

    With the optional method `boot() -> Boot`, a step is also detected while no plane runs.
    """

    def now(self) -> Micros:
        """Return this machine's time in microseconds since the epoch. Rules use `tx.now()` instead."""

    def monotonic(self) -> float:
        """Seconds since some fixed moment of this process."""

    def wait(self, event: Event, timeout_s: float) -> bool:
        """Wait up to `timeout_s` (≥ 0) and return whether the event is set. All waits must use this method."""


class IdSource(Protocol):
    """Unique names and jitter."""

    def new(self) -> str:
        """Return 16 practically unique hex digits, for idempotency keys and plane names."""

    def fraction(self) -> float:
        """Return a number in [0, 1) for jitter. Never use it for anything that a rule reads."""


class Notice(msgspec.Struct, frozen=True, kw_only=True):
    """A notification: a one-sentence summary and the related ids."""

    severity: str  # critical | error | warning | info
    subject: str  # a service, or "" for the plane itself
    summary: str
    detail: Mapping[str, JsonValue] = {}


class Notifier(Protocol):
    """Sends best-effort notifications. Must not raise on delivery failure or block for more than 10 s.

    The caller always writes the journal entry, in the transaction that caused the notice.
    """

    name: str

    def notify(self, notice: Notice) -> bool:
        """Deliver the notice, and return whether that succeeded."""

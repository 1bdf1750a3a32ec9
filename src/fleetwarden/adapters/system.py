"""The system clock, random source and heap.

Only adapters read the time or draw random numbers. Use `monotonic` for durations. `now` may step, and is for display
and for the store, which supplies the time that rules use.
"""

import ctypes
import secrets
import sys
import time
from functools import cache
from pathlib import Path
from threading import TIMEOUT_MAX, Event

from fleetwarden.domain.identifiers import Micros
from fleetwarden.ports.system import Boot

_FRACTION_BITS = 53  # as many as a float holds exactly
_MALLOC_TRIM = getattr(ctypes.CDLL(None), "malloc_trim", None) if sys.platform == "linux" else None


def trim_heap() -> None:
    """Return freed memory to the system. glibc otherwise keeps what each thread used during a burst of actions."""
    if _MALLOC_TRIM is not None:
        _MALLOC_TRIM(ctypes.c_size_t(0))


@cache
def _boot_id() -> str:
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
    except OSError:
        return ""


class SystemClock:
    """Clock port over this machine."""

    def now(self) -> Micros:
        """Microseconds since the epoch; exact, without a detour over floats."""
        return time.time_ns() // 1000

    def monotonic(self) -> float:
        """Seconds since some fixed moment; unaffected by steps of the wall clock."""
        return time.monotonic()

    def boot(self) -> Boot:
        """Return the boot's id and the time that the machine has been suspended since that boot.

        Only Linux identifies a boot. Its monotonic clock stands still during a suspension.
        """
        if sys.platform != "linux":
            return Boot()
        return Boot(_boot_id(), time.clock_gettime(time.CLOCK_BOOTTIME) - time.monotonic())

    def wait(self, event: Event, timeout_s: float) -> bool:
        """Wait until `event` is set or `timeout_s` (≥ 0) passed; returns whether it is set."""
        return event.wait(min(max(0.0, timeout_s), TIMEOUT_MAX))


class SystemIds:
    """IdSource port over the operating system's random numbers."""

    def new(self) -> str:
        """16 hex digits (64 random bits)."""
        return secrets.token_hex(8)

    def fraction(self) -> float:
        """Return a random number in [0, 1)."""
        return secrets.randbits(_FRACTION_BITS) / (1 << _FRACTION_BITS)

"""Polls signals between ticks, so that a first job or a surge need not wait for the periodic tick.

It only wakes the autoscaler, which reads and validates the signals itself.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

from fleetwarden.controllers.autoscaler.trigger import AUTOSCALER
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain.signals.model import NoSample, Pair, Reading, Sample, SampleFault

FROM_ZERO: Final = "fleet_autoscale_from_zero"
SURGES: Final = "fleet_autoscale_surges"
INTERVAL_S: Final = 1.0
BACKOFF_S: Final = 5.0  # after a failed read, so that one source's timeouts do not slow down the others
CPU_SHARE_MAX: Final = 0.2  # of one core: a large fleet is polled less often


class Threshold(NamedTuple):
    """The value of a signal above which its service would grow, and how often to compare the two."""

    value: float
    every_s: float = INTERVAL_S


class DemandPoller:
    """Polls signals between ticks, and wakes the autoscaler when a signal exceeds its threshold.

    `thresholds` gives the pairs to poll. `read` may leave pairs out. `cpu_s` is the CPU time of the plane.
    """

    def __init__(
        self,
        wakes: Wakeups,
        thresholds: Callable[[], Mapping[Pair, Threshold]],
        read: Callable[[Sequence[Pair]], Mapping[Pair, Reading]],
        monotonic: Callable[[], float],
        cpu_s: Callable[[], float] = float,
    ) -> None:
        self._wakes = wakes
        self._thresholds = thresholds
        self._read = read
        self._monotonic = monotonic
        self._cpu_s = cpu_s
        self._paused: dict[Pair, float] = {}  # until when
        self._woke_at: dict[Pair, float] = {}  # the threshold at which each last woke the autoscaler
        self._rests_until = 0.0

    def run(self) -> bool:
        """Poll once, and return whether the autoscaler was woken. Raises StoreUnavailable."""
        thresholds, now = self._thresholds(), self._monotonic()
        # A service that has grown since is not paused, so that a rising load is followed step by step.
        self._paused = {
            pair: until
            for pair, until in self._paused.items()
            if until > now and pair in thresholds and self._woke_at.get(pair) in (None, thresholds[pair].value)
        }
        self._woke_at = {pair: value for pair, value in self._woke_at.items() if pair in self._paused}
        if now < self._rests_until or not (due := [pair for pair in thresholds if pair not in self._paused]):
            return False
        began_s, woken = self._cpu_s(), False
        readings = self._read(due)
        self._rests_until = now + (self._cpu_s() - began_s) / CPU_SHARE_MAX
        for pair, reading in readings.items():
            value, every_s = thresholds[pair]
            if every_s > INTERVAL_S:
                self._paused[pair] = now + every_s - INTERVAL_S / 2
            if isinstance(reading, Sample) and reading.value > value:
                self._woke_at[pair], woken = value, True
            if pair in self._woke_at or (isinstance(reading, NoSample) and reading.fault is not SampleFault.NOT_ASKED):
                self._paused[pair] = self._monotonic() + max(BACKOFF_S, every_s)  # also limits futile ticks
        if woken:
            self._wakes.wake(AUTOSCALER)
        return woken

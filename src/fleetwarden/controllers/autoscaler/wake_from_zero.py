"""Polls the queues of services that are scaled to zero, so that a first job need not wait for the periodic tick.

It only wakes the autoscaler, which reads and validates the signals itself.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from fleetwarden.controllers.autoscaler.trigger import AUTOSCALER
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain.signals.model import NoSample, Pair, Reading, Sample, SampleFault

CADENCE: Final = "fleet_autoscale_from_zero"
INTERVAL_S: Final = 1.0
BACKOFF_S: Final = 5.0  # after a failed read, so that one source's timeouts do not slow down the others


class ZeroPoller:
    """`sleeping` gives the pairs to poll, each with its activation threshold. `read` may leave pairs out."""

    def __init__(
        self,
        wakes: Wakeups,
        sleeping: Callable[[], Mapping[Pair, float]],
        read: Callable[[Sequence[Pair]], Mapping[Pair, Reading]],
        monotonic: Callable[[], float],
    ) -> None:
        self._wakes = wakes
        self._sleeping = sleeping
        self._read = read
        self._monotonic = monotonic
        self._paused: dict[Pair, float] = {}  # until when

    def run(self) -> bool:
        """Poll once, and return whether the autoscaler was woken. Raises StoreUnavailable."""
        sleeping, now = self._sleeping(), self._monotonic()
        self._paused = {pair: until for pair, until in self._paused.items() if until > now and pair in sleeping}
        woken = False
        for pair, reading in self._read([pair for pair in sleeping if pair not in self._paused]).items():
            active = isinstance(reading, Sample) and reading.value > sleeping[pair]
            if active or (isinstance(reading, NoSample) and reading.fault is not SampleFault.NOT_ASKED):
                self._paused[pair] = self._monotonic() + BACKOFF_S  # also limits ticks that cannot use the sample
            woken |= active
        if woken:
            self._wakes.wake(AUTOSCALER)
        return woken

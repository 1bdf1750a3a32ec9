"""Port for reading scaling signals.

A provider reads many (service, signal) pairs in one bounded, read-only call. A pair without a usable value gets a
NoSample with a reason, never zero. Callers cannot supply queries, only symbols that the deployment defined.
"""

from collections.abc import Mapping, Sequence
from typing import Protocol

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.signals.model import Pair, Reading


class ScalingSignalProvider(Protocol):
    """Reads signals with one bulk call per tick. Must be thread-safe."""

    name: str

    def signal_values(self, pairs: Sequence[Pair], at: Micros) -> Mapping[Pair, Reading]:
        """Read these distinct pairs within 10 s, even if the source hangs.

        `at` is the store's time before the call; `observed_at` uses the same clock. Every pair gets a reading, which is
        NoSample(not_asked) if it was rotated out of this batch. Raises Retryable if the whole source is unavailable,
        which leaves all pairs unknown and is reported in health.
        """


class SingleSignalProvider(Protocol):
    """Reads one pair per call.

    Used only if `trusted_in_process` is set, meaning that it reads from local memory and cannot hang. Network providers
    must read in bulk, so that an outage costs one timeout instead of one per pair.
    """

    name: str
    trusted_in_process: bool

    def signal_value(self, pair: Pair, at: Micros) -> Reading:
        """Read one signal of one service, or raise Retryable. See ScalingSignalProvider for `at`."""


type SignalProvider = ScalingSignalProvider | SingleSignalProvider  # accepted from a deployment

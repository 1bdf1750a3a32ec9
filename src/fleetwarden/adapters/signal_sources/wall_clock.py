"""Adapts a custom signal provider, which knows only the wall clock, to store time."""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.signals.model import Pair, Reading, Sample
from fleetwarden.domain.wall_time import from_wall, to_wall
from fleetwarden.ports.signals import ScalingSignalProvider


class WallClockProvider:
    """Converts the time of a request, and the times of the samples that it returns."""

    def __init__(self, custom: ScalingSignalProvider) -> None:
        self.name = custom.name
        self._custom = custom

    def signal_values(self, pairs: Sequence[Pair], at: Micros) -> Mapping[Pair, Reading]:
        readings = self._custom.signal_values(pairs, to_wall(at))
        return {pair: _in_store_time(reading) for pair, reading in readings.items()}


def _in_store_time(reading: Reading) -> Reading:
    if isinstance(reading, Sample) and type(reading.observed_at) is int:
        return replace(reading, observed_at=from_wall(reading.observed_at))
    return reading

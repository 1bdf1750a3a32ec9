"""The values of checked signals before each deploy, so that a version is not blamed for its predecessor's errors.

They are kept in memory.  After a change of leader, a running watch judges its signals by their bounds alone.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping, Sequence

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.rollouts.watch import DeployWatch
from fleetwarden.domain.signals.model import Reading, Sample

__all__ = ["SignalBaselines"]

SAMPLES_MAX = 128  # per signal; they must reach back to the start of a rollout when it ends
SUSTAINED: Micros = 10 * SECOND  # a shorter spike before a deploy excuses nothing


class SignalBaselines:
    """Remembers the recent values of each checked signal, and the values from before each watched deploy."""

    def __init__(self) -> None:
        self._recent: dict[str, dict[str, deque[tuple[Micros, float]]]] = {}
        self._pinned: dict[
            str, tuple[str, Mapping[str, Sequence[float]]]
        ] = {}  # by service: the version and its baseline

    def record(self, readings: Mapping[str, Mapping[str, Reading]]) -> None:
        """Add readings by service and signal, and forget the services that have none."""
        self._recent = {service: self._recent.get(service, {}) for service in readings}
        for service, signals in readings.items():
            for signal, reading in signals.items():
                recent = self._recent[service].setdefault(signal, deque(maxlen=SAMPLES_MAX))
                if not isinstance(reading, Sample):
                    recent.clear()  # an old value says nothing about a later deploy
                elif not recent or recent[-1][1] != reading.value:
                    recent.append((reading.observed_at, reading.value))

    def pin(self, watch: DeployWatch, began: Micros) -> None:
        """Fix the baseline of the watched version: the values as its rollout began, and shortly before."""
        recent = self._recent.get(watch.service, {})
        earlier, last = (
            {signal: value for signal, samples in recent.items() for at, value in samples if at <= until}
            for until in (began - SUSTAINED, began)
        )
        values = {signal: (value, last[signal]) for signal, value in earlier.items()}
        self._pinned[watch.service] = (watch.version, values)

    def of(self, watch: DeployWatch) -> Mapping[str, Sequence[float]]:
        """Return the baseline of the watched version, by signal. A watch that continues a deploy's watch has it too."""
        version, values = self._pinned.get(watch.service, ("", {}))
        return values if watch.changes_version and version == watch.version else {}

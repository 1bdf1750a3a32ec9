"""The values of checked signals before each deploy, so that a version is not blamed for its predecessor's errors.

They are kept in memory.  After a change of leader, a running watch judges its signals by their bounds alone.
"""

from collections import deque
from collections.abc import Mapping, Sequence

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.signals.model import Reading, Sample
from fleetwarden.domain.watches.watch import DeployWatch

SAMPLES_MAX = 128  # per signal; they must reach back to the start of a rollout when it ends
SUSTAINED: Micros = 10 * SECOND  # a shorter spike before a deploy excuses nothing


class SignalBaselines:
    """Remembers the recent values of each checked signal, and the values from before each watched deploy."""

    def __init__(self) -> None:
        # By service and signal: the time and value of each change, oldest first.
        self._recent: dict[str, dict[str, deque[tuple[Micros, float]]]] = {}
        # By service: the watched version and its baseline.
        self._pinned: dict[str, tuple[str, Mapping[str, Sequence[float]]]] = {}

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
        """Store the baseline of the watched version, whose rollout started at `began`.

        The baseline has two values of each signal: the value `SUSTAINED` before the rollout, and the value at its
        start.
        """
        recent = self._recent.get(watch.service, {})
        earlier = _values_at(recent, began - SUSTAINED)
        at_start = _values_at(recent, began)
        values = {signal: (value, at_start[signal]) for signal, value in earlier.items()}
        self._pinned[watch.service] = (watch.version, values)

    def of(self, watch: DeployWatch) -> Mapping[str, Sequence[float]]:
        """Return the baseline of the watched version, by signal. It is empty unless the watch judges that release.

        A watch that has taken over from the deploy's watch gets the same baseline.
        """
        version, values = self._pinned.get(watch.service, ("", {}))
        return values if watch.changes_version and version == watch.version else {}


def _values_at(recent: Mapping[str, Sequence[tuple[Micros, float]]], until: Micros) -> dict[str, float]:
    """Return the last value that each signal had at the time `until`. A signal without a value by then is left out."""
    values = {}
    for signal, samples in recent.items():
        for at, value in samples:
            if at <= until:
                values[signal] = value
    return values

"""Wiring for the polls of services with `poll_s`, which read the same provider as a tick."""

import time
from collections.abc import Callable, Mapping, Sequence

from fleetwarden.controllers.autoscaler.demand_poller import DemandPoller, Threshold
from fleetwarden.controllers.autoscaler.trigger import AUTOSCALER
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.signals.model import NoSample, Pair, Reading, SampleFault
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.signals import ScalingSignalProvider
from fleetwarden.ports.stores import Store


class SurgePolls:
    """Polls the signals of services with `poll_s` between ticks, against the last tick's `thresholds`."""

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        wakes: Wakeups,
        provider: ScalingSignalProvider,
        thresholds: Callable[[], Mapping[Pair, Threshold]],
    ) -> None:
        self._store, self._configuration, self._wakes, self._provider = store, configuration, wakes, provider
        self._poller = DemandPoller(wakes, thresholds, self._read_signals, time.monotonic, time.process_time)
        self._fleet: Fleet | None = None

    def run(self) -> None:
        """Poll the signals that are due. Raises StoreUnavailable.

        A changed fleet wakes the autoscaler at once, since only a tick determines what to poll.
        """
        if (fleet := self._configuration.current().fleet) is not self._fleet:
            self._fleet = fleet
            if any(each.scaling is not None and each.scaling.poll_s for each in fleet.services.values()):
                self._wakes.wake(AUTOSCALER)
        self._poller.run()

    def _read_signals(self, pairs: Sequence[Pair]) -> Mapping[Pair, Reading]:
        """Read the signals. A failed source yields `NoSample`, and is left to the ticks to report."""
        try:
            return self._provider.signal_values(pairs, self._store.read(lambda tx: tx.now()))
        except Retryable as error:
            fault, why = SampleFault.SOURCE_FAILED, str(error)
            return {pair: NoSample(service=pair.service, signal=pair.signal, fault=fault, reason=why) for pair in pairs}

"""Adapts a single-pair signal provider to the bulk interface, with a time limit.

A network provider would wait once per hanging pair, so only providers marked `trusted_in_process` are accepted. Others
are rejected at setup.
"""

from collections.abc import Callable, Mapping, Sequence
from threading import Lock

import structlog

from fleetwarden.domain.errors import Misconfigured, Retryable
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.signals.model import NoSample, Pair, Reading, Sample, SampleFault
from fleetwarden.ports.signals import ScalingSignalProvider, SignalProvider, SingleSignalProvider

log = structlog.get_logger(__name__)
BATCH_S = 10.0  # time limit for all pairs


class SequentialProvider:
    """Wraps a `SingleSignalProvider` as a `ScalingSignalProvider`.

    `monotonic` is a clock in seconds. Pairs that one batch did not reach go first in the next.
    """

    def __init__(self, single: SingleSignalProvider, monotonic: Callable[[], float]) -> None:
        self.name = single.name
        self._single = single
        self._monotonic = monotonic
        self._lock = Lock()
        self._from: Pair | None = None

    def signal_values(self, pairs: Sequence[Pair], at: Micros) -> Mapping[Pair, Reading]:
        """See ScalingSignalProvider. Raises Retryable only if every queried pair failed."""
        ordered = self._rotate_pairs(pairs)
        until = self._monotonic() + BATCH_S
        readings: dict[Pair, Reading] = {}
        failed = 0
        for number, pair in enumerate(ordered):
            if self._monotonic() >= until:
                self._stopped_at(pair)
                reason = f"the {BATCH_S:g} s limit of one batch is reached: deferred to a later batch"
                rest = ordered[number:]
                readings |= {skipped: self._none(skipped, SampleFault.NOT_ASKED, reason) for skipped in rest}
                break
            readings[pair] = self._query_pair(pair, at)
            failed += _failed(readings[pair])
        else:
            self._stopped_at(None)
        if pairs and failed == sum(not _is_unqueried(result) for result in readings.values()) > 0:
            first = next(result for result in readings.values() if isinstance(result, NoSample) and _failed(result))
            raise Retryable(f"{self.name} failed for every signal: {first.reason}")
        return readings

    def _rotate_pairs(self, pairs: Sequence[Pair]) -> list[Pair]:
        with self._lock:
            first = self._from
        places = {pair: number for number, pair in enumerate(pairs)}
        begin = 0 if first is None else places.get(first, 0)
        return [*pairs[begin:], *pairs[:begin]]

    def _stopped_at(self, pair: Pair | None) -> None:
        with self._lock:
            self._from = pair

    def _query_pair(self, pair: Pair, at: Micros) -> Reading:
        try:
            found: object = self._single.signal_value(pair, at)
        except Retryable as error:
            return self._none(pair, SampleFault.SOURCE_FAILED, str(error))
        except Exception as error:  # third-party code: one pair must not fail the others
            log.exception("signal provider failed", provider=self.name, service=pair.service, signal=pair.signal)
            return self._none(pair, SampleFault.SOURCE_FAILED, f"{type(error).__name__}: {error}"[:300])
        if isinstance(found, Sample | NoSample):
            return found
        return self._none(
            pair, SampleFault.SOURCE_FAILED, f"it returned a {type(found).__name__}, which is not a reading"
        )

    def _none(self, pair: Pair, fault: SampleFault, reason: str) -> NoSample:
        return NoSample(service=pair.service, signal=pair.signal, fault=fault, reason=reason, source=self.name)


def _failed(reading: Reading) -> bool:
    return isinstance(reading, NoSample) and reading.fault is SampleFault.SOURCE_FAILED


def _is_unqueried(reading: Reading) -> bool:
    return isinstance(reading, NoSample) and reading.fault is SampleFault.NOT_ASKED


def as_provider(given: SignalProvider, monotonic: Callable[[], float]) -> ScalingSignalProvider:
    """Return `given` as a bulk provider. Raises Misconfigured if it cannot be read safely."""
    kind = type(given).__name__
    if not isinstance(getattr(given, "name", None), str):
        raise Misconfigured(f"{kind} cannot be used: it has no name", hint="implement ScalingSignalProvider")
    if callable(getattr(given, "signal_values", None)):
        return given  # type: ignore[return-value]
    if not callable(getattr(given, "signal_value", None)):
        raise Misconfigured(
            f"{kind} cannot be used: it has no signal_values",
            hint="implement the protocol in fleetwarden.ports",
        )
    if getattr(given, "trusted_in_process", False) is not True or getattr(given, "remote", False):
        raise Misconfigured(
            f"{kind} cannot be used: it has no bulk call signal_values, and is not marked as trusted in this process",
            hint="return all pairs from one signal_values call; set trusted_in_process = True only for an in-memory "
            "provider",
        )
    return SequentialProvider(given, monotonic)  # type: ignore[arg-type]

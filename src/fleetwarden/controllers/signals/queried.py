"""Passes the results of queries to a metrics server through the signal reader, as pushed samples are.

A response is one snapshot, served to the reader in pages. The server signs nothing, so only its connection
authenticates it. A read that reaches the sample limit resumes there next time, so no service is starved.
"""

from collections.abc import Callable, Mapping, Sequence

import msgspec

from fleetwarden.controllers.signals.paged import query_for, rejected
from fleetwarden.controllers.signals.reader import SignalReader
from fleetwarden.domain.errors import Refused, Retryable
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.signals.attestation import SentSample, source_label
from fleetwarden.domain.signals.model import Definition, NoSample, Pair, Reading, Sample, SampleFault
from fleetwarden.domain.signals.query import SignalCaps, SignalQuery
from fleetwarden.ports.signal_pages import SourcePage


class _ResponsePages:
    """A page source over one response, whose pages carry the digest that the server echoed."""

    remote = False  # the adapter has authenticated the connection, if the source is configured for that

    def __init__(self, definition: Definition, samples: Sequence[Sample], digest: str) -> None:
        self.name = definition.source
        self._definition = definition
        self._samples = samples
        self._digest = digest

    def page(self, query: SignalQuery, query_digest: str, after: str, limit: int, timeout_s: float) -> SourcePage:  # noqa: ARG002 -- the port's
        first, definition, source = int(after or 0), self._definition, source_label(self.name)
        samples = tuple(
            SentSample(
                source=source,
                service=sample.service,
                kind=definition.kind,
                value=sample.value,
                aggregation=sample.aggregation,
                unit=sample.unit,
                sampled_at=sample.observed_at,
                freshness_s=definition.max_age_s,
            )
            for sample in self._samples[first : first + limit]
        )
        following = str(first + limit) if first + limit < len(self._samples) else ""
        return SourcePage(query_digest=self._digest, snapshot=self.name, samples=samples, next=following)


class QueriedSamples:
    """Implements `ports.signal_pages.ResponseValidator` for one read at `now`.

    `resume` maps a signal to the service at which its next read begins, and outlives this object.
    """

    def __init__(self, now: Micros, caps: SignalCaps, monotonic: Callable[[], float], resume: dict[str, str]) -> None:
        self._now = now
        self._caps = caps
        self._monotonic = monotonic
        self._resume = resume

    def digest(self, definition: Definition) -> str:
        return self._query(definition).digest()

    def validated(self, definition: Definition, digest: str, readings: Mapping[Pair, Reading]) -> dict[Pair, Reading]:
        samples = [reading for reading in readings.values() if isinstance(reading, Sample)]
        if len(samples) > self._caps.items:
            first = self._resume.get(definition.name, "")
            samples.sort(key=lambda sample: (sample.service < first, sample.service))
            self._resume[definition.name] = samples[self._caps.items].service
        name, found = definition.source, dict(readings)
        source = _ResponsePages(definition, samples, digest)
        reader = SignalReader(source, authenticator=None, monotonic=self._monotonic, caps=self._caps)
        try:
            for page in reader.pages(self._query(definition), self._now, {pair.service for pair in readings}):
                for rejection in page.rejections:
                    pair = Pair(service=rejection.refused.service, signal=definition.name)
                    found[pair] = rejected(pair, rejection, self._now)
        except (Refused, Retryable) as error:
            fault = SampleFault.TIMED_OUT if isinstance(error, Retryable) else SampleFault.SOURCE_FAILED
            return {pair: _none(pair, fault, error.message, name, error.code) for pair in readings}
        for sample in samples[self._caps.items :]:
            pair = Pair(service=sample.service, signal=definition.name)
            found[pair] = _none(pair, SampleFault.NOT_ASKED, "the read reached its sample limit before this one", name)
        return found

    def _query(self, definition: Definition) -> SignalQuery:
        query = query_for(definition.source, [definition], self._now, self._caps)
        return msgspec.structs.replace(query, text=definition.query)


def _none(pair: Pair, fault: SampleFault, reason: str, source: str, code: str = "") -> NoSample:
    return NoSample(service=pair.service, signal=pair.signal, fault=fault, reason=reason, source=source, code=code)

"""A signal provider over a paged source: reduces the pages to one reading per service and signal.

A sample counts only if its kind, unit, aggregation and scale unit are as declared.  The newest sample of each sender is
one series.  If no sample counts, the reading carries the reason of the newest rejection.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from fleetwarden.controllers.signals.reader import SignalReader
from fleetwarden.domain.identifiers import SECOND, Micros, canonical_json, seconds
from fleetwarden.domain.signals.attestation import Rejection, SentSample, source_label
from fleetwarden.domain.signals.model import (
    AGE_MAX_S,
    Aggregation,
    Definition,
    NoSample,
    Pair,
    Reading,
    Sample,
    SampleFault,
)
from fleetwarden.domain.signals.pages import PageRejection, SignalPage
from fleetwarden.domain.signals.parser import PUSHED
from fleetwarden.domain.signals.query import GLOBAL_CAPS, SignalCaps, SignalQuery
from fleetwarden.ports.attestation import SignalAuthenticator
from fleetwarden.ports.signal_pages import SignalPageSource

_FAULTS: Mapping[Rejection, SampleFault] = {
    Rejection.STALE: SampleFault.STALE,
    Rejection.FUTURE: SampleFault.FUTURE,
    Rejection.NOT_FINITE: SampleFault.NOT_FINITE,
    Rejection.NEGATIVE: SampleFault.NEGATIVE,
    Rejection.TOO_LARGE: SampleFault.TOO_LARGE,
    Rejection.REPLAYED: SampleFault.REPLAYED,
    Rejection.GUARD_FULL: SampleFault.REPLAYED,
    Rejection.UNATTESTED: SampleFault.UNTRUSTED,
    Rejection.ATTESTATION: SampleFault.UNTRUSTED,
    Rejection.SOURCE: SampleFault.UNTRUSTED,
    Rejection.CREDENTIALS: SampleFault.UNTRUSTED,
}  # whatever else is wrong with a sample is a mismatch


class PagedSignals:
    """A `ScalingSignalProvider` over one page source.

    `definitions` maps signal names to declarations, where empty `services` means all. `monotonic` is a clock in
    seconds. Raises Misconfigured if a remote source has no real `authenticator`.
    """

    def __init__(
        self,
        source: SignalPageSource,
        definitions: Mapping[str, Definition],
        *,
        authenticator: SignalAuthenticator | None,
        monotonic: Callable[[], float],
        caps: SignalCaps = GLOBAL_CAPS,
    ) -> None:
        self.name = source.name
        self._reader = SignalReader(source, authenticator=authenticator, monotonic=monotonic, caps=caps)
        self._definitions = dict(definitions)
        self._caps = caps

    def signal_values(self, pairs: Sequence[Pair], at: Micros) -> Mapping[Pair, Reading]:
        """See ScalingSignalProvider.

        Raises Retryable for an incomplete read and Refused for a protocol violation. Partial results are discarded.
        """
        wanted = {pair: definition for pair in pairs if (definition := self._declared(pair)) is not None}
        undefined = {
            pair: NoSample(
                service=pair.service,
                signal=pair.signal,
                fault=SampleFault.UNDEFINED,
                reason=f"{self.name} does not define {pair.signal} for {pair.service}",
                source=self.name,
            )
            for pair in pairs
            if pair not in wanted
        }
        if not wanted:
            return undefined
        query = query_for(self.name, wanted.values(), at, self._caps)
        services = {pair.service for pair in wanted}
        pages = self._reader.pages(query, at, services)
        return {**undefined, **answers_of(pages, wanted, at, self.name)}

    def _declared(self, pair: Pair) -> Definition | None:
        found = self._definitions.get(pair.signal)
        return found if found is not None and (not found.services or pair.service in found.services) else None


def query_for(name: str, definitions: Iterable[Definition], at: Micros, caps: SignalCaps) -> SignalQuery:
    """Build a query for these definitions' kinds over the freshness window."""
    kinds = sorted({definition.kind for definition in definitions})
    window = min(AGE_MAX_S, caps.window_s)
    return SignalQuery(
        text=canonical_json({"source": name, "kinds": kinds}).decode(),
        window_start=max(0, at - int(window * SECOND)),
        window_end=at,
        timeout_s=caps.timeout_s,
        page_size=caps.page_size,
        max_items=caps.items,
    )


def answers_of(
    pages: Iterable[SignalPage], wanted: Mapping[Pair, Definition], now: Micros, name: str
) -> dict[Pair, Reading]:
    """Reduce the pages to one reading per wanted pair. Errors from the iterator propagate."""
    by_service: dict[str, list[tuple[Pair, Definition]]] = {}
    for pair, definition in wanted.items():
        by_service.setdefault(pair.service, []).append((pair, definition))
    newest: dict[Pair, dict[str, SentSample]] = {pair: {} for pair in wanted}  # by sender
    refused: dict[Pair, PageRejection] = {}
    silent: dict[Pair, set[str]] = {}  # senders whose last sample no longer counts
    cut = False
    for page in pages:
        cut = page.cut
        for sample in page.samples:
            for pair, definition in by_service.get(sample.service, ()):
                known = newest[pair].get(sample.source)
                if _matches_definition(sample, definition) and (known is None or _at(known) < _at(sample)):
                    newest[pair][sample.source] = sample
        for rejection in page.rejections:
            for pair, definition in by_service.get(rejection.refused.service, ()):
                if not _matches_definition(rejection.refused, definition):
                    continue
                silent.setdefault(pair, set()).add(rejection.refused.source)
                if pair not in refused or _at(refused[pair].refused) < _at(rejection.refused):
                    refused[pair] = rejection
    return {
        pair: _ambiguous(pair, definition, by_service[pair.service], name)
        or _combine_samples(
            pair, definition, newest[pair].values(), refused.get(pair), now, name, cut=cut, silent=silent.get(pair, ())
        )
        for pair, definition in wanted.items()
    }


def _ambiguous(pair: Pair, own: Definition, queried: Sequence[tuple[Pair, Definition]], name: str) -> NoSample | None:
    """Return NoSample if another of the service's signals matches the same samples, which carry no signal name."""
    for other, definition in queried:
        if other != pair and (definition.kind, definition.unit, definition.aggregation) == (
            own.kind,
            own.unit,
            own.aggregation,
        ):
            reason = (
                f"its samples are indistinguishable from those of {other.signal}: declare another kind for one of them"
            )
            return NoSample(
                service=pair.service, signal=pair.signal, fault=SampleFault.MISMATCH, reason=reason, source=name
            )
    return None


def _at(sample: SentSample) -> Micros:
    return sample.sampled_at or 0


def _matches_definition(sample: SentSample, definition: Definition) -> bool:
    return (
        sample.kind == definition.kind
        and sample.unit == definition.unit
        and sample.aggregation == definition.aggregation
        and sample.scale_unit in ("", sample.service)
    )


def _combine_samples(
    pair: Pair,
    definition: Definition,
    samples: Collection[SentSample],
    refused: PageRejection | None,
    now: Micros,
    name: str,
    *,
    cut: bool,
    silent: Collection[str],
) -> Reading:
    """Combine the senders' samples into one reading: totals are summed, per-replica values averaged.

    Each sender is one series. A sender's name may end in `/VERSION`.
    """
    if samples:
        sample = max(samples, key=_at)
        fresh = [other for other in samples if seconds(now - _at(other)) <= definition.max_age_s] or [sample]
        total, averaged = sum(other.value for other in fresh), definition.aggregation is Aggregation.PER_REPLICA
        versions: dict[str, list[float]] = {}
        for other in fresh:
            if "/" in other.source:
                versions.setdefault(other.source.rpartition("/")[2], []).append(other.value)
        senders = {source.rsplit("/", 1)[0] for source in (*silent, *(other.source for other in samples))}
        return Sample(
            service=pair.service,
            signal=pair.signal,
            value=total / len(fresh) if averaged else total,
            source=sample.source,
            aggregation=sample.aggregation,
            unit=sample.unit,
            scope=definition.scope,
            observed_at=min(map(_at, fresh)) if averaged else _at(sample),  # a mean may predate the last scaling
            series=0 if averaged and len(fresh) == 1 and name != PUSHED else len(fresh),  # a lone backend has the mean
            confidence=min(other.confidence for other in fresh),
            by_version={version: sum(own) / (len(own) if averaged else 1) for version, own in versions.items()},
            sole_sender=averaged and name == PUSHED and len(senders) == 1,
        )
    if refused is not None:
        return rejected(pair, refused, now)
    fault, reason = SampleFault.MISSING, f"no sample of kind {definition.kind.value}"
    if cut:
        fault, reason = SampleFault.NOT_ASKED, "the read reached its sample limit before finding one"
    return NoSample(service=pair.service, signal=pair.signal, fault=fault, reason=reason, source=name)


def rejected(pair: Pair, rejection: PageRejection, now: Micros) -> NoSample:
    """Convert a rejection into the pair's reading."""
    sample = rejection.refused
    return NoSample(
        service=pair.service,
        signal=pair.signal,
        fault=_FAULTS.get(rejection.code, SampleFault.MISMATCH),
        reason=rejection.reason,
        age_s=None if sample.sampled_at is None else seconds(now - sample.sampled_at),
        source=source_label(sample.source),
        code=rejection.code.value,
    )

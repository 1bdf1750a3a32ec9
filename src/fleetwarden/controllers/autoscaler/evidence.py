"""Signal evidence for a scale proposal: the queries, their time and window, and a summary of the results.

Query text is stored once, by digest, and a decision carries only a bounded summary. Services with the same definitions
share one text and query, which keeps fleet-wide scaling cheap.
"""

from collections.abc import Callable, Mapping, Sequence
from threading import Lock

from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, canonical_json, rfc3339
from fleetwarden.domain.signals.model import AGE_MAX_S, Definition, NoSample, Reading, Sample, SampleFault
from fleetwarden.domain.signals.pages import SignalDecisionEvidence, SignalSummary
from fleetwarden.domain.signals.query import SignalQuery
from fleetwarden.ports.stores import Tx

Declared = Callable[[str, str], Definition | None]
KEPT_MAX = 4_096  # cache size; a miss costs one statement
_UNREAD = (SampleFault.NOT_ASKED, SampleFault.SOURCE_FAILED, SampleFault.TIMED_OUT)


class EvidenceBuilder:
    """Builds the evidence for one tick, whose signals were read at `at`."""

    def __init__(self, declared: Declared, at: Micros) -> None:
        self._declared = declared
        self._at = at
        self._queries: dict[tuple[tuple[str, Definition | None], ...], tuple[SignalQuery, str]] = {}

    def of(self, service: str, readings: Sequence[Reading], digest: str) -> SignalDecisionEvidence:
        """Summarise a service's readings. `digest` is their digest as cited in the intent."""
        declared = tuple((reading.signal, self._declared(service, reading.signal)) for reading in readings)
        if declared not in self._queries:
            query = self._build_query(declared)
            self._queries[declared] = query, query.digest()
        query, query_digest = self._queries[declared]
        samples = [reading for reading in readings if isinstance(reading, Sample)]
        faults = [reading.fault for reading in readings if isinstance(reading, NoSample)]
        times = [sample.observed_at for sample in samples]
        by_name = {name: definition.kind.value for name, definition in declared if definition is not None}
        summary = SignalSummary(
            query_digest=query_digest,
            snapshot=query.snapshot,
            window_start=query.window_start,
            window_end=query.window_end,
            pages=1,
            samples=len(samples),
            kinds=_counted([by_name[sample.signal] for sample in samples if sample.signal in by_name]),
            rejected=_counted([fault.value for fault in faults]),
            oldest=min(times, default=None),
            newest=max(times, default=None),
            digest=digest,
            complete=not any(fault in _UNREAD for fault in faults),
        )
        return SignalDecisionEvidence(
            text=query.text,
            query_digest=query_digest,
            snapshot=query.snapshot,
            window_start=query.window_start,
            window_end=query.window_end,
            summary=summary,
        )

    def _build_query(self, declared: Sequence[tuple[str, Definition | None]]) -> SignalQuery:
        return SignalQuery(
            text=canonical_json([_describe_query(name, definition) for name, definition in declared]).decode(),
            window_start=max(0, self._at - int(AGE_MAX_S * SECOND)),
            window_end=self._at,
            snapshot=str(rfc3339(self._at)),
        )


def _describe_query(name: str, definition: Definition | None) -> dict[str, JsonValue]:
    """Describe a signal's query from its definition, or by name alone if it has none."""
    if definition is None:
        return {"signal": name}
    fields = ("source", "query", "by", "age_of", "unit")
    values: dict[str, JsonValue] = {field: getattr(definition, field) for field in fields if getattr(definition, field)}
    return {
        "signal": name,
        "kind": definition.kind.value,
        "aggregation": definition.aggregation.value,
        "scope": definition.scope.value,
        **values,
    }


def _counted(words: Sequence[str]) -> Mapping[str, int]:
    return {word: words.count(word) for word in words}


class QuerySnapshots:
    """Stores each query text that decisions cite, once. Thread-safe."""

    def __init__(self) -> None:
        self._lock = Lock()
        self._kept: set[str] = set()

    def keep(self, tx: Tx, texts: Sequence[str]) -> None:
        """Store these texts in the caller's transaction, along with the decisions that cite them."""
        fresh = [text for text in dict.fromkeys(texts) if text and text not in self._kept]
        for text in fresh:
            tx.texts.keep(kind="query", name="signals", body=text)
        if fresh:
            tx.after_commit(lambda: self._remember(fresh))

    def _remember(self, texts: Sequence[str]) -> None:
        with self._lock:
            if len(self._kept) + len(texts) > KEPT_MAX:
                self._kept = set()
            self._kept.update(texts)

"""Sample pages, their summaries, and the evidence stored with a decision.

A page holds accepted samples and coded rejections. Ledgers, graphs and logs get only a bounded projection of counts,
times and digests, never values or query text. Query text is kept only in a decision's evidence. No data yields an empty
page, never a default value.
"""

from collections import Counter
from collections.abc import Mapping
from functools import lru_cache

import msgspec

from fleetwarden.domain.identifiers import JsonValue, Micros, digest, rfc3339
from fleetwarden.domain.records import Record
from fleetwarden.domain.signals.attestation import Rejection, SentSample
from fleetwarden.domain.signals.model import SignalKind
from fleetwarden.domain.signals.query import GLOBAL_CAPS, SignalQuery

SCHEMA_VERSION = "1"
_told = lru_cache(maxsize=256)(rfc3339)  # a fleet's evidence of one tick has few times and fewer texts


@lru_cache(maxsize=16)
def _digest_of(text: str) -> str:
    return digest(text.encode())


class PageRejection(Record):
    """A rejected sample with its index in the page, code and reason."""

    index: int
    code: Rejection
    reason: str
    refused: SentSample


class SignalPage(Record):
    """One page of a read, numbered from 0.

    `samples` are the accepted ones, in source order. `next_cursor` is "" on the last page. `cut` means that the read
    stopped at `max_items` although the source has more.
    """

    query_digest: str
    snapshot: str
    window_start: Micros
    window_end: Micros
    number: int
    samples: tuple[SentSample, ...]
    rejections: tuple[PageRejection, ...] = ()
    next_cursor: str = ""
    cut: bool = False

    def digest(self) -> str:
        """Return the digest of the accepted samples, in order."""
        return digest(self.samples)

    def graph_projection(self) -> dict[str, JsonValue]:
        """Return a bounded, exportable summary without values, names or query text."""
        summing = Summing(self.query_digest, self.snapshot, self.window_start, self.window_end)
        summing.add(self)
        projection = summing.summary().graph_projection()
        return {**projection, "record": "signal_page", "number": self.number, "digest": self.digest()}


class SignalSummary(Record):
    """Summary of all pages of a read.

    `kinds` counts accepted samples and `rejected` counts rejections by code. `oldest` and `newest` are the accepted
    samples' time range, if any. `digest` covers the page digests in order. `complete` means that the whole source was
    read.
    """

    query_digest: str
    snapshot: str
    window_start: Micros
    window_end: Micros
    pages: int = 0
    samples: int = 0
    kinds: Mapping[str, int] = {}
    rejected: Mapping[str, int] = {}
    oldest: Micros | None = None
    newest: Micros | None = None
    digest: str = ""
    complete: bool = False

    def graph_projection(self) -> dict[str, JsonValue]:
        """Return a bounded, exportable summary without values, names or query text."""
        return {
            "schema_version": SCHEMA_VERSION,
            "record": "signal_summary",
            "query_digest": self.query_digest,
            "snapshot": self.snapshot,
            "window": [_told(self.window_start), _told(self.window_end)],
            "pages": self.pages,
            "samples": self.samples,
            "kinds": dict(sorted(self.kinds.items())),
            "rejected": dict(sorted(self.rejected.items())),
            "oldest": _told(self.oldest),
            "newest": _told(self.newest),
            "digest": self.digest,
            "complete": self.complete,
        }


class Summing:
    """Summarises pages incrementally without retaining them."""

    def __init__(self, query_digest: str, snapshot: str, window_start: Micros, window_end: Micros) -> None:
        self._begun = SignalSummary(
            query_digest=query_digest, snapshot=snapshot, window_start=window_start, window_end=window_end
        )
        self._pages = self._samples = 0
        self._kinds: Counter[SignalKind] = Counter()
        self._rejected: Counter[Rejection] = Counter()
        self._oldest: Micros | None = None
        self._newest: Micros | None = None
        self._digest = ""
        self._complete = False

    @classmethod
    def of(cls, query: SignalQuery) -> Summing:
        """Start a summary for this query."""
        return cls(query.digest(), query.snapshot, query.window_start, query.window_end)

    def add(self, page: SignalPage) -> None:
        """Add the next page.  Raises ValueError for a page of another query."""
        if page.query_digest != self._begun.query_digest:
            raise ValueError("query_digest: the page belongs to another query")
        if not self._pages:
            self._begun = msgspec.structs.replace(self._begun, snapshot=page.snapshot)
        self._pages += 1
        self._samples += len(page.samples)
        self._kinds.update([sample.kind for sample in page.samples])
        self._rejected.update([rejection.code for rejection in page.rejections])
        times = [sample.sampled_at for sample in page.samples if sample.sampled_at is not None]
        if times:
            self._oldest = min(times) if self._oldest is None else min(self._oldest, *times)
            self._newest = max(times) if self._newest is None else max(self._newest, *times)
        self._digest = digest([self._digest, page.digest()])
        self._complete = not page.next_cursor and not page.cut

    def summary(self) -> SignalSummary:
        """Return the summary of the pages so far."""
        return msgspec.structs.replace(
            self._begun,
            pages=self._pages,
            samples=self._samples,
            kinds={kind.value: number for kind, number in self._kinds.items()},
            rejected={code.value: number for code, number in self._rejected.items()},
            oldest=self._oldest,
            newest=self._newest,
            digest=self._digest,
            complete=self._complete,
        )


class SignalDecisionEvidence(Record):
    """A decision's signal evidence: the exact query text, snapshot, window and result summary.

    Use `graph_projection` for anything outside the decision.
    """

    text: str
    query_digest: str
    snapshot: str
    window_start: Micros
    window_end: Micros
    summary: SignalSummary

    def __post_init__(self) -> None:
        if self.summary.query_digest != self.query_digest or self.summary.snapshot != self.snapshot:
            raise ValueError("summary: it does not match query_digest and snapshot")

    @classmethod
    def of(cls, query: SignalQuery, summary: SignalSummary) -> SignalDecisionEvidence:
        """Build the evidence for a read. Raises ValueError if the summary belongs to another query."""
        return cls(
            text=query.text,
            query_digest=query.digest(),
            snapshot=summary.snapshot,
            window_start=query.window_start,
            window_end=query.window_end,
            summary=summary,
        )

    def text_digest(self) -> str:
        """Return the digest under which the query text is stored."""
        return _digest_of(self.text)

    def graph_projection(self) -> dict[str, JsonValue]:
        """Return the summary's projection with the query text's digest."""
        projection = self.summary.graph_projection()
        return {**projection, "record": "signal_decision_evidence", "text_digest": self.text_digest()}


class ReplayGuard:
    """Replay protection: tracks the highest sequence number of a bounded number of sources.

    When full, it keeps accepting known sources and rejects new ones, which it could not protect.
    """

    def __init__(self, sources: int = GLOBAL_CAPS.guard_sources) -> None:
        self._most = sources
        self._marks: dict[str, int] = {}

    def __len__(self) -> int:
        return len(self._marks)

    def problem(self, sample: SentSample) -> tuple[Rejection, str] | None:
        """Return why the sequence number is rejected, or record it and return None. Unnumbered samples pass."""
        if sample.sequence is None:
            return None
        known = self._marks.get(sample.source)
        if known is None and len(self._marks) >= self._most:
            return Rejection.GUARD_FULL, f"{self._most:,} sources are already tracked, which is the limit"
        if known is not None and sample.sequence <= known:
            return Rejection.REPLAYED, f"sequence {sample.sequence} is not above {known}"
        self._marks[sample.source] = sample.sequence
        return None

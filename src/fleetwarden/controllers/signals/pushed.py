"""Signal provider for pushed samples, read from the store in pages.

Attestation was checked at ingestion; everything else is revalidated against the current time. A read that reaches the
sample limit resumes there next time, so no service is starved.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial

import msgspec

from fleetwarden.controllers.signals.paged import answers_of, query_for
from fleetwarden.controllers.signals.reader import SignalReader
from fleetwarden.domain.errors import Refused, Retryable
from fleetwarden.domain.identifiers import canonical_json
from fleetwarden.domain.signals.attestation import SentSample
from fleetwarden.domain.signals.model import Definition, Pair, Reading
from fleetwarden.domain.signals.pages import SignalPage
from fleetwarden.domain.signals.parser import PUSHED
from fleetwarden.domain.signals.query import GLOBAL_CAPS, SignalCaps, SignalFault, SignalQuery
from fleetwarden.ports.pushed import SampleKey
from fleetwarden.ports.signal_pages import SourcePage
from fleetwarden.ports.stores import Store, Tx

SERVICES_MAX = 500  # per statement


class PushedPages:
    """A page source over stored samples, which reads each list of services in `parts` in turn."""

    name = PUSHED
    remote = False

    def __init__(self, store: Store, *parts: Sequence[str]) -> None:
        self._store = store
        self._chunks = [
            part[first : first + SERVICES_MAX] for part in parts for first in range(0, len(part), SERVICES_MAX)
        ]

    def page(self, query: SignalQuery, query_digest: str, after: str, limit: int, timeout_s: float) -> SourcePage:  # noqa: ARG002 -- the port's
        """See SignalPageSource; the store bounds its own time.  Raises Refused, StoreUnavailable."""
        number, place = _place(after) if after else (0, None)
        found: list[SentSample] = []
        while number < len(self._chunks) and len(found) < limit:
            chunk, begin, remaining = self._chunks[number], place, limit - len(found)
            rows = self._store.read(partial(_rows, chunk, begin, remaining))
            # Sequences were checked at ingestion in arrival order, which differs from this order.
            found += [msgspec.structs.replace(sample, sequence=None) for sample in rows]
            if len(rows) < remaining:
                number, place = number + 1, None
            else:
                last = rows[-1]
                place = (last.service, last.source, last.scale_unit, last.kind.value)
        more = number < len(self._chunks)
        cursor = canonical_json([number, place]).decode() if more else ""
        return SourcePage(query_digest=query_digest, snapshot=PUSHED, samples=tuple(found), next=cursor)


class PushedSignals:
    """Reads the latest pushed samples. `caps` returns the current limits, and `monotonic` is a clock in seconds."""

    def __init__(
        self, store: Store, *, monotonic: Callable[[], float], caps: Callable[[], SignalCaps] = lambda: GLOBAL_CAPS
    ) -> None:
        self._store = store
        self._monotonic = monotonic
        self._caps = caps
        self._from = ""  # the service at which the next read begins

    def read(self, pairs: Mapping[Pair, Definition]) -> dict[Pair, Reading]:
        """Read these pairs. Raises StoreUnavailable, or Retryable on timeout."""
        if not pairs:
            return {}
        caps = self._caps()
        names = sorted({pair.service for pair in pairs})
        first = self._from
        parts = [name for name in names if name >= first], [name for name in names if name < first]
        now = self._store.read(lambda tx: tx.now())
        source = PushedPages(self._store, *parts)
        reader = SignalReader(source, authenticator=None, monotonic=self._monotonic, caps=caps)
        pages = reader.pages(query_for(PUSHED, pairs.values(), now, caps), now, frozenset(names))
        return answers_of(self._followed(pages, [*parts[0], *parts[1]]), pairs, now, PUSHED)

    def _followed(self, pages: Iterable[SignalPage], ordered: Sequence[str]) -> Iterator[SignalPage]:
        """Yield pages and, if the read is cut short, remember where to resume.

        Pages read before a timeout still count, and an empty truncated page marks the remainder.
        """
        last: SignalPage | None = None
        try:
            for page in pages:
                last = page if page.samples or page.rejections else last
                if page.cut:
                    self._resume_at(page, ordered)
                elif not page.next_cursor:
                    self._from = ""
                yield page
        except Retryable as error:
            if last is None or error.code != SignalFault.TIMED_OUT:
                raise
            self._resume_at(last, ordered)
            yield msgspec.structs.replace(last, samples=(), rejections=(), next_cursor="", cut=True)

    def _resume_at(self, page: SignalPage, ordered: Sequence[str]) -> None:
        """Resume at this page's last service, or at the next one if this read also started there."""
        last = _last(page).service
        self._from = last if last != ordered[0] else ordered[1 % len(ordered)]


def _last(page: SignalPage) -> SentSample:
    """Return the last sample of a non-empty page, whether accepted or rejected."""
    if page.rejections and page.rejections[-1].index == len(page.samples) + len(page.rejections) - 1:
        return page.rejections[-1].refused
    return page.samples[-1]


def _rows(services: Sequence[str], after: SampleKey | None, limit: int, tx: Tx) -> Sequence[SentSample]:
    return tx.pushed.page(services, after, limit)


def _place(after: str) -> tuple[int, SampleKey | None]:
    try:
        return msgspec.json.decode(after.encode(), type=tuple[int, SampleKey | None])
    except msgspec.MsgspecError, UnicodeError:
        raise Refused("invalid cursor for pushed samples", code=SignalFault.MALFORMED_CURSOR.value) from None

"""Reads a paginated signal source and validates every sample.

Memory is bounded to one page and the replay guard. The read fails if a page has the wrong query or snapshot, is too
large or makes no progress; earlier pages remain valid. Rejected samples never yield a value.
"""

from collections.abc import Callable, Container, Iterator

from fleetwarden.domain.errors import FleetError, Misconfigured, Refused, Retryable
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.signals.attestation import Rejection, SentSample, judge
from fleetwarden.domain.signals.model import SKEW_MAX_S
from fleetwarden.domain.signals.pages import PageRejection, ReplayGuard, SignalPage
from fleetwarden.domain.signals.query import (
    GLOBAL_CAPS,
    POSITION_MAX,
    SNAPSHOT_MAX,
    Position,
    SignalCaps,
    SignalFault,
    SignalQuery,
    cursor_of,
    position_of,
    query_problem,
)
from fleetwarden.ports.attestation import SignalAuthenticator
from fleetwarden.ports.signal_pages import SignalPageSource, SourcePage

_SKEW_MAX: Micros = int(SKEW_MAX_S * SECOND)


class SignalReader:
    """Reads one source.

    `authenticator` verifies attestations, and may be None only if this process has already done so. `monotonic` is a
    clock in seconds, for the timeout.
    """

    def __init__(
        self,
        source: SignalPageSource,
        *,
        authenticator: SignalAuthenticator | None,
        monotonic: Callable[[], float],
        caps: SignalCaps = GLOBAL_CAPS,
    ) -> None:
        """Create a reader. Raises Misconfigured if a remote source has no real authenticator."""
        if source.remote and (authenticator is None or authenticator.fixture):
            raise Misconfigured(
                f"{source.name} is remote, and its samples would not be authenticated",
                hint="give an authenticator with keys; the fixture authenticator is for tests in this process",
            )
        self._source = source
        self._authenticator = authenticator
        self._monotonic = monotonic
        self._caps = caps

    def pages(
        self,
        query: SignalQuery,
        now: Micros,
        services: Container[str],
        *,
        cursor: str = "",
        guard: ReplayGuard | None = None,
    ) -> Iterator[SignalPage]:
        """Yield at least one page, possibly empty, validated against `now`.

        `services` are the known services. `cursor` resumes an earlier read of the same query. `guard` is the replay
        guard, created if None. Only fetching and validation count towards the timeout. Raises Refused (with a
        SignalFault code) or Retryable.
        """
        if (problem := query_problem(query, self._caps)) is not None:
            raise _refused(*problem)
        digest = query.digest()
        place = Position(query_digest=digest, snapshot=query.snapshot, after="", number=0, items=0)
        if cursor:
            place = position_of(cursor, digest)
        return self._iterate_pages(
            query, place, now, services, ReplayGuard(self._caps.guard_sources) if guard is None else guard
        )

    def _iterate_pages(
        self, query: SignalQuery, place: Position, now: Micros, services: Container[str], guard: ReplayGuard
    ) -> Iterator[SignalPage]:
        spent = 0.0
        while True:
            started = self._monotonic()
            limit = min(query.page_size, query.max_items - place.items)
            found = self._fetch_page(query, place, max(limit, 1), query.timeout_s - spent)
            page, place = self._validate_page(query, place, found, now, services, guard)
            spent += self._monotonic() - started
            if spent > query.timeout_s:
                raise _timeout_error(self._source.name, query)
            yield page
            if not page.next_cursor:
                return

    def _fetch_page(self, query: SignalQuery, place: Position, limit: int, left: float) -> SourcePage:
        if left <= 0:
            raise _timeout_error(self._source.name, query)
        try:
            found = self._source.page(query, place.query_digest, place.after, limit, left)
        except FleetError:
            raise
        except Exception as error:  # may be third-party code
            raise Retryable(f"{self._source.name} failed: {type(error).__name__}: {error}"[:300]) from error
        if found.query_digest != place.query_digest:
            raise _refused(SignalFault.QUERY_DIGEST, f"{self._source.name} responded to a different query")
        if place.snapshot and found.snapshot != place.snapshot:
            raise _refused(SignalFault.SNAPSHOT_CHANGED, f"{self._source.name} has changed since the first page")
        if len(found.samples) > limit:
            message = f"{self._source.name} returned {len(found.samples):,} samples, more than the requested {limit:,}"
            raise _refused(SignalFault.PAGE_TOO_LARGE, message)
        if len(found.snapshot) > SNAPSHOT_MAX or not found.snapshot.isprintable():
            raise _refused(SignalFault.SNAPSHOT_CHANGED, f"{self._source.name} returned no snapshot id")
        if found.next == place.after != "" or len(found.next) > POSITION_MAX or not found.next.isprintable():
            raise _refused(SignalFault.PAGE_REPEATS, f"{self._source.name} returned no cursor for its next page")
        return found

    def _validate_page(
        self,
        query: SignalQuery,
        place: Position,
        found: SourcePage,
        now: Micros,
        services: Container[str],
        guard: ReplayGuard,
    ) -> tuple[SignalPage, Position]:
        good: list[SentSample] = []
        bad: list[PageRejection] = []
        for index, sample in enumerate(found.samples):
            problem = self._sample_rejection(query, sample, now, services) or guard.problem(sample)
            if problem is None:
                good.append(sample)
            else:
                bad.append(PageRejection(index=index, code=problem[0], reason=problem[1], refused=sample))
        items = place.items + len(found.samples)
        cut = bool(found.next) and items >= query.max_items
        after = Position(
            query_digest=place.query_digest,
            snapshot=found.snapshot,
            after=found.next,
            number=place.number + 1,
            items=items,
        )
        page = SignalPage(
            query_digest=place.query_digest,
            snapshot=found.snapshot,
            window_start=query.window_start,
            window_end=query.window_end,
            number=place.number,
            samples=tuple(good),
            rejections=tuple(bad),
            next_cursor=cursor_of(after) if found.next and not cut else "",
            cut=cut,
        )
        return page, after

    def _sample_rejection(
        self, query: SignalQuery, sample: SentSample, now: Micros, services: Container[str]
    ) -> tuple[Rejection, str] | None:
        rejection = judge(sample, now, services) or _other_scope(query, sample)
        if rejection is not None or self._authenticator is None:
            return rejection
        if (problem := self._authenticator.problem(sample)) is not None:
            return Rejection.UNATTESTED if sample.attestation is None else Rejection.ATTESTATION, problem
        return None


def _other_scope(query: SignalQuery, sample: SentSample) -> tuple[Rejection, str] | None:
    """Return why the sample is outside the query's scope, or None."""
    at = sample.sampled_at or 0
    if at < query.window_start:
        return Rejection.STALE, "it was measured before the query's window"
    if at > query.window_end + _SKEW_MAX:
        return Rejection.FUTURE, "it was measured after the query's window"
    if query.sources and sample.source not in query.sources:
        return Rejection.SOURCE, f"{sample.source!r} is not one of the queried sources"
    if query.services and sample.service not in query.services:
        return Rejection.SCOPE, f"{sample.service!r} was not requested"
    if query.kinds and sample.kind not in query.kinds:
        return Rejection.SCOPE, f"kind {sample.kind.value} was not requested"
    if query.tenant and sample.tenant != query.tenant:
        return Rejection.SCOPE, f"tenant {sample.tenant!r}, expected {query.tenant!r}"
    if query.scale_unit and sample.scale_unit != query.scale_unit:
        return Rejection.SCOPE, f"unit {sample.scale_unit!r}, expected {query.scale_unit!r}"
    return None


def _refused(fault: SignalFault, why: str) -> Refused:
    return Refused(why, code=fault.value)


def _timeout_error(name: str, query: SignalQuery) -> Retryable:
    return Retryable(
        f"{name} was not read within {query.timeout_s:g} s",
        code=SignalFault.TIMED_OUT.value,
        hint="narrow the query, or continue from the last page's cursor",
    )

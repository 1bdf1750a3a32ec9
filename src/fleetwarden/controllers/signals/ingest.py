"""Atomic ingestion of pushed samples, validated before any is stored.

Only the latest sample is kept. An accepted batch wakes the autoscaler. A rejected batch changes nothing and is counted
by source and reason.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from threading import Lock

from msgspec.structs import replace

from fleetwarden.domain.contract.parser import DEFAULT as DEFAULT_TENANT
from fleetwarden.domain.errors import Misconfigured, Refused
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.signals.attestation import Rejection, SentSample, judge, source_label
from fleetwarden.domain.signals.model import Definition
from fleetwarden.domain.signals.parser import PUSHED, SignalsDocument
from fleetwarden.domain.wall_time import from_wall
from fleetwarden.ports.attestation import SignalAuthenticator
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

SOURCES_COUNTED_MAX = 1000
DECLARED_SHOWN = 10  # signals listed in an error message


class Rejected:
    """A rejected sample: its index in the batch, a code and a reason."""

    __slots__ = ("code", "index", "reason")

    def __init__(self, index: int, code: Rejection, reason: str) -> None:
        self.index = index
        self.code = code
        self.reason = reason


class SignalIntake:
    """Ingests samples. `taken` is called after a batch is stored."""

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        document: Callable[[], SignalsDocument],
        authenticator: SignalAuthenticator,
        *,
        taken: Callable[[], None],
    ) -> None:
        if authenticator.fixture:
            raise Misconfigured(
                "the fixture authenticator verifies nothing and cannot be used for pushed samples",
                hint="give an authenticator with keys",
            )
        self._store = store
        self._configuration = configuration
        self._document = document
        self._authenticator = authenticator
        self._taken = taken
        self._lock = Lock()
        self.rejections: Counter[tuple[str, str]] = Counter()  # by source and code: a metric
        self.accepted = 0

    def take(self, samples: Sequence[SentSample]) -> list[Rejected]:
        """Store the whole batch, or return its rejections and store nothing.

        Raises Refused if it exceeds the page size, or StoreUnavailable.
        """
        page_max = self._document().caps.page_size
        if len(samples) > page_max:
            raise Refused(
                f"{len(samples):,} samples exceed the limit of {page_max:,} per batch",
                code="too_large",
                hint="push several batches",
            )
        fleet = self._configuration.current().last_good_fleet

        def run(tx: Tx) -> list[Rejected]:
            found = self._rejected_samples(tx, samples, tx.now(), fleet)
            if found:
                return found
            for sample in samples:
                tx.pushed.put(_in_store_time(sample))
                if sample.sequence is not None:
                    tx.pushed.advance(sample.source, sample.sequence)
            tx.after_commit(self._taken)
            return []

        found = self._store.transact("pushed_samples", run)
        with self._lock:
            if not found:
                self.accepted += len(samples)
            for rejection in found:
                key = (source_label(samples[rejection.index].source), rejection.code.value)
                if key in self.rejections or len(self.rejections) < SOURCES_COUNTED_MAX:
                    self.rejections[key] += 1
        return found

    def _rejected_samples(self, tx: Tx, samples: Sequence[SentSample], now: Micros, fleet: Fleet) -> list[Rejected]:
        document = self._document()
        kinds = {
            (definition.kind, definition.unit, definition.aggregation)
            for definition in document.definitions.values()
            if definition.source == PUSHED
        }
        numbered = list(dict.fromkeys(sample.source for sample in samples if sample.sequence is not None))
        marks = dict(tx.pushed.marks(numbered))
        fresh = [source for source in numbered if source not in marks]
        sources_max = document.caps.guard_sources
        fitting = set(fresh[: max(0, sources_max - tx.pushed.sources())] if fresh else ())
        found: list[Rejected] = []
        for index, sample in enumerate(samples):
            problem = judge(_in_store_time(sample), now, fleet.services.keys()) or _scope(sample, fleet)
            if problem is None and (sample.kind, sample.unit, sample.aggregation) not in kinds:
                problem = Rejection.UNDEFINED, _undeclared(sample, document.definitions)
            if problem is None:
                problem = self._attested(sample) or _check_and_advance_sequence(sample, marks, fitting, sources_max)
            if problem is not None:
                found.append(Rejected(index, *problem))
        return found

    def _attested(self, sample: SentSample) -> tuple[Rejection, str] | None:
        problem = self._authenticator.problem(sample)
        if problem is None:
            return None
        return Rejection.UNATTESTED if sample.attestation is None else Rejection.ATTESTATION, problem


def _in_store_time(sample: SentSample) -> SentSample:
    sampled_at, event_at = (at and from_wall(at) for at in (sample.sampled_at, sample.event_at))
    if (sampled_at, event_at) == (sample.sampled_at, sample.event_at):
        return sample
    return replace(sample, sampled_at=sampled_at, event_at=event_at)


def _undeclared(sample: SentSample, definitions: Mapping[str, Definition]) -> str:
    """Describe a sample that matches no declared signal, listing those that exist."""
    pushed = sorted((name, definition) for name, definition in definitions.items() if definition.source == PUSHED)
    known = [
        f"{name} (kind {definition.kind}, unit {definition.unit}, {definition.aggregation})"
        for name, definition in pushed[:DECLARED_SHOWN]
    ]
    more = f" and {len(pushed) - len(known)} more" if len(pushed) > len(known) else ""
    message = f"no signal of kind {sample.kind}, unit {sample.unit}, {sample.aggregation} with source: {PUSHED}"
    return f"{message} is declared in signals.yml; declared: {', '.join(known) + more if known else 'none'}"


def _check_and_advance_sequence(
    sample: SentSample, marks: dict[str, int], fitting: set[str], limit: int
) -> tuple[Rejection, str] | None:
    if sample.sequence is None:
        return None
    known = marks.get(sample.source)
    if known is None and sample.source not in fitting:
        return Rejection.GUARD_FULL, f"{limit:,} sources are already tracked, which is the limit"
    if known is not None and sample.sequence <= known:
        return Rejection.REPLAYED, f"sequence {sample.sequence} is not above {known}"
    marks[sample.source] = sample.sequence
    return None


def _scope(sample: SentSample, fleet: Fleet) -> tuple[Rejection, str] | None:
    """Reject a sample whose tenant or unit is not its service's. Omitted values default to the service's."""
    if sample.scale_unit not in ("", sample.service):
        return Rejection.SCOPE, f"{sample.service} has no unit {sample.scale_unit!r}"
    unit = fleet.catalogue.units.get(sample.service)
    workload = None if unit is None else fleet.catalogue.workloads.get(unit.workload)
    tenant = DEFAULT_TENANT if workload is None else workload.tenant
    if sample.tenant not in ("", tenant):
        return Rejection.SCOPE, f"{sample.service} belongs to tenant {tenant!r}, not {sample.tenant!r}"
    return None

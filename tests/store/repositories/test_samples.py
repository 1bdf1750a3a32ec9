"""Pushed samples: batches are atomic and sequences only increase, on both databases."""

from itertools import count
from pathlib import Path
from typing import Any

import msgspec
import pytest

from fleetwarden.adapters.signal_sources.attestation import KeyedAuthenticator, OpaqueReferenceAuthenticator
from fleetwarden.controllers.signals.ingest import SignalIntake
from fleetwarden.controllers.signals.paged import query_for
from fleetwarden.controllers.signals.pushed import PushedPages, PushedSignals
from fleetwarden.domain.errors import Misconfigured, Refused, Retryable
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.signals.attestation import Attestation, SentSample
from fleetwarden.domain.signals.model import (
    Aggregation,
    Definition,
    NoSample,
    Pair,
    Sample,
    SampleFault,
    SignalKind,
    SignalScope,
)
from fleetwarden.domain.signals.parser import PUSHED, AttestationKey, SignalsDocument
from fleetwarden.domain.signals.query import GLOBAL_CAPS, SignalCaps, SignalFault
from fleetwarden.ports.stores import Store
from fleetwarden.testing import FakeConfiguration
from fleetwarden.testing.builders import a_configuration, a_fleet, a_service
from tests.store.conftest import Database

WAITING = Definition(
    name="waiting",
    kind=SignalKind.QUEUE,
    unit="jobs",
    scope=SignalScope.SERVICE,
    aggregation=Aggregation.FLEET_TOTAL,
    source=PUSHED,
)


class Bench:
    def __init__(self, store: Store, folder: Path) -> None:
        self.store = store
        self.document = SignalsDocument(definitions={"waiting": WAITING})
        self.woken = 0
        self.now = store.read(lambda tx: tx.now())
        files = FakeConfiguration(a_configuration(a_fleet(a_service("web"), a_service("api"))))
        keys = KeyedAuthenticator(lambda: self.document, folder)
        self.pushed = PushedSignals(store, monotonic=lambda: 0.0, caps=lambda: self.document.caps)
        self.intake = SignalIntake(store, files, lambda: self.document, keys, taken=self.wake)

    def wake(self) -> None:
        self.woken += 1

    def sent(self, **over: Any) -> SentSample:
        fields: dict[str, Any] = {
            "source": "shop-1",
            "service": "web",
            "kind": SignalKind.QUEUE,
            "value": 7.0,
            "aggregation": Aggregation.FLEET_TOTAL,
            "unit": "jobs",
            "sampled_at": self.now,
        }
        return SentSample(**(fields | over))

    def take(self, *samples: SentSample) -> list[tuple[int, str]]:
        return [(sample.index, sample.code.value) for sample in self.intake.take(samples)]

    def read(self, service: str = "web") -> Sample | NoSample:
        pair = Pair(service=service, signal="waiting")
        return self.pushed.read({pair: WAITING})[pair]

    def value(self, service: str = "web") -> float:
        reading = self.read(service)
        assert isinstance(reading, Sample)
        return reading.value


@pytest.fixture
def bench(store: Store, tmp_path: Path) -> Bench:
    return Bench(store, tmp_path)


def test_pushed_samples_are_read_back_and_others_are_missing(bench: Bench) -> None:
    nothing = bench.read()
    assert isinstance(nothing, NoSample)
    assert nothing.fault is SampleFault.MISSING
    assert bench.take(bench.sent()) == []
    kept = bench.read()
    assert isinstance(kept, Sample)
    assert (kept.value, kept.unit, kept.source, kept.observed_at) == (7.0, "jobs", "shop-1", bench.now)
    assert bench.woken == 1
    assert isinstance(bench.read("api"), NoSample)


def test_one_invalid_sample_rejects_its_batch_and_each_is_reported(bench: Bench) -> None:
    refused = bench.take(
        bench.sent(sequence=5),
        bench.sent(service="nobody"),
        bench.sent(value=-1.0),
        bench.sent(unit="bytes"),
        bench.sent(sequence=5),
        bench.sent(tenant="somebody-else"),
        bench.sent(scale_unit="api"),
    )
    found = [(1, "scope"), (2, "negative"), (3, "undefined"), (4, "replayed"), (5, "scope"), (6, "scope")]
    assert refused == found
    assert isinstance(bench.read(), NoSample)
    assert (bench.woken, bench.intake.accepted) == (0, 0)
    assert bench.intake.rejections["shop-1", "negative"] == 1
    assert bench.take(bench.sent(sequence=5)) == []  # the refused batch had not used it up


def test_a_sequence_that_is_not_above_the_last_is_refused_also_after_a_restart(bench: Bench, tmp_path: Path) -> None:
    assert bench.take(bench.sent(sequence=5), bench.sent(sequence=6, value=8.0)) == []
    assert bench.take(bench.sent(sequence=6)) == [(0, "replayed")]
    again = Bench(bench.store, tmp_path)
    assert again.take(again.sent(sequence=4)) == [(0, "replayed")]
    assert again.take(again.sent(sequence=4, source="shop-2")) == []
    assert again.take(again.sent(sequence=7, value=9.0)) == []


def test_the_newest_measurement_of_each_source_counts(bench: Bench) -> None:
    assert bench.take(bench.sent(value=1.0), bench.sent(value=2.0, sampled_at=bench.now - 10 * SECOND)) == []
    assert bench.value() == 1.0
    assert bench.take(bench.sent(value=3.0, sampled_at=bench.now + SECOND, source="shop-2")) == []
    assert bench.value() == 1.0 + 3.0
    assert bench.take(bench.sent(value=4.0, sampled_at=bench.now + 2 * SECOND)) == []
    assert bench.value() == 4.0 + 3.0


def test_at_the_source_limit_new_sources_are_refused_and_known_ones_accepted(bench: Bench) -> None:
    bench.document = SignalsDocument(definitions={"waiting": WAITING}, caps=SignalCaps(guard_sources=1))
    assert GLOBAL_CAPS.guard_sources == 65_536
    both = bench.sent(sequence=1), bench.sent(sequence=1, source="shop-2")
    assert bench.take(*both) == [(1, "guard_full")]  # also where both come at once
    assert bench.take(bench.sent(sequence=1)) == []
    assert bench.take(bench.sent(sequence=1, source="shop-2")) == [(0, "guard_full")]
    assert bench.take(bench.sent(sequence=2)) == []
    assert bench.take(bench.sent(source="shop-2")) == []  # without a sequence nothing is remembered


def test_a_batch_over_the_cap_of_a_page_is_refused_whole(bench: Bench) -> None:
    bench.document = SignalsDocument(definitions={"waiting": WAITING}, caps=SignalCaps(page_size=2))
    with pytest.raises(Refused) as refused:
        bench.take(*[bench.sent()] * 3)
    assert refused.value.code == "too_large"
    assert isinstance(bench.read(), NoSample)
    assert bench.take(bench.sent(), bench.sent()) == []


def test_with_keys_configured_every_sample_must_be_signed(bench: Bench) -> None:
    keys = {"shop-1": (AttestationKey(id="k1", hmac_file="k1.key"),)}
    bench.document = SignalsDocument(definitions={"waiting": WAITING}, keys=keys)
    assert bench.take(bench.sent()) == [(0, "unattested")]
    assert bench.take(bench.sent(source="free")) == [(0, "unattested")]


def test_the_fixture_authenticator_is_refused_for_pushed_samples(store: Store) -> None:
    with pytest.raises(Misconfigured, match="fixture"):
        SignalIntake(store, FakeConfiguration(), SignalsDocument, OpaqueReferenceAuthenticator(), taken=lambda: None)


def test_a_sample_is_used_while_fresh_and_then_a_fresher_source_takes_over(sqlite: Database, tmp_path: Path) -> None:
    bench = Bench(sqlite.open(), tmp_path)
    long_lived = bench.sent(source="shop-2", value=2.0, sampled_at=bench.now - SECOND)
    assert bench.take(bench.sent(freshness_s=5.0), long_lived) == []
    assert bench.value() == 7.0 + 2.0
    sqlite.clock.advance(6)
    assert bench.value() == 2.0
    sqlite.clock.advance(120)
    ended = bench.read()
    assert isinstance(ended, NoSample)
    assert ended.fault is SampleFault.STALE


def test_an_unrepresentable_time_is_rejected_even_in_a_signed_sample(bench: Bench, tmp_path: Path) -> None:
    (tmp_path / "k").write_text("a secret of a test", encoding="utf-8")
    keys = {"shop-1": (AttestationKey(id="k1", hmac_file="k"),)}
    bench.document = SignalsDocument(definitions={"waiting": WAITING}, keys=keys)
    early = -62_135_596_800 * SECOND - SECOND  # a second before the year 1, as an offset can make it
    signed = Attestation(key_id="k1", signature="00")
    assert bench.take(bench.sent(event_at=early, attestation=signed)) == [(0, "malformed")]


def test_kept_samples_are_read_in_pages_and_each_service_gets_its_sum(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("fleetwarden.controllers.signals.pushed.SERVICES_MAX", 1)
    for name, most in (("shop-1", 3.0), ("shop-2", 5.0), ("shop-3", 4.0), ("shop-4", 2.0), ("shop-5", 1.0)):
        at = bench.now + int(most)
        assert bench.take(bench.sent(source=name, value=most, sampled_at=at)) == []
        assert bench.take(bench.sent(source=name, service="api", value=10 * most, sampled_at=at)) == []
    for size in (1, 2, 3, 5, 1000):
        bench.document = SignalsDocument(definitions={"waiting": WAITING}, caps=SignalCaps(page_size=size))
        pairs = {Pair(service=name, signal="waiting"): WAITING for name in ("web", "api")}
        found = bench.pushed.read(pairs)
        assert {pair.service: reading.value for pair, reading in found.items() if isinstance(reading, Sample)} == {
            "web": 15.0,
            "api": 150.0,
        }
    walked = []
    pages = PushedPages(bench.store, ["web", "api"])
    asked = query_for(PUSHED, [WAITING], bench.now, SignalCaps(page_size=3))
    after = "begin"
    while after:
        page = pages.page(asked, asked.digest(), after.removeprefix("begin"), 3, 1.0)
        walked += [(sample.service, sample.source) for sample in page.samples]
        after = page.next
    assert walked == [(service, f"shop-{number}") for service in ("web", "api") for number in range(1, 6)]


def test_a_read_that_hits_its_sample_limit_resumes_without_skipping_services(bench: Bench) -> None:
    for service in ("api", "web"):
        assert bench.take(bench.sent(service=service), bench.sent(service=service, source="shop-2")) == []
    pairs = {Pair(service=name, signal="waiting"): WAITING for name in ("web", "api", "cron")}
    bench.document = SignalsDocument(definitions={"waiting": WAITING}, caps=SignalCaps(items=2, page_size=1))
    seen: list[set[str]] = []
    for _ in range(3):
        found = bench.pushed.read(pairs)
        seen.append({pair.service for pair, reading in found.items() if isinstance(reading, Sample)})
        none = {reading.fault for reading in found.values() if isinstance(reading, NoSample)}
        assert none == {SampleFault.NOT_ASKED}  # services that it did not reach have no data
    assert set().union(*seen) == {"api", "web"}


def test_a_read_that_times_out_returns_its_samples_and_resumes(bench: Bench) -> None:
    for service in ("api", "web"):
        for number in range(3):
            assert bench.take(bench.sent(service=service, source=f"shop-{number}")) == []
    bench.document = SignalsDocument(definitions={"waiting": WAITING}, caps=SignalCaps(page_size=1))
    ticks = count(0, 2)  # each page takes two seconds
    slow = PushedSignals(bench.store, monotonic=lambda: float(next(ticks)), caps=lambda: bench.document.caps)
    pairs = {Pair(service=name, signal="waiting"): WAITING for name in ("web", "api", "cron")}
    for _ in range(2):
        found = {pair.service: reading for pair, reading in slow.read(pairs).items()}
        assert isinstance(found["web"], Sample)
        none = found["cron"]
        assert isinstance(none, NoSample)
        assert none.fault is SampleFault.NOT_ASKED
    hanging = PushedSignals(bench.store, monotonic=lambda: float(next(ticks)) * 100, caps=lambda: bench.document.caps)
    with pytest.raises(Retryable) as late:
        hanging.read(pairs)
    assert late.value.code == SignalFault.TIMED_OUT


def test_an_invalid_cursor_is_refused_with_a_message(bench: Bench) -> None:
    asked = query_for(PUSHED, [WAITING], bench.now, GLOBAL_CAPS)
    with pytest.raises(Refused) as refused:
        PushedPages(bench.store, ["web"]).page(asked, asked.digest(), "[1", 3, 1.0)
    assert refused.value.code == "malformed_cursor"


def test_sequenced_samples_of_one_source_about_several_services_are_all_read(store, tmp_path):
    """Sequence order is checked at ingest; reads are ordered by service instead."""
    bench = Bench(store, tmp_path)
    sent = [bench.sent(service="web", sequence=1, value=3.0), bench.sent(service="api", sequence=2, value=4.0)]
    assert bench.take(*sent) == []
    found = bench.pushed.read({Pair(service=name, signal="waiting"): WAITING for name in ("api", "web")})
    values = {
        pair.service: reading.value if isinstance(reading, Sample) else reading for pair, reading in found.items()
    }
    assert values == {"api": 4.0, "web": 3.0}


@pytest.mark.parametrize(("aggregation", "value"), [(Aggregation.FLEET_TOTAL, 420), (Aggregation.PER_REPLICA, 140)])
def test_every_sender_with_a_fresh_sample_counts(store, tmp_path, aggregation, value):
    bench, pair = Bench(store, tmp_path), Pair(service="web", signal="waiting")
    definition = msgspec.structs.replace(WAITING, aggregation=aggregation, max_age_s=60)
    bench.document = SignalsDocument(definitions={"waiting": definition})
    for source, pushed, age_s in (("gone", 900.0, 61), ("a", 300.0, 2), ("b", 120.0, 1), ("c", 0.0, 0)):
        assert not bench.take(
            bench.sent(source=source, value=pushed, aggregation=aggregation, sampled_at=bench.now - age_s * 10**6)
        )
    reading = bench.pushed.read({pair: definition})[pair]
    assert (reading.value, reading.series) == (value, 3)

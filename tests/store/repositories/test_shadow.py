"""Runs of shadow evaluations: numbered per service, at most one open, and pruned by age and count."""

from typing import Any

import msgspec
import pytest

from fleetwarden.domain.autoscaling.shadow import ShadowRun
from fleetwarden.domain.errors import Conflict
from fleetwarden.ports.shadows import Shadows
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.store.repositories.autoscaling import shadow as stored


def a_run(at: int, service: str = "web", **over: Any) -> ShadowRun:
    fields = {"current": 2, "desired": 3, "raw": 4, "reason": "scale_up", **over}
    return ShadowRun(service=service, at=at, **fields)


def begin(store: Store, run: ShadowRun, *, ending: bool = False) -> ShadowRun:
    def act(tx: Tx) -> ShadowRun:
        if ending:
            tx.shadows.end(run.service, run.at)
        return tx.shadows.begin(run)

    return store.transact("begin", act)


def test_a_service_has_at_most_one_open_run(store: Store) -> None:
    first, other = begin(store, a_run(10)), begin(store, a_run(11, "api"))
    assert (first.number, other.number) == (1, 1)
    with pytest.raises(Conflict, match="lasts already"):
        begin(store, a_run(12))
    assert store.read(lambda tx: tx.shadows.open()) == {"web": first, "api": other}
    second = begin(store, a_run(20, desired=2, reason="deadband"), ending=True)
    ended = msgspec.structs.replace(first, until=20)
    assert store.read(lambda tx: tx.shadows.of("web")) == [ended, second]
    assert store.read(lambda tx: tx.shadows.of("web", since=21)) == [second]
    assert store.read(lambda tx: tx.shadows.of("web", after=1)) == [second]
    assert store.read(lambda tx: tx.shadows.of("web", limit=1)) == [ended]
    assert store.read(lambda tx: tx.shadows.of("none")) == []


def test_a_run_never_ends_before_it_began(store: Store) -> None:
    begin(store, a_run(10))
    store.transact("end", lambda tx: tx.shadows.end("web", 3))
    assert [run.until for run in store.read(lambda tx: tx.shadows.of("web"))] == [10]
    assert store.read(lambda tx: tx.shadows.open()) == {}


def test_only_old_closed_runs_are_pruned_in_bounded_batches(store: Store) -> None:
    for at in (10, 20, 30, 40):
        begin(store, a_run(at), ending=True)
    assert store.read(lambda tx: tx.shadows.oldest()) == 20

    def prune(shadows: Shadows, before: int, limit: int) -> int:
        return shadows.prune(before, limit=limit)

    assert store.transact("prune", lambda tx: prune(tx.shadows, 20, 9)) == 0
    assert store.transact("prune", lambda tx: prune(tx.shadows, 31, 1)) == 1
    assert [run.at for run in store.read(lambda tx: tx.shadows.of("web"))] == [20, 30, 40]
    assert store.transact("prune", lambda tx: prune(tx.shadows, 10**15, 9)) == 2
    assert [run.at for run in store.read(lambda tx: tx.shadows.of("web"))] == [40]  # an open run is kept, however old
    assert store.read(lambda tx: tx.shadows.oldest()) is None
    assert begin(store, a_run(50), ending=True).number == 5


def test_a_service_keeps_a_bounded_number_of_runs(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored, "RUNS_MAX", 10)
    monkeypatch.setattr(stored, "_TRIM_EVERY", 4)

    def many(tx: Tx) -> None:
        tx.shadows.begin(a_run(1, "api"))
        for at in range(1, 25):
            tx.shadows.end("web", at)
            tx.shadows.begin(a_run(at))

    store.transact("many", many)
    assert [run.number for run in store.read(lambda tx: tx.shadows.of("web"))] == list(range(15, 25))
    assert len(store.read(lambda tx: tx.shadows.of("api"))) == 1

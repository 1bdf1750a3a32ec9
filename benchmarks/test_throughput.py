"""Actions per second beside DBOS, a durable workflow library, completing workflows of one step that does nothing.

Both use a SQLite file in the same folder with `synchronous=FULL`, run eight at a time, and are timed from the first
request to the last durable result. DBOS is called directly, which is faster than its queues, with its default rollback
journal and with a write-ahead log like ours. Our requests arrive singly from eight callers, or as lists from one, as
in a controller's pass. Every action has its own target, and all of them count in one budget window.
"""

from __future__ import annotations

import os
import socket
import sqlite3
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from time import perf_counter, process_time
from typing import Any

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from benchmarks.test_acting import request_for
from fleetwarden.adapters.system import SystemClock
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.store.factory import open_store
from fleetwarden.testing import a_fleet, a_policy, a_service
from tests.controllers.conftest import EXECUTOR, Bench

WORKERS = 8
LIST_MAX = 250
RENEW_S = 5.0


def timed(count: int, run: Callable[[], object]) -> dict[str, float]:
    wall, cpu = perf_counter(), process_time()
    run()
    return {
        "per second": round(count / (perf_counter() - wall)),
        "CPU ms each": round(1000 * (process_time() - cpu) / count, 2),
    }


def workflows(dbos: Any, path: Path, count: int, journal: str) -> dict[str, float]:
    with closing(sqlite3.connect(path)) as connection:
        connection.execute(f"PRAGMA journal_mode = {journal}")
        assert connection.execute("PRAGMA synchronous").fetchone() == (2,)  # FULL is the default, which DBOS keeps
    dbos(config={"name": "bench", "system_database_url": f"sqlite:///{path}", "log_level": "ERROR"})

    @dbos.step()
    def step(number: int) -> int:
        return number

    @dbos.workflow()
    def workflow(number: int) -> int:
        return step(number)

    dbos.launch()
    try:
        workflow(-1)  # warm-up
        with ThreadPoolExecutor(WORKERS) as pool:
            figures = timed(count, lambda: list(pool.map(workflow, range(count))))
        assert len(dbos.list_workflows(status="SUCCESS")) == count + 1
    finally:
        dbos.destroy(destroy_registry=True)
    with closing(sqlite3.connect(path)) as connection:
        assert connection.execute("PRAGMA journal_mode").fetchone() == (journal,)
    return figures


@contextmanager
def plane(url: str, names: list[str]) -> Iterator[Bench]:
    clock = SystemClock()
    with closing(open_store(url, clock)) as store:
        bench = Bench(store, clock)
        policy = a_policy(rate=(1_000, 3600), blast=(100_000, 3600))
        bench.files.declare(fleet=a_fleet(*map(a_service, names)), policy=policy)
        for name in names:
            bench.substrate.boot(name, 1)
        yield bench


def in_lists(bench: Bench, names: list[str], pool: ThreadPoolExecutor) -> None:
    """Admit lists of requests, then run the executor's passes as the plane's loop does."""
    bench.executor._runner = pool.submit  # noqa: SLF001 -- the test bench runs jobs inline
    for first in range(0, len(names), LIST_MAX):
        bench.gate.admit([request_for(name) for name in names[first : first + LIST_MAX]], fence=None)
    woken, fence, renewed = bench.wakes.event(EXECUTOR), bench.fence(EXECUTOR), perf_counter()
    started = 0
    while started < len(names) or bench.executor.executing():
        if perf_counter() - renewed > RENEW_S:
            fence, renewed = bench.fence(EXECUTOR), perf_counter()
        woken.clear()
        bench.recovery.run(fence)
        started += bench.executor.run_prepared(fence)
        woken.wait(0.01)


def singly(bench: Bench, names: list[str], pool: ThreadPoolExecutor) -> None:
    """Each caller submits one request and executes its record."""
    fence = bench.fence(EXECUTOR)

    def act(name: str) -> None:
        [admission] = bench.gate.admit([request_for(name)], fence=None)
        bench.executor.execute(admission.record, fence)

    list(pool.map(act, names))


def actions(url: str, count: int, submit: Callable[[Bench, list[str], ThreadPoolExecutor], None]) -> dict[str, float]:
    names = [f"s{number}" for number in range(count + WORKERS)]
    with plane(url, names) as bench, ThreadPoolExecutor(WORKERS) as pool:
        submit(bench, names[:WORKERS], pool)  # warm-up
        figures = timed(count, lambda: submit(bench, names[WORKERS:], pool))
        states = bench.store.read(lambda tx: [tx.outbox.last_called(name).state for name in names])
        assert states == [OutboxState.SUCCEEDED] * len(names) == [OutboxState.SUCCEEDED] * bench.calls()
    return figures


@pytest.mark.benchmark(group="actions beside DBOS workflows, SQLite")
@pytest.mark.parametrize("count", [200, 1_000])
def test_actions_beside_dbos(
    benchmark: BenchmarkFixture, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, count: int
) -> None:
    for name in [name for name in os.environ if name.startswith("DBOS")]:  # these could enable remote services
        monkeypatch.delenv(name)
    network: list[object] = []

    def refuse(*arguments: object) -> None:
        network.append(arguments)
        raise OSError("this benchmark uses no network")

    for method in ("connect", "connect_ex", "bind", "sendto"):
        monkeypatch.setattr(socket.socket, method, refuse)
    monkeypatch.setattr(socket, "getaddrinfo", refuse)
    dbos = pytest.importorskip("dbos", reason="dbos is not installed: make bench-deps").DBOS

    def run() -> dict[str, dict[str, float]]:
        return {
            "DBOS": workflows(dbos, tmp_path / "dbos.db", count, "delete"),
            "in lists": actions(f"sqlite:///{tmp_path / 'lists.db'}", count, in_lists),
            "DBOS with WAL": workflows(dbos, tmp_path / "dbos-wal.db", count, "wal"),
            "singly": actions(f"sqlite:///{tmp_path / 'singly.db'}", count, singly),
        }

    figures = benchmark.pedantic(run, rounds=1)
    assert network == []
    for ours in ("in lists", "singly"):
        for peer in ("DBOS", "DBOS with WAL"):
            figures[ours][f"times {peer}"] = round(figures[ours]["per second"] / figures[peer]["per second"], 1)
    benchmark.extra_info.update(figures)
    print(f"\n{figures}")

"""Actions per second beside DBOS, a durable workflow library, completing workflows of one step that does nothing.

Both use a SQLite file in the same folder with `synchronous=FULL`, run eight at a time, and are timed from the first
request to the last durable result. DBOS is called directly, which is faster than its queues, with its default rollback
journal and with a write-ahead log like ours. Our requests arrive singly from eight callers, or as lists from one, as
in a controller's pass. Every action has its own target, and all of them count in one budget window.
"""

import os
import socket
import sqlite3
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from sys import getswitchinterval, setswitchinterval
from time import perf_counter, process_time, sleep
from typing import Any, NamedTuple

import pytest

from benchmarks.test_acting import RAN, record_postgresql, record_sqlite, request_for
from fleetwarden.adapters.system import SystemClock
from fleetwarden.cli.commands.setup.up import SWITCH_S
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.store.factory import open_store
from fleetwarden.testing import a_fleet, a_policy, a_service
from tests.controllers.conftest import EXECUTOR, Bench

WORKERS = 8
LIST_MAX = 250
SECTION = "Action throughput"


class Rate(NamedTuple):
    per_s: float
    cpu_ms: float
    statements: float  # zero unless the driver is recorded


def timed(count: int, run: Callable[[], object]) -> Rate:
    RAN.clear()
    wall, cpu = perf_counter(), process_time()
    run()
    return Rate(count / (perf_counter() - wall), 1000 * (process_time() - cpu) / count, len(RAN) / count)


def workflows(dbos: Any, path: Path, count: int, journal: str) -> Rate:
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
            rate = timed(count, lambda: list(pool.map(workflow, range(count))))
        assert len(dbos.list_workflows(status="SUCCESS")) == count + 1
    finally:
        dbos.destroy(destroy_registry=True)
    with closing(sqlite3.connect(path)) as connection:
        assert connection.execute("PRAGMA journal_mode").fetchone() == (journal,)
    return rate


@contextmanager
def plane(url: str, names: list[str]) -> Iterator[Bench]:
    clock = SystemClock()
    with closing(open_store(url, clock)) as store:
        bench = Bench(store, clock)
        policy = a_policy(rate=(1_000, 3600), blast=(100_000, 3600))
        bench.files.declare(fleet=a_fleet(*map(a_service, names)), policy=policy)
        for name in names:
            bench.substrate.boot(name, 1)
        usual = getswitchinterval()
        setswitchinterval(SWITCH_S)
        try:
            yield bench
        finally:
            setswitchinterval(usual)


def long_lease(bench: Bench) -> LeaseFence:
    return bench.store.transact("lease", lambda tx: tx.leases.acquire(EXECUTOR, "0", bench.holder, 3600 * SECOND))


def in_lists(bench: Bench, names: list[str], pool: ThreadPoolExecutor) -> None:
    """Admit each list, and run the executor's passes as the plane's loop does until its records have started."""
    bench.executor._runner = pool.submit  # noqa: SLF001 -- the test bench runs jobs inline
    woken, fence = bench.wakes.event(EXECUTOR), long_lease(bench)

    def dispatch() -> int:
        woken.wait(1.0)
        woken.clear()
        return bench.recovery.run(fence) + bench.executor.run_prepared(fence)

    for first in range(0, len(names), LIST_MAX):
        left = len(bench.gate.admit([request_for(name) for name in names[first : first + LIST_MAX]], fence=None))
        while left > 0:
            left -= dispatch()
    while bench.executor.executing():
        sleep(0.001)
    while bench.store.read(lambda tx: tx.outbox.in_state(OutboxState.PREPARED, OutboxState.RUNNING)):
        dispatch()  # deferred by a busy machine


def singly(bench: Bench, names: list[str], pool: ThreadPoolExecutor) -> None:
    """Each caller submits one request and executes its record."""
    fence = long_lease(bench)

    def act(name: str) -> None:
        [admission] = bench.gate.admit([request_for(name)], fence=None)
        bench.executor.execute(admission.record, fence)

    list(pool.map(act, names))


def actions(url: str, count: int, submit: Callable[[Bench, list[str], ThreadPoolExecutor], None]) -> Rate:
    names = [f"s{number}" for number in range(count + WORKERS)]
    with plane(url, names) as bench, ThreadPoolExecutor(WORKERS) as pool:
        submit(bench, names[:WORKERS], pool)  # warm-up
        rate = timed(count, lambda: submit(bench, names[WORKERS:], pool))
        states = bench.store.read(lambda tx: [tx.outbox.last_called(name).state for name in names])
        assert states == [OutboxState.SUCCEEDED] * len(names) == [OutboxState.SUCCEEDED] * bench.calls()
    return rate


@pytest.mark.parametrize("count", [100, 600])
def test_actions_beside_dbos(figures, monkeypatch: pytest.MonkeyPatch, tmp_path: Path, count: int) -> None:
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
    default = workflows(dbos, tmp_path / "dbos.db", count, "delete")
    lists = actions(f"sqlite:///{tmp_path / 'lists.db'}", count, in_lists)
    wal = workflows(dbos, tmp_path / "dbos-wal.db", count, "wal")
    single = actions(f"sqlite:///{tmp_path / 'singly.db'}", count, singly)
    assert network == []
    rates = {"DBOS": default, "DBOS with WAL": wal, "Requests in lists": lists, "Single requests": single}
    for name, rate in rates.items():
        ratios = {"Ratio to DBOS": rate.per_s / default.per_s, "With WAL": rate.per_s / wal.per_s}
        figures(SECTION, {"Run": name, "Count": count, "Per second": rate.per_s, "CPU ms each": rate.cpu_ms, **ratios})


@pytest.mark.parametrize("store", ["SQLite", pytest.param("PostgreSQL", marks=pytest.mark.needs("postgresql"))])
def test_statements_of_batched_actions(figures, monkeypatch, request, tmp_path: Path, store: str) -> None:
    if store == "SQLite":
        record_sqlite(monkeypatch)
        url = f"sqlite:///{tmp_path / 'fleet.db'}"
    else:
        server = request.getfixturevalue("postgresql")
        url = server.url(server.database())
        record_postgresql(monkeypatch)
    rate = actions(url, LIST_MAX, in_lists)
    figures(SECTION, {"Requests in lists": store, "Statements per action": rate.statements, "Per second": rate.per_s})

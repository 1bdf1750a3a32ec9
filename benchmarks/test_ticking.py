"""One tick of the autoscaler on a steady fleet, and on one in which every service needs more replicas.

SQLite, and a real Prometheus that answers one vector query; what it scrapes is served by a process of its own, so that
only the tick's processor time is counted.  The baseline is the same query, asked and decoded by the HTTP client alone.
The busy tick has the default budget of five actions: all the others have to wait.
"""

import json
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from statistics import median
from time import process_time

import httpx2
import pytest

from benchmarks.fleets import cpu_s, report
from fleetwarden.adapters.files.reloading import SignalsFile
from fleetwarden.adapters.signal_sources.prometheus import expression
from fleetwarden.app.autoscaling.signal_sources import DefinedSignals
from fleetwarden.controllers.autoscaler.controller import CADENCE, Autoscaler
from fleetwarden.controllers.autoscaler.intent_writer import IntentWriter
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.store.factory import open_store
from fleetwarden.testing import FakeClock, a_fleet, a_policy
from tests.controllers.conftest import Bench
from tests.controllers.scaling import scaled
from tests.prometheus import eventually, free_port, prometheus

SIZES = (1_000, 10_000)
LOADS = {"no changes": 20, "all scaling up, budget of 5": 45}
ROUNDS = 3
SIGNALS = """\
sources: {{main: {{url: "{url}"}}}}
signals:
  q: {{source: main, kind: queue, query: {metric}, by: service, aggregation: fleet_total, unit: items}}
"""


@pytest.fixture(scope="module")
def address(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A Prometheus with a metric `waiting_<size>_<load>` for each case."""
    folder, port = tmp_path_factory.mktemp("prometheus"), free_port()
    lines = [
        f'waiting_{size}_{load}{{service="s{number}"}} {load}\n'
        for size in SIZES
        for load in LOADS.values()
        for number in range(size)
    ]
    (folder / "metrics").write_text("".join(lines), encoding="utf-8")
    command = [sys.executable, "-m", "http.server", str(port), "--bind", "127.0.0.1", "--directory", str(folder)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as exporter:
        try:
            with prometheus(folder, port) as url:
                query = {"query": "up == 1"}
                eventually(lambda: httpx2.get(f"{url}/api/v1/query", params=query).json()["data"]["result"])
                yield url
        finally:
            exporter.kill()


class Ticking:
    """An autoscaler over the real source; each tick comes a scrape later."""

    def __init__(self, folder: Path, address: str, size: int, load: int) -> None:
        self.size = size
        self.clock = FakeClock(round(time.time() * SECOND))
        self.began = time.time()
        self.store = open_store(f"sqlite:///{folder / 'fleet.db'}", self.clock)
        self.bench = bench = Bench(self.store, self.clock)
        names = [f"s{number}" for number in range(size)]
        policy = a_policy(rate=(1_000, 3600), blast=(100_000, 3600))
        bench.files.declare(fleet=a_fleet(*(scaled(name) for name in names)), policy=policy)
        for name in names:
            bench.substrate.boot(name, 2)
        (folder / "signals.yml").write_text(
            SIGNALS.format(url=address, metric=f"waiting_{size}_{load}"), encoding="utf-8"
        )
        file = self.file = SignalsFile(folder)
        assert not file.problems
        self.signals = DefinedSignals(file.current, folder, self.store)
        self.autoscaler = Autoscaler(
            self.store,
            bench.files,
            bench.observations,
            bench.supervision,
            IntentWriter(self.store, bench.files, bench.wakes, bench.gate.texts),
            self.signals,
            declared=lambda service, signal: file.current().definition(service, signal),
            acting=frozenset({""}),
            actions_max=5,
        )
        bench.look()

    def tick(self) -> float:
        """Processor seconds of one tick."""
        time.sleep(1.2)  # a scrape later
        self.clock.advance(max(0.0, time.time() - self.began - self.clock.monotonic()))
        fence = self.bench.fence(CADENCE)
        began = process_time()
        result = self.autoscaler.run(fence)
        took = process_time() - began
        assert result.status == "ok", result.problems
        assert result.services == self.size
        return took

    def close(self) -> None:
        self.signals.close()
        self.store.close()


@pytest.mark.needs("prometheus")
@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("case", LOADS)
def test_a_tick(figures, tmp_path: Path, address: str, case: str, size: int) -> None:
    with closing(Ticking(tmp_path, address, size, LOADS[case])) as ticking, httpx2.Client() as client:
        ticking.tick()  # compiles the table and writes the first rows
        ours_s = median(ticking.tick() for _ in range(ROUNDS))
        last = ticking.autoscaler.last
        assert (sum(last.reasons.values()), bool(last.verdicts)) == (size, case != "no changes")
        query = {"query": expression(ticking.file.current().definition("s0", "q"))}

        def bare_query() -> None:
            answer = client.post(f"{address}/api/v1/query", data=query)
            assert len(json.loads(answer.content)["data"]["result"]) == 2 * size

        report(figures, f"Autoscaler tick, {case}", size, ours_s, "the query alone", cpu_s(bare_query, ROUNDS))

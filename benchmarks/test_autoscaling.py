"""The `autoscale` line: its time to a burst beside a real HPA, its pace on recorded load, and the cost of its reads."""

import json
import os
import statistics
import subprocess
import sys
import time
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest

from benchmarks.test_traces import HPA, START_S, TICK_S, replayed
from fleetwarden.adapters.signal_sources.replicas import ReplicaSignals
from fleetwarden.adapters.substrates.health.metrics_pages import get_page
from fleetwarden.domain.autoscaling.line import read_line
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.signals.builtin import MEASURED
from fleetwarden.domain.signals.model import Pair
from fleetwarden.lab.csv_recordings import read_csv
from fleetwarden.lab.recordings import at_ticks
from fleetwarden.lab.tuning.demand import demand_of
from fleetwarden.ports.substrates import ReplicaEndpoint
from fleetwarden.testing import a_fleet, a_service
from tests.acceptance.kubernetes.test_one_line import LINE, QUERY, initialised
from tests.kubernetes_rig.cluster import running_cluster, until, workload_spec
from tests.kubernetes_rig.metrics import EXTERNAL, served_items
from tests.kubernetes_rig.plane import plane_for
from tests.prometheus import Exporter, prometheus

SECTION = "Autoscaling in one line"
BURSTS, HPA_PERIOD_S, ROUNDS = int(os.environ.get("FLEETWARDEN_BURSTS", "5")), 15, 7
SERVER = """
import socket, sys
lines = [f'vllm:{name}{{engine="0",model_name="m"}} 1.0' for name in sys.argv[1:]]
while sum(map(len, lines)) + len(lines) < 50_000:
    lines.insert(0, f'vllm:time_per_output_token_seconds_bucket{{engine="0",le="{len(lines)}",model_name="m"}} 123.0')
page = "\\n".join(lines).encode()
answer = b"HTTP/1.1 200 OK\\r\\nContent-Type: text/plain\\r\\nContent-Length: %d\\r\\n\\r\\n%s" % (len(page), page)
with socket.create_server(("127.0.0.1", 0), backlog=1024) as server:
    print(server.getsockname()[1], flush=True)
    while True:
        with server.accept()[0] as connection:
            connection.recv(4096)
            connection.sendall(answer)
"""


def one_burst(kube, exporter, number):
    """Seconds from 100 jobs becoming 1,000 until each autoscaler has written 10 replicas."""
    ours, twin = f"web{number}", f"twin{number}"
    exporter.values = {("jobs_waiting", ours): 100}
    kube.apply("Deployment", ours, {"annotations": {LINE: "1-10 jobs_waiting=100"}}, spec=workload_spec(ours, 1))
    kube.create(twin, 1)
    metric = {"metric": {"name": "jobs_waiting"}, "target": {"type": "AverageValue", "averageValue": "100"}}
    spec = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": twin}, "maxReplicas": 10}
    kube.apply("HorizontalPodAutoscaler", twin, spec=spec | {"metrics": [{"type": "External", "external": metric}]})
    until(lambda: "ValidMetricFound" in json.dumps(kube.get(twin, "HorizontalPodAutoscaler").get("status")))
    time.sleep(HPA_PERIOD_S * (1 + (number + 0.5) / BURSTS))  # the bursts are spread evenly over HPA's period
    assert (kube.replicas(ours), kube.replicas(twin)) == (1, 1)
    exporter.values, began, took = {("jobs_waiting", ours): 1000}, time.monotonic(), {}

    def both_have_grown():
        for name in {ours, twin} - took.keys():
            if kube.replicas(name) == 10:
                took[name] = time.monotonic() - began
        return len(took) == 2

    until(both_have_grown)
    kube.delete(twin, "HorizontalPodAutoscaler")
    kube.kubectl("delete", "deployment", ours, twin, "--cascade=foreground")
    return took[ours], took[twin]


@pytest.mark.needs("kubernetes", "prometheus")
def test_a_tenfold_burst(figures, tmp_path):
    with ExitStack() as stack:
        kube = stack.enter_context(stack.enter_context(running_cluster()).namespace(tmp_path))
        exporter = stack.enter_context(closing(Exporter()))
        url = stack.enter_context(prometheus(tmp_path, exporter.port))

        def queue():
            return [{"metricName": "jobs_waiting", "value": str(each)} for each in exporter.values.values()]

        stack.enter_context(served_items(kube, queue, EXTERNAL))
        plane = stack.enter_context(plane_for(kube, tmp_path))
        initialised(plane, kube, "--namespace", kube.name)
        signal = {"kind": "queue", "aggregation": "fleet_total", "unit": "items", **QUERY}
        plane.write("signals.yml", json.dumps({"sources": {"main": {"url": url}}, "signals": {"jobs_waiting": signal}}))
        plane.up()
        ours, theirs = zip(*(one_burst(kube, exporter, number) for number in range(BURSTS)), strict=True)
    for name, times in (("The line", ours), ("HPA", theirs)):
        figures(
            SECTION,
            {"Autoscaler": name, "Median, s": statistics.median(times), "Least": min(times), "Most": max(times)},
        )


def test_recorded_load(figures):
    if not (folder := os.environ.get("FLEETWARDEN_TRACES")):
        pytest.skip("FLEETWARDEN_TRACES names no folder of traces")
    for path in sorted(Path(folder).glob("*.csv")):
        rows = at_ticks(read_csv(path, ["load"]))
        capacity = float(np.nanmean(rows.values["load"])) / 10
        demand = demand_of(rows, rows.values["load"] / capacity, TICK_S * SECOND, START_S)
        whole = (rows.times[0] + 3600 * SECOND, rows.times[-1] + rows.step_us)  # once both have left their first count
        block = read_line(located(f"1-100000 load={0.7 * capacity:.9f}", "line"))
        ours = demand.score(replayed(demand, dict(block.raw), capacity), whole)
        hpa = demand.score(replace(HPA, utilization=0.7).counts(demand), whole)
        row = {"Trace": path.stem, "Unserved, %": 100 * ours.shortfall, "With HPA, %": 100 * hpa.shortfall}
        row |= {"Replica-hours, % of HPA's": f"{100 * ours.replica_hours / hpa.replica_hours:.1f}"}
        figures(SECTION, row | {"Changes a day": ours.changes_per_day, "With HPA": hpa.changes_per_day})


def cpu_of_a_read(port, replicas):
    """The median CPU seconds to read all three built-in signals from services of ten replicas each."""
    names, clock = [f"s{number}" for number in range(replicas // 10)], SimpleNamespace(now_s=0.0)
    fleet, get = a_fleet(*map(a_service, names)), partial(get_page, "127.0.0.1")

    def endpoints(services):
        return {
            each.name: [ReplicaEndpoint(id=str(n), run=str(n), ports=lambda: [port], get=get) for n in range(10)]
            for each in services
        }

    pairs = {
        Pair(service=name, signal=one): MEASURED[one] for name in names for one in ("requests", "kv_cache", "tokens")
    }
    sources, costs = {"": SimpleNamespace(endpoints=endpoints)}, []
    with closing(ReplicaSignals(lambda: fleet, sources, lambda: 1, lambda: clock.now_s)) as source:
        for _ in range(ROUNDS):
            clock.now_s += 5
            began = time.process_time()
            readings = source.read(pairs, within_s=60)
            costs.append(time.process_time() - began)
    assert {each.series for each in readings.values()} == {10}
    return statistics.median(costs)


def test_reading_replicas(figures):
    metrics = "num_requests_running", "num_requests_waiting", "kv_cache_usage_perc", "generation_tokens_total"
    with subprocess.Popen([sys.executable, "-c", SERVER, *metrics], stdout=subprocess.PIPE) as server:
        try:
            port = int(server.stdout.readline())
            costs = {replicas: cpu_of_a_read(port, replicas) for replicas in (100, 1000)}
        finally:
            server.kill()
    for replicas, cost in costs.items():
        row = {"Replicas": replicas, "CPU of one read, ms": 1000 * cost, "For each page, ms": 1000 * cost / replicas}
        figures(SECTION, row | {"Times that of 100": cost / costs[100]})

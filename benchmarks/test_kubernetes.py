"""Kubernetes: listing against the official Python client (`make bench-deps`), quiet passes, and scaling latency.

Each listing runs in a new process.  CPU time excludes imports and a warm-up request; memory is the process's peak.
"""

import json
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from scripts.components import COMPONENTS
from tests.adapters.substrates.kubernetes.bench import KubernetesBench
from tests.adapters.substrates.kubernetes.test_observer import observed
from tests.kubernetes_rig.cluster import run, running_cluster, until, workload_spec
from tests.kubernetes_rig.plane import SCALING, plane_for
from tests.kubernetes_rig.proxy import proxied

pytestmark = pytest.mark.skipif(COMPONENTS["kubernetes"].find() is None, reason=COMPONENTS["kubernetes"].how_to_get)
HPA_PERIOD_S = 15
CLIENTS = {
    "fleetwarden": """
from fleetwarden.adapters.substrates.kubernetes.api import Api
from fleetwarden.adapters.substrates.kubernetes.objects import WORKLOADS
api = Api({"KUBECONFIG": sys.argv[1]})
def listed(selector):
    return api.list(WORKLOADS["Deployment"], sys.argv[2], selector)[0]
""",
    "official": """
from kubernetes import client, config
api = client.AppsV1Api(config.new_client_from_config(sys.argv[1]))
def listed(selector):
    items, token = [], None
    while True:
        page = api.list_namespaced_deployment(sys.argv[2], label_selector=selector, limit=500, _continue=token)
        items += page.items
        if not (token := page.metadata._continue):
            return items
""",
}
MEASURE = """
listed("absent")
began = time.process_time()
count = len(listed(""))
cpu_s = time.process_time() - began
peak_kb = int(open("/proc/self/status").read().split("VmHWM:")[1].split()[0])
print([count, cpu_s, peak_kb / 1024])
"""


@pytest.fixture(scope="module", params=[500, 5_000])
def fleet(request, tmp_path_factory):
    """Paused Deployments without replicas, so that the cluster has little to do."""
    names = [f"web-{number}" for number in range(request.param)]
    with running_cluster() as cluster, cluster.namespace(tmp_path_factory.mktemp("fleet")) as kube:
        with ThreadPoolExecutor(4) as pool:
            list(
                pool.map(
                    lambda name: kube.apply("Deployment", name, spec=workload_spec(name, 0) | {"paused": True}), names
                )
            )
        kube.settle(names[-1])
        yield kube, names


def report(benchmark, size, **figures):
    benchmark.extra_info.update(figures)
    print(f"\n{size} Deployments:", {name: round(value, 3) for name, value in figures.items()})


def test_listing(benchmark, fleet):
    pytest.importorskip("kubernetes", reason="run make bench-deps")
    (kube, names), results = fleet, {name: [] for name in CLIENTS}
    kube.write_kubeconfig()

    def both():
        for name, client in CLIENTS.items():
            output = run(sys.executable, "-c", f"import sys, time{client}{MEASURE}", kube.kubeconfig, kube.name)
            results[name].append(json.loads(output))

    benchmark.pedantic(both, rounds=3)
    ours, peer = ([statistics.median(column) for column in zip(*rows, strict=True)] for rows in results.values())
    assert ours[0] == peer[0] >= len(names)
    report(benchmark, len(names), cpu_s=ours[1], official_cpu_s=peer[1], cpu_ratio=ours[1] / peer[1])
    report(benchmark, len(names), peak_mb=ours[2], official_peak_mb=peer[2], memory_ratio=ours[2] / peer[2])


def test_quiet_pass(benchmark, fleet, tmp_path):
    kube, names = fleet
    with proxied(kube) as proxy, closing(KubernetesBench(tmp_path, kube)) as bench:
        services = [bench.declare(name) for name in names]
        until(lambda: len(observed(bench, services)) == len(names))
        proxy.requests.clear()
        benchmark.pedantic(bench.see_all, services, rounds=10)
        requests = [path for path in proxy.requests if "watch=" not in path and "keda.sh" not in path]
    assert requests == []
    report(benchmark, len(names), pass_s=benchmark.stats["median"], requests=len(requests))


def test_pushed_signal_to_changed_replicas(benchmark, fleet, tmp_path):
    """With default intervals.  Pushes are far enough apart that the 5 s pacing of triggered ticks does not apply."""
    kube, names = fleet
    kube.write_kubeconfig()
    kube.create(replicas=1)
    with plane_for(kube, tmp_path) as plane:
        web = {"name": "web", "kubernetes": kube.block(), "scaling": {**SCALING, "max": 10}}
        plane.declare(web, *({"name": name, "replicas": 0, "kubernetes": kube.block(name)} for name in names[1:]))
        plane.up(
            until="",
            FLEET_RECONCILER_INTERVAL="120",
            FLEET_AUTOSCALER_INTERVAL="60",
            FLEET_CONFIG_POLL_S="5",
            DEPLOY_WATCH_POLL="15",
        )
        until(lambda: "Console " in plane.planes[-1].text, lambda: plane.planes[-1].text, patience_s=600)

        def rest():
            count = kube.settle()["spec"]["replicas"]
            time.sleep(12)
            return (count + 1,), {}

        def scale(count):
            plane.push(100 * count)
            deadline = time.monotonic() + 180
            while kube.replicas() != count:
                assert time.monotonic() < deadline, plane.run("explain", "web").out
                time.sleep(0.02)

        benchmark.pedantic(scale, setup=rest, rounds=5)
    median = benchmark.stats["median"]
    report(benchmark, len(names), median_s=median, max_s=benchmark.stats["max"], of_hpa_period=median / HPA_PERIOD_S)

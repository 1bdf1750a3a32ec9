"""Kubernetes: listing against the official Python client, quiet passes, and scaling latency.

Each listing runs in a new process.  CPU time excludes imports and a warm-up request; memory is the process's peak.
"""

import json
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, nullcontext
from timeit import repeat

import pytest

from tests.adapters.substrates.kubernetes.bench import KubernetesBench
from tests.adapters.substrates.kubernetes.test_observer import observed
from tests.kubernetes_rig.cluster import Namespace, run, running_cluster, until, workload_spec
from tests.kubernetes_rig.plane import SCALING, plane_for
from tests.kubernetes_rig.proxy import proxied

pytestmark = pytest.mark.needs("kubernetes")
ROUNDS = 3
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


@pytest.fixture(scope="module")
def namespace(tmp_path_factory):
    """A namespace and the names of its Deployments.  A private cluster is discarded without deleting them."""
    with running_cluster() as cluster:
        folder = tmp_path_factory.mktemp("fleet")
        with nullcontext(Namespace(cluster, folder)) if cluster.private else cluster.namespace(folder) as kube:
            kube.create(replicas=1)
            yield kube, ["web"]


@pytest.fixture(scope="module", params=[500, 5_000])
def fleet(request, namespace):
    """Adds Deployments up to the size.  They are paused and have no replicas, so that the cluster has little to do."""
    kube, names = namespace
    added = [f"web-{number}" for number in range(len(names), request.param)]

    def create(name):
        kube.apply("Deployment", name, spec=workload_spec(name, 0) | {"paused": True})

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(create, added))
    names += added
    kube.settle(names[-1])
    return kube, names


def report(figures, measure, size, ours, baseline_name, baseline):
    row = {"Measure": measure, "Deployments": size, "fleetwarden": ours, "Baseline": baseline_name}
    figures("Kubernetes", row | {"Its figure": baseline, "Ratio": ours / baseline})


def test_listing_and_observing(figures, fleet, tmp_path):
    pytest.importorskip("kubernetes", reason="run make bench-deps")
    kube, names = fleet
    kube.write_kubeconfig()
    ours, peer = (
        json.loads(run(sys.executable, "-c", f"import sys, time{client}{MEASURE}", kube.kubeconfig, kube.name))
        for client in CLIENTS.values()
    )
    assert ours[0] == peer[0] == len(names)
    report(figures, "Listing, CPU ms", len(names), 1000 * ours[1], "official client", 1000 * peer[1])
    report(figures, "Listing, peak MB", len(names), ours[2], "official client", peer[2])
    with proxied(kube) as proxy, closing(KubernetesBench(tmp_path, kube)) as bench:
        services = [bench.declare(name) for name in names]
        until(lambda: len(observed(bench, services)) == len(names))
        proxy.requests.clear()
        pass_s = statistics.median(repeat(lambda: bench.see_all(*services), timer=time.process_time, number=1))
        assert [path for path in proxy.requests if "watch=" not in path and "keda.sh" not in path] == []
    report(figures, "Observing, CPU ms", len(names), 1000 * pass_s, "official client's listing", 1000 * peer[1])


def test_pushed_signal_to_changed_replicas(figures, fleet, tmp_path):
    """With default intervals.  Pushes are far enough apart that the 5 s pacing of triggered ticks does not apply."""
    kube, names = fleet
    kube.write_kubeconfig()
    kube.patch({"spec": {"replicas": 1}})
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

        delays = []
        for count in range(2, 2 + ROUNDS):
            time.sleep(12 if delays else 6)  # a scale triggers a second tick, so two pacing periods must pass
            kube.settle()
            until(lambda: plane.web()["open_action"] is None)
            began = time.monotonic()
            plane.push(100 * count)
            while kube.replicas() != count:
                assert time.monotonic() < began + 180, plane.run("explain", "web").out
                time.sleep(0.02)
            delays.append(1000 * (time.monotonic() - began))
    median = statistics.median(delays)
    report(figures, "Sample to scale, ms", len(names), median, "HPA's default period", 1000 * HPA_PERIOD_S)

"""Pod metrics that a test chooses, behind a real APIService, so that the cluster's own HPA reads them too."""

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from threading import Event

from tests.kubernetes_rig.cluster import ENV, SCRIPT, until

NODE = "10.244.0.1"  # the rig's bridge, inside its network namespace
WINDOW_S = 15
EXTERNAL = "external.metrics.k8s.io"


def ready_for_s(pod):
    """For how long the pod has been ready, or None."""
    for condition in pod["status"].get("conditions", ()):
        if (condition["type"], condition["status"]) == ("Ready", "True"):
            return (datetime.now(UTC) - datetime.fromisoformat(condition["lastTransitionTime"])).total_seconds()
    return None


def pod_sample(pod, millicores):
    return {
        "metadata": {key: pod["metadata"][key] for key in ("name", "namespace", "labels")},
        "timestamp": f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}",
        "window": f"{WINDOW_S}s",
        "containers": [{"name": "main", "usage": {"cpu": f"{int(1000 * millicores)}u"}}],
    }


def pod_metrics(kube, millicores):
    """The PodMetrics of the running pods. `millicores(pod, its workload's running pods)` gives each one's use."""
    pods = [pod for pod in kube.send("GET", "Pod")["items"] if "deletionTimestamp" not in pod["metadata"]]
    pods = [pod for pod in pods if pod["status"]["phase"] == "Running"]

    def item(pod):
        peers = [peer for peer in pods if peer["metadata"]["labels"]["app"] == pod["metadata"]["labels"]["app"]]
        return pod_sample(pod, millicores(pod, peers))

    return [item(pod) for pod in pods]


def served_metrics(kube, millicores):
    return served_items(kube, lambda: pod_metrics(kube, millicores))


@contextmanager
def served_items(kube, items, group="metrics.k8s.io"):
    """Serve the metrics that `items()` returns, of any namespace, through a Service in this one."""
    cluster, stop = kube.cluster, Event()
    file = cluster.folder / "metrics.json"

    def publish():
        file.with_suffix(".new").write_text(json.dumps(items()))
        file.with_suffix(".new").replace(file)

    def keep_publishing():
        while not stop.wait(0.5):
            publish()

    publish()
    program = [
        sys.executable,
        Path(__file__).with_name("metrics_server.py"),
        cluster.folder / "state",
        file,
        NODE,
        group,
    ]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([SCRIPT, "run", cluster.folder, *program], env=ENV, **pipes) as server:
        port = int(server.stdout.readline())
        kube.apply("Service", "metrics", spec={"ports": [{"name": "https", "port": 443}]})
        endpoints = {"ports": [{"name": "https", "port": port}], "endpoints": [{"addresses": [NODE]}]}
        labels = {"labels": {"kubernetes.io/service-name": "metrics"}}
        kube.apply("EndpointSlice", "metrics", labels, addressType="IPv4", **endpoints)
        spec = {"group": group, "version": "v1beta1", "groupPriorityMinimum": 100, "versionPriority": 100}
        spec |= {"insecureSkipTLSVerify": True, "service": {"name": "metrics", "namespace": kube.name}}
        kube.apply("APIService", f"v1beta1.{group}", spec=spec)
        until(lambda: cluster.http.get(f"/apis/{group}/v1beta1/namespaces/{kube.name}/pods").is_success)
        with ThreadPoolExecutor(1) as pool:
            publishing = pool.submit(keep_publishing)
            try:
                yield
            finally:
                stop.set()
                kube.delete(f"v1beta1.{group}", "APIService")
            publishing.result()

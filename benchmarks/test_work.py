"""What it costs to wait for work in progress: the same load under the plane and under the cluster's own HPA."""

import os
import time
from contextlib import ExitStack

import pytest

from tests.conftest import kube, kubernetes_cluster
from tests.kubernetes_rig.metrics import EXTERNAL, served_items
from tests.live.work.sites import Kubernetes
from tests.live.work.test_cuts import WORKLOADS
from tests.live.work.workloads import Load, cut_off

__all__ = ["kube", "kubernetes_cluster"]  # the fixtures
SECTION = "Work in progress"
SECONDS = int(os.environ.get("FLEETWARDEN_WORK_SECONDS", "1080"))
LENGTH_S, WAVE_S, PEAK_S = 40, 540, 90  # a wave outlasts the stabilization windows
ARMS = {"The line": 30, "HPA": 30, "HPA, long grace period": 2 * LENGTH_S}  # with the grace period of each


def under_hpa(kube, workload, stack):
    def items():
        return [{"metricName": "work", "value": str(workload.in_progress())}]

    stack.enter_context(served_items(kube, items, EXTERNAL))
    metric = {"metric": {"name": "work"}, "target": {"type": "AverageValue", "averageValue": "1"}}
    spec = {"minReplicas": 1, "maxReplicas": 4, "metrics": [{"type": "External", "external": metric}]}
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    kube.apply("HorizontalPodAutoscaler", "web", spec=spec | {"scaleTargetRef": target})


@pytest.mark.needs("kubernetes")
@pytest.mark.parametrize("arm", ARMS)
@pytest.mark.parametrize("workload", WORKLOADS)
def test_replica_seconds_and_cut_work(workload, arm, kube, tmp_path_factory, figures):
    folder = tmp_path_factory.mktemp("work")
    with ExitStack() as stack:
        site = Kubernetes(folder, stack, workload(folder, stack), ARMS[arm])
        site.create(kube)
        site.workload.connect(site)
        if arm == "The line":
            site.manage(autoscale=f"1-4 {site.workload.signal}=1")
        else:
            under_hpa(kube, site.workload, stack)
        replica_seconds, began = 0, time.monotonic()
        with Load(site.workload, LENGTH_S, lambda at_s: 3.5 if at_s % WAVE_S < PEAK_S else 0.8):
            while (before := time.monotonic()) - began < SECONDS:
                time.sleep(1)
                replica_seconds += len(site.running()) * (time.monotonic() - before)
        while site.workload.in_progress() and time.monotonic() - began < SECONDS + 10 * LENGTH_S:
            time.sleep(1)
        pieces = site.workload.pieces()
    early, late = cut_off(pieces)
    row = {"Work": workload.__name__, "Autoscaler": arm, "Replica-seconds": replica_seconds, "Pieces": len(pieces)}
    figures(SECTION, row | {"Cut": len(early), "Cut, begun in the last second": len(late)})

"""The plane scales `web`, and the cluster's own HPA scales `twin`, on the same pod metrics."""

import time

import pytest
import yaml

from tests.acceptance.cli.world import AUTO
from tests.kubernetes_rig.cluster import until, workload_spec
from tests.kubernetes_rig.metrics import WINDOW_S, ready_for_s, served_metrics
from tests.kubernetes_rig.plane import plane_for

pytestmark = [pytest.mark.needs("kubernetes"), pytest.mark.deep]
BOTH = ("web", "twin")
CONTAINER = {
    "resources": {"requests": {"cpu": "10m"}},  # a target of 50 % is 5 millicores
    "command": ["sh", "-c", "touch /tmp/ready; exec sleep 9999"],
    "readinessProbe": {"exec": {"command": ["test", "-e", "/tmp/ready"]}, "periodSeconds": 2, "failureThreshold": 1},
}


class Trial:
    """`need` is the load in replicas. `history` has each workload's distinct counts in order."""

    def __init__(self, kube, plane):
        self.kube, self.plane, self.need, self.start_up = kube, plane, 0, None
        self.history, self.changed_at = {name: [] for name in BOTH}, {name: [] for name in BOTH}

    def millicores(self, pod, running):
        starting = (ready_for_s(pod) or 0) < WINDOW_S - 2
        return self.start_up if self.start_up and starting else 5 * self.need / len(running)

    def begin(self, replicas, maximum=6, **pod):
        self.need = replicas
        target = {"type": "Utilization", "averageUtilization": 50}
        spec = {
            "maxReplicas": maximum,
            "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": target}}],
        }
        spec["behavior"] = {"scaleDown": {"stabilizationWindowSeconds": 20}}
        for name in BOTH:
            template = workload_spec(name, replicas, CONTAINER)["template"]
            template["spec"] |= {key: value(name) for key, value in pod.items()}
            self.kube.create(name, replicas, template=template)
        until(lambda: all(ready_for_s(pod) > WINDOW_S + 1 for name in BOTH for pod in self.kube.pods(name)))
        spec["scaleTargetRef"] = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "twin"}
        self.kube.apply("HorizontalPodAutoscaler", "twin", spec=spec)
        scaling = yaml.safe_load(self.plane.run("import", "hpa", f"{self.kube.name}/twin").out)["scaling"]
        watch = {"window_s": 10, "grace_s": 1}
        self.plane.declare({"name": "web", "kubernetes": self.kube.block(), "scaling": scaling, "watch": watch})
        self.plane.write("policy.yml", AUTO)
        self.plane.up()
        self.plane.until(lambda: (self.plane.web()["scaling"] or {}).get("code") in ("deadband", "no_news"))

    def counts(self):
        for name, seen in self.history.items():
            if [count := self.kube.replicas(name)] != seen[-1:]:
                seen.append(count)
                self.changed_at[name].append(time.monotonic())
        return tuple(seen[-1] for seen in self.history.values())

    @property
    def growth_s(self):
        return {name: round(times[-1] - times[1], 1) for name, times in self.changed_at.items()}

    def reach(self, count):
        self.plane.until(lambda: self.counts() == (count, count))

    def observe(self, seconds):
        end = time.monotonic() + seconds
        until(lambda: self.counts() and time.monotonic() > end)


@pytest.fixture
def trial(kube, tmp_path):
    if not kube.cluster.private:
        pytest.skip("it replaces the cluster's metrics API")
    with plane_for(kube, tmp_path) as plane:
        made = Trial(kube, plane)
        with served_metrics(kube, made.millicores):
            yield made


def test_a_surge_is_followed_while_the_new_pods_are_still_starting(trial):
    trial.begin(2, maximum=50)
    node = trial.kube.pods()[0]["spec"]["nodeName"]
    trial.kube.kubectl("cordon", node)  # so that they stay pending
    try:
        trial.need = 40
        trial.reach(40)
        trial.observe(20)
    finally:
        trial.kube.kubectl("delete", "deployment", *BOTH)
        trial.kube.kubectl("uncordon", node)
    print(f"seconds from the first step to the last: {trial.growth_s}")
    assert trial.history["web"] == trial.history["twin"] == [2, 6, 12, 24, 40]


def test_pods_that_wait_for_a_node_stay_while_the_load_needs_them(trial):
    def one_per_node(name):
        rule = {"labelSelector": {"matchLabels": {"app": name}}, "topologyKey": "kubernetes.io/hostname"}
        return {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [rule]}}

    trial.begin(1, affinity=one_per_node)
    trial.need = 3
    trial.reach(3)
    trial.plane.until(lambda: "the count is kept" in trial.plane.run("history", "web").out or not trial.counts())
    trial.observe(10)
    assert "Unschedulable" in trial.plane.run("history", "web").out
    trial.need = 0.7
    trial.reach(1)
    assert trial.history["web"] == trial.history["twin"] == [1, 3, 1]


def test_the_start_up_cpu_of_a_rollout_adds_no_pod(trial):
    trial.begin(2)
    trial.start_up = 30
    trial.kube.kubectl("rollout", "restart", *(f"deployment/{name}" for name in BOTH))
    trial.observe(3 * WINDOW_S)
    assert trial.history["web"] == trial.history["twin"] == [2]


def test_the_count_is_restored_after_every_sync(trial):
    trial.begin(2)
    trial.need = 4
    for _ in range(3):
        trial.reach(4)
        trial.observe(WINDOW_S + 5)
        for name in BOTH:
            trial.kube.patch({"spec": {"replicas": 2}}, name)
    trial.reach(4)
    history = " ".join(trial.plane.run("history", "web", "--limit", "200").out.split())
    assert "so the service only scales up for now" in history


def test_pods_that_all_lose_readiness_under_load_are_joined_by_more(trial):
    trial.begin(2)
    for pod in trial.kube.pods():
        trial.kube.kubectl("exec", pod["metadata"]["name"], "--", "rm", "/tmp/ready")
    trial.plane.until(lambda: trial.plane.web()["status"] == "down")
    trial.need = 6
    trial.reach(6)
    assert trial.history["web"] == [2, 6]

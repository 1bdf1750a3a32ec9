"""A parity case: the cluster's own HPA scales one arm and the plane the other, under the same load.

The plane's block is `fleetwarden import hpa` of that HPA, and both evaluate every 15 s.
"""

import json
import math
from collections.abc import Callable
from dataclasses import dataclass
from itertools import groupby

import yaml

from tests.kubernetes_rig.metrics import WINDOW_S, pod_sample, ready_for_s
from tests.live.recovery.experiment import Sampler, side_by_side
from tests.live.recovery.scenarios import LONG, SCENARIOS
from tests.live.recovery.shapes import KUBERNETES, Service, Shape
from tests.live.recovery.verdict import (
    LAG_SAMPLES,
    Count,
    Result,
    excess,
    first_message,
    message_harms,
    scaling_harms,
    shortfall,
)
from tests.live.recovery.waiting import wait_for

REQUEST_MILLICORES, TARGET_PERCENT = 10, 50  # a small request, so that many arms fit on one node
REPLICA_MILLICORES = REQUEST_MILLICORES * TARGET_PERCENT // 100
CONTAINER = {"resources": {"requests": {"cpu": f"{REQUEST_MILLICORES}m"}}}
PATIENCE_SAMPLES = 150  # for the HPA
TARGET = {"type": "Utilization", "averageUtilization": TARGET_PERCENT}
HPA = {
    "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
    "maxReplicas": 40,
    "metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": TARGET}}],
    "behavior": {"scaleDown": {"stabilizationWindowSeconds": 30}},
}
# The rule that `init` suggests for autoscaling.
SCALE_RULE = {"kind": "scale_service", "target": "web", "tier": "auto", "rate_limit": {"max": 240, "window_s": 3600}}


class Comparison:
    """The controls of a scenario.  `load` is in replicas at their target, and the ready pods share it evenly."""

    def __init__(self, site, replicas):
        self.site, self.load, self.minimum = site, replicas, 1
        self.startup_load = 0  # what a pod reports until it has been ready for a whole metrics window
        self.silent = set()  # pods without metrics
        self.arms = self.plane = self.sampler = None

    def launch(self, arms, plane):
        self.arms, self.plane = arms, plane
        manifest = {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "web"}}
        (plane.folder / "hpa.json").write_text(json.dumps(manifest | {"spec": HPA}))
        plane.registry["services"][0]["scaling"] = yaml.safe_load(plane.command("import", "hpa", "hpa.json"))["scaling"]
        plane.policy["rules"].append(SCALE_RULE)
        for arm in arms:
            self.publish(arm)
        plane.launch(shorten_healing=False, FLEET_AUTOSCALER="true")

    def begin(self):
        """Wait until both autoscalers have usable samples, and have evaluated them."""

        def warm():
            ages_s = [ready_for_s(pod) or 0 for arm in self.arms for pod in self.publish(arm)]
            return min(ages_s) > WINDOW_S

        def evaluated():
            hpa = self.arms[0].kube.get("web", "HorizontalPodAutoscaler")["status"]
            code = (self.plane.ask("/services/web")["scaling"] or {}).get("code")
            return warm() and hpa.get("currentMetrics") and code in ("deadband", "no_news")

        wait_for(warm, lambda: "the pods did not stay ready")
        self.arms[0].kube.apply("HorizontalPodAutoscaler", "web", spec=HPA)
        wait_for(evaluated, lambda: self.plane.run("explain", "web").out)
        self.sampler = Sampler(self.arms, self.count)
        self.sampler.tick()

    def publish(self, arm):
        pods = [pod for pod in arm.pods() if pod["status"]["phase"] == "Running"]
        pods = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]
        ready = [pod for pod in pods if ready_for_s(pod) is not None]

        def millicores(pod):
            if self.startup_load and (ready_for_s(pod) or 0) < WINDOW_S - 2:
                return self.startup_load * REPLICA_MILLICORES
            # In whole millicores that add up to the load, because the HPA rounds each sample up.
            return (self.load * REPLICA_MILLICORES + ready.index(pod)) // len(ready) if pod in ready else 0

        reporting = [pod for pod in pods if pod["metadata"]["name"] not in self.silent]
        self.site.metrics[arm.kube.name] = [pod_sample(pod, millicores(pod)) for pod in reporting]
        return pods

    def count(self, arm):
        self.publish(arm)
        return Count(needed=max(self.minimum, math.ceil(self.load)), desired=arm.kube.replicas())

    def both(self, action):
        self.sampler.during(action)

    def observe(self, samples):
        self.sampler.observe(samples)

    def follow(self, condition):
        """Wait until the HPA's count meets a condition, and give the plane more than the tolerated lag to meet it."""
        hpa, plane = self.sampler.series
        self.sampler.observe(PATIENCE_SAMPLES, until=lambda: condition(hpa[-1].desired))
        assert condition(hpa[-1].desired), f"the HPA did not do what the scenario expects: {steps(hpa)}"
        self.sampler.observe(LAG_SAMPLES + 2, until=lambda: condition(plane[-1].desired))

    def grow_to(self, load):
        self.load = load
        self.follow(lambda count: count >= 0.9 * load)  # both tolerate 10 %

    def set_minimum(self, minimum):
        self.minimum = self.plane.registry["services"][0]["scaling"]["min"] = minimum
        self.plane.save()
        self.arms[0].kube.apply("HorizontalPodAutoscaler", "web", spec=HPA | {"minReplicas": minimum})


@dataclass(frozen=True)
class ParityCase:
    name: str
    replicas: int
    scenario: Callable
    engine = "kubernetes"
    engine_wide = False

    @property
    def quick(self):
        return self.scenario not in LONG

    def run(self, site, checkout, folder):
        shape = Shape(KUBERNETES, "web", (Service("web", self.replicas, container=CONTAINER),))
        comparison = Comparison(site, self.replicas)
        with side_by_side(shape, site, checkout, folder, comparison.launch) as (arms, plane):
            comparison.begin()
            self.scenario(comparison)
            actions, notices = plane.actions(), plane.notices()
        for arm in arms:
            del site.metrics[arm.kube.name]
        hpa, managed = comparison.sampler.series
        (folder / "samples.txt").write_text(f"{hpa}\n{managed}\n")
        figures = {
            "HPA's counts": steps(hpa),
            "Plane's counts": steps(managed),
            "Shortfall": f"{shortfall(hpa)} / {shortfall(managed)}",
            "Excess": f"{excess(hpa)} / {excess(managed)}",
            "Actions": str(actions),
        }
        return Result(figures, scaling_harms(hpa, managed) + message_harms(notices), first_message(notices))


def steps(counts):
    return " ".join(str(desired) for desired, _ in groupby(count.desired for count in counts))


CASES = tuple(ParityCase(f"parity/{name}", replicas, scenario) for name, (replicas, scenario) in SCENARIOS.items())

"""A shape as Deployments and StatefulSets in a namespace of its own."""

from contextlib import ExitStack

from tests.kubernetes_rig.cluster import workload_spec
from tests.live.recovery.arms.arm import COMMAND, HEALTH, Arm, Replica, image
from tests.live.recovery.waiting import wait_for

STRATEGIC = {"Content-Type": "application/strategic-merge-patch+json"}
MERGE = {"Content-Type": "application/merge-patch+json"}


def is_ready(pod):
    return any((found["type"], found["status"]) == ("Ready", "True") for found in pod["status"].get("conditions", ()))


class KubernetesArm(Arm):
    start_s = 5
    window = 60

    def __init__(self, shape, site, folder):
        super().__init__(shape, site, folder)
        self.cleanup, self.kube = ExitStack(), None

    def spec(self, service):
        environment = self.environment(service, f"$({service.needs.upper()}_SERVICE_HOST)")
        probe = {"httpGet": {"path": HEALTH, "port": service.port}, "periodSeconds": 3, "timeoutSeconds": 10}
        container = {
            "command": COMMAND,
            "env": [{"name": name, "value": value} for name, value in environment.items()],
            "readinessProbe": probe | {"failureThreshold": 2},
            "volumeMounts": [{"name": "trial", "mountPath": "/trial"}],
        }
        spec = workload_spec(service.name, service.replicas, container | service.container, sidecar=service.sidecar)
        spec["template"]["spec"] |= {
            "volumes": [{"name": "trial", "hostPath": {"path": str(self.folder)}}],
            "nodeSelector": {self.kube.name: "room"},
            "terminationGracePeriodSeconds": 3,
        }
        return spec | service.options

    def create(self):
        self.kube = kube = self.cleanup.enter_context(self.site.cluster.namespace(self.folder.parent))
        self.restore_capacity()
        self.cleanup.callback(self.label_node, None)
        wait_for(
            lambda: kube.cluster.http.get(kube.path("ServiceAccount", "default")).is_success,
            lambda: "no service account",
        )
        for service in reversed(self.shape.services):  # a pod gets the addresses of the Services that precede it
            labels = {"app": service.name}
            if any(other.needs == service.name for other in self.shape.services):
                kube.apply("Service", service.name, spec={"selector": labels, "ports": [{"port": service.port}]})
            if service.budget:
                budget = {"minAvailable": service.budget, "selector": {"matchLabels": labels}}
                kube.apply("PodDisruptionBudget", service.name, spec=budget)
            kube.apply(service.kind, service.name, spec=self.spec(service))

    def remove(self):
        self.cleanup.close()

    def pods(self):
        items = self.kube.send("GET", "Pod", params={"resourceVersion": "0"})["items"]  # from the server's cache
        return sorted(items, key=lambda pod: pod["metadata"]["name"])

    def running(self):
        return [
            Replica(pod["metadata"]["labels"]["app"], pod["status"].get("podIP", ""), is_ready(pod))
            for pod in self.pods()
            if "deletionTimestamp" not in pod["metadata"]
        ]

    def patch_template(self, template):
        front = self.shape.front
        self.kube.send("PATCH", front.kind, front.name, json={"spec": {"template": template}}, headers=STRATEGIC)

    def release(self, version):
        self.patch_template({"spec": {"containers": [{"name": "main", "image": image(version)}]}})

    def undo_release(self):
        self.kube.kubectl("rollout", "undo", f"{self.shape.front.kind}/{self.shape.front.name}")

    def label_node(self, value):
        labels = {"metadata": {"labels": {self.kube.name: value}}}
        self.kube.cluster.http.patch("/api/v1/nodes/rig", json=labels, headers=MERGE).raise_for_status()

    def close_node(self):
        """Running pods stay, and new ones of this arm are unschedulable."""
        self.label_node("full")

    def exhaust_capacity(self):
        self.close_node()
        self.kube.delete(self.victim().name.partition(".")[2], "Pod")

    def restore_capacity(self):
        self.label_node("room")

    def adoption(self):
        return self.kube.environment, "kubernetes", {"namespace": self.kube.name}

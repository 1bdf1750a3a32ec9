"""A namespace of stand-ins: a StatefulSet for a service with a volume, and Deployments for the others."""

from tests.histories.guarantees.soak.fleets.fleet import Fleet
from tests.histories.guarantees.soak.images import PORT
from tests.histories.guarantees.soak.link import Link, serving
from tests.histories.guarantees.story import Shape
from tests.kubernetes_rig.cluster import workload_spec
from tests.live.recovery.arms.kubernetes import MERGE, is_ready

PROBE = {"httpGet": {"path": "/", "port": PORT}, "periodSeconds": 10, "timeoutSeconds": 5, "failureThreshold": 3}


def _kind(shape):
    return "StatefulSet" if shape.volume else "Deployment"


class Kubernetes(Fleet):
    actuator = "kubernetes"

    def create(self):
        self.kube, self.addresses = self.enter_context(self.site.cluster.namespace(self.folder.parent)), {}
        for shape in self.story.shapes:
            self.end_no_capacity(shape)
            if shape.needs:
                spec = {"selector": {"app": shape.needs}, "ports": [{"port": PORT}]}
                self.addresses[shape.needs] = self.kube.apply("Service", shape.needs, spec=spec)["spec"]["clusterIP"]

    def connect(self):
        self.engine = self.enter_context(serving(Link(("127.0.0.1", 6443))))
        file = self.kube.kubeconfig
        file.write_text(file.read_text().replace("127.0.0.1:6443", self.engine.host))
        return self.kube.environment

    def block(self, shape):
        block = self.kube.block(shape.name, _kind(shape))
        del block["stable_s"]  # the rig shortens it
        return {"kubernetes": block}

    def _container(self, shape):
        environment = self.environment(shape) | {"NEEDS": shape.needs and f"{self.addresses[shape.needs]}:{PORT}"}
        container = {
            "image": self.version(shape, self.declared[shape.name]),
            "imagePullPolicy": "Always" if shape.released_by == "follow" else "IfNotPresent",
            "env": [{"name": name, "value": value} for name, value in environment.items() if value],
            "volumeMounts": [{"name": "soak", "mountPath": "/soak", "readOnly": True}],
        }
        if shape.volume:
            container["volumeMounts"].append({"name": "data", "mountPath": "/data"})
        if shape.probed_by:
            container["readinessProbe"] = PROBE
        if shape.probed_by and shape.start_period_s > Shape.start_period_s:
            container["startupProbe"] = PROBE | {"failureThreshold": shape.start_period_s // PROBE["periodSeconds"]}
        return container

    def apply(self, shape):
        spec = workload_spec(shape.name, shape.replicas, self._container(shape))
        paths = {"soak": self.folder} | ({"data": self.folder / shape.name} if shape.volume else {})
        spec["template"]["spec"] |= {
            "volumes": [
                {"name": name, "hostPath": {"path": str(path), "type": "DirectoryOrCreate"}}
                for name, path in paths.items()
            ],
            "nodeSelector": {f"{self.name}-{shape.name}": "room"},
            "terminationGracePeriodSeconds": 30,
        }
        if shape.released_by == "follow":  # the tag stays, so this stands for `kubectl rollout restart`
            spec["template"]["metadata"]["annotations"] = {"build": self.declared[shape.name].tag}
        self.kube.apply(_kind(shape), shape.name, spec=spec)

    def ready_hosts(self):
        pods = self.kube.send("GET", "Pod", params={"resourceVersion": "0"})["items"]
        return {pod["metadata"]["name"] for pod in pods if is_ready(pod)}

    def stopped_by_platform(self, replica):
        """After a failed startup probe, the kubelet stops the container and keeps its pod."""
        response = self.site.cluster.http.get(self.kube.path("Pod", replica.host))
        return response.is_success and "deletionTimestamp" not in response.json()["metadata"]

    def _label_node(self, shape, value):
        body = {"metadata": {"labels": {f"{self.name}-{shape.name}": value}}}
        self.site.cluster.http.patch("/api/v1/nodes/rig", json=body, headers=MERGE).raise_for_status()

    def begin_no_capacity(self, shape):
        self._label_node(shape, "full")
        self.kube.send("DELETE", "Pod", params={"labelSelector": f"app={shape.name}"})

    def end_no_capacity(self, shape):
        self._label_node(shape, "room")

    def begin_stop(self, shape):
        self.kube.kubectl("scale", f"{_kind(shape)}/{shape.name}", "--replicas=0")

    def end_stop(self, shape):
        self.kube.kubectl("scale", f"{_kind(shape)}/{shape.name}", f"--replicas={shape.replicas}")

    def begin_remove(self, shape):
        self.kube.delete(shape.name, _kind(shape))

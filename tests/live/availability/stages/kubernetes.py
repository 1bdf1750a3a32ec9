"""Deployments on a real cluster, under the chart's RBAC."""

import contextlib

import httpx2
import pytest

from tests.kubernetes_rig.cluster import until, workload_spec
from tests.live.availability.stages import Stage

SERVER = """\
[ $VERSION != bad -a ! -e /faults/active ] || exit 1
trap 'exit 0' TERM; echo $VERSION >/tmp/index.html; httpd -f -p 8080 -h /tmp & wait $!
"""


class KubernetesStage(Stage):
    name = actuator = "kubernetes"
    marks = (pytest.mark.needs("kubernetes"),)
    self_healing = True

    def __init__(self, request, world):
        super().__init__(request, world)
        self.kube = request.getfixturevalue("kube")
        self.environment = dict(self.kube.environment)
        world.env |= self.environment

    def create(self, service, replicas):
        """A sidecar shares /faults, so that a fault can be cleared while the main container is down."""
        probe = {"tcpSocket": {"port": 8080}, "periodSeconds": 1, "timeoutSeconds": 10}
        main = {"command": ["sh", "-c", SERVER], "readinessProbe": probe}
        template = workload_spec(service, replicas, main, sidecar=True)["template"]
        template["spec"]["volumes"] = [{"name": "faults", "emptyDir": {}}]
        for container in template["spec"]["containers"]:
            container["volumeMounts"] = [{"name": "faults", "mountPath": "/faults"}]
        self.kube.create(service, replicas, template=template)
        return {"kubernetes": self.kube.block(service, container="main")}

    def version(self, release):
        return f"localhost/busybox:{release}"

    def pods(self, service):
        return [pod["metadata"]["name"] for pod in self.kube.pods(service)]

    def answers(self, service):
        responses = []
        for pod in self.pods(service):
            with contextlib.suppress(httpx2.HTTPError):
                responses.append(
                    self.kube.cluster.http.get(self.kube.path("Pod", f"{pod}:8080/proxy/index.html"), timeout=10)
                )
        return [response.text.strip() for response in responses if response.is_success]

    def crash(self, service):
        pod = self.pods(service)[0]
        self.kube.kubectl("exec", pod, "-c", "main", "--", "killall", "-9", "httpd", check=False)  # dies with it
        until(lambda: "exitCode" in str(self.kube.get(pod, "Pod")["status"]))

    def set_fault(self, service, *, active):
        for pod in self.pods(service):
            self.kube.kubectl("exec", pod, "-c", "sidecar", "--", "touch" if active else "rm", "/faults/active")

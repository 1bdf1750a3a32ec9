"""The Kubernetes substrate on a namespace of the real cluster."""

import time

from fleetwarden.adapters.substrates.kubernetes.provider import KubernetesProvider
from fleetwarden.domain.actions import Kind
from tests.adapters.substrates.conformance.benches import Bench
from tests.kubernetes_rig.cluster import V2


class KubernetesBench(Bench):
    def __init__(self, folder, kube):
        self.kube = kube
        super().__init__(KubernetesProvider(), folder, environment=kube.environment)

    def entry(self, name):
        return {"kubernetes": self.kube.block(name)}

    def create(self, service):
        self.kube.create(service.name, service.replicas)

    def declare(self, name="web", kind="Deployment", **block):
        return self.service(name, kubernetes=self.kube.block(name, kind, **block))

    def see_all(self, *services):
        """A pass over several services, which reads the watch caches."""
        return self.substrate.observer.observe(services, self.at)


class ConformanceBench(KubernetesBench):
    """Waits for each rollout.  A service that is only declared is a Deployment with no replicas."""

    next_version = V2
    restarts_replicas = False

    def exists(self, service):
        return self.kube.cluster.http.get(self.kube.path("Deployment", service.name)).is_success

    def see(self, service):
        if not self.exists(service):
            self.kube.create(service.name, 0)
        self.kube.settle(service.name)
        return super().see(service)

    def call(self, kind, service, **options):
        if kind == Kind.SCALE:
            time.sleep(1)  # pods are ordered by start time, which Kubernetes gives in whole seconds
        return super().call(
            kind, service, **options | ({"version": V2} if kind in (Kind.DEPLOY, Kind.ROLLBACK) else {})
        )

"""Compose and Swarm services on the Docker rig."""

import functools

import docker
import pytest

from tests.acceptance.cli.world import eventually
from tests.live.availability.stages import Stage

RELEASE = """\
HEALTHCHECK --interval=1s --retries=30 CMD wget -qO- http://127.0.0.1:8080/
CMD test {0} != bad -a ! -e /faults/active || exit 1; trap 'exit 0' TERM; echo {0} >/tmp/index.html; \
httpd -f -p 8080 -h /tmp & wait $!
"""


@functools.cache
def image(rig, release):
    return rig.build(f"localhost/release:{release}", RELEASE.format(release))


class DockerStage(Stage):
    actuator = "docker"
    marks = (pytest.mark.needs("docker"),)
    label = ""  # holds the service's name

    def __init__(self, request, world):
        super().__init__(request, world)
        self.rig = request.getfixturevalue("rig")
        self.client = docker.APIClient(self.rig.address)
        self.environment = {"DOCKER_HOST": self.rig.address}

    def version(self, release):
        return image(self.rig, release)

    def faults(self, service):
        folder = self.world.folder / f"{service}.faults"
        folder.mkdir(exist_ok=True)
        return folder

    def containers(self, service):
        return self.client.containers(filters={"label": f"{self.label}={service}"})

    def answers(self, service):
        networks = (entry["NetworkSettings"]["Networks"] for entry in self.containers(service))
        addresses = [(each.get("bridge") or each["podman"])["IPAddress"] for each in networks]
        script = 'for address; do timeout 5 busybox wget -Y off -qO- "$address:8080" & done; wait'
        return self.rig.script("run", "sh", "-c", script, "sh", *filter(None, addresses)).split()

    def crash(self, service):
        victim = self.containers(service)[0]["Id"]
        run = [*self.rig.started(victim), "true"]
        self.rig.crash(victim)
        eventually(lambda: self.rig.inspect(".State.StartedAt}} {{.State.Running", victim) != run)

    def set_fault(self, service, *, active):
        fault = self.faults(service) / "active"
        fault.touch() if active else fault.unlink()

    def close(self):
        self.client.close()


class ComposeStage(DockerStage):
    name, label = "compose", "com.docker.compose.project"
    reverts = True

    def create(self, service, replicas):
        fields = {"image": self.version("1"), "network_mode": "bridge", "volumes": [f"{self.faults(service)}:/faults"]}
        self.rig.compose(service, replicas=replicas, probe=False, **fields)
        return {"docker": {"compose": {"project": service, "service": "web"}, "trust_clone": True}}


class SwarmStage(DockerStage):
    name, label = "swarm", "com.docker.swarm.service.name"
    marks = (*DockerStage.marks, pytest.mark.deep)
    self_healing = True

    def create(self, service, replicas):
        mount = f"--mount=type=bind,source={self.faults(service)},target=/faults"
        self.rig.swarm(service, mount, "--restart-delay=2s", replicas=replicas, image=self.version("1"))
        return {"docker": {"swarm": service}}

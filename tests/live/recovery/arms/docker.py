"""A shape as a Compose project or as Swarm services."""

import json
import uuid
from contextlib import suppress

import httpx2

from tests.live.recovery.arms.arm import COMMAND, HEALTH, Arm, Replica, image
from tests.live.recovery.waiting import wait_for

# Each check costs the engine an exec, so they are rare. A replica that has been healthy is past its start period.
CHECK = {"interval": "7s", "timeout": "30s", "retries": 1, "start_period": "300s"}
# As in real stacks, a database is given longer than its clients, which therefore fail first.
DEPENDENCY_RETRIES = 3


def check_command(service):
    return f"wget -qO /dev/null http://127.0.0.1:{service.port}{HEALTH}"


class DockerArm(Arm):
    def __init__(self, shape, site, folder):
        super().__init__(shape, site, folder)
        self.name, self.docker = f"t{uuid.uuid4().hex[:8]}", site.rig.docker

    def labels(self, service):
        return {"trial": self.name, "trial.service": service.name}

    def containers(self):
        with suppress(httpx2.TransportError):  # the engine is restarting
            response = self.site.api.get("/containers/json", params={"filters": f'{{"label": ["trial={self.name}"]}}'})
            if response.is_success:
                return sorted(response.json(), key=lambda container: container["Names"])
        return []

    def running(self):
        containers = [container for container in self.containers() if container["State"] == "running"]

        def address(container):
            owner = container["HostConfig"]["NetworkMode"].removeprefix("container:")
            networks = next((other for other in containers if other["Id"] == owner), container)["NetworkSettings"]
            return next((network["IPAddress"] for network in networks["Networks"].values()), "")

        return [Replica(found["Labels"]["trial.service"], address(found), self.routed(found)) for found in containers]

    def routed(self, container):
        """Compose's DNS lists every running container."""
        return True

    def restart_engine(self):
        self.site.restart_engine(while_down=self.clear_journal)  # the stops of a shutdown are not the plane's


class ComposeArm(DockerArm):
    window = 30

    def compose(self, *words, version="1"):
        services = {service.name: self.definition(service) for service in self.shape.services}
        services[self.shape.front.name]["image"] = image(version)
        file = self.folder / "compose.json"
        file.write_text(json.dumps({"services": services}))
        self.docker("compose", "-p", self.name, "-f", file, *words)

    def definition(self, service):
        shares_network = "network_mode" in service.options
        definition = {"image": image("1"), "command": COMMAND, "scale": service.replicas}
        definition |= {"labels": self.labels(service), "volumes": [f"{self.folder}:/trial"]}
        definition["environment"] = self.environment(service, "127.0.0.1" if shares_network else service.needs)
        if service.healthcheck and not service.job:
            definition["healthcheck"] = CHECK | {"test": check_command(service)}
            if any(other.needs == service.name for other in self.shape.services):
                definition["healthcheck"]["retries"] = DEPENDENCY_RETRIES
        return definition | service.options

    def create(self):
        self.compose("up", "--detach")

    def remove(self):
        self.compose("down", "--timeout=0")

    def release(self, version):
        self.compose("up", "--detach", "--no-deps", self.shape.front.name, version=version)

    def undo_release(self):
        self.release("1")

    def run_job(self, job):
        self.compose("up", "--detach", "--no-deps", job)

    def adoption(self):
        return {"DOCKER_HOST": self.site.rig.address}, "docker", {"selector": f"trial={self.name}"}


class SwarmArm(DockerArm):
    window = 55

    def __init__(self, shape, site, folder):
        super().__init__(shape, site, folder)
        self.front, self.created = f"{self.name}-{shape.front.name}", []

    def flags(self, service):
        flags = {"name": f"{self.name}-{service.name}", "hostname": "slot{{.Task.Slot}}", "label": f"trial={self.name}"}
        flags |= {"mount": f"type=bind,source={self.folder},target=/trial", "replicas": service.replicas}
        if not service.job:
            flags |= {f"health-{key.replace('_', '-')}": value for key, value in CHECK.items()}
            flags |= {"health-cmd": check_command(service), "replicas-max-per-node": service.replicas + 1}
            flags["update-delay"] = "5s"  # or Swarm may stop the next task before it has noticed a failed one
        return [
            *(f"--{flag}={value}" for flag, value in (flags | service.options).items()),
            *(f"--container-label={name}={value}" for name, value in self.labels(service).items()),
            *(f"--env={name}={value}" for name, value in self.environment(service, service.needs).items()),
        ]

    def create(self):
        for service in self.shape.services:
            self.docker(
                "service", "create", "--detach", "--no-resolve-image", *self.flags(service), image("1"), *COMMAND
            )
            self.created.append(f"{self.name}-{service.name}")

        def jobs_ended():
            running = {replica.service for replica in self.running()}
            return self.journal().count("run") >= len(self.shape.jobs) and running.isdisjoint(self.shape.jobs)

        wait_for(jobs_ended, lambda: "the jobs did not end")

    def remove(self):
        if self.created:
            self.docker("service", "rm", *self.created)

    def routed(self, container):
        return "(healthy)" in container["Status"]

    def update(self, service, *flags):
        self.docker("service", "update", "--detach", "--no-resolve-image", *flags, service)

    def release(self, version):
        self.update(self.front, f"--image={image(version)}")

    def undo_release(self):
        self.docker("service", "rollback", "--detach", self.front)

    def run_job(self, job):
        self.update(f"{self.name}-{job}", "--force")

    def exhaust_capacity(self):
        """The node has room for one of two more tasks."""
        self.update(self.front, f"--replicas={self.shape.front.replicas + 2}")

    def restore_capacity(self):
        """There is no second node to add, so the waiting task is withdrawn."""
        self.update(self.front, f"--replicas={self.shape.front.replicas + 1}")

    def adoption(self):
        return {"DOCKER_HOST": self.site.rig.address}, "swarm", {"selector": f"trial={self.name}"}

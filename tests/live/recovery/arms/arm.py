"""One copy of a shape on a platform: the part that is the same on all of them."""

import shutil
from abc import ABC, abstractmethod
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

from tests.live.recovery.verdict import Sample
from tests.live.recovery.waiting import wait_for

APP = Path(__file__).parents[1] / "app"
COMMAND = ["sh", "/trial/main.sh"]
HEALTH = "/cgi-bin/health"


def image(version):
    return f"localhost/busybox:{version}"


class Replica(NamedTuple):
    service: str
    address: str
    routed: bool  # the platform would send clients to it
    name: str | None = None  # as it names itself in a successful response


class Arm(ABC):
    """Faults also call `run_job`, `exhaust_capacity`, `restore_capacity` and `restart_engine` where they apply."""

    start_s = 2  # from a container's start until it listens
    window: int  # samples after a fault: enough for the plane to act and for the effect to show

    def __init__(self, shape, site, folder):
        self.shape, self.site, self.folder = shape, site, folder
        self.services = {service.name: service for service in shape.services}
        self.requests, self.probes = 0, ThreadPoolExecutor(4)
        shutil.copytree(APP, folder)
        self.clear_journal()

    @abstractmethod
    def create(self):
        """Create the workloads with the platform's own tool."""

    @abstractmethod
    def remove(self):
        """Remove whatever `create` made, even if it failed."""

    @abstractmethod
    def running(self):
        """The replicas that the platform lists, in a stable order."""

    @abstractmethod
    def release(self, version):
        """Change the first service's image with the platform's own tool."""

    @abstractmethod
    def undo_release(self):
        """Go back as an operator would, with the same tool."""

    @abstractmethod
    def adoption(self):
        """The plane's environment, and the source and options that select this arm's workloads."""

    def service_of(self, entry):
        """The service behind an entry of fleet.yml."""
        return next(service for name, service in self.services.items() if entry["name"].endswith(name))

    def environment(self, service, dependency_host):
        needs = service.needs and f"{dependency_host}:{self.services[service.needs].port}"
        values = {"SERVICE": service.name, "PORT": service.port, "START_S": self.start_s, "NEEDS": needs}
        values |= {"JOB": "1" if service.job else "", "REQUIRES": service.requires, "SETUP": service.setup}
        return {name: str(value) for name, value in values.items() if value}

    def get(self, replica, path):
        return self.site.network.get(replica.address, self.services[replica.service].port, path)

    def probe(self):
        replicas = [replica for replica in self.running() if not self.services[replica.service].job]
        names = self.probes.map(lambda replica: self.get(replica, HEALTH) if replica.address else None, replicas)
        return [replica._replace(name=name) for replica, name in zip(replicas, names, strict=True)]

    def sample(self):
        """Probe every replica.  One of the probes is the client's request, by round robin over the routed replicas."""
        replicas = self.probe()
        front = [replica for replica in replicas if replica.service == self.shape.front.name]
        routed = [replica for replica in front if replica.routed]
        self.requests += 1
        responded = bool(routed) and routed[self.requests % len(routed)].name is not None
        quorate = sum(replica.name is not None for replica in front) >= self.shape.quorum
        ready = sum(replica.name is not None for replica in replicas)
        return Sample(ready, served=responded and quorate, failing=len(replicas) - ready)

    def wait_until_serving(self):
        def serving():
            return sum(bool(replica.routed and replica.name) for replica in self.probe()) >= self.shape.size

        wait_for(serving, lambda: f"not serving: {self.probe()}")

    def victim(self, service=""):
        """The first replica of a service, by default of the one that clients call."""
        service = service or self.shape.front.name

        def first():
            return next((found for found in self.probe() if found.service == service and found.name), None)

        return wait_for(first, lambda: f"no replica of {service} responds")

    def mark(self, state, name, content=""):
        (self.folder / f"{state}.{name}").write_text(f"{content}\n")

    def crash(self, replica):
        self.get(replica, "/cgi-bin/crash")

    def journal(self):
        """The events that the containers recorded: start, run, stop (of a healthy replica) and repair."""
        return [line.split()[0] for line in (self.folder / "journal").read_text().splitlines()]

    def clear_journal(self):
        (self.folder / "journal").write_text("")

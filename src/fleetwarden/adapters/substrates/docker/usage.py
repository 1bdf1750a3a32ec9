"""CPU and memory use from the engine's stats.  CPU is the rate between two calls."""

import json
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor

from fleetwarden.adapters.substrates.docker.client.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads.container import Container, micros
from fleetwarden.adapters.substrates.docker.workloads.swarm import container_of, read_services
from fleetwarden.domain.fleet import Service
from fleetwarden.ports.substrates import ReplicaUsage, Usage

CONCURRENCY = 32  # older engines take a second per call
SSH_CONCURRENCY = 8  # sshd drops more than ten simultaneous logins


class UsageMeter:
    def __init__(self, observer: DockerFleetObserver) -> None:
        self._observer = observer
        self._previous: dict[str, Mapping[str, Json]] = {}  # by service and container id

    def usage(self, services: Sequence[Service]) -> Mapping[str, Usage]:
        found: dict[str, Usage] = {}
        for batch in self._observer.batches(services):
            try:
                found |= self._measure(batch)
            except EngineError as error:
                found |= {service.name: Usage(problem=str(error)) for service in batch}
        return found

    def _running_containers(self, batch: Sequence[Service]) -> dict[str, dict[str, tuple[str, Json]]]:
        """Return each running replica's name and resources in Swarm's form, by service and container id.

        Starting replicas are left out, because their usage says nothing about load.
        """
        specs = {service.name: spec_of(service) for service in batch}
        endpoint = self._observer.endpoint(spec_of(batch[0]))
        if spec_of(batch[0]).swarm:
            swarm = read_services(endpoint.engine, {spec.swarm for spec in specs.values()})
            return {
                name: {
                    container_of(task): (
                        next((slot for slot, tasks in swarm[spec.swarm].slots.items() if task in tasks), ""),
                        task["Spec"].get("Resources", {}),
                    )
                    for task in (swarm[spec.swarm].running if spec.swarm in swarm else ())
                }
                for name, spec in specs.items()
            }
        found = endpoint.replicas([spec.selector for spec in specs.values()])
        return {
            name: {
                replica.container.id: (replica.name, _swarm_style_resources(replica.container))
                for replica in found[spec.selector]
                if replica.container.state == "running" and replica.container.health != "starting"
            }
            for name, spec in specs.items()
        }

    def _measure(self, batch: Sequence[Service]) -> dict[str, Usage]:
        endpoint = self._observer.endpoint(spec_of(batch[0]))
        engine, at, running = endpoint.engine, endpoint.clock.now(), self._running_containers(batch)
        ids = [container for containers in running.values() for container in containers]
        query = {"stream": 0, "one-shot": 1}
        with ThreadPoolExecutor(SSH_CONCURRENCY if engine.address.startswith("ssh:") else CONCURRENCY) as pool:
            stats = dict(pool.map(lambda key: (key, engine.find(f"/containers/{key}/stats", **query)), ids))
        found = {}
        for name, containers in running.items():
            previous = self._previous.get(name, {})
            current = self._previous[name] = {key: sample for key in containers if (sample := stats[key])}
            if spec_of(batch[0]).swarm and (hidden := len(containers) - len(current)):
                problem = f"{hidden} of {len(containers)} replicas run on nodes that {engine.address} has no stats for"
                found[name] = Usage(problem=f"{problem}; define this signal in signals.yml")
            else:
                replicas = tuple(
                    _replica_usage(sample, previous.get(key), *containers[key]) for key, sample in current.items()
                )
                found[name] = Usage(replicas=replicas, at=at)
        return found


def _swarm_style_resources(container: Container) -> Json:
    """Return a container's CPU limit (`cpus` or a quota) in Swarm's form. It can have no CPU request."""
    host = json.loads(container.inspection)["HostConfig"]
    quota = 1e9 * max(0, host.get("CpuQuota") or 0) / (host.get("CpuPeriod") or 100_000)
    return {"Limits": {"NanoCPUs": host.get("NanoCpus") or quota}}


def _replica_usage(sample: Json, previous: Json | None, name: str, resources: Json) -> ReplicaUsage:
    """Compute a replica's usage from its stats. As in `docker stats`, inactive page cache is excluded."""
    cpu, reserved, limits = None, resources.get("Reservations") or {}, resources.get("Limits") or {}
    if previous is not None and micros(previous["read"]):
        used_ns = sample["cpu_stats"]["cpu_usage"]["total_usage"] - previous["cpu_stats"]["cpu_usage"]["total_usage"]
        elapsed_ns = 1000 * (micros(sample["read"]) - micros(previous["read"]))
        cpu = 100 * used_ns / elapsed_ns if used_ns >= 0 and elapsed_ns > 0 else None  # a restart resets the counter
    memory = sample["memory_stats"]
    counters = memory.get("stats", {})
    cache = counters.get("total_inactive_file", counters.get("inactive_file", 0))
    return ReplicaUsage(
        id=name,
        cpu_percent=cpu,
        ram_bytes=max(0, memory["usage"] - cache) if "usage" in memory else None,
        cpu_request_percent=reserved.get("NanoCPUs", 0) / 1e7 or None,
        cpu_limit_percent=limits.get("NanoCPUs", 0) / 1e7 or None,
        ram_request_bytes=reserved.get("MemoryBytes") or None,
    )

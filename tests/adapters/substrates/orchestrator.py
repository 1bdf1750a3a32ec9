"""A plug-in substrate in memory that behaves like an orchestrator.

It has non-numeric replica ids, replaces failed replicas itself, writes conditionally, and accepts a rollout before it
converges.  Tests call `converge` to let it work.
"""

from dataclasses import dataclass, field
from itertools import count
from types import MappingProxyType

from fleetwarden.actuation import Kind, NotCalled, Outcome
from fleetwarden.observation import InstanceStatus, ObservedInstance, ObservedService, ServiceStatus
from fleetwarden.substrates import Capabilities, judge

CAPABILITIES = Capabilities(adopts=True, replica_restart=True, self_healing_s=120, async_rollout=True, replicas_max=50)
SERIAL = count(1)


class OrchestratorSpec:
    substrate, capabilities, host = "orchestrator", CAPABILITIES, None
    versions = env = MappingProxyType({})

    def identity(self, version, observed):
        return {"uid": observed.uid if observed else ""}

    def definition(self, version):
        return ""


@dataclass
class Workload:
    replicas: int
    version: str = "1.0"
    generation: int = 1
    uid: str = field(default_factory=lambda: f"uid-{next(SERIAL)}")
    pods: dict = field(default_factory=dict)
    failing_since: int | None = None

    def replace(self, pod, *, key="", status=InstanceStatus.UP):
        self.pods[pod] = ObservedInstance(
            id=pod, status=status, version=self.version, identity=f"run-{next(SERIAL)}", key=key
        )

    def converge(self):
        self.pods = {pod: self.pods.get(pod) for pod in (f"ns/pod-{index}" for index in range(self.replicas))}
        for pod, replica in self.pods.items():
            if replica is None or replica.status is InstanceStatus.DOWN or replica.version != self.version:
                self.replace(pod)
        return self


class Orchestrator:
    """Provider, substrate, observer and actuator in one."""

    name = substrate = "orchestrator"
    substrates = frozenset({name})
    capabilities = CAPABILITIES
    kinds = frozenset({Kind.RESTART, Kind.SCALE, Kind.DEPLOY, Kind.ROLLBACK})
    simulates, lateness_s, acknowledged_is_final, evidence = False, 0.0, True, None

    def __init__(self):
        self.observer = self.actuator = self
        self.workloads, self.calls = {}, []

    def parse(self, node, findings, context):
        if node.mapping:
            return OrchestratorSpec()
        return findings.problem(node, "orchestrator: expected a mapping")

    def validate(self, services):
        return []

    def check_count(self, service, count, fleet):
        return None

    def diagnose(self, services, environment):
        return []

    def open(self, context):
        self.clock = context.clock
        return self

    def judge(self, record, observed):
        return judge(record, observed, CAPABILITIES)

    def unmanaged(self, known):
        return {}

    def close(self):
        return None

    def observe(self, services, at):
        return {
            service.name: self._observed(service.name, at) for service in services if service.name in self.workloads
        }

    def _observed(self, name, at):
        workload = self.workloads[name]
        ready = sum(pod.status is InstanceStatus.UP for pod in workload.pods.values())
        workload.failing_since = None if ready == workload.replicas else workload.failing_since or at
        return ObservedService(
            name=name,
            observed_at=at,
            source=self.name,
            status=ServiceStatus.DEGRADED if workload.failing_since else ServiceStatus.UP,
            ready=ready,
            existing=len(workload.pods),
            total=workload.replicas,
            version=workload.version,
            instances=tuple(workload.pods.values()),
            since=workload.failing_since,
            uid=workload.uid,
            generation=workload.generation,
            precondition=f"{workload.uid}:{workload.generation}",
        )

    def deadline_s(self, request, service):
        return 10.0

    def refusal(self, request, service):
        return None if request.kind in self.kinds else "unsupported kind"

    def actuate(self, call):
        request, workload = call.request, self.workloads[call.service.name]
        if self.clock.monotonic() >= call.deadline:
            raise NotCalled("deadline passed")
        if request.kind not in self.kinds or call.observed.precondition != f"{workload.uid}:{workload.generation}":
            return Outcome(ok=False, code="rejected", detail="unsupported kind or stale precondition")
        self.calls.append((request.kind, dict(request.params)))
        workload.generation += 1
        workload.replicas = request.params.get("replicas", workload.replicas)
        workload.version = request.params.get("version", workload.version)
        for pod in workload.pods:
            if request.kind == Kind.RESTART and request.params.get("replica", pod) == pod:
                workload.replace(pod, key=call.key)
        return Outcome(ok=True, detail="accepted")

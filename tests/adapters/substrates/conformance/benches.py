"""One bench per substrate.  A new substrate adds a subclass here and a parameter in conftest.py."""

import uuid

import msgspec

from fleetwarden.adapters.substrates.process.provider import ProcessProvider
from fleetwarden.adapters.system import SystemClock
from fleetwarden.domain.actions import ActionRequest, Evidence, Kind, Source
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.reconciliation.planner import facts, identity
from fleetwarden.domain.registry.parser import read_fleet
from fleetwarden.ports.actuation import ActuationCall
from fleetwarden.substrates import SubstrateContext
from tests.adapters.substrates.orchestrator import Orchestrator, Workload
from tests.adapters.substrates.process.yard import HOST, Yard
from tests.domain.reconciliation.test_recovery import HORIZON, record


class Bench:
    """A substrate opened through its provider.  Subclasses give `entry(name)` and `create(service)`."""

    marks_replicas = False  # every replica that an action starts carries the action's key
    restarts_replicas = True
    next_version = "1.1"

    def __init__(self, provider, folder, *, fleet="conformance", environment=None):
        self.provider, self.folder, self.clock, self.changes = provider, folder, SystemClock(), []
        self.environment, self.at = environment or {}, HORIZON
        self.substrate = provider.open(
            SubstrateContext(
                clock=self.clock,
                fleet_id=fleet,
                host=HOST,
                data_dir=folder,
                environment=self.environment,
                acting=True,
                on_change=self.changes.append,
            )
        )
        self.actuator = self.substrate.actuator

    def parse(self, entry):
        registry = located({"version": 1, "services": [entry]}, "fleet.yml", 1)
        return read_fleet(registry, None, str(self.folder), "", parsers={self.provider.name: self.provider})

    def service(self, name="web", **fields):
        fleet = self.parse({"name": name, **self.entry(name), **fields})
        assert not fleet.problems
        return fleet.services[name]

    def running(self, name="web", replicas=2):
        service = self.service(name, replicas=replicas)
        self.create(service)
        return service

    def stopped(self, name="web", replicas=2):
        """A service that can be started."""
        return self.service(name, replicas=replicas)

    def params(self, kind):
        if kind in (Kind.DEPLOY, Kind.ROLLBACK):
            return {"version": self.next_version}
        return {"replicas": 3} if kind in (Kind.START, Kind.SCALE) else {}

    def see(self, service):
        self.at += 1_000_000
        return self.substrate.observer.observe([service], self.at).get(service.name)

    def call(self, kind, service, *, key="", left_s=60.0, **params):
        observed = self.see(service)
        request = ActionRequest(
            kind=kind,
            target=service.name,
            params=params,
            source=Source.OPERATOR,
            requested_by="test",
            key=key or uuid.uuid4().hex[:16],
            substrate=service.substrate,
            identity=identity(service, observed),
            dry_run=self.actuator.simulates,
            evidence=Evidence(facts=facts(observed) if observed else {}),
        )
        deadline = self.clock.monotonic() + left_s
        return ActuationCall(key=request.key, request=request, service=service, observed=observed, deadline=deadline)

    def act(self, kind, service, **options):
        return self.actuator.actuate(self.call(kind, service, **options))

    def judge(self, call):
        """The substrate's verdict on a call whose acknowledgement was lost, after its horizon."""
        lost = msgspec.structs.replace(record(call.request.kind), key=call.key, request=call.request)
        return self.substrate.judge(lost, self.see(call.service))

    def close(self):
        self.substrate.close()


class ProcessBench(Bench):
    marks_replicas = True

    def __init__(self, folder):
        self.yard = Yard(folder)  # ends the processes afterwards
        super().__init__(ProcessProvider(), folder, fleet=self.yard.fleet)

    def entry(self, name):
        return {
            "version": "1.0",
            "process": {"command": ["sleep", "600"], "stop_grace_s": 1, "versions": {"1.0": {}, "1.1": {}}},
        }

    def create(self, service):
        assert self.substrate.actuator.actuate(self.call(Kind.START, service)).ok

    def close(self):
        super().close()
        self.yard.close()


class OrchestratorBench(Bench):
    def __init__(self, folder):
        super().__init__(Orchestrator(), folder)

    def entry(self, name):
        return {"orchestrator": {}}

    def create(self, service):
        self.provider.workloads[service.name] = Workload(service.replicas)

    def see(self, service):
        if service.name in self.provider.workloads:
            self.provider.workloads[service.name].converge()
        return super().see(service)

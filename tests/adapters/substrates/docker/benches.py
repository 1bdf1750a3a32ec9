"""Conformance benches for Compose and Swarm."""

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.provider import DockerProvider
from fleetwarden.domain.actions import Kind, Source
from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.conformance.benches import Bench
from tests.docker_rig import IMAGE, NEXT_IMAGE


class DockerBench(Bench):
    next_version = NEXT_IMAGE

    def __init__(self, folder, rig, address=None, **environment):
        self.rig = rig
        rig.helper_image()  # or its import would count against the deadline of whichever action comes first
        environment = {"DOCKER_HOST": address or rig.address, **rig.client, **environment}
        super().__init__(DockerProvider(), folder, environment=environment)

    def entry(self, name):
        return {"docker": {"compose": {"project": name.replace(".", "_"), "service": "web"}}}

    def create(self, service):
        self.rig.compose(service.spec.project, replicas=service.replicas, probe=False, stop_grace_period="2s")

    def stopped(self, name="web", replicas=2):
        service = self.running(name, replicas)
        assert self.act(Kind.STOP, service).ok
        return service

    def params(self, kind):
        if kind == Kind.ROLLBACK:  # only a version that has run can be rolled back to
            spec = self.service().spec
            state = self.substrate.observer.endpoint(spec).state
            state.record_image(spec.selector, NEXT_IMAGE, *self.rig.inspect(".Id", NEXT_IMAGE))
        return super().params(kind)


class SwarmBench(DockerBench):
    """`see` waits until Swarm has converged."""

    def entry(self, name):
        return {"docker": {"swarm": name.replace(".", "_")}}

    def create(self, service):
        self.rig.swarm(service.spec.swarm, "--update-parallelism=0", "--update-monitor=1ms", replicas=service.replicas)

    def see(self, service):
        def converged():
            observed = DockerBench.see(self, service)
            swarm = self.substrate.observer.swarm_services.get(service.name)
            if swarm is None:
                return True
            current = [task for task in swarm.running if task["Spec"].items() <= swarm.spec["TaskTemplate"].items()]
            containers = {task["Status"]["ContainerStatus"]["ContainerID"][:12] for task in current}
            at_rest = swarm.update_state != "updating" and len(current) == observed.total
            return at_rest and containers == self.rig.tasks(service.spec.swarm)

        eventually(converged)
        return super().see(service)


def repair(bench, service, **params):
    """Execute a restart that the reconciler requested."""
    call = bench.call(Kind.RESTART, service, **params)
    return bench.actuator.actuate(replace(call, request=replace(call.request, source=Source.RECONCILER)))


def container(bench, *options, script=None, name="app", image=IMAGE):
    """Run a plain container and return its service."""
    command = ["sh", "-c", script] if script else []
    network = [] if any(option.startswith("--network=") for option in options) else ["--network=none"]
    bench.rig.docker("run", "--detach", f"--name={name}", "--stop-timeout=1", *network, *options, image, *command)
    return bench.service(docker={"container": name})

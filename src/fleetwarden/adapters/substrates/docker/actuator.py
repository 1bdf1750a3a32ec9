"""The actuator: checks a request, dispatches it, and reports its outcome.  docs/reference/docker.md lists the codes."""

from fleetwarden.adapters.substrates.docker.actions import guards
from fleetwarden.adapters.substrates.docker.actions.container_actions import ContainerActions
from fleetwarden.adapters.substrates.docker.actions.hooks import HOOK_S
from fleetwarden.adapters.substrates.docker.actions.operation import NoResponse, Operation
from fleetwarden.adapters.substrates.docker.actions.self_target import check_not_self
from fleetwarden.adapters.substrates.docker.actions.swarm_actions import act_on_swarm
from fleetwarden.adapters.substrates.docker.client.engine import EngineError
from fleetwarden.adapters.substrates.docker.data.backup import before_of
from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.spec import DockerSpec, reference_problem, spec_of
from fleetwarden.adapters.substrates.docker.stepper import DockerStepper
from fleetwarden.adapters.substrates.docker.workloads.swarm import read_services
from fleetwarden.adapters.substrates.stepping import run_to_end
from fleetwarden.domain.actions import ACTUATED_KINDS, ActionRequest, Kind, Outcome
from fleetwarden.domain.blocks import OnRequestOnly
from fleetwarden.domain.errors import NotCalled, Refused
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.domain.rollouts.steps import is_rolling
from fleetwarden.ports.actuation import ActuationCall

DEADLINE_MAX_S = 600.0
BASE_S = 30.0
PER_REPLICA_S = 5.0
PULL_S = 120.0
STEPS_SHOWN = 6


class DockerActuator:
    """A `FleetActuator` that shares its connections and state with `observer`.

    The container that serves `store_url` is protected like the plane's own.
    """

    substrate = DockerSpec.substrate
    kinds: frozenset[str] = ACTUATED_KINDS
    simulates = False
    # A write is judged lost only by a read that the engine served this long after the deadline.  Writes name a
    # container id, a unique name or a service version, so an even later one cannot hit a successor.
    lateness_s: float | None = 30.0
    acknowledged_is_final = True

    def __init__(self, observer: DockerFleetObserver, *, store_url: str = "") -> None:
        self._observer = observer
        self._store_url = store_url
        self._stepper = DockerStepper(observer, store_url=store_url)

    def deadline_s(self, request: ActionRequest, service: Service) -> float:
        """Return the time limit for the action, in seconds.

        The limit is as short as the workload allows, because an interrupted action blocks its service until the
        deadline.
        """
        spec = service.spec
        if not isinstance(spec, DockerSpec) or spec.swarm:
            return BASE_S
        containers = [replica.container for replica in self._observer.endpoint(spec).last.get(spec.selector, ())]
        if not containers:
            return DEADLINE_MAX_S
        stop_s = PER_REPLICA_S + max(container.stop_timeout_s for container in containers)
        declared = self._observer.endpoint(spec).compose.known(containers[0])
        hooks_s = HOOK_S * bool(declared and (declared.post_start or declared.pre_stop))
        stop_s += hooks_s + (service.rollout.drain_s or 0)
        count = len(containers)
        if "replica" in request.params:
            seconds = stop_s
        elif request.kind in (Kind.RESTART, *ROLLOUTS):
            seconds = count * (stop_s + max(container.startup_s for container in containers)) + stop_s
        else:
            wanted = int(request.params.get("replicas", 0))
            seconds = wanted * (PER_REPLICA_S + hooks_s) + max(0, count - wanted) * stop_s
        if request.kind == Kind.DEPLOY:
            seconds += PULL_S + (before.timeout_s if (before := before_of(service, containers[0])) else 0)
        return min(DEADLINE_MAX_S, BASE_S + seconds)

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        try:
            self._check_request(request, service)
            spec = spec_of(service)
            if not spec.swarm:
                guards.check_containers(request, service, self._observer.endpoint(spec))
            elif (swarm := self._observer.swarm_services.get(service.name)) is not None:
                guards.check_swarm(request, service, swarm, self._observer.endpoint(spec).engine)
        except Refused as error:
            return OnRequestOnly(error) if error.code == guards.ON_REQUEST_ONLY else f"{error.code}: {error}"
        return None

    def actuate(self, call: ActuationCall) -> Outcome:
        try:
            self._check_request(call.request, call.service)
        except Refused as error:
            return Outcome(ok=False, code=error.code, detail=str(error))
        operation = Operation(self._observer.endpoint(spec_of(call.service)), call)
        operation.check_deadline()
        if is_rolling(call.request) and not operation.spec.swarm:
            return self._roll_out(operation)
        try:
            self._check_and_dispatch(operation)
        except (NoResponse, EngineError, Refused) as error:
            if not operation.wrote and isinstance(error, EngineError) and error.status in (401, 403):
                return Outcome(ok=False, code="denied", detail=str(error))  # trying again cannot help
            if not operation.wrote and isinstance(error, NotCalled | EngineError):
                raise NotCalled(str(error)) from error
            detail = f"{_summary(operation)}, then: {error}" if operation.completed else str(error)
            if not isinstance(error, Refused):
                return Outcome(ok=False, unknown_outcome=True, code="no_response", detail=detail)
            cause = "timed_out" if isinstance(error, NotCalled) else error.code
            code = "partial" if operation.completed else cause
            return Outcome(ok=False, code=code, detail=detail, evidence={"failures": [cause]})
        return Outcome(ok=True, detail=_summary(operation) or "already as requested", evidence=operation.evidence)

    def _roll_out(self, operation: Operation) -> Outcome:
        endpoint = operation.endpoint
        replicas = endpoint.last.get(operation.spec.selector, ())
        reserve_s = PER_REPLICA_S + max((each.container.stop_timeout_s for each in replicas), default=0)
        try:
            with endpoint.acting_on(operation.spec, replicas):
                return run_to_end(self._stepper, operation.call, endpoint.clock, reserve_s=reserve_s)
        except NotCalled:
            raise
        except Refused as error:
            return Outcome(ok=False, code=error.code, detail=str(error))
        finally:
            endpoint.in_rollout(operation.spec, active=False)

    def _check_request(self, request: ActionRequest, service: Service) -> None:
        if request.kind not in self.kinds or not isinstance(service.spec, DockerSpec):
            raise Refused(f"{request.kind} of {service.name} is not supported on Docker", code="unsupported_kind")
        if not self._observer.serves(service):
            raise Refused(f"{service.name} belongs to the plane of host {service.host}", code="wrong_host")
        if request.kind in ROLLOUTS:
            version = str(request.params.get("version", ""))
            if request.params.get("image", version) != version:  # watches and quarantines go by the version
                raise Refused("give the image reference in the parameter version", code="unknown_version")
            if problem := reference_problem(version):
                raise Refused(problem, code="unknown_version")

    def _check_and_dispatch(self, operation: Operation) -> None:
        endpoint, spec, request = operation.endpoint, operation.spec, operation.call.request
        swarm = read_services(endpoint.engine, [spec.swarm], endpoint.state).get(spec.swarm) if spec.swarm else None
        # The restart of one replica depends on no other, and inspects that one again before the write.
        single = request.kind == Kind.RESTART and "replica" in request.params and operation.call.observed is not None
        replicas = () if spec.swarm else endpoint.replicas_of(spec, observed=single)
        if swarm is None and not replicas:
            raise Refused(endpoint.not_found(spec), code="no_such_replica")
        count = len(replicas if swarm is None else swarm.slots)
        if request.kind not in (Kind.START, Kind.SCALE) or operation.count < count:  # takes a replica down
            check_not_self(endpoint, spec, swarm, self._store_url)
        if swarm is not None:
            guards.check_swarm(request, operation.call.service, swarm, endpoint.engine)
            act_on_swarm(operation, swarm)
        else:
            guards.check_containers(request, operation.call.service, endpoint)
            with endpoint.acting_on(spec, replicas):
                ContainerActions(operation, replicas).run()


def _summary(operation: Operation) -> str:
    more = len(operation.completed) - STEPS_SHOWN
    return ", ".join(operation.completed[:STEPS_SHOWN]) + (f" and {more} more" if more > 0 else "")

"""Actions on a container or Compose service, other than rollouts.

The engine has no conditional writes for containers, so each is inspected again right before its step and addressed by
id.  One that was stopped, paused, recreated or restarted since the authorising observation is not touched.
"""

from collections.abc import Sequence
from itertools import count, islice
from threading import Event

from fleetwarden.adapters.substrates.docker.actions import guards, hooks, recreate
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.observation.bind_sources import check_sources
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import InstanceStatus


class ContainerActions:
    def __init__(self, operation: Operation, replicas: Sequence[Replica]) -> None:
        self._operation = operation
        self._endpoint = operation.endpoint
        self._replicas = list(replicas)

    def run(self) -> None:
        operation, kind = self._operation, self._operation.call.request.kind
        for replica in self._replicas[:1]:
            check_sources(operation.call.request, operation.call.service, self._endpoint, replica.container)
        if kind == Kind.RESTART:
            self._restart()
            return
        observed = operation.call.observed
        active = {replica.name for replica in self._replicas if not replica.parked}
        if observed is not None and active != {instance.id for instance in observed.instances}:
            raise Refused(f"{operation.spec.selector} has changed since it was observed", code="target_changed")
        grows = kind == Kind.SCALE and operation.count > len(self._replicas)  # possibly beside a rollout
        for index, replica in enumerate(self._replicas):
            if replica.leftover is not None and not grows:
                recreate.resolve(operation, replica)
                self._replicas[index] = self._inspect(replica.name, replica.name)
        if kind == Kind.STOP:
            self._stop()
        else:
            self._scale(operation.count, start_all=kind == Kind.START)

    def _restart(self) -> None:
        operation, name = self._operation, str(self._operation.params["replica"])
        if (replica := next((each for each in self._replicas if each.name == name), None)) is None:
            raise Refused(f"no replica {name}; expected one of {_names(self._replicas)}", code="no_such_replica")
        manual = operation.call.request.is_manual
        if replica.untouchable or (
            not manual and (replica.on_request_only or replica.status is InstanceStatus.UNKNOWN)
        ):
            raise Refused(f"stopped or paused: {name}; use docker start or unpause", code="not_running")
        container, observed = self._unchanged(replica), operation.call.observed
        if not container.was_observed(observed, or_crashed_since=replica.leftover is not None):
            raise Refused(f"{name} has changed since it was observed", code="target_changed")
        if replica.leftover is not None:
            recreate.resolve(operation, replica)
        elif container.state == "created":
            self._start(replica)
        else:
            self._end(container, ExitCause.INTERRUPTED, "restart")
            operation.completed.append(f"restarted {name}")
            operation.note(hooks.post_start(operation, container))

    def _end(self, container: Container, cause: ExitCause, verb: str = "stop") -> None:
        operation = self._operation
        failure = hooks.pre_stop(operation, container)
        if container.serving and self._endpoint.compose.declared(container).pre_stop:
            self._endpoint.clock.wait(Event(), operation.call.service.rollout.drain_s or 0.0)
        operation.end_run(container, cause, verb)
        operation.note(failure)

    def _start(self, replica: Replica) -> None:
        recreate.start(self._operation, replica.container.id)
        self._operation.completed.append(f"started {replica.name}")
        self._operation.note(hooks.post_start(self._operation, replica.container))

    def _stop(self) -> None:
        for replica in reversed(self._replicas):
            self._end(self._inspect(replica.container.id, replica.name).container, ExitCause.STOPPED_BY_US)
            self._operation.completed.append(f"stopped {replica.name}")

    def _scale(self, wanted: int, *, start_all: bool) -> None:
        """Healthy replicas of the request's revision stay.  At zero one stays, stopped, as the next template."""
        operation = self._operation
        revision = operation.call.request.revision
        named = [each for each in self._replicas if revision is None or each.settled.revision.matches(revision)]

        def rank(replica: Replica) -> tuple[bool, ...]:
            other = replica not in named
            return other and not wanted, replica.parked, replica.status is not InstanceStatus.UP, other

        ranked = sorted(self._replicas, key=rank)
        source = min(named or ranked, key=lambda replica: (replica.leftover is not None, rank(replica)))
        template = source.settled
        if wanted > len(ranked):
            if not named:
                reason = f"no container of {operation.spec.selector} has the requested revision any more"
                raise Refused(reason, code="target_changed")
            guards.check_scalable(operation.spec, template)
        for replica in reversed(ranked[wanted:]):
            keep = replica is ranked[0]
            self._end(replica.container, ExitCause.SCALED_TO_ZERO if keep else ExitCause.INTERRUPTED)
            if not keep:
                operation.write(f"/containers/{replica.container.id}", method="DELETE")
            operation.completed.append(f"{'stopped' if keep else 'removed'} {replica.name}")
        for replica in ranked[:wanted]:
            if (
                replica.leftover is None
                and replica.container.state != "running"
                and (start_all or replica.parked or replica.container.unstarted)
            ):
                self._start(replica)
        taken = {replica.container.number for replica in ranked}
        for number in islice((number for number in count(1) if number not in taken), max(0, wanted - len(ranked))):
            operation.completed.append(f"added {recreate.add_replica(operation, template, number, source.newest)}")

    def _inspect(self, reference: str, name: str) -> Replica:
        container = self._endpoint.inventory.inspect(reference)
        if container is None:
            raise Refused(f"{name} was removed since it was observed", code="target_changed")
        return self._endpoint.replica(container)

    def _unchanged(self, replica: Replica) -> Container:
        current = self._inspect(replica.container.id, replica.name)
        if current.untouchable or current.inactive not in (None, replica.inactive):
            raise Refused(f"{replica.name} was stopped or paused since it was observed", code="target_changed")
        return current.container


def _names(replicas: Sequence[Replica]) -> str:
    more = f" and {len(replicas) - 5} more" if len(replicas) > 5 else ""
    return ", ".join(replica.name for replica in replicas[:5]) + more

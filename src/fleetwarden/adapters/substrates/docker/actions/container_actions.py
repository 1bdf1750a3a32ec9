"""Actions on a container or Compose service, other than rollouts.

The engine has no conditional writes for containers, so each is inspected again right before its step and addressed by
id.  One that was stopped, paused, recreated or restarted since the authorising observation is not touched.
"""

from collections.abc import Sequence
from concurrent.futures import wait
from itertools import count, islice
from threading import Event

from fleetwarden.adapters.substrates.docker.actions import guards, hooks, recreate
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.observation.bind_sources import check_sources
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.busy.choice import stop_places
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import InstanceStatus
from fleetwarden.domain.identifiers import rfc3339

LEAVE_AFTER_S = 2.0  # a scale-down waits this long for its containers, which then finish on their own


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
        failure = self._drain(container)
        self._operation.end_run(container, cause, verb)
        self._operation.note(failure)

    def _drain(self, container: Container) -> str:
        """Run its pre-stop hooks, and return why one has failed, or ""."""
        failure = hooks.pre_stop(self._operation, container)
        if container.serving and self._endpoint.compose.declared(container).pre_stop:
            self._endpoint.clock.wait(Event(), self._operation.call.service.rollout.drain_s or 0.0)
        return failure

    def _remove(self, replicas: Sequence[Replica], kept: Replica) -> None:
        """Stop the replicas, and delete all but `kept`. One that works may finish that work after this call."""
        operation, departures = self._operation, []
        for replica in replicas:
            container, keep = replica.container, replica is kept
            works = container.state == "running" and replica.status is not InstanceStatus.DOWN
            if replica.parked and container.alive:
                self._supersede(replica, keep=keep)
            elif works and container.scale_down_timeout_s > LEAVE_AFTER_S:
                operation.note(self._drain(container))
                stop = operation.depart(container, ExitCause.SCALED_TO_ZERO if keep else ExitCause.REMOVED)
                departures.append((replica, stop))
            else:
                self._end(container, ExitCause.SCALED_TO_ZERO if keep else ExitCause.INTERRUPTED)
                if not keep:
                    operation.write(f"/containers/{container.id}", method="DELETE")
                operation.completed.append(f"{'stopped' if keep else 'removed'} {replica.name}")
        wait([stop for _, stop in departures], LEAVE_AFTER_S)
        for replica, stop in departures:
            if stop.done():
                with operation.engine_errors("POST"):
                    stop.result()
            until = rfc3339(self._endpoint.state.history(replica.container.id).own_at)
            finishing = "" if stop.done() else f", which may finish its work until {until}"
            operation.completed.append(f"{'stopped' if replica is kept else 'removed'} {replica.name}{finishing}")

    def _supersede(self, finishing: Replica, *, keep: bool = False) -> None:
        """Mark a replica that is still finishing its work for removal, unless `keep` is set.

        The template of a service at zero cannot start while it finishes its work, so it is removed instead.
        """
        if not keep:
            self._endpoint.state.update(finishing.container.id, own_cause=ExitCause.REMOVED)

    def _start(self, replica: Replica) -> None:
        recreate.start(self._operation, replica.container.id)
        self._operation.completed.append(f"started {replica.name}")
        self._operation.note(hooks.post_start(self._operation, replica.container))

    def _stop(self) -> None:
        for replica in reversed(self._replicas):
            self._end(self._inspect(replica.container.id, replica.name).container, ExitCause.STOPPED_BY_US)
            self._operation.completed.append(f"stopped {replica.name}")

    def _scale(self, wanted: int, *, start_all: bool) -> None:
        """Add or remove containers to reach the wanted replica count.

        Healthy replicas of the request's revision stay. At zero, one container stays, stopped, as the next template.
        """
        operation = self._operation
        revision = operation.call.request.revision
        named = [each for each in self._replicas if revision is None or each.settled.revision.matches(revision)]

        def rank(replica: Replica) -> tuple[bool, ...]:
            other = replica not in named
            return other and not wanted, replica.parked, replica.status is not InstanceStatus.UP, other

        ranked = sorted(self._replicas, key=rank)
        source = min(named or ranked, key=lambda replica: (replica.leftover is not None, rank(replica)))
        template = source.settled
        if wanted:
            ranked = self._keeping_busy([each for each in ranked if not (each.parked and each.container.alive)])
        if wanted > len(ranked):
            if not named:
                reason = f"no container of {operation.spec.selector} has the requested revision any more"
                raise Refused(reason, code="target_changed")
            guards.check_scalable(operation.spec, template)
        if surplus := ranked[wanted:]:
            self._remove(surplus[::-1], kept=ranked[0])
        for replica in ranked[:wanted]:
            if (
                replica.leftover is None
                and replica.container.state != "running"
                and (start_all or replica.parked or replica.container.unstarted)
            ):
                self._start(replica)
        removed = self._endpoint.removed.get(operation.spec.selector, ())
        taken = {container.number for container in (*(each.container for each in self._replicas), *removed)}
        for number in islice((number for number in count(1) if number not in taken), max(0, wanted - len(ranked))):
            operation.completed.append(f"added {recreate.add_replica(operation, template, number, source.newest)}")
        for replica in self._replicas:
            if replica not in ranked:
                self._supersede(replica)

    def _keeping_busy(self, ranked: list[Replica]) -> list[Replica]:
        """Move the busiest replicas to the front, where the plane has measured them."""
        observed = self._operation.call.observed
        if observed is None or all(each.busy is None and each.cpu_percent is None for each in observed.instances):
            return ranked
        places = stop_places(observed)
        return sorted(ranked, key=lambda replica: -places.get(replica.name, -1))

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

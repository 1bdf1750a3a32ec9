"""Actions on a container or Compose service.

The engine has no conditional writes for containers, so each is inspected again right before its step and addressed by
id.  One that was stopped, paused, recreated or restarted since the authorising observation is not touched.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import count, islice

from fleetwarden.adapters.substrates.docker import configuration, guards, recreate
from fleetwarden.adapters.substrates.docker.container import Container, ExitCause
from fleetwarden.adapters.substrates.docker.images import container_image
from fleetwarden.adapters.substrates.docker.labels import replica_name
from fleetwarden.adapters.substrates.docker.operation import Operation
from fleetwarden.adapters.substrates.docker.replicas import Replica
from fleetwarden.adapters.substrates.status import COMPLETED
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import InstanceStatus

__all__ = ["ContainerActions"]


class ContainerActions:
    def __init__(self, operation: Operation, replicas: Sequence[Replica]) -> None:
        self._operation = operation
        self._endpoint = operation.endpoint
        self._replicas = list(replicas)

    def run(self) -> None:
        operation, kind = self._operation, self._operation.call.request.kind
        if kind == Kind.RESTART:
            self._restart()
            return
        observed = operation.call.observed
        active = {replica.name for replica in self._replicas if not replica.parked}
        if observed is not None and active != {instance.id for instance in observed.instances}:
            raise Refused(f"{operation.spec.selector} has changed since it was observed", code="target_changed")
        for index, replica in enumerate(self._replicas):
            if replica.leftover is not None:
                recreate.resolve(operation, replica)
                self._replicas[index] = self._inspect(replica.name, replica.name)
        if kind == Kind.STOP:
            self._stop()
        elif kind in (Kind.START, Kind.SCALE):
            self._scale(operation.count, start_all=kind == Kind.START)
        else:
            self._deploy()

    def _restart(self) -> None:
        operation, name = self._operation, self._operation.params.get("replica")
        chosen = [replica for replica in self._replicas if name is None or replica.name == str(name)]
        if not chosen:
            raise Refused(f"no replica {name}; expected one of {_names(self._replicas)}", code="no_such_replica")
        if operation.call.request.is_manual:
            targets = _failed_first(chosen) + [replica for replica in chosen if replica.detail == COMPLETED]
        else:
            targets = _failed_first(replica for replica in chosen if not replica.on_request_only)
        if not targets:
            raise Refused(f"stopped or paused: {_names(chosen)}; use docker start or unpause", code="not_running")
        observed = operation.call.observed
        pending: list[str] = []
        for replica in targets:
            while pending and replica.status not in (InstanceStatus.DOWN, InstanceStatus.UNKNOWN):
                restarted = pending.pop()
                operation.await_ready(restarted, restarted)
            container = self._unchanged(replica)
            if observed is not None and container.identity not in {seen.identity for seen in observed.instances}:
                raise Refused(f"{replica.name} has changed since it was observed", code="target_changed")
            if replica.leftover is not None:
                recreate.resolve(operation, replica)
            elif container.state == "created":
                self._start(replica)
            else:
                operation.end_run(container, ExitCause.INTERRUPTED, "restart")
                operation.completed.append(f"restarted {replica.name}")
            pending.append(replica.name)

    def _start(self, replica: Replica) -> None:
        recreate.start(self._operation, replica.container.id)
        self._operation.completed.append(f"started {replica.name}")

    def _stop(self) -> None:
        for replica in reversed(self._replicas):
            self._operation.end_run(
                self._inspect(replica.container.id, replica.name).container, ExitCause.STOPPED_BY_US
            )
            self._operation.completed.append(f"stopped {replica.name}")

    def _scale(self, wanted: int, *, start_all: bool) -> None:
        """Healthy replicas of the request's revision stay.  At zero one stays, stopped, as the next template."""
        operation = self._operation
        revision = operation.call.request.revision
        named = [each for each in self._replicas if revision is None or each.container.revision.matches(revision)]

        def rank(replica: Replica) -> tuple[bool, ...]:
            other = replica not in named
            return other and not wanted, replica.parked, replica.status is not InstanceStatus.UP, other

        ranked = sorted(self._replicas, key=rank)
        template = min(named or ranked, key=rank).container
        if wanted > len(ranked):
            if not named:
                reason = f"no container of {operation.spec.selector} has the requested revision any more"
                raise Refused(reason, code="target_changed")
            guards.check_scalable(operation.spec, template)
        for replica in reversed(ranked[wanted:]):
            keep = replica is ranked[0]
            operation.end_run(replica.container, ExitCause.SCALED_TO_ZERO if keep else ExitCause.INTERRUPTED)
            if not keep:
                operation.write(f"/containers/{replica.container.id}", method="DELETE")
            operation.completed.append(f"{'stopped' if keep else 'removed'} {replica.name}")
        for replica in ranked[:wanted]:
            if replica.container.state != "running" and (start_all or replica.parked or replica.container.unstarted):
                self._start(replica)
        taken = {replica.container.number for replica in ranked}
        for number in islice((number for number in count(1) if number not in taken), max(0, wanted - len(ranked))):
            operation.completed.append(f"added {recreate.add_replica(operation, template, number)}")

    def _deploy(self) -> None:
        operation = self._operation
        targets = _failed_first(self._replicas)
        stopped = [replica for replica in self._replicas if replica.status is InstanceStatus.UNKNOWN]
        if not targets or (stopped and operation.call.request.kind == Kind.DEPLOY):
            raise Refused(f"stopped or paused: {_names(stopped)}; start or remove them first", code="not_running")
        image_id = container_image(operation)
        results = []
        for replica in targets:
            container = replica.container
            if (container.version, container.image_id) != (operation.version, image_id):
                container = recreate.replace(operation, self._unchanged(replica), image_id)
                operation.completed.append(f"recreated {replica.name}")
            results.append(container)
        if operation.call.request.kind == Kind.ROLLBACK:
            self._check_restored(results)

    def _check_restored(self, containers: Sequence[Container]) -> None:
        """A replacement keeps its predecessor's configuration: no other is stored, since it holds secrets."""
        operation = self._operation
        other = next((each for each in containers if not each.revision.matches(operation.revision)), None)
        if other is None:
            return
        recorded = self._endpoint.state.settings(operation.spec.selector, operation.revision)
        names = (
            "its configuration" if recorded is None else ", ".join(configuration.differences(recorded, other.settings))
        )
        remedy = "run the container again" if operation.spec.container else "run docker compose up"
        reason = f"{replica_name(other.name)} differs from that revision in {names}; {remedy} with the earlier settings"
        if not operation.completed:
            raise Refused(f"only the image can be rolled back, and {reason}", code="configuration_changed")
        operation.caveat = f"; only the image was restored: {reason}"

    def _inspect(self, reference: str, name: str) -> Replica:
        container = self._endpoint.inventory.inspect(reference)
        if container is None:
            raise Refused(f"{name} was removed since it was observed", code="target_changed")
        return self._endpoint.replica(container)

    def _unchanged(self, replica: Replica) -> Container:
        current = self._inspect(replica.container.id, replica.name)
        if current.status is InstanceStatus.UNKNOWN and not current.detail == replica.detail == COMPLETED:
            raise Refused(f"{replica.name} was stopped or paused since it was observed", code="target_changed")
        return current.container


def _failed_first(replicas: Iterable[Replica]) -> list[Replica]:
    """Omits those that must be left alone."""
    managed = [replica for replica in replicas if replica.status is not InstanceStatus.UNKNOWN]
    return sorted(managed, key=lambda replica: (replica.status is not InstanceStatus.DOWN, replica.container.serving))


def _names(replicas: Sequence[Replica]) -> str:
    more = f" and {len(replicas) - 5} more" if len(replicas) > 5 else ""
    return ", ".join(replica.name for replica in replicas[:5]) + more

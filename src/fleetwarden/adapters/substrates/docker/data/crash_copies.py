"""Copy the data of a service whose container has crashed and stays down.

A prune removes such a container, and then its volumes. The copy goes once that container, or the plane's replacement
for it, runs again, since the service then still has its data. Otherwise only a person removes the copy.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions.background import Background
from fleetwarden.adapters.substrates.docker.client.engine import EngineError
from fleetwarden.adapters.substrates.docker.data.places import writable_mounts
from fleetwarden.adapters.substrates.docker.data.stored_copies import StoredCopies
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.state import Vanished
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.fleet import InstanceStatus, Mode, Service
from fleetwarden.domain.identifiers import SECOND, Micros, digest

EXITED_FOR: Micros = 2 * SECOND  # a repair that is not delayed has started the container by then


class CrashCopies:
    """For one observation of one service. The slow work runs in the `background`, one piece at a time."""

    def __init__(self, endpoint: Endpoint, background: Background, service: Service) -> None:
        self._endpoint, self._background, self._service = endpoint, background, service
        self._selector = spec_of(service).selector
        self._key = f"{id(endpoint)} {self._selector}"
        self._copies = endpoint.state.crash_copies(self._selector)

    @property
    def latest(self) -> Vanished | None:
        """The crash whose data was copied last, while the service has not run since."""
        return next(reversed(self._copies.values()), None)

    def keep_up(self, replicas: Sequence[Replica]) -> None:
        """Begin the copy or the removal that is due. `replicas` is not empty."""
        if not self._applies() or self._background.running(self._key, "crash"):
            return
        crashed = next(filter(self._stays_down, replicas), None) if len(replicas) == 1 else None
        current = "" if crashed is None else digest([crashed.container.id, crashed.container.started_at])[-10:]
        if crashed is not None and not self._is_taken(current):
            self._begin(lambda: self._take(current, crashed.container))
            return
        for snapshot, crash in self._copies.items():
            heirs = [each for each in replicas if _has_volumes_of(each.container, crash.container)]
            is_superseded = bool(current) and snapshot != current and self._is_complete(current)
            if not heirs:  # another tool has recreated it, perhaps on new volumes
                self._endpoint.state.record_copy(self._selector, snapshot, crash=None)
            elif is_superseded or any(each.container.alive for each in heirs):
                self._remove(snapshot)

    def _applies(self) -> bool:
        rollout = self._service.rollout
        is_managed = self._endpoint.engine.acting and self._service.mode is Mode.LIVE
        wants_copies = rollout.snapshot is not None and not rollout.reversible
        return is_managed and wants_copies

    def _stays_down(self, replica: Replica) -> bool:
        container = replica.container
        if replica.status is not InstanceStatus.DOWN or container.state != "exited" or replica.job:
            return False
        is_idle = replica.leftover is None and self._selector not in self._endpoint.in_action()
        has_waited = self._endpoint.clock.now() - container.finished_at >= EXITED_FOR
        return is_idle and has_waited and any(each.volume for each in writable_mounts(container))

    def _is_complete(self, snapshot: str) -> bool:
        return snapshot in self._copies and self._endpoint.state.copy_facts(self._selector, snapshot).complete

    def _is_taken(self, snapshot: str) -> bool:
        """Each plane tries once, so a copy that failed or that a person has removed is not repeated."""
        return self._is_complete(snapshot) or snapshot in self._endpoint.attempted_copies

    def _take(self, snapshot: str, container: Container) -> None:
        self._endpoint.attempted_copies.add(snapshot)
        crash = Vanished(container.name, container.finished_at, container.exit_code, container=container.id)
        StoredCopies(self._endpoint, self._service).take_after_crash(snapshot, crash)

    def _remove(self, snapshot: str) -> None:
        if not self._background.running(self._key, "crash"):
            self._begin(lambda: StoredCopies(self._endpoint, self._service).remove(snapshot))

    def _begin(self, work: Callable[[], None]) -> None:
        def run() -> str:
            with suppress(EngineError, FleetError):  # the list of snapshots shows a copy that has failed
                work()
            return ""

        self._background.begin(self._key, "crash", run, quick_s=0)


def _has_volumes_of(container: Container, crashed_id: str) -> bool:
    return crashed_id in (container.id, container.labels.get(labels.REPLACES))

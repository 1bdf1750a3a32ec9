"""Limit a scale-down to the replicas that are idle, and keep the others for a later tick."""

from collections.abc import Callable

from msgspec.structs import replace

from fleetwarden.controllers.observation.busy import BusyMonitor
from fleetwarden.controllers.state.work_waits import WorkWaits, work_block
from fleetwarden.domain.actions import ActionRequest, Source
from fleetwarden.domain.blocks import Block
from fleetwarden.domain.busy.choice import removable
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.reconciliation.planner import with_evidence
from fleetwarden.ports.stores import Store


class IdleReplicas:
    def __init__(self, store: Store, monitor: BusyMonitor) -> None:
        self._store = store
        self._monitor = monitor
        self._clocks = WorkWaits(store, Source.AUTOSCALER)
        self._waits: list[tuple[ActionRequest, Block | None]] = []  # of this tick
        self.reasons: dict[str, str] = {}  # why each service kept all its replicas when its load was last judged

    def lowest_count(self, request: ActionRequest, service: Service, seen: ObservedService) -> tuple[int, Block | None]:
        """Return how far towards the request's count the service can shrink now, and the wait if not at all.

        The replicas above a lowered maximum do not wait, but the others still do.
        """
        assert service.scaling is not None
        self.reasons.pop(service.name, None)
        wanted, seen = int(request.params["replicas"]), self._monitor.completed(service, seen)
        if seen.total > service.scaling.max:
            return max(wanted, service.scaling.max), None
        request = with_evidence(replace(request, direction="down"), seen)
        block = self._store.read(lambda tx: work_block(tx, request, service))
        self._waits.append((request, block))  # also without a block, since the fence may find the work back
        if block is None:
            return wanted, None
        if not (idle := removable(seen)):
            self.reasons[service.name] = block.reason
        return seen.total - idle, None if idle else block

    def end_tick(self, may_shrink: Callable[[str], bool]) -> None:
        """Store the clocks. That of a service stops once its load no longer calls for fewer replicas."""
        found, self._waits = self._waits, []
        self.reasons = {name: reason for name, reason in self.reasons.items() if may_shrink(name)}
        self._clocks.update(found, lambda name: not may_shrink(name))

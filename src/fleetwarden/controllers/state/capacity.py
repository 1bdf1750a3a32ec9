"""Enforces the scaling contract when a count is proposed and again just before it is applied.

Checks run in the caller's transaction, under the admission lock. The only write is the unit's pool allocation after a
successful change.
"""

from collections.abc import Callable

from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord, stands_for_intent
from fleetwarden.domain.contract.capacity import CountChange, Room, UnitRefusal, refusal
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.lifecycles import OutboxState
from fleetwarden.ports.stores import Tx

_COUNTS = frozenset({Kind.SCALE, Kind.START})


class CapacityCache:
    """Reads capacity usage at most once per transaction."""

    def __init__(self, tx: Tx, fleet: Fleet) -> None:
        self._tx = tx
        self._fleet = fleet
        self._room: Room | None = None

    def __call__(self) -> Room:
        if self._room is None:
            started = self._tx.outbox.in_state(OutboxState.RUNNING, OutboxState.RECOVERY_PENDING)
            self._room = Room(
                self._fleet.catalogue,
                allocated=self._tx.allocations.all(),
                under_way={
                    record.request.target: count
                    for record in started
                    if not record.request.dry_run and (count := _count(record.request)) is not None
                },
                declared={service.name: service.wanted for service in self._fleet.services.values()},
            )
        return self._room


def competes(fleet: Fleet, request: ActionRequest) -> bool:
    """Whether the request sets a count in a workload whose capacity can run out."""
    unit = fleet.catalogue.units.get(request.target)
    return unit is not None and unit.workload not in fleet.catalogue.ample and _count(request) is not None


def unit_refusal(
    tx: Tx, fleet: Fleet, request: ActionRequest, *, current: int, room: Callable[[], Room] | None = None
) -> UnitRefusal | None:
    """Return why the scaling contract refuses this request, or None. Only count changes are limited.

    `current` is the target's observed desired count. Pass `room` to share capacity data within a transaction.
    """
    desired = _count(request)
    if desired is None:
        return None
    starts = request.kind == Kind.START
    if starts:
        service = fleet.services.get(request.target)
        if service is None or (service.count_origin is None and desired <= service.replicas):
            return None  # reuses its reserved capacity
        current = tx.allocations.all([request.target]).get(request.target, 0)
    change = CountChange(
        unit=request.target,
        current=current,
        desired=desired,
        follows_load=stands_for_intent(request),
        any_time=request.break_glass or starts,
    )
    return refusal(fleet.catalogue, fleet.unit_problems, change, room or CapacityCache(tx, fleet), tx.now())


def note_allocation(tx: Tx, record: OutboxRecord, to: OutboxState) -> None:
    """Update the target's pool allocation after a success, as part of commit 2 or a settlement.

    A stopped unit keeps its allocation so that it can be started again.
    """
    request = record.request
    if to is not OutboxState.SUCCEEDED or request.dry_run:
        return
    if (count := _count(request)) is not None:
        tx.allocations.put(request.target, count)


def _count(request: ActionRequest) -> int | None:
    count = request.params.get("replicas") if request.kind in _COUNTS else None
    return count if type(count) is int else None

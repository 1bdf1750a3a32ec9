"""Admission checks for a replica count: bounds, quotas, capacity, maintenance and ownership.

They run when a count is proposed and again just before it is applied, on data read in that transaction. The first
failure is reported with its figures. A request is never adjusted to fit.
"""

from collections import defaultdict
from collections.abc import Callable, Mapping

from fleetwarden.domain.contract.authority import Catalogue, domain_problem, writer_of
from fleetwarden.domain.contract.maintenance import window_of
from fleetwarden.domain.contract.records import OutsideWindow, RegistrationMode, ResourcePool, ScaleUnit
from fleetwarden.domain.identifiers import Micros, rfc3339
from fleetwarden.domain.records import Record


class CountChange(Record):
    """A requested count for one unit. `current` is its desired count now; `follows_load` marks autoscaling."""

    unit: str
    current: int
    desired: int
    follows_load: bool
    any_time: bool = False  # break-glass: bypasses maintenance windows only


class Room:
    """Capacity usage of a catalogue, summed once and reused across checks.

    `allocated` is each unit's count after its last change, with `declared` as the fallback. `under_way` holds the
    targets of in-flight changes. The larger of a unit's two counts is used, since either may be the result.
    """

    def __init__(
        self,
        catalogue: Catalogue,
        *,
        allocated: Mapping[str, int],
        under_way: Mapping[str, int],
        declared: Mapping[str, int],
    ) -> None:
        self._allocated, self._under_way, self._declared = allocated, under_way, declared
        self._workload: dict[str, int] = defaultdict(int)
        self._busy: dict[str, int] = defaultdict(int)
        self._pool: dict[str, int] = defaultdict(int)
        for unit in catalogue.units.values():
            self._workload[unit.workload] += self._of(unit)
            self._busy[unit.workload] += unit.name in under_way
        for name, workload in catalogue.workloads.items():
            self._pool[workload.pool] += self._workload[name]

    def busy_beside(self, unit: ScaleUnit) -> int:
        """How many other units of its workload are changing."""
        return self._busy[unit.workload] - (unit.name in self._under_way)

    def taken_beside(self, unit: ScaleUnit) -> int:
        """Return the capacity used by the other units of the workload."""
        return self._workload[unit.workload] - self._of(unit)

    def taken_in(self, pool: ResourcePool, unit: ScaleUnit) -> int:
        """Return the capacity used by the other units of the pool."""
        return self._pool[pool.name] - self._of(unit)

    def _of(self, unit: ScaleUnit) -> int:
        allocated = self._allocated.get(unit.name, self._declared.get(unit.name, unit.min_replicas))
        return max(allocated, self._under_way.get(unit.name, 0))


class UnitRefusal(Record):
    """A failed check. `code` is contract, writers, bounds, quota, capacity, concurrency, domain or maintenance.

    `lasting` means that waiting will not help. `queues_until` is when a queueing maintenance window next opens; the
    request waits until then without an approval request.
    """

    code: str
    reason: str
    lasting: bool = False
    queues_until: Micros | None = None


def refusal(
    catalogue: Catalogue, problems: Mapping[str, str], change: CountChange, room: Callable[[], Room], now: Micros
) -> UnitRefusal | None:
    """Return the first failed check at `now`, or None. A service that is not an elastic unit always passes.

    `problems` holds contract violations by unit, which block autoscaling but not operator requests. `room` is called
    only if capacity can run out.
    """
    unit = catalogue.units.get(change.unit)
    if unit is None:
        return None
    if change.follows_load:
        if (found := _ownership_refusal(catalogue, problems, unit) or _bounds_refusal(unit, change)) is not None:
            return found
        if (offline := domain_problem(catalogue, unit)) is not None:
            return UnitRefusal(code="domain", reason=offline)
    if change.desired > change.current and (found := _growth_refusal(catalogue, unit, change, room)) is not None:
        return found
    return None if change.any_time else _maintenance_refusal(unit, now)


def _ownership_refusal(catalogue: Catalogue, problems: Mapping[str, str], unit: ScaleUnit) -> UnitRefusal | None:
    writer = writer_of(catalogue, unit.name)
    if writer is None or writer.mode is not RegistrationMode.NATIVE:
        writer_name = "nobody" if writer is None else writer.controller
        return UnitRefusal(
            code="writers", reason=f"the replicas of {unit.name} are written by {writer_name}", lasting=True
        )
    if (broken := problems.get(unit.name)) is not None:
        return UnitRefusal(code="contract", reason=f"the scaling contract is invalid: {broken}")
    return None


def _bounds_refusal(unit: ScaleUnit, change: CountChange) -> UnitRefusal | None:
    """Refuse an out-of-bounds count, unless it moves towards the bounds."""
    low, high = unit.min_replicas, unit.max_replicas
    above = change.desired > high and change.desired >= change.current
    below = change.desired < low and change.desired <= change.current
    if above or below:
        reason = f"{change.desired} replicas are outside {low} to {high}"
        return UnitRefusal(code="bounds", reason=reason, lasting=True)
    return None


def _growth_refusal(
    catalogue: Catalogue, unit: ScaleUnit, change: CountChange, room: Callable[[], Room]
) -> UnitRefusal | None:
    ceiling = unit.quota.max_units - (unit.quota.burst_units if change.follows_load else 0)
    if change.desired > ceiling:
        kept = ""
        if change.follows_load and unit.quota.burst_units:
            kept = f" ({unit.quota.burst_units} of {unit.quota.max_units} are reserved for manual requests)"
        reason = f"{change.desired} replicas of {unit.name} are more than its quota of {ceiling} units{kept}"
        return UnitRefusal(code="quota", reason=reason, lasting=True)
    workload = catalogue.workloads.get(unit.workload)
    pool = catalogue.pool_of(unit)
    if workload is None or pool is None or unit.workload in catalogue.ample:
        return None  # a missing pool already blocks autoscaling; let an operator repair the service
    taken = room()
    if (busy := taken.busy_beside(unit)) >= workload.concurrency:
        reason = (
            f"{busy} other units of workload {workload.name} are changing, {workload.concurrency} may change at once"
        )
        return UnitRefusal(code="concurrency", reason=reason)
    max_units = workload.quota.max_units - (workload.quota.burst_units if change.follows_load else 0)
    used_by_others = taken.taken_beside(unit)
    if used_by_others + change.desired > max_units:
        reason = (
            f"workload {workload.name} may have {max_units} units: others use {used_by_others}, {change.desired} are "
            "requested"
        )
        return UnitRefusal(code="quota", reason=reason)
    used_by_others = taken.taken_in(pool, unit)
    if used_by_others + change.desired > pool.limit:
        reason = (
            f"pool {pool.name} has {pool.limit} units available ({pool.capacity} less {pool.headroom} reserved): "
            f"others use {used_by_others}, {change.desired} are requested"
        )
        return UnitRefusal(code="capacity", reason=reason)
    return None


def _maintenance_refusal(unit: ScaleUnit, now: Micros) -> UnitRefusal | None:
    if unit.maintenance is None:
        return None
    window = window_of(unit.maintenance)
    if window.is_open(now):
        return None
    opens = window.opens_at(now)
    reason = f"outside the maintenance window of {unit.name} ({window.words()}), which opens {rfc3339(opens)}"
    queues = opens if unit.maintenance.outside is OutsideWindow.QUEUE else None
    return UnitRefusal(code="maintenance", reason=reason, queues_until=queues)

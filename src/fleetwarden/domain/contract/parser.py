"""Parser for the scaling contract in `fleet.yml`: pools, workloads, failure domains and `unit:` blocks.

All are optional. The generated defaults never refuse anything: one pool sized to its units, one workload per pool and
one failure domain. Invalid entries get no defaults: an invalid pool is dropped and its units accept no new count.
"""

from collections.abc import Callable, Mapping, Sequence

from fleetwarden.domain.contract.authority import Catalogue, registrations_for
from fleetwarden.domain.contract.records import (
    UNITS_MAX,
    Cadence,
    FailureDomain,
    OfflineRecovery,
    OutsideWindow,
    ResourcePool,
    RollbackPolicy,
    ScaleUnit,
    UnitMaintenance,
    UnitQuota,
    WorkloadClass,
)
from fleetwarden.domain.identifiers import name_problem
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import described, whole, word
from fleetwarden.domain.parsing.values import text as text_of
from fleetwarden.domain.records import Record
from fleetwarden.domain.specs.windows import DAYS, read_window

DEFAULT = "default"
_POOL = ("capacity", "headroom", "quota", "failure_domain", "offline")
_WORKLOAD = ("tenant", "workload", "pool", "cadence", "concurrency", "max_units", "burst_units")
_UNIT = (
    "pool",
    "workload",
    "headroom",
    "max_units",
    "burst_units",
    "failure_domain",
    "maintenance",
    "rollback",
    "depends_on",
)


class Declared(Record):
    """The valid pools, workloads and failure domains declared in the file."""

    pools: Mapping[str, ResourcePool] = {}
    workloads: Mapping[str, WorkloadClass] = {}
    domains: Mapping[str, FailureDomain] = {}


class UnitSpec(Record):
    """A service's `unit:` block. "" and None select generated defaults."""

    pool: str = ""
    workload: str = ""
    headroom: int = 0
    max_units: int | None = None
    burst_units: int = 0
    failure_domain: str = ""
    maintenance: UnitMaintenance | None = None
    rollback: RollbackPolicy = RollbackPolicy.PREVIOUS
    file: str = ""
    line: int = 0


class CountBounds(Record):
    """A service's replica bounds, controller mode and optional `unit:` block."""

    service: str
    low: int
    high: int
    controller_mode: str = "native"
    unit: UnitSpec | None = None
    depends_on: tuple[str, ...] = ()


def read_declared(found: Findings, keys: Mapping[str, Node]) -> Declared:
    """Parse the top-level `pools`, `workloads` and `failure_domains`, skipping invalid entries."""
    domains = _named(found, keys.get("failure_domains"), "failure_domains", _read_domain)
    pools = _named(found, keys.get("pools"), "pools", _read_pool)
    workloads = _named(found, keys.get("workloads"), "workloads", _read_workload)
    for name, workload in list(workloads.items()):
        if name != workload.pool and name in (*pools, DEFAULT):
            reason = f"workloads.{name}: named as a pool that it is not in; a pool's own workload has that name"
            found.problem(keys["workloads"], reason)
            del workloads[name]
    return Declared(domains=domains, pools=pools, workloads=workloads)


def _named[T](
    found: Findings, node: Node | None, what: str, read: Callable[[Findings, str, Node], T | None]
) -> dict[str, T]:
    """Parse a mapping of named entries, each independently."""
    entries: dict[str, T] = {}
    if node is None or node.value is None:
        return entries
    if not node.mapping:
        found.problem(node, f"{what}: {described(node)}, expected a mapping of names")
        return entries
    seen: set[str] = set()
    for key, value in node.pairs():
        own = Findings()
        field = f"{what}.{key.value}"
        if problem := name_problem(key.value):
            own.problem(key, f"{what}: {problem}")
        elif key.value in seen:
            own.problem(key, f"{field} appears twice: neither is used")
            entries.pop(key.value, None)
        elif value.value is not None and not value.mapping:
            own.problem(value, f"{field}: {described(value)}, expected a mapping")
        seen.add(str(key.value))
        entry = None if own.problems else read(own, str(key.value), _or_empty(value))
        if entry is not None and not own.problems:
            entries[str(key.value)] = entry
        found.problems += own.problems
        found.warnings += own.warnings
    return entries


def _or_empty(node: Node) -> Node:
    return node if node.mapping else Node((), node.file, node.line, node.text, mapping=True)


def _read_domain(own: Findings, name: str, node: Node) -> FailureDomain | None:
    keys = own.keys(node, ("offline",))
    offline = keys.get("offline")
    if offline is not None and not isinstance(offline.value, bool):
        own.problem(offline, f"failure_domains.{name}.offline: {described(offline)}, true or false")
        return None
    return FailureDomain(name=name, offline=bool(offline.value) if offline is not None else False)


def _read_pool(own: Findings, name: str, node: Node) -> ResourcePool | None:
    field = f"pools.{name}"
    keys = own.keys(node, _POOL)
    if "capacity" not in keys:
        own.problem(node, f"{field}: capacity is missing")
    capacity = whole(own, f"{field}.capacity", keys["capacity"], 0, UNITS_MAX) if "capacity" in keys else None
    headroom = whole(own, f"{field}.headroom", keys["headroom"], 0, capacity or 0) if "headroom" in keys else 0
    quota = None
    if "quota" in keys and capacity is not None and headroom is not None:
        quota = whole(own, f"{field}.quota", keys["quota"], 0, capacity - headroom)
    domain = _name(own, f"{field}.failure_domain", keys.get("failure_domain"))
    offline = (
        word(own, f"{field}.offline", keys["offline"], [choice.value for choice in OfflineRecovery])
        if "offline" in keys
        else OfflineRecovery.HOLD.value
    )
    if own.problems or capacity is None or headroom is None or offline is None:
        return None
    if offline != OfflineRecovery.HOLD:
        own.warn(
            keys["offline"],
            f"{field}.offline: {offline} does the same as hold: no replica is moved or removed; write hold",
        )
    return ResourcePool(
        name=name,
        capacity=capacity,
        headroom=headroom,
        quota=quota,
        failure_domain=domain or DEFAULT,
        offline_recovery=OfflineRecovery(offline),
    )


def _read_workload(own: Findings, name: str, node: Node) -> WorkloadClass | None:
    field = f"workloads.{name}"
    keys = own.keys(node, _WORKLOAD)
    for needed in ("max_units", "pool"):
        if needed not in keys:
            own.problem(node, f"{field}: {needed} is missing")
    max_units = whole(own, f"{field}.max_units", keys["max_units"], 1, UNITS_MAX) if "max_units" in keys else None
    burst = whole(own, f"{field}.burst_units", keys["burst_units"], 0, max_units or 0) if "burst_units" in keys else 0
    concurrency = (
        whole(own, f"{field}.concurrency", keys["concurrency"], 1, max_units or 1) if "concurrency" in keys else 1
    )
    cadence = (  # the other cadences scale the plane itself, not a declared workload
        word(own, f"{field}.cadence", keys["cadence"], [Cadence.SERVICE_REPLICA.value])
        if "cadence" in keys
        else Cadence.SERVICE_REPLICA.value
    )
    names = {key: _name(own, f"{field}.{key}", keys.get(key)) for key in ("tenant", "workload", "pool")}
    if own.problems or max_units is None or burst is None or cadence is None:
        return None
    return WorkloadClass(
        name=name,
        tenant=names["tenant"] or DEFAULT,
        workload=names["workload"] or name,
        cadence=Cadence(cadence),
        concurrency=concurrency if "concurrency" in keys and concurrency is not None else max_units,
        quota=UnitQuota(max_units=max_units, burst_units=burst),
        pool=names["pool"],
    )


def _name(own: Findings, field: str, node: Node | None) -> str:
    """Parse a name. Return "" if it is absent or invalid."""
    if node is None:
        return ""
    found = text_of(own, field, node) or ""
    if found and (problem := name_problem(found)):
        own.problem(node, f"{field}: {problem}")
        return ""
    return found


def read_unit(findings: Findings, node: Node) -> UnitSpec | None:
    """The `unit:` block of a service, or None with the problems in `findings`."""
    if not node.mapping:
        findings.problem(node, f"unit: {described(node)}, expected a mapping such as {{pool: default, headroom: 0}}")
        return None
    own = Findings()
    keys = own.keys(node, _UNIT)
    max_units = whole(own, "unit.max_units", keys["max_units"], 0, UNITS_MAX) if "max_units" in keys else None
    burst = whole(own, "unit.burst_units", keys["burst_units"], 0, UNITS_MAX) if "burst_units" in keys else 0
    if "pool" in keys and "workload" in keys:
        own.problem(keys["pool"], "unit.pool cannot be combined with unit.workload, which determines the pool")
    if "burst_units" in keys and max_units is None:
        own.problem(keys["burst_units"], "unit.burst_units is a part of max_units, which is missing")
    elif burst and max_units is not None and burst > max_units:
        own.problem(keys["burst_units"], f"unit.burst_units: {burst} is more than max_units, {max_units}")
    rollback = RollbackPolicy.PREVIOUS.value
    if "rollback" in keys:
        rollback = word(own, "unit.rollback", keys["rollback"], [choice.value for choice in RollbackPolicy]) or rollback
    if "depends_on" in keys:
        own.problem(
            keys["depends_on"],
            "unit.depends_on: not supported inside unit; put depends_on on the service, next to unit:",
        )
    names = {name: _name(own, f"unit.{name}", keys.get(name)) for name in ("pool", "workload", "failure_domain")}
    headroom = whole(own, "unit.headroom", keys["headroom"], 0, UNITS_MAX) if "headroom" in keys else 0
    maintenance = _read_maintenance(own, keys["maintenance"]) if "maintenance" in keys else None
    findings.problems += own.problems
    if own.problems or headroom is None or burst is None:
        return None
    return UnitSpec(
        pool=names["pool"],
        workload=names["workload"],
        failure_domain=names["failure_domain"],
        headroom=headroom,
        max_units=max_units,
        burst_units=burst,
        maintenance=maintenance,
        rollback=RollbackPolicy(rollback),
        file=node.file,
        line=node.line,
    )


def _read_maintenance(own: Findings, node: Node) -> UnitMaintenance | None:
    if not node.mapping:
        example = '{window: "22:00-04:00", outside: queue}'
        own.problem(node, f"unit.maintenance: {described(node)}, expected a mapping such as {example}")
        return None
    keys = own.keys(node, ("window", "outside"))
    for needed in ("window", "outside"):
        if needed not in keys:
            hint = ": queue (it waits) or deny (it is refused)" if needed == "outside" else ""
            own.problem(node, f"unit.maintenance: {needed} is missing{hint}")
    if len(keys) < 2:
        return None
    window = read_window(keys["window"], own)
    outside = word(own, "unit.maintenance.outside", keys["outside"], [choice.value for choice in OutsideWindow])
    if window is None or outside is None:
        return None
    return UnitMaintenance(
        hours=window.hours,
        zone=window.zone_name,
        days=() if window.every_day else tuple(DAYS[day] for day in sorted(window.days)),
        except_dates=tuple(day.isoformat() for day in sorted(window.except_dates)),
        outside=OutsideWindow(outside),
    )


def assemble(declared: Declared, services: Sequence[CountBounds]) -> Catalogue:
    """Build the catalogue from the declared records and generated defaults.

    A unit takes its service's name, and depends on those of the service's dependencies that are also units.
    """
    named = {bounds.service for bounds in services}
    workloads, pools, domains = dict(declared.workloads), dict(declared.pools), dict(declared.domains)
    units: dict[str, ScaleUnit] = {}
    for bounds in services:
        spec = bounds.unit or UnitSpec()
        workload, own_pool = _workload_of(spec, declared)
        pool = pools.get(own_pool)
        max_units = spec.max_units if spec.max_units is not None else bounds.high
        units[bounds.service] = ScaleUnit(
            name=bounds.service,
            service=bounds.service,
            workload=workload,
            min_replicas=bounds.low,
            max_replicas=bounds.high,
            headroom=spec.headroom,
            quota=UnitQuota(max_units=max_units, burst_units=spec.burst_units),
            failure_domain=spec.failure_domain or (pool.failure_domain if pool is not None else DEFAULT),
            maintenance=spec.maintenance,
            rollback=spec.rollback,
            depends_on=tuple(name for name in bounds.depends_on if name in named),
            controller_mode=bounds.controller_mode,
        )
    _generate(units, workloads, pools, domains, declared)
    return Catalogue.of(
        ample=_ample(units, workloads, pools),
        pools=pools,
        workloads=workloads,
        domains=domains,
        units=units,
        registrations=tuple(registration for unit in units.values() for registration in registrations_for(unit)),
    )


def _workload_of(spec: UnitSpec, declared: Declared) -> tuple[str, str]:
    """Return a unit's workload and pool names. Naming only a pool selects that pool's default workload."""
    if spec.workload:
        known = declared.workloads.get(spec.workload)
        return spec.workload, known.pool if known is not None else ""
    return spec.pool or DEFAULT, spec.pool or DEFAULT


def _generate(
    units: Mapping[str, ScaleUnit],
    workloads: dict[str, WorkloadClass],
    pools: dict[str, ResourcePool],
    domains: dict[str, FailureDomain],
    declared: Declared,
) -> None:
    """Add each pool's default workload, the default pool and the default domain, where they are used."""
    used = {unit.workload for unit in units.values()} - workloads.keys()
    if DEFAULT in used and DEFAULT not in pools:
        default_units = [unit for unit in units.values() if unit.workload == DEFAULT]
        together = min(
            UNITS_MAX, sum(max(unit.max_replicas, unit.quota.max_units) + unit.headroom for unit in default_units)
        )
        pools[DEFAULT] = ResourcePool(name=DEFAULT, capacity=together, failure_domain=DEFAULT)
    for name in sorted(used & pools.keys()):
        usable = pools[name].usable
        workloads[name] = WorkloadClass(
            name=name,
            tenant=DEFAULT,
            workload=name,
            concurrency=max(usable, 1),
            quota=UnitQuota(max_units=usable),
            pool=name,
        )
    in_use = {unit.failure_domain for unit in units.values()} | {pool.failure_domain for pool in pools.values()}
    if DEFAULT in in_use and DEFAULT not in declared.domains:
        domains[DEFAULT] = FailureDomain(name=DEFAULT)


def _ample(
    units: Mapping[str, ScaleUnit], workloads: Mapping[str, WorkloadClass], pools: Mapping[str, ResourcePool]
) -> frozenset[str]:
    """Return the workloads whose units can all be at their maximum at once."""
    by_workload: dict[str, int] = {}
    count: dict[str, int] = {}
    for unit in units.values():
        by_workload[unit.workload] = by_workload.get(unit.workload, 0) + unit.quota.max_units
        count[unit.workload] = count.get(unit.workload, 0) + 1
    by_pool: dict[str, int] = {}
    for name, max_units in by_workload.items():
        if name in workloads:
            by_pool[workloads[name].pool] = by_pool.get(workloads[name].pool, 0) + max_units
    return frozenset(
        name
        for name, total in by_workload.items()
        if (workload := workloads.get(name)) is not None
        and workload.pool in pools
        and total <= workload.quota.max_units - workload.quota.burst_units
        and count[name] <= workload.concurrency
        and by_pool[workload.pool] <= pools[workload.pool].limit
    )

"""Cross-record validation of the scaling contract.

Each problem names its record, and a unit with a problem accepts no intents. The checks are pure and never repair a
declaration.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from fleetwarden.domain.contract.records import (
    ControllerRegistration,
    DelegatedController,
    FailureDomain,
    OfflineRecovery,
    RegistrationMode,
    ResourcePool,
    ScaleUnit,
    WorkloadClass,
)
from fleetwarden.domain.records import Record

OUR_NAME = "fleetwarden"
_DELEGATES = {"external_hpa": DelegatedController.HPA, "external_keda": DelegatedController.KEDA}


class ContractProblem(Record):
    """A contract violation. `about` names the record and `units` lists the units that it blocks.

    `code` is stable: reference, cycle, bounds, quota, capacity, writers or registration.
    """

    code: str
    about: str  # such as `pool web`, `unit shop`
    reason: str
    units: tuple[str, ...] = ()


class Catalogue(Record):
    """All contract records by name. `ample` lists the workloads that can never run out of capacity."""

    pools: Mapping[str, ResourcePool] = {}
    workloads: Mapping[str, WorkloadClass] = {}
    domains: Mapping[str, FailureDomain] = {}
    units: Mapping[str, ScaleUnit] = {}
    registrations: tuple[ControllerRegistration, ...] = ()
    ample: frozenset[str] = frozenset()
    writers: Mapping[str, ControllerRegistration] = {}  # by unit, where exactly one registration writes

    @classmethod
    def of(
        cls,
        *,
        pools: Mapping[str, ResourcePool],
        workloads: Mapping[str, WorkloadClass],
        domains: Mapping[str, FailureDomain],
        units: Mapping[str, ScaleUnit],
        registrations: Sequence[ControllerRegistration],
        ample: frozenset[str] = frozenset(),
    ) -> Catalogue:
        """Build a catalogue and index its writers."""
        writers: dict[str, ControllerRegistration | None] = {}
        for registration in registrations:
            if registration.writes_replicas:
                writers[registration.unit] = None if registration.unit in writers else registration
        return cls(
            pools=pools,
            workloads=workloads,
            domains=domains,
            units=units,
            registrations=tuple(registrations),
            ample=ample,
            writers={unit: writer for unit, writer in writers.items() if writer is not None},
        )

    def pool_of(self, unit: ScaleUnit) -> ResourcePool | None:
        workload = self.workloads.get(unit.workload)
        return None if workload is None else self.pools.get(workload.pool)


def registrations_for(unit: ScaleUnit) -> tuple[ControllerRegistration, ...]:
    """Derive registrations from the controller mode: either the plane writes, or it observes a delegate."""
    delegate = _DELEGATES.get(unit.controller_mode)
    if delegate is None:
        return (
            ControllerRegistration(
                unit=unit.name, controller=OUR_NAME, mode=RegistrationMode.NATIVE, writes_replicas=True
            ),
        )
    return tuple(
        ControllerRegistration(
            unit=unit.name,
            controller=name,
            mode=RegistrationMode.DELEGATED,
            delegate=delegate,
            writes_replicas=writes,
        )
        for name, writes in ((delegate.value, True), (OUR_NAME, False))
    )


def writer_of(catalogue: Catalogue, unit: str) -> ControllerRegistration | None:
    """Return the registration that writes this unit's replicas, or None unless there is exactly one."""
    return catalogue.writers.get(unit)


def check(catalogue: Catalogue) -> tuple[ContractProblem, ...]:
    """Return all problems, sorted by record. If there are none, intents may be accepted."""
    found = [
        *_reference_problems(catalogue),
        *_cycles(catalogue),
        *_quotas(catalogue),
        *_capacity_problems(catalogue),
        *_writer_problems(catalogue),
    ]
    return tuple(sorted(found, key=lambda problem: (problem.about, problem.code, problem.reason)))


def domain_problem(catalogue: Catalogue, unit: ScaleUnit) -> str | None:
    """Return why an offline failure domain blocks new intents for this unit, or None.

    `failover` and `shed` accept only revisions from a placement policy, so autoscaling is refused in those modes too.
    """
    pool = catalogue.pool_of(unit)
    names = dict.fromkeys([unit.failure_domain, *([] if pool is None else [pool.failure_domain])])
    for name in names:
        domain = catalogue.domains.get(name)
        if domain is not None and domain.offline:
            recovery = OfflineRecovery.HOLD if pool is None else pool.offline_recovery
            if recovery is OfflineRecovery.HOLD:
                return f"failure domain {name} is offline, and its recovery is hold: no new count is accepted"
            return (
                f"failure domain {name} is offline: {recovery.value} needs a new revision from a placement policy, "
                "not from the autoscaler"
            )
    return None


def _reference_problems(catalogue: Catalogue) -> list[ContractProblem]:
    found = []
    users = _units_of_pools(catalogue)
    for pool in catalogue.pools.values():
        if pool.failure_domain not in catalogue.domains:
            reason = f"failure domain {pool.failure_domain!r} is not declared"
            found.append(_problem("reference", f"pool {pool.name}", reason, users[pool.name]))
    for workload in catalogue.workloads.values():
        if workload.pool not in catalogue.pools:
            units = [member.name for member in catalogue.units.values() if member.workload == workload.name]
            reason = f"pool {workload.pool!r} is not declared"
            found.append(_problem("reference", f"workload {workload.name}", reason, units))
    for unit in catalogue.units.values():
        missing = []
        if unit.workload not in catalogue.workloads:
            missing.append(f"workload {unit.workload!r} is not declared")
        if unit.failure_domain not in catalogue.domains:
            missing.append(f"failure domain {unit.failure_domain!r} is not declared")
        missing += [f"unit {name!r}, which it depends on, does not exist" for name in _unknown(catalogue, unit)]
        found += [_problem("reference", f"unit {unit.name}", reason, [unit.name]) for reason in missing]
    for registration in catalogue.registrations:
        if registration.unit not in catalogue.units:
            reason = f"controller {registration.controller} is registered for it, and it does not exist"
            found.append(_problem("reference", f"unit {registration.unit}", reason, []))
    return found


def _unknown(catalogue: Catalogue, unit: ScaleUnit) -> list[str]:
    return [name for name in unit.depends_on if name not in catalogue.units]


def _cycles(catalogue: Catalogue) -> list[ContractProblem]:
    """Report each dependency cycle once, searching from units in name order."""
    found, done = [], set[str]()
    for start in sorted(catalogue.units):
        path: list[str] = []
        places: dict[str, int] = {}
        stack = [(start, iter(sorted(catalogue.units[start].depends_on)))] if start not in done else []
        if stack:
            path.append(start)
            places[start] = 0
        while stack:
            name, following = stack[-1]
            step = next(following, None)
            if step is None:
                stack.pop()
                path.pop()
                del places[name]
                done.add(name)
            elif step in places:
                cycle = path[places[step] :]
                description = " → ".join([*cycle, step])
                reason = "it depends on itself" if len(cycle) == 1 else f"these depend on each other: {description}"
                found.append(_problem("cycle", f"unit {min(cycle)}", reason, cycle))
            elif step not in done and step in catalogue.units:
                places[step] = len(path)
                path.append(step)
                stack.append((step, iter(sorted(catalogue.units[step].depends_on))))
    return found


def _quotas(catalogue: Catalogue) -> list[ContractProblem]:
    """Check that minimums fit quotas, quotas fit pools and no maximum exceeds a hard limit."""
    found = []
    floors: dict[str, int] = defaultdict(int)
    names: dict[str, list[str]] = defaultdict(list)
    for unit in catalogue.units.values():
        floors[unit.workload] += unit.min_replicas
        names[unit.workload].append(unit.name)
        max_units = unit.quota.max_units
        workload = catalogue.workloads.get(unit.workload)
        subject = f"unit {unit.name}"
        if unit.min_replicas > max_units:
            reason = f"its floor of {unit.min_replicas} is above its quota of {max_units} units"
            found.append(_problem("quota", subject, reason, [unit.name]))
        elif unit.max_replicas > max_units:
            reason = f"its ceiling of {unit.max_replicas} is above its quota's max_units, {max_units}"
            found.append(_problem("quota", subject, reason, [unit.name]))
        if workload is not None and unit.max_replicas > workload.quota.max_units:
            reason = f"its ceiling of {unit.max_replicas} is above max_units of workload {workload.name}, "
            found.append(_problem("quota", subject, f"{reason}{workload.quota.max_units}", [unit.name]))
        pool = catalogue.pool_of(unit)
        if pool is not None and max_units > pool.usable:
            reason = f"its quota of {max_units} units exceeds what pool {pool.name} has available, {pool.usable}"
            found.append(_problem("quota", subject, reason, [unit.name]))
    for workload in catalogue.workloads.values():
        subject, units = f"workload {workload.name}", names[workload.name]
        max_units = workload.quota.max_units
        if floors[workload.name] > max_units:
            reason = f"its units' floors total {floors[workload.name]}, its quota is {max_units} units"
            found.append(_problem("quota", subject, reason, units))
        pool = catalogue.pools.get(workload.pool)
        if pool is not None and max_units > pool.usable:
            reason = f"its quota of {max_units} units exceeds what pool {pool.name} has available, {pool.usable}"
            found.append(_problem("quota", subject, reason, units))
    return found


def _capacity_problems(catalogue: Catalogue) -> list[ContractProblem]:
    found = []
    floors: dict[str, int] = defaultdict(int)
    for unit in catalogue.units.values():
        pool = catalogue.pool_of(unit)
        if pool is None:
            continue
        floors[pool.name] += unit.min_replicas
        if unit.max_replicas + unit.headroom > pool.usable:
            reason = (
                f"its ceiling of {unit.max_replicas} and headroom of {unit.headroom} do not fit into pool {pool.name}:"
                f" {pool.capacity} less {pool.headroom} reserved"
            )
            found.append(_problem("capacity", f"unit {unit.name}", reason, [unit.name]))
    users = _units_of_pools(catalogue)
    for name, floor in floors.items():
        pool = catalogue.pools[name]
        if floor > pool.limit:
            reason = f"its units' floors total {floor}, {pool.limit} units are available"
            found.append(_problem("capacity", f"pool {name}", reason, users[name]))
    return found


def _writer_problems(catalogue: Catalogue) -> list[ContractProblem]:
    found = []
    by_unit: dict[str, list[ControllerRegistration]] = defaultdict(list)
    for registration in catalogue.registrations:
        by_unit[registration.unit].append(registration)
    for unit in catalogue.units.values():
        subject, known = f"unit {unit.name}", by_unit[unit.name]
        writers = [candidate for candidate in known if candidate.writes_replicas]
        if len(writers) != 1:
            writer_names = ", ".join(sorted(writer.controller for writer in writers)) or "nobody"
            reason = f"exactly one controller may write its replicas, found {len(writers)} ({writer_names})"
            found.append(_problem("writers", subject, reason, [unit.name]))
        found += _mismatched_registrations(unit, known)
    return found


def _mismatched_registrations(unit: ScaleUnit, known: Sequence[ControllerRegistration]) -> list[ContractProblem]:
    """Registrations that contradict the unit's own controller mode."""
    delegate = _DELEGATES.get(unit.controller_mode)
    mode = RegistrationMode.NATIVE if delegate is None else RegistrationMode.DELEGATED
    found = []
    for registration in known:
        if (registration.mode, registration.delegate) != (mode, delegate):
            registered_mode = registration.mode.value + (
                f" to {registration.delegate.value}" if registration.delegate else ""
            )
            reason = (
                f"controller {registration.controller} is registered as {registered_mode}, "
                f"the unit is {unit.controller_mode}"
            )
            found.append(_problem("registration", f"unit {unit.name}", reason, [unit.name]))
    return found


def _units_of_pools(catalogue: Catalogue) -> Mapping[str, list[str]]:
    users: dict[str, list[str]] = defaultdict(list)
    for unit in catalogue.units.values():
        workload = catalogue.workloads.get(unit.workload)
        if workload is not None:
            users[workload.pool].append(unit.name)
    return users


def _problem(code: str, about: str, reason: str, units: Sequence[str]) -> ContractProblem:
    return ContractProblem(code=code, about=about, reason=reason, units=tuple(sorted(units)))

"""Observer for local processes: reads the slot files and /proc, and runs health probes.

It changes no process. It stores an edited health check and a linked folder with their revision, and keeps upstream
files current.

A service's `observed_at` is that of its oldest reading, since a probe may outlast an observation.
"""

import contextlib
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from threading import Lock

import msgspec

from fleetwarden.adapters.substrates.health.history import judge
from fleetwarden.adapters.substrates.health.monitor import Probe, ProbeMonitor
from fleetwarden.adapters.substrates.process import revisions
from fleetwarden.adapters.substrates.process.inventory import Inventory, SlotView
from fleetwarden.adapters.substrates.process.port_probes import PortProbes
from fleetwarden.adapters.substrates.process.proc import ProcessId, age_s
from fleetwarden.adapters.substrates.process.readiness import Prober
from fleetwarden.adapters.substrates.process.slots import SlotRecord, SlotState, Unreadable
from fleetwarden.adapters.substrates.process.spawning import port_in_use
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.adapters.substrates.process.upstream import Upstreams
from fleetwarden.adapters.substrates.status import roll_up
from fleetwarden.domain.errors import FleetError, Refused
from fleetwarden.domain.fleet import (
    HealthKind,
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    ProcessSpec,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.releases.revisions import declared
from fleetwarden.domain.specs.rollout import START_FIRST


class ProcessObserver:
    """Observer for the `process` substrate.

    `probes_max` limits concurrent probes. `budget_s` limits the wait for them, and is at most 9 to stay within the
    port's 10 s. `on_leaving` gets the name of a service whose removed processes have yet to end.
    """

    name = "process"
    substrates = frozenset({"process"})

    def __init__(
        self,
        supervisor: Supervisor,
        environment: Mapping[str, str],
        *,
        probes_max: int = 32,
        budget_s: float = 8.0,
        upstreams: Upstreams | None = None,
        ports: PortProbes | None = None,
        on_leaving: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._on_leaving = on_leaving
        self._ports = ports
        self._upstreams = upstreams
        assert 0 < budget_s <= 9
        self._supervisor = supervisor
        self._prober = Prober(environment)
        self._monitor = ProbeMonitor(probes_max, budget_s)
        self._lock = Lock()
        self._steady: dict[str, tuple[Inventory, Service, ObservedService]] = {}
        self._since: dict[str, tuple[ServiceStatus, Micros, Micros | None]] = {}

    def close(self) -> None:
        """Begin no further probes."""
        self._monitor.close()

    def observe(self, services: Sequence[Service], at: Micros) -> Mapping[str, ObservedService]:
        """See FleetObserver.  Services of another host, and those without a process block, are left out."""
        local = [
            (service, service.process)
            for service in services
            if service.process is not None and self._is_here(service.process)
        ]
        inventories = self._supervisor.inventories(service.name for service, _ in local)
        taken = [(service, spec, inventories[service.name]) for service, spec in local]
        self._monitor.probe([self._probes_to_run(*each) for each in taken], at)
        seen = {service.name: self._observed(service, spec, inventory, at) for service, spec, inventory in taken}
        for service, spec, inventory in taken:
            if seen[service.name].stopping:
                self._on_leaving(service.name)
            if spec.port is not None and self._ports is not None:
                seen[service.name] = self._ports.applied(service, inventory, seen[service.name])
        return seen | {
            each.name: self._sync_upstream_or_warn(each, seen[each.name]) for each, spec in local if spec.upstream
        }

    def _sync_upstream_or_warn(self, service: Service, observed: ObservedService) -> ObservedService:
        if self._upstreams is not None and any(each.status is InstanceStatus.STARTING for each in observed.instances):
            self._upstreams.recheck_soon(service.name)
        try:
            self.sync_upstream(service)
        except Refused as error:
            return msgspec.structs.replace(observed, warning=str(error))
        return observed

    def sync_upstream(self, service: Service) -> None:
        """See `Upstreams.sync`."""
        if self._upstreams is not None:
            self._upstreams.sync(service, self._serves)

    def _serves(self, service: Service, inventory: Inventory, slot: SlotView) -> bool | None:
        assert slot.leader is not None
        ready, _ = self.readiness(service, inventory, slot)
        return None if ready is None and self._monitor.history(slot.leader.id).at is None else bool(ready)

    def is_checked(self, service: Service, inventory: Inventory, slot: SlotView) -> bool:
        assert service.process is not None
        return (
            _with_revision_health_check(service, service.process, inventory, slot).health.kind is not HealthKind.ALIVE
        )

    def readiness(
        self, service: Service, inventory: Inventory, slot: SlotView, *, probe: bool = False
    ) -> tuple[bool | None, str]:
        """Whether a live process is up or down, or None. With `probe`, one that was never healthy is probed now."""
        assert service.process is not None
        assert slot.leader is not None
        spec = _with_revision_health_check(service, service.process, inventory, slot)
        if spec.health.kind is HealthKind.ALIVE:
            return True, ""
        if probe and not self._monitor.history(slot.leader.id).was_healthy:
            if not (result := self._prober.probe(service, spec, slot.index, slot.record)).ok:
                return None, result.detail
            self._monitor.note_pass(slot.leader.id)
        status, detail = judge(spec.health, self._monitor.history(slot.leader.id), age_s(slot.leader.ticks))
        return {InstanceStatus.UP: True, InstanceStatus.DOWN: False}.get(status), detail

    def failing(self, process: ProcessId) -> bool:
        """Whether its latest probe failed."""
        return self._monitor.history(process).failures > 0

    def starting(self, process: ProcessId) -> bool:
        """Whether the process has been probed, and has not passed its health check yet."""
        history = self._monitor.history(process)
        return bool(history.detail) and not history.was_healthy

    def _is_here(self, spec: ProcessSpec) -> bool:
        return spec.host in ("", self._supervisor.host)

    def _probes_to_run(self, service: Service, spec: ProcessSpec, inventory: Inventory) -> list[Probe]:
        if self._is_steady(service, inventory):
            return []
        return [
            Probe(slot.leader.id, own.health, partial(self._prober.probe, service, own, slot.index, slot.record))
            for slot in inventory.counted
            if slot.leader
            and (own := _with_revision_health_check(service, spec, inventory, slot)).health.kind is not HealthKind.ALIVE
        ]

    def _store_check(self, service: Service, spec: ProcessSpec, inventory: Inventory) -> None:
        """Keep the declared check of a running revision, once it passes, for when another revision is declared."""
        revision = declared(service, service.version)
        stored = revisions.stored_in(inventory).get(revision)
        if stored is None or stored.health == spec.health:
            return
        own = [
            slot.leader.id
            for slot in inventory.slots
            if slot.leader and slot.record and revisions.revision_of(slot.record) == revision
        ]
        passed = any(self._monitor.history(process).passed == spec.health for process in own)
        if passed or (own and spec.health.kind is HealthKind.ALIVE):
            with contextlib.suppress(FleetError):  # the next observation tries again
                revisions.remember(self._supervisor.slots, inventory, service, first=False, passed=True)

    def _is_steady(self, service: Service, inventory: Inventory) -> bool:
        steady = self._steady.get(service.name)
        return steady is not None and steady[0] is inventory and (steady[1] is service or steady[1] == service)

    def _observed(self, service: Service, spec: ProcessSpec, inventory: Inventory, at: Micros) -> ObservedService:
        """Describe a service, reusing the last description if the inventory just taken and the declaration are equal.

        Only a service without probes and dead slots is described by those two alone.
        """
        if self._is_steady(service, inventory):
            steady = self._steady[service.name]
            since = self._status_since(service.name, steady[2].status, at)
            return msgspec.structs.replace(steady[2], observed_at=at, since=since)
        self._store_check(service, spec, inventory)
        observed = self._build_observation(service, spec, inventory, at)
        ready = {each.id for each in observed.instances if each.status is InstanceStatus.UP}
        with contextlib.suppress(FleetError):  # the next observation tries again
            revisions.remember_folders(self._supervisor.slots, inventory, ready)
        if any(slot.record and slot.record.folder for slot in inventory.slots):  # a folder can go at any time
            return observed
        checks = (_with_revision_health_check(service, spec, inventory, slot).health for slot in inventory.slots)
        if all(slot.leader for slot in inventory.slots) and all(check.kind is HealthKind.ALIVE for check in checks):
            self._steady[service.name] = inventory, service, observed
        return observed

    def _build_observation(
        self, service: Service, spec: ProcessSpec, inventory: Inventory, at: Micros
    ) -> ObservedService:
        first: list[ObservedInstance] = []
        further: list[ObservedInstance] = []
        oldest = at
        for slot in inventory.counted:
            leaving = slot.leader is None or (slot.record is not None and slot.record.draining)
            copy = slot.spare if leaving and slot.spare is not None and slot.spare.leader is not None else slot
            instance, read_at = self._observe_slot(
                service, _with_revision_health_check(service, spec, inventory, copy), copy, at
            )
            if slot.is_half_replaced:
                instance = msgspec.structs.replace(
                    instance, restart_due="an interrupted action has left it half replaced"
                )
            if instance.status is InstanceStatus.DOWN and self._check_in_doubt(service, spec, inventory, slot):
                detail = f"{instance.detail}; the edited health check has never passed, so check it"
                instance = msgspec.structs.replace(instance, incurable=True, check_unproven=True, detail=detail)
            launched = slot.record.launched if slot.record and instance.status is InstanceStatus.DOWN else None
            if outdated := revisions.outdated_variables(service, launched):
                instance = msgspec.structs.replace(instance, detail=f"{instance.detail}; {outdated}")
            first.append(instance)
            further += self._others(slot)
            oldest = min(oldest, read_at)
        total = len(first)
        status, detail = roll_up(first, total=total, wanted=service.wanted, presence=inventory.presence)
        if inventory.doubt:
            status, detail = ServiceStatus.UNKNOWN, inventory.doubt
        if stray := _leftovers_of_no_slot(inventory):
            detail = f"{detail}; {stray}" if detail else stray
        versions = {replica.version for replica in first if replica.pid is not None} if first else {inventory.ran}
        ready = sum(replica.status is InstanceStatus.UP for replica in first)
        return ObservedService(
            name=service.name,
            observed_at=oldest,
            source=self.name,
            status=status,
            presence=inventory.presence,
            ready=ready,
            ready_in_rollout=ready if service.rollout.order == START_FIRST else max(0, ready - 1),
            existing=sum(bool(slot.leader or slot.leftovers or slot.spare) for slot in inventory.slots) + len(further),
            stopping=len(inventory.leaving),
            total=total,
            version=versions.pop() if len(versions) == 1 else "",
            instances=(*first, *further),
            stop_key=inventory.stop_key,
            detail=detail,
            stopped_from=inventory.stopped_from,
            revisions=tuple(revisions.stored_in(inventory)),
            restore_points=revisions.restore_points(service, inventory),
            side_effects=revisions.side_effects(service, inventory),
            withheld=inventory.revisions.withheld,
            since=self._status_since(service.name, status, oldest),
        )

    def _check_in_doubt(self, service: Service, spec: ProcessSpec, inventory: Inventory, slot: SlotView) -> bool:
        """Whether a process that this plane never saw healthy fails only an edited check that has never passed."""
        if slot.leader is None or slot.record is None or self._monitor.history(slot.leader.id).was_healthy:
            return False
        revision = revisions.revision_of(slot.record)
        stored = revisions.stored_in(inventory).get(revision)
        known = None if stored is None else stored.health
        edited = known is not None and known.target != spec.health.target
        return edited and revision == declared(service, service.version)

    def _observe_slot(
        self, service: Service, spec: ProcessSpec, slot: SlotView, at: Micros
    ) -> tuple[ObservedInstance, Micros]:
        """Return the slot's observed instance, and the time of the oldest reading that it is based on."""
        port = None if spec.port is None else spec.port + slot.index
        if slot.leader is None:
            return self._dead(service, slot, port), at
        status, reason, read_at, probed, never_ready = InstanceStatus.UP, "", at, None, False
        if spec.health.kind is not HealthKind.ALIVE:
            memory = self._monitor.history(slot.leader.id)
            status, reason = judge(spec.health, memory, age_s(slot.leader.ticks))
            never_ready = not memory.was_healthy
            read_at = at if memory.at is None else min(at, memory.at)
            if memory.failures:  # passes are left out, so that the observation of a healthy service does not change
                probed = (memory.since, memory.at or 0) if status is InstanceStatus.DOWN else (0, 0)
        notes = [
            reason,
            *(f"a second live process of this slot: pid {duplicate.stat.pid}" for duplicate in slot.others),
        ]
        if isinstance(slot.file, Unreadable):
            notes.append(f"{slot.file.reason}; the process was found by its marker")
        record = slot.own_record
        return ObservedInstance(
            id=str(slot.index),
            status=status,
            pid=slot.leader.pid,
            port=record.port if record is not None and record.port is not None else port,
            version=record.version if record is not None else "",
            started_at=record.started_at if record is not None else None,
            identity=self._identity(slot.leader.id),
            key=slot.leader_key,
            definition=record.definition if record is not None else "",
            detail="; ".join(note for note in notes if note),
            probed=probed,
            starting_since=record.started_at if record is not None and never_ready else None,
        ), read_at

    def _dead(self, service: Service, slot: SlotView, port: int | None) -> ObservedInstance:
        """Describe a slot without a live instance."""
        if isinstance(slot.file, Unreadable):
            return ObservedInstance(
                id=str(slot.index), status=InstanceStatus.UNKNOWN, port=port, detail=slot.file.reason
            )
        if self._supervisor.is_spawning(service.name, slot.index):
            return ObservedInstance(
                id=str(slot.index), status=InstanceStatus.STARTING, port=port, detail="being started"
            )
        record = slot.record
        assert record is not None, "a slot without a file counts only while something lives in it"
        notes = [self._why_not_running(slot, record)]
        if notes == ["exited with code 0"] and (slot.leftovers or (port is not None and port_in_use(port))):
            notes.append("it seems to have daemonized: run it in the foreground")
        if slot.leftovers:
            notes.append(f"left over of it: pid {', '.join(str(stat.pid) for stat in slot.leftovers)}")
        return ObservedInstance(
            id=str(slot.index),
            status=InstanceStatus.DOWN,
            port=record.port if record.port is not None else port,
            version=record.version,
            started_at=record.started_at,
            identity="" if record.process is None else f"{record.boot}:{record.pid}:{record.ticks}",
            key=record.key,
            definition=record.definition,
            detail="; ".join(notes),
        )

    def _why_not_running(self, slot: SlotView, record: SlotRecord) -> str:
        if not slot.this_boot:
            return "not running since the machine booted"
        match record.state:
            case SlotState.SPAWNING:
                return "its start was interrupted"
            case SlotState.FAILED:
                return record.note or "could not be started"
            case _:
                return self._supervisor.how_ended(slot)

    def _others(self, slot: SlotView) -> list[ObservedInstance]:
        """Describe a slot's duplicate processes. None counts as ready, since the right one is unknown."""
        return [
            ObservedInstance(
                id=f"{slot.index}/{duplicate.stat.pid}",
                status=InstanceStatus.UNKNOWN,
                pid=duplicate.stat.pid,
                identity=self._identity(duplicate.stat.id),
                key=duplicate.marker.key,
                detail=f"a second live process of slot {slot.index}",
            )
            for duplicate in slot.others
        ]

    def _identity(self, process: ProcessId) -> str:
        return f"{self._supervisor.boot}:{process.pid}:{process.ticks}"

    def _status_since(self, name: str, status: ServiceStatus, at: Micros) -> Micros | None:
        """Return when this plane saw the service's status change, or None if it has seen no change."""
        with self._lock:
            known, seen_at, since = self._since.get(name, (status, at, None))
            if at < seen_at:  # out-of-order observation
                return since if status is known else None
            if status is not known:
                since = at
            self._since[name] = (status, at, since)
            return since


def _with_revision_health_check(
    service: Service, spec: ProcessSpec, inventory: Inventory, slot: SlotView
) -> ProcessSpec:
    """Return `spec` with the health check of the slot's revision."""
    check = (
        spec.health
        if slot.record is None
        else revisions.health_of(service, inventory, revisions.revision_of(slot.record))
    )
    return spec if check is spec.health else msgspec.structs.replace(spec, health=check)


def _leftovers_of_no_slot(inventory: Inventory) -> str:
    pids = [
        str(stat.pid) for slot in inventory.slots if not (slot.counts or slot.is_leaving) for stat in slot.leftovers
    ]
    return f"left over, though its slot is gone: pid {', '.join(pids)}" if pids else ""

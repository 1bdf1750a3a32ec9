"""Actuator for local processes: start, stop, restart, scale and rolling update.

Nothing starts at or after the call's deadline. An error before any change is a refusal, and a later one is `partial`
and lists what was done. The outcome is unknown only if signals were sent and their effect was not observed in time. It
never decides, retries or touches another service.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from threading import Lock

import msgspec

from fleetwarden.adapters.substrates.process.inventory import Inventory, SlotView
from fleetwarden.adapters.substrates.process.launcher import Launcher
from fleetwarden.adapters.substrates.process.logs import Logs
from fleetwarden.adapters.substrates.process.outcome import OutcomeBuilder
from fleetwarden.adapters.substrates.process.proc import ProcessId, own_line, own_markers
from fleetwarden.adapters.substrates.process.readiness import Prober, ReadinessWaiter, arrival_s
from fleetwarden.adapters.substrates.process.revisions import remember, resolved, revision_of, stored_in
from fleetwarden.adapters.substrates.process.signalling import Signaller
from fleetwarden.adapters.substrates.process.slots import Emptied, EmptiedBy, SlotRecord, SlotState
from fleetwarden.adapters.substrates.process.spawning import Spawner
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.adapters.substrates.process.termination import Termination, Terminator
from fleetwarden.adapters.substrates.process.timing import DEADLINE_MAX_S, LAUNCH_S, SLACK_S, restart_batch, stop_s
from fleetwarden.domain.actions import ActionRequest, Kind, Outcome, Revision
from fleetwarden.domain.errors import FleetError, NotCalled, Refused
from fleetwarden.domain.fleet import (
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    ProcessSpec,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.reconciliation.planner import with_evidence
from fleetwarden.domain.rollouts import revisions, versions
from fleetwarden.ports.actuation import ActuationCall

__all__ = ["REPLICAS_MAX", "ProcessActuator"]

REPLICAS_MAX = 1000  # processes of one service on one host
_ENDING_KINDS = frozenset({Kind.STOP, Kind.RESTART, Kind.SCALE, *versions.ROLLOUTS})


class _Job(msgspec.Struct, frozen=True):
    """The state of one actuator call."""

    call: ActuationCall
    service: Service
    spec: ProcessSpec
    inventory: Inventory
    account: OutcomeBuilder
    revision: Revision | None  # None: each slot keeps its own

    def param(self, name: str, default: int) -> int:
        """Return an integer parameter, already validated by `_refused`."""
        value = self.call.request.params.get(name, default)
        assert isinstance(value, int)
        return value

    def serving(self) -> set[int]:
        """The slots with a live process that was not observed as down."""
        observed = () if self.call.observed is None else self.call.observed.instances
        down = {replica.id for replica in observed if replica.status is InstanceStatus.DOWN}
        return {
            slot.index for slot in self.inventory.counted if slot.leader is not None and str(slot.index) not in down
        }


class ProcessActuator:
    """Actuator for the `process` substrate on one host.

    `lateness_s` is 1 because at most a garbage collection separates the deadline check from the system call.
    """

    substrate = "process"
    kinds: frozenset[str] = frozenset({Kind.START, Kind.STOP, Kind.RESTART, Kind.SCALE, *versions.ROLLOUTS})
    simulates = False
    lateness_s: float | None = 1.0
    acknowledged_is_final = True
    in_process = True

    def __init__(
        self,
        supervisor: Supervisor,
        spawner: Spawner,
        signaller: Signaller,
        logs: Logs,
        environment: Mapping[str, str],
    ) -> None:
        self._supervisor = supervisor
        self._clock = supervisor.clock
        self._launcher = Launcher(supervisor, spawner, logs, environment)
        self._arrivals = ReadinessWaiter(supervisor.clock, Prober(environment))
        self._endings = Terminator(supervisor, signaller)
        self._inside_of = frozenset(service for service, _ in own_markers(supervisor.fleet))
        self._lock = Lock()
        self._busy: set[str] = set()

    def deadline_s(self, request: ActionRequest, service: Service) -> float:
        """Derive the timeout, 10 to 600 s, from the grace period and replica count."""
        spec = service.process
        count = self._count(request, service)
        if spec is None or request.kind == Kind.START:
            ending_s = 0.0
        elif request.kind == Kind.RESTART:
            rounds = math.ceil(count / restart_batch(spec, count))
            waits = rounds - 1 if request.evidence.facts.get("status") != "down" else 0
            ending_s = rounds * stop_s(spec) + waits * arrival_s(spec.health)
        elif request.kind in versions.ROLLOUTS:
            ending_s = count * (stop_s(spec) + arrival_s(spec.health))
        else:
            ending_s = stop_s(spec)
        return min(DEADLINE_MAX_S, SLACK_S + ending_s + count * LAUNCH_S)

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        """See FleetActuator.

        The reason starts with its code: unsupported_kind, not_a_process, wrong_host, bad_params, self_target or
        unknown_version.
        """
        refused = self._refused(request, service)
        return None if refused is None else f"{refused.code}: {refused}"

    def actuate(self, call: ActuationCall) -> Outcome:
        """See FleetActuator.

        Codes of a failed outcome, besides those of `refusal`: spawn_failed, port_in_use, slot_unwritable, not_started,
        no_such_replica, not_permitted (nothing was changed); partial (something was; a rollout stops where a replica
        does not come up); still_ending (unknown).
        """
        refused = self._refused(call.request, call.service)
        if refused is not None:
            return Outcome(ok=False, code=refused.code, detail=str(refused))
        spec = call.service.process
        assert spec is not None
        self._in_time(call)
        with self._alone(call.service.name):
            inventory = self._supervisor.inventory(call.service.name)
            job = _Job(call, call.service, spec, inventory, OutcomeBuilder(call.service.name), _named(call, inventory))
            try:
                done = self._carry_out(job)
            except FleetError as error:
                job.account.fail(error)
                done = ""
            return job.account.outcome(done)

    def _refused(self, request: ActionRequest, service: Service) -> Refused | None:
        if request.kind not in self.kinds:
            served = ", ".join(sorted(self.kinds))
            return Refused(f"local processes serve {served}, not {request.kind!r}", code="unsupported_kind")
        if service.process is None:
            return Refused(f"{service.name} has no process block", code="not_a_process")
        here = self._supervisor.host
        if service.process.host not in ("", here):
            reason = f"{service.name} belongs to host {service.process.host}, this plane runs on {here}"
            return Refused(reason, code="wrong_host")
        for name, needed in (("replicas", request.kind == Kind.SCALE), ("replica", False)):
            value = request.params.get(name)
            if (needed or value is not None) and not (type(value) is int and 0 <= value <= REPLICAS_MAX):
                reason = f"{name} is {value!r}, and has to be a whole number from 0 to {REPLICAS_MAX}"
                return Refused(reason, code="bad_params")
        if request.kind in versions.ROLLOUTS and (refused := _unknown_version(request, service)) is not None:
            return refused
        if request.kind == Kind.START and service.replicas > REPLICAS_MAX:
            return Refused(f"{service.replicas} processes, at most {REPLICAS_MAX} are run", code="bad_params")
        if request.kind in _ENDING_KINDS and self._is_self(service.name):
            return Refused(f"this plane runs inside of {service.name}, and does not end itself", code="self_target")
        return None

    def _is_self(self, service: str) -> bool:
        """Whether this plane is, or descends from, an instance of the service."""
        if service in self._inside_of:
            return True
        line = own_line()
        slots = self._supervisor.slots.read(service).slots.values()
        return any(
            isinstance(slot, SlotRecord) and slot.boot == self._supervisor.boot and slot.pid in line for slot in slots
        )

    def _count(self, request: ActionRequest, service: Service) -> int:
        requested = request.params.get("replicas", 0)
        slots = len(self._supervisor.slots.read(service.name).slots)
        if request.kind == Kind.RESTART and "replica" in request.params:
            return 1
        return max(1, service.replicas, slots, requested if type(requested) is int else 0)

    def _in_time(self, call: ActuationCall) -> None:
        if self._clock.monotonic() >= call.deadline:
            raise NotCalled(f"the deadline of {call.request.kind} {call.service.name} had passed before it was begun")

    @contextlib.contextmanager
    def _alone(self, service: str) -> Iterator[None]:
        """Prevent overlapping calls for a service, even if the caller abandoned the earlier one."""
        with self._lock:
            if service in self._busy:
                raise NotCalled(f"an earlier action on {service} is still being carried out")
            self._busy.add(service)
        try:
            yield
        finally:
            with self._lock:
                self._busy.discard(service)

    def _carry_out(self, job: _Job) -> str:
        match job.call.request.kind:
            case Kind.START:
                return self._start(job)
            case Kind.STOP:
                return self._stop(job)
            case Kind.RESTART:
                return self._restart(job)
            case Kind.SCALE:
                return self._scale(job)
            case _:
                return self._roll_out(job)

    def _start(self, job: _Job) -> str:
        """Start the slots that have no live instance, terminating their leftovers first."""
        wanted = job.param("replicas", job.service.replicas)
        missing = [
            index for index in range(wanted) if (slot := job.inventory.slot(index)) is None or slot.leader is None
        ]
        self._fill(job, missing)
        if job.account.started:
            self._tidy(job, wanted)
        running = wanted - len(missing)
        return f"started {job.service.name}" + (f", {running} of {wanted} were running already" if running else "")

    def _restart(self, job: _Job) -> str:
        """One replica, or a rolling restart: failed replicas first, a serving one only once the previous is ready."""
        name = job.service.name
        slots = list(job.inventory.counted)
        if "replica" in job.call.request.params:
            replica = job.param("replica", 0)
            slots = [slot for slot in slots if slot.index == replica]
            name = f"{name}#{replica}"
            if not slots:
                raise Refused(
                    f"{name} is not an existing replica", code="no_such_replica", hint="scale_service makes slots"
                )
        if not slots:
            raise Refused(
                f"{name} is not started, so there is nothing to restart", code="not_started", hint="start_service"
            )
        done = [slot for slot in slots if slot.leader is not None and slot.leader_key == job.call.key]
        slots = [slot for slot in slots if slot not in done]
        for slot in slots:  # check first, so as not to stop an instance that cannot be replaced
            self._check(self._to_launch(job, slot.index), slot.index)
        serving = job.serving()
        slots = self._in_order(job, slots)
        size = restart_batch(job.spec, len(slots))
        for first in range(0, len(slots), size):
            batch = slots[first : first + size]
            if not self._end(job, batch).complete:
                break
            for slot in batch:
                service = self._to_launch(job, slot.index)
                pid = self._launch(job, service, slot.index, fresh=False)
                following = slots[first + size : first + 2 * size]
                if pid is not None and slot is batch[-1] and any(other.index in serving for other in following):
                    self._came_up(job, service, slot.index, pid)
            if job.account.failed:
                break
        return f"restarted {name}" + (f", {len(done)} by this action before" if done else "")

    def _roll_out(self, job: _Job) -> str:
        """Rolling update: replace each replica in its slot, waiting for readiness before the next."""
        version = str(job.call.request.params.get("version", "unversioned"))
        service, name = self._to_launch(job, 0), job.service.name
        slots = job.inventory.counted
        if not slots:
            reason = f"{name} is not started, so there is nothing to replace"
            raise Refused(reason, code="not_started", hint="start_service")
        old = [
            slot for slot in slots if slot.leader is None or slot.record is None or not _runs(slot.record, job.revision)
        ]
        old = self._in_order(job, old)
        for slot in old:
            self._check(service, slot.index)
        for slot in old:
            if not self._end(job, [slot]).complete:
                break
            pid = self._launch(job, service, slot.index, fresh=False)
            if pid is None or not self._came_up(job, service, slot.index, pid):
                break
        word = "deployed" if job.call.request.kind == Kind.DEPLOY else "rolled back to"
        there = len(slots) - len(old)
        return f"{word} version {version} of {name}" + (f", {there} of {len(slots)} ran it already" if there else "")

    def _in_order(self, job: _Job, slots: Sequence[SlotView]) -> list[SlotView]:
        """Failed replicas first. But if the ports shift onto those of other replicas, the free end of the range is."""
        held = {slot.record.port: slot.index for slot in slots if slot.record is not None and slot.leader is not None}
        for slot in slots:
            spec = self._to_launch(job, slot.index).process
            assert spec is not None
            if spec.port is not None and (holder := held.get(spec.port + slot.index, slot.index)) != slot.index:
                return sorted(slots, key=lambda each: each.index, reverse=holder > slot.index)
        serving = job.serving()
        return sorted(slots, key=lambda slot: slot.index in serving)

    def _came_up(self, job: _Job, service: Service, index: int, pid: int) -> bool:
        """Wait until a new replica is ready; if it never is, the job fails."""
        reason = self._arrivals.await_up(service, index, pid, job.call.deadline)
        if reason is not None:
            job.account.fail(Refused(f"{service.name}#{index} did not come up: {reason}", code=versions.NOT_UP))
        return reason is None

    def _to_launch(self, job: _Job, index: int) -> Service:
        """The service in the revision that the request names, or else in that of the slot."""
        slot, revision = job.inventory.slot(index), job.revision
        if revision is None and slot is not None and slot.record is not None:
            revision = revision_of(slot.record)
        return resolved(job.service, job.inventory, revision or revisions.declared(job.service, job.service.version))

    def _remember(self, job: _Job) -> None:
        """Store the job's revision, with those that the slots had when the job began."""
        request, withheld = job.call.request, None
        if job.revision is None:
            return
        if request.kind == Kind.START:
            edited = versions.definition(job.service, job.revision.version)
            withheld = edited if request.params.get(revisions.AS_BEFORE) else ""
        running = {revision_of(slot.record) for slot in job.inventory.counted if slot.record is not None}
        repairs = request.kind in (Kind.RESTART, Kind.SCALE) and job.revision in running
        first = not repairs or request.params.get("replicas") == 0

        def write() -> None:
            service = self._to_launch(job, 0)
            remember(self._supervisor.slots, job.inventory, service, first=first, withheld=withheld)

        self._noting(job, write)

    def _check(self, service: Service, index: int) -> None:
        assert service.process is not None
        self._launcher.check(service, service.process, index)

    def _scale(self, job: _Job) -> str:
        wanted, counted = job.param("replicas", 0), job.inventory.counted
        name, previous = job.service.name, len(counted)
        if wanted > previous:
            taken = {slot.index for slot in counted}
            free = (index for index in range(wanted + previous) if index not in taken)
            self._fill(job, [next(free) for _ in range(wanted - previous)])
            if job.account.started:
                self._noting(job, partial(self._supervisor.slots.remove_emptied, name))
        elif wanted < previous:
            self._take_away(job, counted[wanted:], SlotState.REMOVING, None if wanted else EmptiedBy.SCALE)
        return f"scaled {name} from {previous} to {wanted} replica{'' if wanted == 1 else 's'}"

    def _stop(self, job: _Job) -> str:
        self._take_away(job, job.inventory.slots, SlotState.STOPPING, EmptiedBy.STOP)
        return f"stopped {job.service.name}"

    def _fill(self, job: _Job, indices: Sequence[int]) -> None:
        """Spawn processes for these slots, continuing after failures."""
        for index in indices:
            service = self._to_launch(job, index)
            try:
                self._check(service, index)
            except FleetError as error:
                job.account.fail(error)
                continue
            slot = job.inventory.slot(index)
            if slot is None or not slot.leftovers or self._end(job, [slot]).complete:
                self._launch(job, service, index, fresh=slot is None or not slot.counts)

    def _launch(self, job: _Job, service: Service, index: int, *, fresh: bool) -> int | None:
        """Spawn a process and return its pid, or record the failure and return None."""
        name = f"{service.name}#{index}"
        if self._clock.monotonic() >= job.call.deadline:
            job.account.late(f"{name} was not started")
            return None
        assert service.process is not None
        try:
            launched = self._launcher.launch(service, service.process, index, job.call.key, fresh=fresh)
        except FleetError as error:
            job.account.fail(error)
            return None
        if not job.account.started:
            self._remember(job)
        job.account.start(index, launched.pid, service.version)
        if launched.note:
            job.account.note(launched.note)
        return launched.pid

    def _end(self, job: _Job, slots: Sequence[SlotView]) -> Termination:
        """Terminate all processes in these slots."""
        recorded = {slot.index: self._recorded(slot) for slot in slots}
        ending = self._endings.end(
            job.service.name,
            recorded,
            grace_s=job.spec.stop_grace_s,
            deadline=job.call.deadline,
            main_first=job.spec.stop_scope == "main",
        )
        job.account.end(ending)
        for slot in slots:
            for other in slot.others:
                job.account.note(f"pid {other.stat.pid} was a second live process of {job.service.name}#{slot.index}")
        return ending

    def _take_away(self, job: _Job, slots: Sequence[SlotView], state: SlotState, emptied: EmptiedBy | None) -> None:
        """Terminate and remove these slots. `emptied` is recorded if none remains.

        Slot files only help the next plane, so a failed write must not prevent termination.
        """
        files, name, key = self._supervisor.slots, job.service.name, job.call.key
        if emptied is not None and slots:
            self._remember(job)
        occupied = [slot for slot in slots if slot.leader is not None or slot.leftovers]
        self._noting(job, partial(files.write, *(self._marked(name, slot, state, key) for slot in occupied)))
        started = False
        try:
            ending = self._end(job, slots)
            started = ending.complete or bool(ending.signalled)
        finally:
            if not started:  # a later exit must not be attributed to this action
                before = [slot.record for slot in occupied if slot.record is not None]
                self._noting(job, partial(files.write, *before))
        if not ending.complete:
            return
        if emptied is not None:
            version = "" if job.revision is None or not (slots or job.inventory.ran) else job.revision.version
            count = len(job.inventory.counted) or job.inventory.stopped_from
            record = Emptied(by=emptied, key=key, at=self._clock.now(), version=version, count=count)
            self._noting(job, partial(files.write_emptied, name, record))
        gone = [slot.index for slot in slots if slot.file is not None or slot.leader is not None]
        self._noting(job, partial(files.remove, name, *gone))
        job.account.remove(gone)

    def _tidy(self, job: _Job, wanted: int) -> None:
        """After a start, remove the stop marker and the slots that it did not restore."""
        files, name = self._supervisor.slots, job.service.name
        self._noting(job, partial(files.remove_emptied, name))
        void = [
            slot.index
            for slot in job.inventory.slots
            if slot.index >= wanted and not (slot.leader or slot.leftovers) and not (slot.counts and slot.this_boot)
        ]
        self._noting(job, partial(files.remove, name, *void))

    def _noting(self, job: _Job, write: Callable[[], None]) -> None:
        """Make a best-effort write that only the next plane needs."""
        try:
            write()
        except FleetError as error:
            job.account.note(error.message)

    def _recorded(self, slot: SlotView) -> ProcessId | None:
        return slot.record.process if slot.record is not None and slot.record.boot == self._supervisor.boot else None

    def _marked(self, service: str, slot: SlotView, state: SlotState, key: str) -> SlotRecord:
        """Return the slot's record, marked as being removed."""
        if slot.record is not None and (slot.is_recorded or slot.leader is None):
            return msgspec.structs.replace(slot.record, state=state, ended_by=key)
        process = slot.leader.id if slot.leader is not None else ProcessId(0, 0)
        return SlotRecord(
            service=service,
            index=slot.index,
            state=state,
            key=slot.leader_key,
            ended_by=key,
            boot=self._supervisor.boot,
            pid=process.pid,
            ticks=process.ticks,
        )


def _unknown_version(request: ActionRequest, service: Service) -> Refused | None:
    """Return the refusal for a missing or unknown rollout version, or None."""
    version = request.params.get("version")
    if request.kind == Kind.ROLLBACK and revisions.DEFINITION in request.params:
        named = Revision(version=str(version or ""), definition=str(request.params[revisions.DEFINITION]))
        if any(each.stored and each.revision == named for each in revisions.known_from(request.evidence.facts)):
            return None
        return Refused(f"{service.name} has no stored revision with that definition", code="unknown_version")
    if not isinstance(version, str) or not version:
        known = ", ".join(versions.listed(service)) or "none"
        reason = f"{request.kind} {service.name} needs the param 'version' (known: {known})"
        return Refused(f"{reason}; local processes have no images", code="bad_params")
    ran = revisions.known_from(request.evidence.facts) if request.kind == Kind.ROLLBACK else ()
    if any(each.stored and each.revision.version == version for each in ran):
        return None
    unknown = versions.unknown_version(service, version)
    return None if unknown is None else Refused(unknown, code="unknown_version")


def _named(call: ActuationCall, inventory: Inventory) -> Revision | None:
    """The request's revision. For a caller that bypasses the executor, it is named here by the same rule."""
    if call.request.revision is not None:
        return call.request.revision
    slots = [(slot, slot.record) for slot in inventory.counted if slot.record is not None]
    observed = ObservedService(
        name=call.service.name,
        observed_at=0,
        source="",
        status=ServiceStatus.UNKNOWN,
        version=inventory.ran,
        revisions=tuple(stored_in(inventory)),
        instances=tuple(
            ObservedInstance(
                id=str(slot.index),
                status=InstanceStatus.UP if slot.leader else InstanceStatus.DOWN,
                version=record.version,
                definition=record.definition,
            )
            for slot, record in slots
        ),
    )
    return revisions.to_run(with_evidence(call.request, observed), call.service)


def _runs(record: SlotRecord, revision: Revision | None) -> bool:
    return revision is not None and revision.matches(revision_of(record))

"""Actuator for local processes: start, stop, scale and the restart of one replica. Rollouts go by steps.

Nothing starts at or after the call's deadline. An error before any change is a refusal, and a later one is `partial`
and lists what was done. The outcome is unknown only if signals were sent and their effect was not observed in time. It
never decides, retries or touches another service.
"""

import contextlib
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from threading import Event, Lock

import msgspec

from fleetwarden.adapters.substrates.process.departures import Departures
from fleetwarden.adapters.substrates.process.inventory import Inventory, SlotView
from fleetwarden.adapters.substrates.process.launcher import Launcher
from fleetwarden.adapters.substrates.process.observer import ProcessObserver
from fleetwarden.adapters.substrates.process.outcome import OutcomeBuilder
from fleetwarden.adapters.substrates.process.ports import port_for
from fleetwarden.adapters.substrates.process.proc import ProcessId, own_line, own_markers
from fleetwarden.adapters.substrates.process.revisions import folders_for, for_slot, named_by, remember, revision_of
from fleetwarden.adapters.substrates.process.slots import Emptied, EmptiedBy, SlotRecord, SlotState
from fleetwarden.adapters.substrates.process.stepper import ProcessStepper
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.adapters.substrates.process.termination import Termination, Terminator
from fleetwarden.adapters.substrates.process.timing import DEADLINE_MAX_S, LAUNCH_S, SLACK_S, arrival_s, stop_s
from fleetwarden.adapters.substrates.process.upstream import drain_s
from fleetwarden.adapters.substrates.stepping import run_to_end
from fleetwarden.domain.actions import ActionRequest, Kind, Outcome, Revision
from fleetwarden.domain.busy.choice import stop_places
from fleetwarden.domain.errors import FleetError, NotCalled, Refused
from fleetwarden.domain.fleet import (
    ProcessSpec,
    Service,
)
from fleetwarden.domain.identifiers import SECOND, rfc3339
from fleetwarden.domain.releases import revisions, versions
from fleetwarden.domain.rollouts.steps import is_rolling
from fleetwarden.ports.actuation import ActuationCall

REPLICAS_MAX = 1000  # processes of one service on one host
LEAVE_AFTER_S = 2.0  # a scale-down waits this long for its processes, which then finish on their own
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
        """Return an integer parameter, already validated by `_find_refusal`."""
        value = self.call.request.params.get(name, default)
        assert isinstance(value, int)
        return value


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
        launcher: Launcher,
        terminator: Terminator,
        observer: ProcessObserver,
        departures: Departures,
    ) -> None:
        self._departures = departures
        self._supervisor = supervisor
        self._clock = supervisor.clock
        self._launcher = launcher
        self._endings = terminator
        self._observer = observer
        self.stepper = ProcessStepper(supervisor, launcher, terminator, observer)
        self._inside_of = frozenset(service for service, _ in own_markers(supervisor.fleet))
        self._lock = Lock()
        self._busy: set[str] = set()

    def deadline_s(self, request: ActionRequest, service: Service) -> float:
        """Derive the timeout, 10 to 600 s, from the grace period and replica count."""
        spec = service.process
        count = self._replicas_affected(request, service)
        if spec is None or request.kind == Kind.START:
            ending_s = 0.0
        else:
            ending_s = stop_s(spec) + (drain_s(service) if spec.upstream or service.rollout.drain_s else 0)
            ending_s = count * (ending_s + arrival_s(spec.health)) if is_rolling(request) else ending_s
        return min(DEADLINE_MAX_S, SLACK_S + ending_s + count * LAUNCH_S)

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        """See FleetActuator.

        The reason starts with its code: unsupported_kind, not_a_process, wrong_host, bad_params, self_target or
        unknown_version.
        """
        refused = self._find_refusal(request, service)
        return None if refused is None else f"{refused.code}: {refused}"

    def actuate(self, call: ActuationCall) -> Outcome:
        """See FleetActuator.

        Codes of a failed outcome, besides those of `refusal`: spawn_failed, port_in_use, slot_unwritable, not_started,
        no_such_replica, not_permitted (nothing was changed); partial (something was; a rollout stops where a replica
        does not come up); still_ending (unknown).
        """
        refused = self._find_refusal(call.request, call.service)
        if refused is not None:
            return Outcome(ok=False, code=refused.code, detail=str(refused))
        spec = call.service.process
        assert spec is not None
        self._in_time(call)
        with self._exclusive_call(call.service.name):
            if is_rolling(call.request):
                return run_to_end(self.stepper, call, self._clock)
            inventory = self._supervisor.inventory(call.service.name)
            job = _Job(
                call, call.service, spec, inventory, OutcomeBuilder(call.service.name), named_by(call, inventory)
            )
            try:
                done = self._dispatch_by_kind(job)
            except FleetError as error:
                job.account.fail(error)
                done = ""
            return job.account.outcome(done)

    def _find_refusal(self, request: ActionRequest, service: Service) -> Refused | None:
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

    def _replicas_affected(self, request: ActionRequest, service: Service) -> int:
        """Return the most replicas that the action can touch, which sets its timeout."""
        if request.kind == Kind.RESTART and "replica" in request.params:
            return 1
        requested = request.params.get("replicas", 0)
        slots = len(self._supervisor.slots.read(service.name).slots)
        return max(1, service.replicas, slots, requested if type(requested) is int else 0)

    def _in_time(self, call: ActuationCall) -> None:
        if self._clock.monotonic() >= call.deadline:
            raise NotCalled(f"the deadline of {call.request.kind} {call.service.name} had passed before it was begun")

    @contextlib.contextmanager
    def _exclusive_call(self, service: str) -> Iterator[None]:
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

    def _dispatch_by_kind(self, job: _Job) -> str:
        match job.call.request.kind:
            case Kind.START:
                return self._start(job)
            case Kind.STOP:
                return self._stop(job)
            case Kind.RESTART:
                return self._restart(job)
            case _:
                return self._scale(job)

    def _start(self, job: _Job) -> str:
        """Start the slots that have no live instance, terminating their leftovers first."""
        wanted = job.param("replicas", job.service.replicas)
        live = {slot.index for slot in job.inventory.counted if slot.leader is not None}
        missing = _free_slots(job, live, wanted)
        self._fill_slots(job, missing)
        if job.account.started:
            self._clean_up_after_start(job, missing)
        running = wanted - len(missing)
        return f"started {job.service.name}" + (f", {running} of {wanted} were running already" if running else "")

    def _restart(self, job: _Job) -> str:
        index = job.param("replica", 0)
        name, slot = f"{job.service.name}#{index}", job.inventory.slot(index)
        if slot is None or not slot.counts:
            raise Refused(
                f"{name} is not an existing replica", code="no_such_replica", hint="scale_service makes slots"
            )
        if slot.leader is not None and slot.leader_key == job.call.key:
            return f"restarted {name} by this action before"
        tidies = slot.is_half_replaced and not job.call.request.is_manual
        if tidies and self.stepper.keep_ready_copy(job.call, job.inventory, slot):
            return f"kept the working process of {name}, which was half replaced"
        service = self._to_launch(job, index)
        self._check(job, service, index)  # first, so as not to stop an instance that cannot be replaced
        others = any(each.leader is not None and each is not slot for each in job.inventory.counted)
        if job.spec.upstream is not None and others and slot.leader is not None and slot.record is not None:
            self._noting(
                job, partial(self._supervisor.slots.write, msgspec.structs.replace(slot.record, draining=True))
            )
            self._drain(job, [slot])
        if self._terminate_slots(job, [slot]).complete:
            self._launch(job, service, index, fresh=False)
        return f"restarted {name}"

    def _drain(self, job: _Job, slots: Sequence[SlotView], *, for_good: bool = False) -> None:
        """Let the proxy stop using these slots, which are marked as leaving.

        Raises Refused if it would go on sending requests to a working replica that leaves `for_good`.
        """
        serving = any(
            slot.leader and self._observer.readiness(job.service, job.inventory, slot)[0] is not False for slot in slots
        )
        if serving and for_good:
            self._observer.sync_upstream(job.service)
        else:
            self._noting(job, partial(self._observer.sync_upstream, job.service))
        if serving:
            self._clock.wait(Event(), drain_s(job.service))

    def _to_launch(self, job: _Job, index: int) -> Service:
        return for_slot(job.service, job.inventory, job.revision, index)

    def _check(self, job: _Job, service: Service, index: int) -> None:
        self._launcher.check(service, index, folders_for(job.call, job.inventory, service))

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

    def _scale(self, job: _Job) -> str:
        wanted, counted = job.param("replicas", 0), job.inventory.counted
        name, previous = job.service.name, len(counted)
        if wanted > previous:
            self._fill_slots(job, _free_slots(job, {slot.index for slot in counted}, wanted))
            if job.account.started:
                self._noting(job, partial(self._supervisor.slots.remove_emptied, name))
        elif wanted < previous:
            places = stop_places(job.call.observed)
            in_order = sorted(counted, key=lambda slot: (places.get(str(slot.index), 0), -slot.index))
            self._remove_slots(
                job, in_order[: previous - wanted], SlotState.REMOVING, None if wanted else EmptiedBy.SCALE
            )
        return f"scaled {name} from {previous} to {wanted} replica{'' if wanted == 1 else 's'}"

    def _stop(self, job: _Job) -> str:
        self._remove_slots(job, job.inventory.slots, SlotState.STOPPING, EmptiedBy.STOP)
        return f"stopped {job.service.name}"

    def _fill_slots(self, job: _Job, indices: Sequence[int]) -> None:
        """Spawn processes for these slots, continuing after failures."""
        for index in indices:
            service = self._to_launch(job, index)
            try:
                self._check(job, service, index)
            except FleetError as error:
                job.account.fail(error)
                continue
            slot = job.inventory.slot(index)
            if slot is None or self._vacate(job, slot):
                self._launch(job, service, index, fresh=slot is None or not slot.counts)

    def _vacate(self, job: _Job, slot: SlotView) -> bool:
        """End whatever still runs in the slot, and return whether it is empty."""
        if not slot.is_leaving:
            return not slot.leftovers or self._terminate_slots(job, [slot]).complete
        if slot.leader is not None:
            job.account.note(f"{job.service.name}#{slot.index} was still finishing its work, but its port is needed")
        is_empty = self._terminate_slots(job, [slot]).complete
        self._departures.sweep(job.service.name)
        return is_empty

    def _launch(self, job: _Job, service: Service, index: int, *, fresh: bool) -> int | None:
        """Spawn a process and return its pid, or record the failure and return None."""
        name = f"{service.name}#{index}"
        if self._clock.monotonic() >= job.call.deadline:
            job.account.late(f"{name} was not started")
            return None
        try:
            moved = any(_has_moved(slot) for slot in job.inventory.counted) or service.rollout.spare
            inventory = self._supervisor.inventory(service.name) if moved else job.inventory
            port = port_for(service, inventory, index)
            folders = folders_for(job.call, job.inventory, service)
            launched = self._launcher.launch(service, index, job.call.key, folders=folders, port=port, fresh=fresh)
        except FleetError as error:
            job.account.fail(error)
            return None
        if not job.account.started:
            self._remember(job)
        job.account.start(index, launched.pid, service.version)
        if launched.note:
            job.account.note(launched.note)
        return launched.pid

    def _terminate_slots(self, job: _Job, slots: Sequence[SlotView], *, may_leave: bool = False) -> Termination:
        """Terminate all processes in these slots. With `may_leave`, slow ones finish their work after this call."""
        grace_s = job.spec.scale_down_grace_s or job.spec.stop_grace_s
        leaves = may_leave and grace_s > LEAVE_AFTER_S and not any(slot.spare for slot in slots)
        kill_at = self._clock.now() + round(grace_s * SECOND)
        ending = self._endings.end(
            job.service.name,
            slots,
            grace_s=job.spec.stop_grace_s,
            deadline=job.call.deadline,
            main_first=job.spec.stop_scope == "main",
            leave_after_s=LEAVE_AFTER_S if leaves else None,
        )
        if leaves and ending.signalled and not (ending.complete or ending.trouble):
            ending = self._leave(job, slots, ending, kill_at)
        job.account.end(ending)
        if ending.complete and (spares := [slot.index for slot in slots if slot.spare is not None]):
            self._noting(job, partial(self._supervisor.slots.remove_spare, job.service.name, *spares))
        for slot in slots:
            for other in slot.others:
                job.account.note(f"pid {other.stat.pid} was a second live process of {job.service.name}#{slot.index}")
        return ending

    def _leave(self, job: _Job, slots: Sequence[SlotView], ending: Termination, kill_at: int) -> Termination:
        """Record the deadline of the slots that have not ended yet. They then no longer count as replicas."""
        name, now = job.service.name, self._supervisor.inventory(job.service.name)
        for slot in filter(None, (now.slot(each.index) for each in slots)):
            if slot.leader is not None or slot.leftovers:
                record = self._marked(name, slot, SlotState.REMOVING, job.call.key)
                later = job.spec.stop_scope == "main" and slot.leader is not None
                try:
                    self._supervisor.slots.write(
                        msgspec.structs.replace(record, kill_at=kill_at, signals_children=later)
                    )
                except FleetError:  # nothing would end it later
                    return self._endings.end(name, slots, grace_s=job.spec.stop_grace_s, deadline=job.call.deadline)
                job.account.note(f"{name}#{slot.index} may finish its work until {rfc3339(kill_at)}")
        self._departures.watch(name)
        ended = tuple(pid for pid in ending.signalled if pid not in ending.remaining)
        return Termination(signalled=ended)

    def _remove_slots(self, job: _Job, slots: Sequence[SlotView], state: SlotState, emptied: EmptiedBy | None) -> None:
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
            if job.spec.upstream is not None and emptied is None:
                self._drain(job, occupied, for_good=True)
            ending = self._terminate_slots(job, slots, may_leave=state is SlotState.REMOVING)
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
        after = self._supervisor.inventory(name).leaving if state is SlotState.REMOVING else ()
        self._noting(job, partial(files.remove, name, *set(gone).difference(slot.index for slot in after)))
        job.account.remove(gone)

    def _clean_up_after_start(self, job: _Job, started: Sequence[int]) -> None:
        """After a start, remove the stop marker and the slots that it did not restore."""
        files, name = self._supervisor.slots, job.service.name
        self._noting(job, partial(files.remove_emptied, name))
        void = [
            slot.index
            for slot in job.inventory.slots
            if slot.index not in started
            and not (slot.leader or slot.leftovers)
            and not (slot.counts and slot.this_boot)
        ]
        self._noting(job, partial(files.remove, name, *void))

    def _noting(self, job: _Job, write: Callable[[], None]) -> None:
        """Make a best-effort write that only the next plane needs."""
        try:
            write()
        except FleetError as error:
            job.account.note(error.message)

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


def _free_slots(job: _Job, taken: Collection[int], wanted: int) -> list[int]:
    """Return the slots to start so that there are `wanted`. A scale-down may have left gaps, which are filled first.

    A slot whose process is still finishing is passed over, unless the service would then leave its range of ports.
    """
    inventory, scaling = job.inventory, job.service.scaling
    known = {slot.index for slot in inventory.counted}
    finishing = {slot.index for slot in inventory.leaving if slot.leader is not None or slot.leftovers}
    slots = max(wanted, 0 if scaling is None else scaling.max) if job.spec.port else wanted + len(finishing)
    free = {*range(slots), *known}.difference(taken)
    in_order = sorted(free, key=lambda index: (index in finishing, index not in known, index))
    return in_order[: max(0, wanted - len(taken))]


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


def _has_moved(slot: SlotView) -> bool:
    record = slot.record
    first = None if record is None or record.launched is None else record.launched.port
    return record is not None and first is not None and record.port != first + slot.index

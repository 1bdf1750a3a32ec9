"""The steps of a rollout of local processes.

With start-first, the new process is its slot's spare until the commit. Otherwise it takes the slot at its start.
"""

import signal
from collections.abc import Collection, Sequence

from msgspec.structs import replace

from fleetwarden.adapters.substrates.process import revisions as stored
from fleetwarden.adapters.substrates.process.inventory import Inventory, SlotView
from fleetwarden.adapters.substrates.process.launcher import Launcher
from fleetwarden.adapters.substrates.process.observer import ProcessObserver
from fleetwarden.adapters.substrates.process.ports import port_for
from fleetwarden.adapters.substrates.process.supervisor import Supervisor
from fleetwarden.adapters.substrates.process.termination import Terminator
from fleetwarden.adapters.substrates.process.timing import SETTLE_S, arrival_s
from fleetwarden.adapters.substrates.process.upstream import DRAIN_S
from fleetwarden.domain.actions import Kind, Outcome, Revision
from fleetwarden.domain.errors import FleetError, Refused
from fleetwarden.domain.fleet import HealthKind, Service
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.rollout_state import Halt, Rollout, Verb
from fleetwarden.domain.rollouts.views import Copy, Life, Replica, View
from fleetwarden.domain.specs.rollout import START_FIRST
from fleetwarden.ports.actuation import ActuationCall

_DONE = Outcome(ok=True)


class ProcessStepper:
    """See `Stepper`."""

    def __init__(
        self, supervisor: Supervisor, launcher: Launcher, terminator: Terminator, observer: ProcessObserver
    ) -> None:
        self._supervisor = supervisor
        self._launcher = launcher
        self._terminator = terminator
        self._observer = observer

    def view(self, call: ActuationCall, rollout: Rollout) -> View:
        service, spec = call.service, call.service.process
        assert spec is not None
        inventory = self._supervisor.inventory(service.name)
        revision, slots = stored.named_by(call, inventory), inventory.counted
        if not slots:
            reason = f"{service.name} is not started, so there is nothing to replace; use start_service"
            return View(failure=Halt(code="not_started", reason=untyped(reason)))
        failure, health, order = None, spec.health, None
        try:
            launched = stored.for_slot(service, inventory, revision, int(rollout.replica or slots[0].index))
            assert launched.process is not None
            health, order = launched.process.health, _order_by_ports(launched, slots)
            for slot in () if rollout.steps else slots:  # so as not to stop a process that cannot be replaced
                self._check(call, inventory, slot)
        except Refused as error:
            failure = Halt(code=error.code, reason=untyped(str(error)))
        return View(
            replicas=tuple(self._view_replica(call, rollout, inventory, slot, revision) for slot in order or slots),
            ordered=order is not None,
            failure=failure,
            start_first=service.rollout.order == START_FIRST,
            stop_grace_s=spec.stop_grace_s,
            drain_s=DRAIN_S,
            ready_within_s=arrival_s(health),
            stable_s=SETTLE_S * (health.kind is HealthKind.ALIVE),
        )

    def _view_replica(
        self, call: ActuationCall, rollout: Rollout, inventory: Inventory, slot: SlotView, revision: Revision | None
    ) -> Replica:
        ours = (each for each in (slot.spare, slot) if each and each.record and each.record.key == call.key)
        new = next(ours, None)
        record = (new or slot).record
        current = revision is None or (record is not None and revision.matches(stored.revision_of(record)))
        awaited = str(slot.index) == rollout.replica
        return Replica(
            id=str(slot.index),
            old=None if new is slot else self._view_process(call.service, inventory, slot, awaited=False),
            new=None if new is None else self._view_process(call.service, inventory, new, awaited=awaited),
            current=current and not (call.request.kind == Kind.RESTART and revision is None and record is None),
            leftover=new is None and not awaited and slot.is_half_replaced,
        )

    def _view_process(self, service: Service, inventory: Inventory, slot: SlotView, *, awaited: bool) -> Copy:
        """Return the state of one of a replica's processes, for the rollout.

        A process that has failed no probe counts as ready, unless the rollout awaits it.
        """
        spec, record = service.process, slot.record
        assert spec is not None
        if slot.leader is None:
            if awaited and record is not None and record.never_spawned and not slot.leftovers:
                return Copy(life=Life.PENDING)
            lingers = Life.ORPHANED if spec.stop_scope == "main" else Life.UNHEALTHY
            how = self._supervisor.how_ended(slot) or (record.note if record else "")
            return Copy(life=lingers if slot.leftovers else Life.EXITED, detail=how or "exited")
        ready, detail = self._observer.readiness(service, inventory, slot, probe=awaited)
        life = Life.READY if ready else Life.UNHEALTHY if ready is False and not awaited else None
        return Copy(
            life=life or (Life.STARTING if awaited else Life.READY),
            identity=f"{slot.leader.pid}:{slot.leader.ticks}",
            detail=detail,
            checked=self._observer.is_checked(service, inventory, slot),
            failing=self._observer.failing(slot.leader.id),
            never_ready=awaited and not ready,
            drains=spec.upstream is not None,
        )

    def keep(self, running: Collection[str]) -> None:
        """Do nothing: this stepper keeps no state between views."""

    def perform(self, call: ActuationCall, rollout: Rollout) -> Outcome:
        step = rollout.step
        assert step is not None
        try:
            inventory = self._supervisor.inventory(call.service.name)
            if (slot := inventory.slot(int(rollout.replica))) is None:
                raise Refused(f"{call.service.name}#{rollout.replica} was removed", code="target_changed")
            if step.verb in (Verb.DRAIN, Verb.STOP) and not (step.new or rollout.start_first or rollout.halt):
                self._check(call, inventory, slot)
            match step.verb:
                case Verb.START:
                    return self._start(call, inventory, slot, spare=rollout.start_first)
                case Verb.COMMIT:
                    return self._promote_spare(call.service, slot)
                case Verb.RESTORE:
                    return self._restore(call, inventory, slot, stopped=rollout.stopped_old)
                case Verb.DRAIN:
                    return self._drain(call.service, slot, spare=step.new)
                case _:
                    return self._signal(call.service, slot, step.verb, spare=step.new)
        except FleetError as error:
            return Outcome(ok=False, code=error.code, detail=str(error))

    def _check(self, call: ActuationCall, inventory: Inventory, slot: SlotView) -> None:
        service = stored.for_slot(call.service, inventory, stored.named_by(call, inventory), slot.index)
        self._launcher.check(service, slot.index, stored.folders_for(call, inventory, service))

    def _start(self, call: ActuationCall, inventory: Inventory, slot: SlotView, *, spare: bool) -> Outcome:
        revision = stored.named_by(call, inventory)
        service = stored.for_slot(call.service, inventory, revision, slot.index)
        port = port_for(service, inventory, slot.index, spare=spare)
        folders = stored.folders_for(call, inventory, service)
        launched = self._launcher.launch(
            service, slot.index, call.key, folders=folders, port=port, fresh=spare, spare=spare
        )
        note = launched.note
        if revision is not None:
            running = {stored.revision_of(each.record) for each in inventory.counted if each.record is not None}
            first = not spare and not (call.request.kind == Kind.RESTART and revision in running)
            try:
                stored.remember(self._supervisor.slots, inventory, service, first=first)
            except FleetError as error:
                note = error.message
        evidence = {
            "started": {str(slot.index): launched.pid},
            **({"version": service.version} if service.version else {}),
        }
        return Outcome(ok=True, detail=note, evidence=evidence)

    def _drain(self, service: Service, slot: SlotView, *, spare: bool) -> Outcome:
        """Take a process out of the proxy's upstream.

        If the proxy cannot be updated, an old process stays in service, but a rejected spare ends regardless.
        """
        if (record := (slot.spare.record if spare and slot.spare else slot.record)) is not None:
            self._supervisor.slots.write(replace(record, draining=True), spare=spare)
        if spare:
            return self._sync_upstream_best_effort(service)
        try:
            self._observer.sync_upstream(service)
        except Refused:
            if record is not None:
                self._supervisor.slots.write(replace(record, draining=False))
            raise
        return _DONE

    def _signal(self, service: Service, slot: SlotView, verb: Verb, *, spare: bool) -> Outcome:
        assert service.process is not None
        number = signal.SIGKILL if verb is Verb.KILL else signal.SIGTERM
        main_only = verb is Verb.STOP and service.process.stop_scope == "main"
        pids = self._terminator.signal(service.name, slot, number, spare=spare, main_only=main_only)
        killed = verb is Verb.KILL and pids
        doubles = (f"pid {other.stat.pid} was a second live process of #{slot.index}" for other in slot.others)
        detail = f"pid {', '.join(map(str, pids))} needed SIGKILL" if killed else "" if spare else "; ".join(doubles)
        return Outcome(ok=True, detail=detail, evidence={"ended": pids, **({"killed": pids} if killed else {})})

    def _promote_spare(self, service: Service, slot: SlotView) -> Outcome:
        if slot.spare is not None and slot.spare.record is not None:
            inventory = self._supervisor.inventory(service.name)
            launched = stored.resolved(service, inventory, stored.revision_of(slot.spare.record))
            stored.remember(self._supervisor.slots, inventory, launched, first=True)
            self._supervisor.slots.promote_spare(service.name, slot.index)
        return self._sync_upstream_best_effort(service)

    def keep_ready_copy(self, call: ActuationCall, inventory: Inventory, slot: SlotView) -> bool:
        """Keep only the working process of a half-replaced slot. Returns False if no process works.

        Raises FleetError.
        """
        kept = slot.spare if slot.leader is None and slot.spare is not None else slot
        if kept.leader is None or self._observer.readiness(call.service, inventory, kept)[0] is False:
            return False
        return self._restore(call, inventory, slot, stopped=False).ok

    def _restore(self, call: ActuationCall, inventory: Inventory, slot: SlotView, *, stopped: bool) -> Outcome:
        """Undo an unfinished replacement, so that the slot has one process in service.

        The controller has already ended this rollout's spare. A spare that another action left is ended here.
        """
        service, files, spare = call.service, self._supervisor.slots, slot.spare
        if spare is not None and spare.leader is not None and slot.leader is None:
            return self._promote_spare(service, slot)
        if spare is not None:
            if not self._terminator.end_spare(service.name, slot, call.deadline).complete:
                raise Refused(f"the second process of {service.name}#{slot.index} has not ended", code="still_ending")
            files.remove_spare(service.name, slot.index)
        if (record := slot.record) is not None and slot.leader is None and stopped:
            former = stored.resolved(service, inventory, stored.revision_of(record))
            key, folders = f"{call.key}.restored", dict([record.folder] if record.folder else [])
            self._launcher.launch(former, slot.index, key, folders=folders, port=record.port, fresh=False)
        elif record is not None and record.draining:
            files.write(replace(record, draining=False))
        return self._sync_upstream_best_effort(service)

    def _sync_upstream_best_effort(self, service: Service) -> Outcome:
        """Sync the upstream without failing the step on a failed reload, which every observation retries."""
        try:
            self._observer.sync_upstream(service)
        except Refused as error:
            return Outcome(ok=True, detail=str(error))
        return _DONE


def _order_by_ports(service: Service, slots: Sequence[SlotView]) -> list[SlotView] | None:
    """Return a replacement order that avoids port conflicts, or None if any order works.

    If the ports shift onto those of other replicas, the order begins at the free end of the range.
    """
    assert service.process is not None
    first = service.process.port
    records = (slot.record for slot in slots if slot.record is not None and slot.leader is not None)
    held = {record.port: record.index for record in records if record.launched is None or record.launched.port != first}
    for slot in () if first is None or service.rollout.order == START_FIRST else slots:
        if (holder := held.get((first or 0) + slot.index, slot.index)) != slot.index:
            return sorted(slots, key=lambda each: each.index, reverse=holder > slot.index)
    return None

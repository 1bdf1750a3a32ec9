"""The `handover` operation.  It changes only the store, never the workload or its autoscaler."""

from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.plugins.substrates import providers
from fleetwarden.app.serializers import Item
from fleetwarden.controllers.admission.drift import REMOVED_BLOCK
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state.desired import effective_configuration, end_drift
from fleetwarden.controllers.state.handovers import record_handover
from fleetwarden.controllers.state.intents import supersede
from fleetwarden.domain.autoscaling.parser import NATIVE, controller_mode
from fleetwarden.domain.errors import Misconfigured, NotFound, Refused, Retryable, TargetBusy
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.lifecycles import IntentState
from fleetwarden.domain.policy.commands import Command, Pin, handover_commands, override_commands
from fleetwarden.domain.reconciliation.handover import check_handover
from fleetwarden.domain.reconciliation.overrides import Baseline, ForeignField, ForeignState
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.desired import OverrideDraft
from fleetwarden.ports.stores import Store, Tx


class HandoverOperations:
    """Hands a service's replica count over between fleetwarden and an external autoscaler.

    `acting` lists the substrates that this plane may change. `autoscaling` says whether its autoscaler and reconciler
    are on.
    """

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        wakeups: Wakeups,
        *,
        acting: frozenset[str],
        autoscaling: bool,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._wakeups = wakeups
        self._acting = acting
        self._autoscaling = autoscaling

    def hand_over(self, caller: Caller, name: str, *, to: str, reason: str) -> Item:
        """Hand a service's replica count over to the controller mode `to`.

        Raises Forbidden, NotFound, Misconfigured, Refused, TargetBusy or Retryable.
        """
        files = self._configuration.current()
        declared = files.last_good_fleet.services.get(name)
        require(caller, Role.OPERATOR, None if declared is None else declared.group)
        if declared is None:
            raise NotFound(f"no service {name!r} in the registry", hint="fleetwarden status lists them")
        commands = CommandGate(self._store, self._configuration)
        for command in self._store.read(lambda tx: _commands_to_authorise(tx, declared)):
            commands.require(caller, command)
        if (mode := controller_mode(to)) is None:
            raise Misconfigured(f"invalid mode: {to!r}; expected native, external_hpa or external_keda")
        self._check_support(declared, mode)
        if (observed := self._observations.seen(declared.with_controller_mode(mode))) is None:
            raise Retryable(f"{name} cannot be observed now", hint="run fleetwarden doctor, then try again")

        def run(tx: Tx) -> Item:
            tx.lock_admission(exclusive=True)
            service = effective_configuration(tx, files, [name]).last_good_fleet.services[name]
            check_handover(service, observed, mode)
            result = {"service": name, "previous": service.controller_mode, "mode": mode, "replicas": observed.total}
            held = any(drift.writer == REMOVED_BLOCK for drift in tx.foreign.active([name]))
            if service.controller_mode == mode and not held:
                return {**result, "message": f"{name} is already {mode}"}
            message = f"{name} handed over from {service.controller_mode} to {mode} with replicas: {observed.total}"
            with commands.authoring(tx, caller, name):
                _release(tx, name, caller.person)
                record_handover(tx, declared, mode)
                message += _start_at(tx, declared, observed, mode, caller.person)
            detail = {**result, "reason": reason, "uid": observed.uid}
            summary = f"{message} ({reason})" if reason else message
            tx.journal.write(
                topic="override", actor=caller.person, subject=name, severity="warning", summary=summary, detail=detail
            )
            tx.after_commit(self._wakeups.reconciler(name))
            if mode != declared.controller_mode:
                message += f"; this overrides controller_mode in {declared.source} until you change it there"
            return {**result, "message": message}

        return self._store.transact("handover", run)

    def _check_support(self, service: Service, mode: str) -> None:
        prefix = f"cannot hand {service.name} over to {mode}"
        if service.spec is None or not service.capabilities.external_scaling:
            raise Refused(f"{prefix}: its substrate has no external autoscalers", code="not_served")
        for invalid in providers()[service.substrate].validate([service.with_controller_mode(mode)]):
            raise Refused(f"{prefix}: {invalid.reason}", code="not_served")
        if mode == NATIVE and service.substrate not in self._acting:
            hint = f"add {service.substrate} to FLEET_ACTUATOR"
            raise Refused(f"{prefix}: this plane only simulates its actions", code="no_writer", hint=hint)
        if mode == NATIVE and service.scaling is not None and not self._autoscaling:
            hint = "set FLEET_AUTOSCALER=1 and FLEET_RECONCILER=1"
            raise Refused(f"{prefix}: nothing would scale it", code="no_writer", hint=hint)


def _commands_to_authorise(tx: Tx, declared: Service) -> list[Command]:
    """Return the commands that policy must allow for a handover.

    The new writer may move the count either way, and an overridden state returns to the declared state.
    """
    name = declared.name
    effects = handover_commands(name)
    if any(each.state not in (None, declared.desired) for each in tx.service_overrides.active([name])):
        effects += override_commands(name, Pin.CLEAR, declared.replicas, None, declared.desired)
    return effects


def _release(tx: Tx, name: str, person: str) -> None:
    """End everything that still sets the count: a waiting intent, an override and held drift."""
    if (record := tx.outbox.open_of(name) or tx.outbox.rollout_of(name)) is not None:
        raise TargetBusy(f"action {record.id} of {name} is still open", hint="try again when it has settled")
    intent = tx.intents.latest(name)
    if intent is not None and intent.state in (IntentState.PROPOSED, IntentState.INTENT_ACCEPTED):
        supersede(tx, intent, f"handover by {person}")
    for override in tx.service_overrides.active([name]):
        tx.service_overrides.end(override.seq, how="cleared", by=person)
    for drift in tx.foreign.active([name]):
        if drift.field is ForeignField.REPLICAS:
            end_drift(tx, drift, ForeignState.REPLACED, by=person, note="handover")


def _start_at(tx: Tx, declared: Service, observed: ObservedService, mode: str, person: str) -> str:
    """Make the observed count the starting point, and describe what will happen to it."""
    tx.baselines.put(Baseline(service=declared.name, at=tx.now()))
    if declared.scaling is not None:
        tx.allocations.put(declared.name, observed.total)
    if mode != NATIVE or declared.scaling is not None:
        return ""
    if declared.replicas_unmanaged or declared.replicas == observed.total:
        return "; it has no scaling block, so the count is fixed"
    draft = OverrideDraft(
        service=declared.name, replicas=observed.total, state=None, reason="handover", by=person, until=None
    )
    return (
        f"; override {tx.service_overrides.put(draft).id} keeps that count instead of the declared {declared.replicas}"
    )

"""Operations for service overrides, and for adopting or reverting drift.

They only store desired state; policy decides the resulting actions as their caller's. Each is one transaction
under the admission lock, with a journal entry that records who and why. A request that could have no effect is
refused.
"""

from collections.abc import Callable, Iterator, Mapping
from typing import cast

from fleetwarden.app.auth.commands import CommandGate
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.auth.refusals import journaling_refusals
from fleetwarden.app.plugins.substrates import check_count
from fleetwarden.app.responses import overrides as responses
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.controllers.state.desired import effective_configuration, end_drift, resolve_drift
from fleetwarden.controllers.state.earlier_counts import earlier_count, remember_count, return_to_count
from fleetwarden.controllers.state.handovers import with_handovers
from fleetwarden.controllers.state.overrides import note_override
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.availability.judgement import is_stopped_by_hand
from fleetwarden.domain.errors import Conflict, FleetError, Misconfigured, NotFound, Refused
from fleetwarden.domain.fleet import DesiredState, Mode, ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, JsonValue, rfc3339
from fleetwarden.domain.policy.authors import goals_of, override_goals
from fleetwarden.domain.policy.commands import (
    RESOLVE_DRIFT,
    Command,
    Pin,
    clear_commands,
    override_commands,
)
from fleetwarden.domain.policy.validation import OVERRIDE_MAX_S
from fleetwarden.domain.reconciliation.overrides import ForeignChange, ForeignState, Override
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.desired import OverrideDraft
from fleetwarden.ports.stores import Store, Tx

REASON_MAX = 500  # shown wherever the override is


def override_view(override: Override) -> responses.ServiceOverride:
    return {
        "id": override.id,
        "at": rfc3339(override.at),
        "target": override.service,
        "replicas": override.replicas,
        "state": None if override.state is None else override.state,
        "reason": override.reason,
        "by": override.by,
        "until": rfc3339(override.until),
        "ended_at": rfc3339(override.ended_at),
        "ended_by": override.ended_by or None,
        "ended_how": cast("responses.EndedHow | None", override.ended_how or None),
    }


def change_view(change: ForeignChange) -> responses.ForeignChange:
    return {
        "id": change.id,
        "at": rfc3339(change.at),
        "target": change.service,
        "kind": change.field,
        "field": change.field,
        "before": change.before,
        "after": change.after,
        "writer": change.writer or None,
        "hold_until": rfc3339(change.hold_until),
        "pauses": change.pauses,
        "state": change.status,
        "ended_at": rfc3339(change.ended_at),
        "ended_by": change.ended_by or None,
        "note": change.note,
    }


class OverrideOperations:
    """Sets and clears overrides, and resolves drift. `observed` returns a service's last observation."""

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        wakes: Wakeups,
        observed: Callable[[str], ObservedService | None] = lambda _: None,
        propose: Callable[..., Mapping[str, JsonValue]] | None = None,
    ) -> None:
        self._propose = propose
        self._commands = CommandGate(store, configuration)
        self._observed = observed
        self._store = store
        self._configuration = configuration
        self._wakes = wakes

    def put_override(
        self,
        caller: Caller,
        name: str,
        *,
        replicas: int | None,
        state: str | None,
        for_s: float | None,
        reason: str,
    ) -> responses.ServiceOverride:
        """Override a service's count or state, replacing any earlier override.

        The override lasts for `for_s` seconds (1 s to 366 d) or until cleared. Raises Forbidden, NotFound,
        Misconfigured (empty, out of range, no reason) or Refused (no possible effect, or another controller owns the
        count).
        """
        self._require(caller, name)
        service = self._service(name)
        wanted = _checked(service, replicas, state, for_s, reason)
        check_count(service, replicas, self._configuration.current().fleet)

        def run(tx: Tx) -> responses.ServiceOverride:
            self._refuse_over_quota(tx, service, replicas)
            until = None if for_s is None else tx.now() + int(for_s * SECOND)
            draft = OverrideDraft(
                service=name, replicas=replicas, state=wanted, reason=reason, by=caller.person, until=until
            )
            goals = override_goals(replicas, wanted)
            if until is not None:  # its expiry does not bring back the override that it replaces
                goals |= goals_of(service) - self._commands.goals(tx, name)
            seen = self._observed(name)
            earlier = earlier_count(tx, service, None if seen is None else seen.total)
            with self._commands.authoring(tx, caller, name, also=goals):
                created = tx.service_overrides.put(draft)
                ended = resolve_drift(tx, created)
            if until is not None and replicas is not None and earlier is not None:
                remember_count(tx, created, earlier)
            note_override(tx, service, created)
            expiry = "" if until is None else f" until {rfc3339(until)}"
            self._note(
                tx,
                "override",
                caller,
                name,
                f"{caller.person} overrides {name}{expiry}: {created.words} ({created.id}): {reason}",
                {"override": created.id, "reason": reason, "until": rfc3339(until), "replaces": ended},
            )
            return override_view(created)

        def effects(tx: Tx) -> Iterator[Command]:
            yield from override_commands(name, Pin.SET, self._count(tx, service), replicas, wanted)
            expires = for_s is not None  # the override that it replaces does not come back then
            yield from self._commands_for_clearing(
                tx, name, count=expires or replicas is None, state=expires or wanted is None
            )

        return self._commands.run("put_service_override", caller, effects, run)

    def _commands_for_clearing(self, tx: Tx, name: str, *, count: bool = True, state: bool = True) -> Iterator[Command]:
        """Yield the commands that return these fields of the active override to their declared values."""
        declared = self._commands.services().get(name)
        override = next(iter(tx.service_overrides.active([name])), None)
        if declared is None or override is None:
            return
        cleared = (override.replicas if count else None, override.state if state else None)
        yield from clear_commands(declared, self._count(tx, declared), *cleared)

    def _count(self, tx: Tx, service: Service) -> int:
        """The count that a scale would start from. A stopped or unobserved service has its desired count."""
        services = effective_configuration(tx, self._configuration.current(), [service.name]).last_good_fleet.services
        effective, seen = services.get(service.name, service), self._observed(service.name)
        if seen is not None and (seen.total or effective.desired is DesiredState.RUNNING):
            return seen.total
        return effective.replicas

    def _refuse_over_quota(self, tx: Tx, service: Service, replicas: int | None) -> None:
        """Raise Refused if the override would raise the count above the service's quota.

        The contract always denies such a count, so the override would only stop the autoscaler and leave the count
        where it is.
        """
        unit = self._configuration.current().last_good_fleet.catalogue.units.get(service.name)
        if replicas is None or unit is None or service.scaling is None or replicas <= unit.quota.max_units:
            return
        if replicas > tx.allocations.all().get(service.name, service.replicas):  # shrinking always fits
            raise Refused(
                f"{replicas} replicas of {service.name} are more than its quota of {unit.quota.max_units} units",
                code="quota",
                hint="request fewer, or raise its unit.max_units (by default scaling.max) in the registry",
            )

    def clear_override(self, caller: Caller, name: str, *, reason: str, only: str = "") -> responses.ServiceOverride:
        """Clear a service's override, restoring its declared state.

        Raises Forbidden, NotFound, or Conflict if `only` is the id of another override than the active one.
        """
        self._require(caller, name)
        _refuse_long(reason)

        def run(tx: Tx) -> responses.ServiceOverride:
            known = [override for override in tx.service_overrides.active() if override.service == name]
            if not known:
                raise NotFound(f"{name} has no override", hint="fleetwarden override list shows the active ones")
            if only not in ("", known[0].id):
                raise Conflict(f"Nothing was done: {known[0].by} has set another override of {name} since")
            with self._commands.authoring(tx, caller, name):
                ended = tx.service_overrides.end(known[0].seq, how="cleared", by=caller.person)
                return_to_count(tx, ended)
            suffix = f": {reason}" if reason else ""
            summary = f"{caller.person} cleared override {ended.id} of {name} ({ended.words}){suffix}"
            self._note(
                tx, "override", caller, name, summary, {"override": ended.id, "how": "cleared", "reason": reason}
            )
            return override_view(ended)

        return self._commands.run(
            "clear_service_override", caller, lambda tx: self._commands_for_clearing(tx, name), run
        )

    def adopt(self, caller: Caller, name: str, *, reason: str) -> responses.ForeignAnswer:
        """Adopt drift as desired state, until `reassert` or an override of the same field.

        Raises Forbidden, or NotFound if the service has no held drift.
        """
        return self._resolve_drift(caller, name, ForeignState.ADOPTED, reason)

    def reassert(self, caller: Caller, name: str, *, reason: str) -> responses.ForeignAnswer:
        """Discard held and adopted drift, so that it is reverted. Raises like `adopt`.

        The reconciler starts no service without a declared count, so that start is proposed as the caller's.
        """
        answer = self._resolve_drift(caller, name, ForeignState.REASSERTED, reason)
        files, seen = self._configuration.current(), self._observed(name)
        service = self._store.read(lambda tx: effective_configuration(tx, files, [name])).fleet.services.get(name)
        stopped = service and seen and is_stopped_by_hand(service, seen) and service.state_origin is None
        if self._propose is None or not (stopped and service and service.desired is DesiredState.RUNNING):
            return answer
        try:
            start = self._propose(caller, kind=Kind.START, target=name, params={}, reason=reason or "revert its stop")
        except FleetError as error:
            start = {"reason": error.message}
        result = f"It stays stopped: {start['reason']}. To try again: fleetwarden start {name}"
        if start.get("action_id"):
            result = f"It is being started ({start['action_id']})"
        elif start.get("approval_id"):
            result = f"Its start waits for approval {start['approval_id']}"
        return {**answer, "message": f"{answer['message']}. {result}"}

    def _resolve_drift(self, caller: Caller, name: str, to: ForeignState, reason: str) -> responses.ForeignAnswer:
        self._require(caller, name)
        _refuse_long(reason)
        ends = (ForeignState.HELD,) if to is ForeignState.ADOPTED else (ForeignState.HELD, ForeignState.ADOPTED)

        def run(tx: Tx) -> responses.ForeignAnswer:
            active = [change for change in tx.foreign.active() if change.service == name]
            chosen = [change for change in active if change.status in ends]
            if not chosen:
                raise NotFound(
                    f"no drift of {name} is awaiting review",
                    hint=f"fleetwarden history {name} shows past drift",
                )
            fields = {change.field for change in chosen}
            with self._commands.authoring(tx, caller, name):
                for old in active:
                    if old not in chosen and old.field in fields:
                        end_drift(tx, old, ForeignState.REPLACED, by=caller.person, note="adopted again")
                moved = [end_drift(tx, change, to, by=caller.person, note=reason) for change in chosen]
            verb = "keeps" if to is ForeignState.ADOPTED else "reverts"
            description = "; ".join(f"{change.words} ({change.id})" for change in moved)
            suffix = f": {reason}" if reason else ""
            summary = f"{caller.person} {verb} what was changed in {name}, {description}{suffix}"
            detail: dict[str, JsonValue] = {
                "changes": [change.id for change in moved],
                "status": to,
                "reason": reason,
            }
            self._note(tx, "foreign_change", caller, name, summary, detail)
            return {"service": name, "changes": [change_view(change) for change in moved], "message": summary}

        return self._commands.run(to.value, caller, lambda _: [Command(kind=RESOLVE_DRIFT, target=name)], run)

    def _note(self, tx: Tx, topic: str, caller: Caller, name: str, summary: str, detail: dict[str, JsonValue]) -> None:
        tx.journal.write(
            topic=topic, actor=caller.person, subject=name, severity="warning", summary=summary, detail=detail
        )
        tx.after_commit(self._wakes.reconciler(name))

    def _require(self, caller: Caller, name: str) -> None:
        """Require the operator role for the service's group. Raises Forbidden."""
        service = self._configuration.current().last_good_fleet.services.get(name)
        subject = "" if service is None else name
        with journaling_refusals(self._store, caller, subject, f"override {subject or 'an unknown service'}"):
            require(caller, Role.OPERATOR, None if service is None else service.group)

    def _service(self, name: str) -> Service:
        files = self._configuration.current()
        services = self._store.read(lambda tx: with_handovers(tx, files, [name])).last_good_fleet.services
        if name not in services:
            known = ", ".join(sorted(services)[:20]) or "none"
            raise NotFound(f"no service {name!r} in the registry", hint=f"known: {known}")
        return services[name]


def _checked(
    service: Service, replicas: int | None, state: str | None, for_s: float | None, reason: str
) -> DesiredState | None:
    """Validate an override and return its state. Raises like `put_override`."""
    name, replicas_max = service.name, service.capabilities.replicas_max
    if replicas is None and state is None:
        raise Misconfigured(f"an override of {name} must set at least one value", hint="give replicas, state, or both")
    if replicas is not None and not 0 <= replicas <= replicas_max:
        raise Misconfigured(f"{replicas} replicas of {name} are out of range", hint=f"0 to {replicas_max}")
    if state is not None and state not in tuple(DesiredState):
        raise Misconfigured(f"{state!r} is not a valid desired state", hint="running or stopped")
    if for_s is not None and not 1 <= for_s <= OVERRIDE_MAX_S:
        raise Misconfigured(f"an override for {for_s} s is out of range", hint="1 second to 366 days")
    if not reason.strip():
        raise Misconfigured("an override needs a reason", hint="it is shown with the override")
    _refuse_long(reason)
    owner = service.controller_mode
    if owner != "native":
        raise Refused(
            f"the replicas of {name} belong to {owner}: they cannot be overridden here",
            code="external_owner",
            hint=f"change them there, or hand {name} over to native",
        )
    if service.mode is Mode.OBSERVE:
        raise Refused(
            f"the mode of {name} is observe, so an override would have no effect",
            code="observe_only",
            hint="set another mode in the registry first",
        )
    return None if state is None else DesiredState(state)


def _refuse_long(reason: str) -> None:
    if len(reason) > REASON_MAX:
        raise Misconfigured(f"a reason of {len(reason)} characters is too long", hint=f"at most {REASON_MAX}")


def notes(service: Service, override: responses.ServiceOverride | None) -> list[str]:
    """Describe how a service's desired state differs from the files, one sentence each, with times in UTC."""
    messages = []
    if override is not None:
        parts = [] if override["state"] is None else [str(override["state"])]
        parts += [] if override["replicas"] is None else [f"replicas {override['replicas']}"]
        until = "until it is cleared" if override["until"] is None else f"until {override['until']}"
        messages.append(
            f"{service.name}: override {override['id']} of {override['by']}, {', '.join(parts)}, {until}:"
            f" {override['reason']} (fleetwarden override clear {service.name})"
        )
    if service.paused or service.held:
        messages.append(f"{service.name}: {service.paused or service.held}")
    return messages

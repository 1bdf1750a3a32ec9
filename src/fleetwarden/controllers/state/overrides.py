"""Pin a manual stop, start or scale as an override, and as an intent revision if the service is autoscaled.

Without the override, the next pass would revert the change.  It is written in commit 1, never for a dry run, and lasts
for the duration of a scale, until it is cleared, or until a start or stop returns the service to its declared state.
Its revision supersedes waiting intents; an action that is already running finishes first.
"""

from fleetwarden.controllers.state.desired import end_drift, resolve_drift
from fleetwarden.controllers.state.earlier_counts import earlier_count, lacks_count, remember_count
from fleetwarden.controllers.state.intents import supersede, under_way
from fleetwarden.domain.actions import FOR_S, ActionRequest, Kind, LeaseFence
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.contract.lifecycle import IntentOperation, ScaleIntent, SignalSummaryRef, intent_id
from fleetwarden.domain.fleet import DesiredState, Service
from fleetwarden.domain.identifiers import SECOND, digest, rfc3339
from fleetwarden.domain.lifecycles import IntentState
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.reconciliation.overrides import ForeignField, ForeignState, Override
from fleetwarden.ports.desired import OverrideDraft
from fleetwarden.ports.intents import IntentRow
from fleetwarden.ports.stores import Tx
from fleetwarden.wording.times import spelled

_WAITING = (IntentState.PROPOSED, IntentState.INTENT_ACCEPTED)


def note_override(tx: Tx, service: Service, override: Override) -> IntentRow | None:
    """Write the override's intent revision, or return None if the service is not natively autoscaled."""
    if service.scaling is None or service.scaling.controller_mode != NATIVE:
        return None
    latest = tx.intents.latest(service.name)
    if latest is not None and latest.state in _WAITING and not under_way(tx, latest):
        supersede(tx, latest, f"override {override.id} of {override.by}")
    expected = 0 if latest is None else latest.intent.revision
    count = (
        override.replicas if override.replicas is not None else 0 if latest is None else latest.intent.desired_replicas
    )
    # Include the override's id, so that two overrides with the same count are distinct intents.
    name = digest([intent_id(service.name, NATIVE, expected, IntentOperation.OVERRIDE.value, count), override.id])
    return tx.intents.put(
        ScaleIntent(
            service=service.name,
            unit=service.name,
            controller_mode=NATIVE,
            intent_id=name,
            idempotency_key=name,
            expected_revision=expected,
            revision=expected + 1,
            operation=IntentOperation.OVERRIDE,
            desired_replicas=count,
            observed_replicas=0 if latest is None else latest.intent.desired_replicas,
            signal=SignalSummaryRef(digest=digest([]), window_start=tx.now(), window_end=tx.now(), signals=0),
            fence=LeaseFence(cadence="override", shard=service.name, holder=override.by, token=0),
            decision_id="",
            created_at=tx.now(),
        ),
        state=IntentState.SUPERSEDED,
        decision_seq=None,
    )


def may_pin(request: ActionRequest) -> bool:
    """Whether starting this request can write an override."""
    return request.holds and not request.dry_run and request.kind in (Kind.SCALE, Kind.STOP, Kind.START)


def may_expire_over(override: Override, service: Service) -> bool:
    """Whether a timed scale may replace this override. One without an expiry may go only if its count comes back."""
    return override.until is not None or (lacks_count(service) and override.state is None)


def _pins(request: ActionRequest, service: Service) -> bool:
    if not may_pin(request):
        return False
    count, state = _values_to_pin(request, service)
    return count is not None or state is not None or _ends_stop(request, service, state)


def _ends_stop(request: ActionRequest, service: Service, pinned: DesiredState | None) -> bool:
    """Whether the request returns the service to its declared state, which an override or drift has replaced."""
    return request.kind != Kind.SCALE and pinned is None and service.state_origin is not None


def replaced_by_pin(tx: Tx, request: ActionRequest, service: Service) -> Override | None:
    """Return the active override that the start of this request would replace."""
    return next(iter(tx.service_overrides.active([request.target])), None) if _pins(request, service) else None


def pin_override(tx: Tx, request: ActionRequest, service: Service) -> Override | None:
    """Write the override that pins an operator's request, or return None if none is needed.

    Runs in the caller's transaction. Other fields of an active override are kept, unless that override has an expiry.
    """
    if not _pins(request, service):
        return None
    count, state = _values_to_pin(request, service)
    before = replaced_by_pin(tx, request, service)
    if before is not None and before.until is None:
        count = before.replicas if count is None else count
        state = before.state if request.kind == Kind.SCALE else state
    if _ends_stop(request, service, state):
        _end_stop_by_others(tx, request)
    if count is None and state is None:
        if before is not None and before.state is not None:
            _clear_override(tx, before, request)
        return None
    # An expiry must not end an override without one, which may have been set since the request.
    expires = FOR_S in request.params and (before is None or may_expire_over(before, service))
    earlier = earlier_count(tx, service, request.evidence.facts.get("total")) if expires else None
    override = tx.service_overrides.put(
        OverrideDraft(
            service=request.target,
            replicas=count,
            state=state,
            reason=request.reason,
            by=request.requested_by,
            until=tx.now() + int(request.params[FOR_S]) * SECOND if expires else None,
        )
    )
    if earlier is not None:
        remember_count(tx, override, earlier)
    resolve_drift(tx, override)
    note_override(tx, service, override)
    tx.journal.write(
        topic="override",
        actor=request.requested_by,
        subject=request.target,
        severity="warning",
        summary=f"{request.requested_by} keeps {request.target} {'' if state else 'at '}{override.words} "
        + (f"until {rfc3339(override.until)}" if override.until else "until the override is cleared"),
        detail={"override": override.id, "reason": request.reason},
    )
    return override


def _end_stop_by_others(tx: Tx, request: ActionRequest) -> None:
    for change in tx.foreign.active([request.target]):
        if change.field is ForeignField.STATE:
            end_drift(tx, change, ForeignState.REPLACED, by=request.requested_by, note=request.kind)


def _clear_override(tx: Tx, override: Override, request: ActionRequest) -> None:
    tx.service_overrides.end(override.seq, how="cleared", by=request.requested_by)
    tx.journal.write(
        topic="override",
        actor=request.requested_by,
        subject=request.target,
        summary=f"{request.requested_by} returned {request.target} to its declared state, which ends its override",
        detail={"override": override.id, "how": "cleared", "reason": request.reason},
    )


def _values_to_pin(request: ActionRequest, service: Service) -> tuple[int | None, DesiredState | None]:
    """Return the count and state to pin, each None if not needed."""
    replicas = request.params.get("replicas")
    count = replicas if type(replicas) is int else None
    if request.kind == Kind.SCALE:
        return count, None
    wanted = DesiredState.STOPPED if request.kind == Kind.STOP else DesiredState.RUNNING
    state = None if wanted is (service.declared_state or service.desired) else wanted
    if request.kind == Kind.STOP:
        return None, state
    restored = service.count_as_found and count == request.evidence.facts.get("stopped_from")
    return None if count == service.replicas or restored else count, state


def effect_of_pin(request: ActionRequest, service: Service) -> str:
    """Tell an approver what the override of this request will keep, and for how long. "" without an override."""
    if not may_pin(request):
        return ""
    if request.kind == Kind.STOP:
        return f"{service.name} stays stopped until somebody starts it"
    count, _ = _values_to_pin(request, service)
    if count is None:
        return ""
    effect = "autoscaling stops" if service.scaling is not None else f"the count stays at {count}"
    if type(for_s := request.params.get(FOR_S)) is int:
        back = "the earlier" if lacks_count(service) else "the declared"
        after = "" if service.scaling is not None else f"; then {back} count applies again"
        return f"{effect} for {spelled(for_s)}, counted from the start of the action{after}"
    return f"{effect} until somebody clears the override"


def describe_pin(request: ActionRequest) -> str:
    """Describe the override that will pin this request, or return ""."""
    if not may_pin(request):
        return ""
    clear = command_of(Verb.CLEAR_OVERRIDE, request.target)
    if request.kind == Kind.START:
        return f"any difference from the files is kept by an override once the action starts; {clear} clears it"
    return f"an override keeps this change once the action starts; {clear} clears it"

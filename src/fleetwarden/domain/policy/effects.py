"""The kinds that a request implies by its effect, and the combination of their rulings.

The kinds overlap in what they change: count, version and running state.  A request must be allowed under every kind
that it implies, or the choice of kind would be a way around a rule.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping

import msgspec

from fleetwarden.domain.actions import ActionRequest, Kind, Source, Verdict, stands_for_intent
from fleetwarden.domain.fleet import Presence, Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.policy.approvers import combined
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.policy.validation import may_ask
from fleetwarden.domain.records import Record

__all__ = ["DEFINITION", "IMPLIED_KIND", "Effect", "applies_edits", "effects_of", "restated", "strictest"]

DEFINITION = "definition"  # parameter of a controller's restart that applies an edited definition: its digest
IMPLIED_KIND = "implied_kind"  # in `Ruling.numbers`, where the ruling of an implied kind was the stricter one


class Effect(Record):
    """A request restated as another kind."""

    request: ActionRequest
    description: str
    explicit_only: bool = False  # only a matching rule applies, not the defaults


def effects_of(
    request: ActionRequest,
    service: Service,
    *,
    last_count: Callable[[], int | None],
    past_versions: Callable[[], Collection[str]],
) -> Iterator[Effect]:
    """The other kinds that a request implies, given its evidence.  The history is read only where it matters."""
    facts, kind, count = request.evidence.facts, request.kind, request.params.get("replicas")
    total = facts.get("total")
    if kind == Kind.START and type(count) is int:
        declared = service.replicas if service.declared_replicas is None else service.declared_replicas
        usual = [total] if facts.get("presence") == Presence.STARTED else [last_count(), declared]
        if count not in (*usual, facts.get("stopped_from")):
            direction = "up" if count > (usual[0] or usual[-1] or 0) else "down"
            scale = restated(request, Kind.SCALE, {"replicas": count}, direction)
            yield Effect(request=scale, description=f"this start changes the count of {service.name}")
    if kind == Kind.SCALE and count != total and not stands_for_intent(request):
        if count == 0:
            stop = restated(request, Kind.STOP, {}, "down")
            yield Effect(request=stop, description=f"scaling to 0 stops {service.name}", explicit_only=True)
        elif total == 0:
            start = restated(request, Kind.START, {"replicas": count}, "up")
            yield Effect(request=start, description=f"scaling from 0 starts {service.name}", explicit_only=True)
    if kind == Kind.ROLLBACK and request.source != Source.DEPLOY_WATCH:  # a watch only returns to a verified version
        version = request.params.get("version")
        if version not in _observed_versions(facts) and version not in past_versions():
            deploy = restated(request, Kind.DEPLOY, {"version": version})
            yield Effect(
                request=deploy, description=f"version {version} of {service.name} is not known to have run here"
            )
    if _starts_declared_version(request, service):
        description = f"the version that {service.name} ran is no longer listed, and {service.version} would replace it"
        yield Effect(request=restated(request, Kind.DEPLOY, {"version": service.version}), description=description)
    elif kind == Kind.RESTART and applies_edits(request) and _definition_changes(request, service):
        deploy = restated(request, Kind.DEPLOY, {"version": service.version or "unversioned"})
        description = f"this restart applies an edited definition of {service.name}"
        yield Effect(request=deploy, description=description, explicit_only=True)


def applies_edits(request: ActionRequest) -> bool:
    """Whether new replicas get the declared definition.  Repairs and scaling keep the one that already runs."""
    if request.kind == Kind.RESTART:
        return request.is_manual or DEFINITION in request.params
    return request.kind != Kind.SCALE


def _definition_changes(request: ActionRequest, service: Service) -> bool:
    replicas = request.evidence.facts.get("instances", ())
    named = [replica for replica in replicas if replica.get("id") == str(request.params.get("replica"))]
    return any(
        replica["definition"] != service.spec.definition(replica["version"])
        for replica in named or replicas
        if "definition" in replica and service.spec is not None
    )


def _starts_declared_version(request: ActionRequest, service: Service) -> bool:
    """New replicas keep the version that ran, unless it has been removed from the list."""
    starts = request.kind in (Kind.START, Kind.RESTART) or (request.kind == Kind.SCALE and request.direction != "down")
    ran = _observed_versions(request.evidence.facts) if starts and service.versions else set()
    return bool(ran) and ran.isdisjoint(service.versions)


def _observed_versions(facts: Mapping[str, JsonValue]) -> set[str]:
    return {str(entry.get("version", "")) for entry in (facts, *facts.get("instances", ()))} - {""}


def restated(request: ActionRequest, kind: Kind, params: Mapping[str, JsonValue], direction: str = "") -> ActionRequest:
    """A controller that never requests this kind, such as a playbook a deploy, is judged as the reconciler."""
    source = request.source if may_ask(request.source, kind) else Source.RECONCILER
    return msgspec.structs.replace(request, kind=kind, params=params, direction=direction, source=source)


def strictest(own: Ruling, implied: Ruling, effect: Effect) -> Ruling:
    """Combine two rulings.  One approval covers the checks of both."""
    if own.verdict is Verdict.DENY or implied.verdict is Verdict.ALLOW:
        return own
    if implied.verdict is Verdict.ALLOW_NOTIFY:
        return (
            msgspec.structs.replace(own, verdict=implied.verdict, notify=True) if own.verdict is Verdict.ALLOW else own
        )
    if own.verdict is implied.verdict:
        checks = tuple(sorted({*own.queued_by, *implied.queued_by}))
        if own.approvers == implied.approvers:
            return msgspec.structs.replace(own, queued_by=checks)
        implied = msgspec.structs.replace(
            implied, queued_by=checks, approvers=combined(implied.approvers, [own.approvers])
        )
    return msgspec.structs.replace(
        implied,
        reason=f"{effect.description}, so the rules of {effect.request.kind} apply: {implied.reason}",
        numbers={**implied.numbers, IMPLIED_KIND: str(effect.request.kind)},
    )

"""The impact of an action: the replicas that it touches, the fewest that stay ready, and anything lost on the way.

It follows from the request and the observation alone, in which a substrate states how it would replace the replicas.
It is part of a request's evidence, so that `plan`, `explain`, approvals and the console all show the same.
"""

from collections.abc import Mapping, Sequence

from msgspec import json
from msgspec.structs import replace

from fleetwarden.domain.actions import ACTUATED_KINDS, IMPACT, ActionRequest, Kind, Revision
from fleetwarden.domain.busy.readings import cut_notes
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Service
from fleetwarden.domain.identifiers import show_replica
from fleetwarden.domain.protection.record import names_of
from fleetwarden.domain.releases.gitops import undone_by_sync
from fleetwarden.domain.releases.restoring import rollback_effect
from fleetwarden.domain.releases.revisions import DEFINITION, applies_edits
from fleetwarden.domain.releases.versions import BACKS_UP, BEFORE_REPLICAS, DATA_STAYS, ROLLOUTS, SNAPSHOT, takes_copy

FACT = IMPACT
MAY_STOP = "may_stop"  # see `Protection.may_stop`
COPIES, COMPANIONS = "copies", "companions"  # whether it stops for a copy or a restore, and what stops with it
NAMED_MAX, LISTED_MAX = 5, 20
_VERBS: Mapping[str, str] = {Kind.RESTART: "restarts", Kind.STOP: "stops"}


def summary_of(request: ActionRequest) -> str:
    """The impact as a sentence, or "" for a request that has none, such as an external action."""
    found = request.evidence.facts.get(FACT)
    return str(found.get("summary", "")) if isinstance(found, Mapping) else ""


def causes_outage(request: ActionRequest) -> bool:
    """Whether a deploy or a rollback of a service that serves leaves no replica ready for a while."""
    facts = request.evidence.facts
    return request.kind in ROLLOUTS and bool(facts.get("ready")) and facts.get(FACT, {}).get("fewest_ready") == 0


def with_lasting_effect(request: ActionRequest, effect: str) -> ActionRequest:
    """Add `lasts` to the impact, unless `effect` is empty. Every message about the request's approval states it."""
    return request.with_fact(FACT, {**request.evidence.facts[FACT], "lasts": effect}) if effect else request


def with_impact(request: ActionRequest, service: Service, observed: ObservedService) -> ActionRequest:
    """Add `{summary, replicas, fewest_ready, notes}` to its evidence. `fewest_ready` is None if it is unknown.

    The deploy of a service that may hold data also has `data`: how that is protected.
    """
    kind, params = request.kind, request.params
    if kind not in ACTUATED_KINDS:
        return request
    touched: list[str] = []
    stops_ready = False
    notes = list(observed.side_effects.get(kind, ()))
    restores = SNAPSHOT in params or (kind == Kind.ROLLBACK and bool((request.application or {}).get("stops_for_s")))
    if restores:
        notes = [each for each in notes if each != DATA_STAYS]
    wants_copy = kind == Kind.DEPLOY or (kind == Kind.ROLLBACK and takes_copy(request))
    copies = restores or (wants_copy and _takes_snapshot(service, observed))
    if kind in (Kind.START, Kind.SCALE):
        count = given if type(given := params.get("replicas")) is int else service.replicas
        change, fewest = _resize_impact(count, kind, observed)
        notes = notes if kind == Kind.START or count < observed.total else []
    else:
        chosen = [each for each in observed.instances if str(params.get("replica", each.id)) == each.id]
        if kind == Kind.ROLLBACK and service.capabilities.stepped:  # it skips those that run the revision already
            target = target_of(request)
            others = [
                each
                for each in chosen
                if not target.matches(Revision(version=each.version, definition=each.definition))
            ]
            chosen = others or chosen
        touched, stops_ready = [each.id for each in chosen], any(each.status is InstanceStatus.UP for each in chosen)
        change = f"{_VERBS.get(kind, 'replaces')} {_named(touched, observed.total)}"
        change += f" with version {params['version']}" if "version" in params else ""
        if "replica" in params:
            change = change if chosen else f"there is no replica {params['replica']}"
            fewest = observed.ready - sum(each.status is InstanceStatus.UP for each in chosen)
        elif kind == Kind.ROLLBACK and len(chosen) < len(observed.instances) and not stops_ready:
            fewest = observed.ready
        else:
            fewest = 0 if kind == Kind.STOP or copies or not observed.ready else observed.ready_in_rollout
        if not (observed.total or chosen):
            change, notes = "it has no replicas, so none is touched", []
        notes[:0] = filter(None, [_definition_change(request, service, observed, chosen)])
    notes += cut_notes(request, observed)
    summary = "; ".join(
        filter(None, [change, _describe_availability(fewest, observed, stops_ready=stops_ready), *notes])
    )
    fact = {"summary": summary, "replicas": touched[:LISTED_MAX], "fewest_ready": fewest, "notes": notes}
    if copies:
        companions = observed.protection.companions if observed.protection else ()
        fact |= {COPIES: True, COMPANIONS: json.decode(json.encode(companions))}
    if kind == Kind.DEPLOY and copies and observed.protection and observed.protection.may_stop:
        fact[MAY_STOP] = list(observed.protection.may_stop)
    if kind == Kind.DEPLOY and (data := _describe_deploy_data_impact(service, observed)):
        fact["data"] = data
    if kind in ROLLOUTS and observed.synced_by:
        fact["lasts"] = undone_by_sync(observed.synced_by)
    return replace(request, evidence=replace(request.evidence, facts={**request.evidence.facts, FACT: fact}))


def with_note(request: ActionRequest, note: str) -> ActionRequest:
    """Add to the impact what its service's observation does not show."""
    before = request.evidence.facts[FACT]
    fact = {**before, "summary": f"{before['summary']}; {note}", "notes": [*before["notes"], note]}
    return replace(request, evidence=replace(request.evidence, facts={**request.evidence.facts, FACT: fact}))


def _describe_deploy_data_impact(service: Service, observed: ObservedService) -> str:
    effects = observed.side_effects.get(Kind.DEPLOY, ())
    backs_up, job = (
        BACKS_UP in effects,
        "; a job may migrate it" * any(each.endswith(BEFORE_REPLICAS) for each in effects),
    )
    if _takes_snapshot(service, observed):
        gaps = observed.protection.gaps if observed.protection else ()
        left_out = f", but without {names_of(gaps)}" if gaps else ""
        return f"{BACKS_UP}; " * backs_up + "a snapshot is taken, to restore if the release fails" + left_out + job
    if backs_up or job or observed.has_volume or observed.needs_volume:
        return f"{BACKS_UP if backs_up else 'no backup runs first'}{job}; a rollback does not restore it"
    return ""


def _takes_snapshot(service: Service, observed: ObservedService) -> bool:
    return bool(service.rollout.declared_paths or (observed.protection and observed.protection.paths))


def target_of(rollback: ActionRequest) -> Revision:
    params = rollback.params
    return Revision(version=str(params.get("version", "")), definition=str(params.get(DEFINITION, "")))


def _definition_change(
    request: ActionRequest, service: Service, observed: ObservedService, replicas: Sequence[ObservedInstance]
) -> str:
    """Whether the replicas change in more than their version shows."""
    if request.kind == Kind.ROLLBACK:
        named = "it restores an earlier definition" if DEFINITION in request.params else ""
        return rollback_effect(target_of(request), service, observed) or named
    if service.spec is None or not (request.kind == Kind.DEPLOY or applies_edits(request)):
        return ""
    same = (
        each for each in replicas if each.definition and request.params.get("version", each.version) == each.version
    )
    edited = any(service.spec.definition(each.version) not in ("", each.definition) for each in same)
    return "it applies the edited definition" if edited else ""


def _resize_impact(count: int, kind: str, observed: ObservedService) -> tuple[str, int | None]:
    if kind == Kind.START:
        return f"starts {_replicas(max(0, count - observed.existing))}", observed.ready
    removed = observed.total - count
    if removed <= 0:
        return f"adds {_replicas(-removed)}" if removed else "changes nothing", observed.ready
    fewest = observed.ready - removed  # which replicas go is the substrate's choice
    return f"removes {_replicas(removed)}", fewest if fewest > 0 else None if count else 0


def _describe_availability(fewest: int | None, observed: ObservedService, *, stops_ready: bool) -> str:
    if not observed.ready or fewest is None:
        return ""
    if fewest >= observed.ready and not stops_ready:
        return "no ready replica is lost"
    return f"at least {fewest} of {observed.total} stay ready" if fewest else "an outage: no replica stays ready"


def _named(names: Sequence[str], total: int) -> str:
    if not names or len(names) > NAMED_MAX:
        return _replicas(len(names) or total)
    return ", ".join(map(show_replica, names))


def _replicas(count: int) -> str:
    return f"{count} replica{'' if count == 1 else 's'}"

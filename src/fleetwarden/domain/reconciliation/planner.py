"""Compare desired with observed state and plan the next action for one service, or give the reason for none.

The planner is pure and level-triggered, and plans one action at a time.  Missing evidence plans nothing.  A service
that never ran is started, not restarted.  One failed replica of several is repaired alone, and a starting one is left
alone.  A count that an autoscaler owns is never reset.  While one replica's repair is in backoff, `other_repairs` lets
the others proceed.
"""

from collections.abc import Mapping

import msgspec

from fleetwarden.domain.actions import (
    APPLICATION,
    BY_APPROVER,
    REMEDY,
    ActionRequest,
    Evidence,
    Kind,
    Revision,
    Source,
    stands_for_intent,
)
from fleetwarden.domain.availability.allowance import EXCEEDED
from fleetwarden.domain.availability.judgement import Availability, is_stopped_by_hand, judge
from fleetwarden.domain.busy.readings import activity_fact
from fleetwarden.domain.fleet import (
    DesiredState,
    Drift,
    InstanceStatus,
    Mode,
    ObservedInstance,
    ObservedService,
    Presence,
    Service,
    ServiceStatus,
    ValueOrigin,
)
from fleetwarden.domain.identifiers import SECOND, JsonValue
from fleetwarden.domain.policy.validation import replica_param
from fleetwarden.domain.reconciliation import effect, impact
from fleetwarden.domain.reconciliation.ownership import not_ours
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases import revisions, versions
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.history import AHEAD, APPROVAL, REPLACES
from fleetwarden.domain.releases.revisions import AS_BEFORE, DEFINITION

LISTED_MAX = 20
_KEPT = (
    versions.JOB_IMAGES,
    versions.NAMED_IMAGE,
    versions.COMPARED,
    versions.UNPROTECTED,
    "scaling",
    impact.FACT,
    effect.FACT,
    APPROVAL,
    AHEAD,
    REPLACES,
    APPLICATION,
    BY_APPROVER,
    REMEDY,
)  # by every observation
DETAIL_MAX = 300  # limit on observer detail in evidence


class PlannedAction(Record):
    """An action that a service needs, with its parameters and reason."""

    kind: Kind
    params: Mapping[str, JsonValue]
    reason: str
    direction: str = ""
    by: str = ""  # author of the override behind it, who cannot approve it


class NoAction(Record):
    """Why nothing is needed, or nothing may be proposed: a stable code and a sentence."""

    code: str
    reason: str


def identity(service: Service, observed: ObservedService | None = None) -> Mapping[str, JsonValue]:
    """The facts that an approval is bound to besides kind, target and params; see `SubstrateSpec.identity`."""
    return {} if service.spec is None else service.spec.identity(service.version, observed)


def converge(service: Service, observed: ObservedService | None) -> PlannedAction | NoAction:
    """Plan the service's next action, or say why none is needed or possible.

    Held drift is part of the desired state, so it pins only its own field.
    """
    need = _plan_next_action(service, observed)
    if isinstance(need, PlannedAction) and observed is not None and _interrupts_start(need, observed):
        need = _wait_for_start(observed)
    if service.paused and isinstance(need, NoAction) and need.code not in ("observe_only", "incurable"):
        return NoAction(code="foreign_paused", reason=service.paused)
    return need


def _interrupts_start(need: PlannedAction | ActionRequest, observed: ObservedService) -> bool:
    """Whether it would replace a replica that is within its start allowance."""
    replaces_all = need.kind in (Kind.RESTART, Kind.DEPLOY) and "replica" not in need.params
    starting = [each for each in observed.instances if each.protected and not each.incurable]
    if need.kind == Kind.DEPLOY:
        starting = [each for each in starting if not each.yields_to_fix or each.version == need.params.get("version")]
    return replaces_all and bool(starting)


def _plan_next_action(service: Service, observed: ObservedService | None) -> PlannedAction | NoAction:
    if service.mode is Mode.OBSERVE:
        return NoAction(code="observe_only", reason="mode is observe, so no action is taken")
    if observed is None:
        return NoAction(code="unobserved", reason="no observation, so no action is taken")
    if not (availability := judge(None, observed)).is_known:
        code = "presumed_job" if availability is Availability.PRESUMED_JOB else "unknown"
        return NoAction(code=code, reason=f"its state is unknown{_because(observed)}, so no action is taken")
    service = revisions.as_rebuilt(service, observed)
    if service.desired is DesiredState.STOPPED:
        return _plan_stop(service, observed)
    if availability is Availability.NOT_STARTED:
        return _plan_start(service, observed)
    bad = [instance for instance in observed.instances if instance.status is InstanceStatus.DOWN]
    curable = not bad or not all(replica.incurable for replica in bad)  # otherwise the count need not wait
    stays_down = all(replica.incurable or replica.left_exited for replica in bad)
    fix_forward = bad and (service.capabilities.async_rollout or stays_down or _have_failed(service, observed, bad))
    fix_forward = fix_forward or any(replica.yields_to_fix for replica in observed.instances)
    fix_forward = fix_forward and not (service.rolled_back or service.quarantined)
    if fix_forward and (differs := versions.differing(service, observed)) is not None:
        return _rollout(service, differs)  # a restart would only bring the failing version back
    if observed.status is ServiceStatus.DOWN and curable and not (bad and service.replicas == 0):
        return _plan_repair(service, observed, bad)
    if observed.total != service.replicas and not service.count_as_found:
        return _count(service, observed, bad)
    if bad:
        return _plan_repair(service, observed, bad)
    return _plan_when_none_down(service, observed)


def _have_failed(service: Service, observed: ObservedService, bad: list[ObservedInstance]) -> bool:
    """Whether these replicas all run a quarantined revision, and the declared one has not been tried."""
    failed = (service.quarantine_of(Revision(version=each.version, definition=each.definition)) for each in bad)
    return bool(bad) and all(failed) and service.version not in versions.running(observed)


def _plan_stop(service: Service, observed: ObservedService) -> PlannedAction | NoAction:
    origin = service.state_origin
    if observed.existing > 0 and _is_stop_enforced(service):
        if (reason := not_ours(service, Kind.STOP)) is not None:
            return NoAction(code="count_not_ours", reason=reason)
        description = "declared stopped" if origin is None else f"stopped by {origin.words.removesuffix(',')}"
        return PlannedAction(
            kind=Kind.STOP,
            params={},
            direction="down",
            reason=f"{description}, {observed.existing} still running",
            by="" if origin is None else origin.person,
        )
    return _settled(service, "stopped", "stopped", origin)


def _is_stop_enforced(service: Service) -> bool:
    """Whether a service that is meant to be stopped is stopped again after a start by hand.

    A stop by hand is enforced only once it is adopted, and only where the files declare a count.
    """
    drift = None if service.state_origin is None else service.state_origin.drift
    return drift is None or (drift is Drift.ADOPTED and not service.count_as_found)


def _plan_start(service: Service, observed: ObservedService) -> PlannedAction | NoAction:
    if service.replicas == 0:
        return _settled(service, "scaled_to_zero", "0 replicas, none started", service.count_origin)
    if is_stopped_by_hand(service, observed) and service.state_origin is None:
        return NoAction(code="stopped", reason="stopped outside fleetwarden, and no replica count is declared")
    if (owned := not_ours(service, Kind.START)) is not None:
        return NoAction(code="count_not_ours", reason=owned)
    reason = {
        Presence.NEVER_STARTED: "never started",
        Presence.NOT_SINCE_BOOT: "not started since its machine or engine restarted",
        Presence.STOPPED_BY_US: "stopped earlier, and declared running",
        Presence.STOPPED_BY_OTHER: "stopped outside fleetwarden, but declared running",
    }[observed.presence]
    origin = service.state_origin or service.count_origin
    if origin is not None:
        reason = f"{reason}; {origin.words}"
    return PlannedAction(
        kind=Kind.START,
        params={"replicas": start_count(service, observed)},
        direction="up",
        reason=reason,
        by="" if origin is None else origin.person,
    )


def start_count(service: Service, observed: ObservedService) -> int:
    """The desired count or, if none is declared, the count before the stop."""
    return (observed.stopped_from or observed.total or service.replicas) if service.count_as_found else service.replicas


def _plan_repair(service: Service, observed: ObservedService, bad: list[ObservedInstance]) -> PlannedAction | NoAction:
    if service.replicas == 0 and observed.total == 0:
        return NoAction(code="scaled_to_zero", reason="0 replicas declared, none running")
    if bad and not (bad := [replica for replica in bad if not replica.incurable]):
        return _incurable(observed)
    if (grace_s := service.capabilities.self_healing_s) and (
        observed.since is None or observed.observed_at - observed.since < grace_s * SECOND
    ):
        reason = f"{service.substrate} gets up to {grace_s:g} s to recover before a restart{_because(observed)}"
        return NoAction(code="self_healing", reason=reason)
    singly = service.capabilities.async_rollout and service.capabilities.replica_restart  # or else it is a rollout
    if len(bad) == 1 or (bad and (singly or observed.stepping or len(bad) < len(observed.instances))):
        return _plan_restart(service, bad[0])
    return PlannedAction(kind=Kind.RESTART, params={}, reason=f"{service.name} is down{_because(observed)}")


def _incurable(observed: ObservedService) -> NoAction:
    spared = any(replica.incurable and (replica.unready or replica.protected) for replica in observed.instances)
    verdict = "an automatic restart might do harm" if spared else "a restart cannot help"
    reason = f"{observed.ready} of {observed.total} ready, and {verdict}{_because(observed)}"
    return NoAction(code="incurable", reason=reason)


def _plan_restart(service: Service, replica: ObservedInstance) -> PlannedAction:
    """Plan the restart of one replica, or of the whole service if the substrate cannot address replicas."""
    params: dict[str, JsonValue] = {}
    if service.capabilities.replica_restart:
        params["replica"] = replica_param(replica.id)
    elif replica.id.isdigit():
        params["replica"] = int(replica.id)
    detail = f" ({replica.detail[:DETAIL_MAX]})" if replica.detail else ""
    name = f"{service.name}#{replica.id}" if replica.id.isdecimal() else replica.id
    return PlannedAction(kind=Kind.RESTART, params=params, reason=f"{name} is down{detail}")


def _count(service: Service, observed: ObservedService, bad: list[ObservedInstance]) -> PlannedAction | NoAction:
    origin = service.count_origin
    if service.scaling is not None and origin is None:
        if bad:
            return _plan_repair(service, observed, bad)
        if versions.differing(service, observed) is not None:
            return _plan_when_none_down(service, observed)  # the files control the version but not the count
        owner = service.scaling.controller_mode
        if owner != "native":
            return NoAction(code="count_not_ours", reason=f"its count is managed by {owner}, not by this plane")
        return NoAction(code="follows_load", reason="it is autoscaled: only an accepted scale intent changes its count")
    return PlannedAction(
        kind=Kind.SCALE,
        params={"replicas": service.replicas},
        direction="up" if service.replicas > observed.total else "down",
        reason=f"{service.replicas} {'declared' if origin is None else f'requested by {origin.words}'}, "
        f"{observed.total} present",
        by="" if origin is None else origin.person,
    )


def _wait_for_start(observed: ObservedService) -> NoAction:
    """Return the NoAction for a service that is still starting.

    A replica that has not run yet is waiting for its platform, whose explanation is included.
    """
    if any(each.protected for each in observed.instances):
        return NoAction(code="starting", reason="still starting, and not interrupted since it may hold data")
    waiting = (
        each for each in observed.instances if each.status is InstanceStatus.STARTING and not each.starting_since
    )
    detail = next((each.detail for each in waiting if observed.template), "")
    return NoAction(code="starting", reason=f"cannot start yet: {detail[:DETAIL_MAX]}" if detail else "still starting")


_AS_DECLARED = NoAction(code="as_declared", reason="as declared")  # shared instance for the common case


def _plan_when_none_down(service: Service, observed: ObservedService) -> PlannedAction | NoAction:
    for instance in observed.instances:
        if instance.status is InstanceStatus.STARTING:
            return (
                _incurable(observed)
                if any(replica.incurable for replica in observed.instances)
                else _wait_for_start(observed)
            )
    for instance in observed.instances:
        if instance.restart_due:
            return msgspec.structs.replace(_plan_restart(service, instance), reason=instance.restart_due)
    if observed.status is ServiceStatus.DEGRADED:
        return NoAction(code="degraded", reason=f"{observed.ready} of {observed.total} ready{_because(observed)}")
    if service.quarantined and service.version:  # report it even if that version is running
        return NoAction(code="version_quarantined", reason=service.quarantined)
    if (differs := versions.differing(service, observed)) is not None:
        if service.rolled_back:
            return NoAction(code="version_rolled_back", reason=service.rolled_back)
        return _rollout(service, differs)
    if observed.total == 0:
        return _settled(service, "scaled_to_zero", "0 replicas", service.count_origin)
    if (older := versions.older_definition(service, observed)) is not None:
        edited = versions.definition(service, observed.version)
        if observed.withheld != edited or not revisions.is_edited_in_place(service, observed.version):
            return NoAction(code="older_definition", reason=older)
        reason = "it was started as it last ran, without the edited definition"
        return PlannedAction(kind=Kind.RESTART, params={DEFINITION: edited}, reason=reason)
    return _in_sync(service)


def _in_sync(service: Service) -> NoAction:
    origin = service.count_origin or service.state_origin
    if origin is None and not service.held:
        return _AS_DECLARED
    # An override of the state alone has not set the count.
    return _settled(service, "as_declared", "" if service.count_origin else "running", origin)


def _settled(service: Service, code: str, what: str, origin: ValueOrigin | None) -> NoAction:
    """Describe a service that is in sync with the files, an override or held drift."""
    if service.held:
        return NoAction(code="foreign_held", reason=service.held)
    description = "as declared" if origin is None else f"as {origin.words} requests"
    return NoAction(
        code=code if origin is None else "as_asked", reason=f"{what}, {description}" if what else description
    )


def _rollout(service: Service, differs: str) -> PlannedAction:
    params: dict[str, JsonValue] = {"version": service.version}
    if service.version in service.versions and service.versions[service.version].irreversible:
        params["irreversible"] = True
    return PlannedAction(kind=Kind.DEPLOY, params=params, reason=differs)


def beside(need: PlannedAction, service: Service, observed: ObservedService) -> PlannedAction | None:
    """Return a fallback action in case `need` is not admitted.

    A failed replica is first restarted in its current version. If policy no longer allows that, the version may be at
    fault, so the declared one is deployed, unless that is down too: in such an outage it could not be judged.
    The deploy goes first if the replica's revision is quarantined.
    A scale that is denied or pending approval blocks no repair or deploy.
    """
    other = _fallback_action(need, service, observed)
    return None if other is None or _interrupts_start(other, observed) else other


def _fallback_action(need: PlannedAction, service: Service, observed: ObservedService) -> PlannedAction | None:
    if need.kind is Kind.SCALE:
        bad = [instance for instance in observed.instances if instance.status is InstanceStatus.DOWN]
        other = (
            _plan_repair(service, observed, bad)
            if bad
            else _plan_when_none_down(service, observed)
            if service.replicas
            else None
        )
        return other if isinstance(other, PlannedAction) and (bad or other.kind is Kind.DEPLOY) else None
    bad = [instance for instance in observed.instances if instance.status is InstanceStatus.DOWN]
    if need.kind is Kind.DEPLOY and not service.capabilities.async_rollout and _have_failed(service, observed, bad):
        return repair if isinstance(repair := _plan_repair(service, observed, bad), PlannedAction) else None
    service = revisions.as_rebuilt(service, observed)
    down_too = not observed.ready and service.version in versions.running(observed)
    differs = versions.differing(service, observed) if need.kind is Kind.RESTART and not down_too else None
    return None if differs is None or service.rolled_back or service.quarantined else _rollout(service, differs)


def with_edited_definition(need: PlannedAction, service: Service, observed: ObservedService) -> PlannedAction | None:
    """Return the repair changed to use the edited definition, or None if that does not apply.

    It applies if the failed replica ran another definition, which no ready replica runs.
    """
    working = {"", *(replica.definition for replica in observed.instances if replica.status is InstanceStatus.UP)}
    for replica in observed.instances if need.kind is Kind.RESTART else ():
        if replica.definition not in working and str(need.params.get("replica", replica.id)) == replica.id:
            declared = versions.definition(service, replica.version)
            if declared not in ("", replica.definition) and revisions.is_edited_in_place(service, replica.version):
                reason = f"{need.reason}; its last definition failed, so the edited one is tried"
                return PlannedAction(kind=need.kind, params={**need.params, DEFINITION: declared}, reason=reason)
    return None


def _because(observed: ObservedService) -> str:
    return f" ({observed.detail[:DETAIL_MAX]})" if observed.detail else ""


def undecidable(request: ActionRequest, observed: ObservedService | None) -> str | None:
    """Return why it cannot be determined whether the request is still needed, or None.

    This only defers a request and never ends it.
    """
    if observed is None:
        return f"{request.target} cannot be observed now"
    if observed.status is ServiceStatus.UNKNOWN and not request.is_manual:
        return f"the state of {request.target} is unknown{_because(observed)}"
    if request.kind == Kind.ROLLBACK and request.source == Source.DEPLOY_WATCH and versions.unclear(observed):
        return f"a replica of {request.target} has not reported its version yet"
    if request.kind == Kind.DEPLOY and observed.reading_files:
        return f"the Compose files of {request.target} are being read"
    if not request.is_manual and _interrupts_start(request, observed):
        return f"a replica of {request.target} is within its start allowance"
    return None


def same_identity(request: ActionRequest, service: Service, observed: ObservedService | None) -> bool:
    """Whether the request's identity facts still match the service.

    A request made before its store was copied to PostgreSQL names no host, so placement alone is not a change.
    """
    if request.identity == identity(service, observed):
        return True
    spec = service.spec
    return (
        service.placed
        and spec is not None
        and request.identity == spec.with_host("").identity(service.version, observed)
    )


def is_released_since(request: ActionRequest, observed: ObservedService | None) -> bool:
    """Whether the request is bound to a template of the replicas that a release has replaced."""
    bound_to = request.identity.get("template")
    return bool(bound_to) and observed is not None and observed.template not in ("", bound_to)


def _changed_identity(request: ActionRequest, service: Service, observed: ObservedService | None) -> str:
    """Say why the service is no longer the one that the request is bound to."""
    if is_released_since(request, observed):
        return f"another revision of {service.name} has been released since the request"
    recreated = "was recreated or " if observed is not None and observed.uid else ""
    return f"{service.name} {recreated}has a changed declaration"


def still_needed(request: ActionRequest, service: Service, observed: ObservedService | None) -> str | None:
    """Return why an earlier request is now obsolete, or None if it is still needed.

    Checked just before every side effect, and before a grant is enqueued. Only controller requests are compared with
    the fleet's state, since a manual request is not a repair.
    """
    if not same_identity(request, service, observed):
        return _changed_identity(request, service, observed)
    if service.mode is Mode.OBSERVE:
        return f"the mode of {service.name} is now observe, so no action is taken"
    if service.mode is Mode.DRY_RUN and not request.dry_run:
        return f"the mode of {service.name} is now dry_run"
    if observed is None:
        return f"{service.name} cannot be observed now"
    follows_alert = request.is_remedy and "replica" not in request.params  # see `remedy_wanted` at the gate
    if request.is_manual or follows_alert:
        return None
    if service.paused and stands_for_intent(request) and request.direction != "up":  # load must still be served
        return f"{service.name} is {service.paused}"
    if stands_for_intent(request):
        return _why_scale_is_needless(request, service, observed)
    if (
        request.kind == Kind.RESTART
        and service.desired is DesiredState.RUNNING
        and observed.presence is Presence.STARTED
    ):
        return _why_restart_is_needless(request, service, observed)
    if request.kind in versions.ROLLOUTS:
        return _why_rollout_is_needless(request, service, observed)
    now = converge(service, observed)
    if isinstance(now, NoAction):
        return f"{service.name} no longer needs an action: {now.reason}"
    if now.kind != request.kind or (dict(now.params) != dict(request.params) and AS_BEFORE not in request.params):
        return f"{service.name} now needs a different action: {now.kind.value} ({now.reason})"
    return None


def in_service(service: Service, observed: ObservedService) -> bool:
    """Whether load may change its count: it is started, or it has no replicas to start, so that no start will come."""
    if observed.presence is Presence.STARTED:
        return True
    return service.replicas == 0 and observed.presence is not Presence.STOPPED_BY_OTHER


def _why_scale_is_needless(request: ActionRequest, service: Service, observed: ObservedService) -> str | None:
    """Return why an autoscaling request is no longer needed, or None if it still is.

    It stays valid while the service is autoscaled and the direction is unchanged.
    """
    if service.scaling is None or service.scaling.controller_mode != "native":
        return f"the count of {service.name} is no longer autoscaled by this plane"
    if service.scaling.paused:
        return f"the scaling of {service.name} is now paused"
    if service.count_origin is not None:
        return f"the count of {service.name} is pinned by {service.count_origin.words}"
    if service.desired is DesiredState.STOPPED or not in_service(service, observed):
        return f"{service.name} is no longer running"
    wanted = int(request.params.get("replicas", -1))
    if observed.total == wanted:
        return f"{service.name} has {wanted} replicas now"
    if ("up" if wanted > observed.total else "down") != request.direction:
        return f"{service.name} has {observed.total} replicas now: {wanted} would scale it in the opposite direction"
    return None


def _why_rollout_is_needless(request: ActionRequest, service: Service, observed: ObservedService) -> str | None:
    if request.kind == Kind.ROLLBACK:  # the rest follows from its release
        return None if observed.presence is Presence.STARTED else f"{observed.name} is no longer running"
    if service.desired is DesiredState.STOPPED or observed.presence is not Presence.STARTED:
        return f"{service.name} is no longer running"
    if request.source == Source.FOLLOW:
        return _why_update_is_needless(request, service, observed)
    service = revisions.as_rebuilt(service, observed)
    if service.quarantined or service.rolled_back:
        return service.quarantined or service.rolled_back
    differs = versions.differing(service, observed)
    if differs is None:
        return f"{service.name} runs version {service.version} now"
    if dict(_rollout(service, differs).params) != dict(request.params):
        return f"{service.name} is declared in version {service.version} now"
    return None


def _why_update_is_needless(request: ActionRequest, service: Service, observed: ObservedService) -> str | None:
    if service.follow is None or service.follow.notify_only or service.follow.held:
        return f"{service.name} no longer takes updates from its registry"
    if observed.version != request.evidence.facts.get(REPLACES):
        return f"{service.name} runs another version now"
    leads = (application := application_of(request)) is None or application.names[0] == service.name
    if leads and set(observed.unrun_jobs).difference(request.evidence.facts.get(versions.JOB_IMAGES, ())):
        return f"{service.name} now has a job that this update would skip, so the update is planned again"
    return None


def _why_restart_is_needless(request: ActionRequest, service: Service, observed: ObservedService) -> str | None:
    if observed.status is ServiceStatus.UNKNOWN:
        return f"the state of {service.name} is unknown{_because(observed)}"
    replica = request.params.get("replica")
    now = converge(service, observed)
    if isinstance(now, PlannedAction) and now.kind == request.kind and dict(now.params) == dict(request.params):
        return None
    if replica is None:
        return None if observed.status is ServiceStatus.DOWN else f"{service.name} is {observed.status.value} now"
    instance = next((i for i in observed.instances if i.id == str(replica)), None)
    if instance is None:
        return f"{service.name}#{replica} is gone"
    return (
        None if instance.status is InstanceStatus.DOWN else f"{service.name}#{replica} is {instance.status.value} now"
    )


def _protection_fact(observed: ObservedService) -> Mapping[str, JsonValue]:
    """Return the observed protection as an evidence fact, if the platform does the rollout itself.

    Such a release has no other way to learn its protection.
    """
    if observed.protection is None or not observed.template:
        return {}
    return {versions.PROTECTION: msgspec.json.decode(msgspec.json.encode(observed.protection))}


def facts(observed: ObservedService) -> Mapping[str, JsonValue]:
    """Return a request's evidence: small, JSON-compatible and excluded from its digest."""
    listed = observed.instances
    if len(listed) > LISTED_MAX:  # keep the replicas that a repair is about; the counts cover all
        listed = tuple(sorted(listed, key=lambda replica: replica.status is not InstanceStatus.DOWN)[:LISTED_MAX])
    known = revisions.known_in(observed) if observed.revisions or len(listed) < len(observed.instances) else ()
    digests = observed.image.digests if observed.image is not None and observed.generation is not None else ()
    deployable = {each.version: each.definition for each in observed.deployable}
    return {
        "status": observed.status.value,
        "presence": observed.presence.value,
        "ready": observed.ready,
        "existing": observed.existing,
        "total": observed.total,
        "version": observed.version,
        "detail": observed.detail[:DETAIL_MAX],
        "seen_by": observed.source,
        **({"stopped_from": observed.stopped_from} if observed.stopped_from else {}),
        **({revisions.FACT: [each.fact() for each in known]} if known else {}),
        **({revisions.DEPLOYABLE: deployable} if deployable else {}),
        **({revisions.DIGEST: digests[0]} if digests else {}),
        **({"follows_dependency": True} if observed.follows_dependency else {}),
        **({"unconfirmed": observed.unconfirmed} if observed.unconfirmed else {}),
        **({"template": observed.template} if observed.template else {}),
        **_protection_fact(observed),
        **activity_fact(observed),
        **({"generation": observed.generation, "precondition": observed.precondition} if observed.precondition else {}),
        "instances": [
            {
                "id": i.id,
                "status": i.status.value,
                "pid": i.pid,
                "port": i.port,
                "identity": i.identity,
                "version": i.version,
                "detail": i.detail[:DETAIL_MAX],
                **({"output": i.output} if i.output else {}),
                **({"definition": i.definition} if i.definition else {}),
                **({EXCEEDED: i.allowance_s} if i.allowance_s and not i.protected else {}),
            }
            for i in listed
        ],
    }


def with_evidence(request: ActionRequest, observed: ObservedService | None) -> ActionRequest:
    """Return the request with this observation, if any, as evidence; signal data and impact are kept."""
    if observed is None:
        return request
    kept = {name: value for name, value in request.evidence.facts.items() if name in _KEPT}
    evidence = Evidence(
        observed_at=observed.observed_at, reason=request.evidence.reason, facts={**facts(observed), **kept}
    )
    return msgspec.structs.replace(request, evidence=evidence)


OTHERS_MAX = 20


def other_repairs(request: ActionRequest, service: Service, observed: ObservedService) -> list[PlannedAction]:
    """Return restarts of the other replicas that are down, to try while `request` is blocked.

    The list is in replica order, and is empty unless `request` restarts a single replica.
    """
    deferred = request.params.get("replica")
    if request.kind != Kind.RESTART or deferred is None:
        return []
    down = [replica for replica in observed.instances if replica.status is InstanceStatus.DOWN]
    restarts = [_plan_restart(service, replica) for replica in down if not replica.incurable]
    return [restart for restart in restarts if restart.params.get("replica", deferred) != deferred][:OTHERS_MAX]

"""Checks that refuse an action before it changes anything.  Each raises Refused."""

import json
import re
from collections.abc import Callable, Sequence

from fleetwarden.adapters.substrates.docker.actions import images, order
from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError
from fleetwarden.adapters.substrates.docker.compose.compose_files import UNANSWERED, Declared, may_declare_extras
from fleetwarden.adapters.substrates.docker.labels import NUMBER, replica_name
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.spec import DockerSpec, spec_of
from fleetwarden.adapters.substrates.docker.workloads import configuration
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.swarm import SwarmService, image_of
from fleetwarden.domain.actions import ActionRequest, Kind, Revision, Source
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.images import image_in, same_tag, unpinned
from fleetwarden.domain.releases.revisions import DEFINITION
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.domain.rollouts.steps import is_rolling

ON_REQUEST_ONLY = "on_request_only"  # the code of a refusal that does not apply to an operator
_NOT_HEALED = "healing is off for it (the label fleetwarden.heal=true turns it on)"


def check_scalable(spec: DockerSpec, template: Container) -> None:
    if spec.container:
        reason = "a named container is one replica; select a Compose service"
    elif template.exclusive:
        reason = f"replicas cannot share its {template.exclusive}; remove that from the Compose file"
    elif not re.search(rf"[-_]{re.escape(spec.service)}[-_]{template.number}$", replica_name(template.name)):
        reason = "it has a fixed container_name; remove that from the Compose file"
    else:
        return
    raise Refused(f"cannot scale {spec.selector}: {reason}", code="not_scalable")


def check_containers(request: ActionRequest, service: Service, endpoint: Endpoint) -> None:
    """Raise Refused if the request cannot run on the containers, as of the endpoint's latest read."""
    spec = spec_of(service)
    replicas, kind = endpoint.last.get(spec.selector, ()), request.kind
    for replica in replicas:
        container = replica.container
        if int(request.params.get("replicas", 0)) > len(replicas) and replica.leftover is None:
            check_scalable(spec, container)
            _check_start_hook(spec, container, endpoint.compose.known(container))
        if container.auto_remove and kind not in (Kind.RESTART, Kind.START):
            raise Refused(f"{replica.name} was run with --rm, so stopping it would delete it", code="unsupported")
    clones = kind in ROLLOUTS or int(request.params.get("replicas", 0)) > len(replicas)
    running = {image_in(each.container.revision.definition) for each in replicas}
    grows = 0 < len(replicas) < int(request.params.get("replicas", 0))
    if grows and running <= endpoint.pruned.get(spec.selector, set()):
        reason = f"the engine no longer has the image of {replicas[0].name}, as after a rebuild of its tag"
        raise Refused(f"{reason}; deploy {replicas[0].container.version} first", code="image_missing")
    if kind in ROLLOUTS and not request.is_manual and any(replica.job for replica in replicas):
        raise _runs_job(spec)
    if replicas and is_rolling(request):
        _check_replaceable(request, service, endpoint, replicas)
    targets = [replica for replica in replicas if str(request.params.get("replica", replica.name)) == replica.name]
    starts = kind in (Kind.RESTART, Kind.START, *ROLLOUTS) or clones
    if starts and (stuck := next((replica for replica in targets if replica.cannot_start), None)):
        raise Refused(f"{stuck.name} would not start again: {stuck.cannot_start}", code="namespace_lost")
    if not (spec.heal or request.is_manual) and any(_is_repair(kind, replica) for replica in targets):
        raise _on_request_only(spec.selector, _NOT_HEALED)
    if kind == Kind.RESTART and not request.is_manual:
        if targets and all(replica.on_request_only for replica in targets):
            raise _on_request_only(f"{targets[0].name} ({targets[0].detail})", targets[0].on_request_only)
        unhealthy = (replica for replica in replicas if replica.container.health == "unhealthy")
        check_other_healer(endpoint, [replica for replica in unhealthy if not replica.container.probed_by_plane])


def _check_start_hook(spec: DockerSpec, template: Container, declared: Declared | None) -> None:
    if declared is not None and declared.pending and may_declare_extras(template):
        raise Refused(UNANSWERED, code="not_ready")
    if declared is not None and declared.skips_start_hook:
        reason = f"a new replica would miss its start hook, because {declared.problem}"
        raise Refused(f"cannot scale {spec.selector}: {reason}; use docker compose up", code="not_scalable")


def _is_repair(kind: str, replica: Replica) -> bool:
    """Whether this kind of action on the replica counts as a repair.

    Completing the plane's own replacement does not count, nor does a restart that a dependency's restart made due.
    """
    if kind == Kind.START:
        return replica.cause is ExitCause.ENGINE_SHUTDOWN
    return kind == Kind.RESTART and not (replica.interrupted or replica.restart_due)


def _check_replaceable(
    request: ActionRequest, service: Service, endpoint: Endpoint, replicas: Sequence[Replica]
) -> None:
    spec, first = spec_of(service), replicas[0].container
    declared, revision = endpoint.compose.known(first), request.revision
    # A rollback or a repair falls back to stop-first, and so does an order that only the Compose file gives.
    optional = request.kind == Kind.ROLLBACK or (request.kind == Kind.RESTART and not request.is_manual)
    if service.rollout.spare and not optional and (reason := order.why_no_second_copy(service, first, declared)):
        raise Refused(f"cannot start a new container of {spec.selector} first: {reason}", code="start_first_unsafe")
    resolving = endpoint.resolving.get(spec.selector) or (declared is not None and declared.pending)
    if request.source == Source.FOLLOW and resolving:  # it need not ask for approval
        raise Refused(UNANSWERED, code="not_ready")
    replaces = request.kind in ROLLOUTS or order.starts_first(service, first, declared)
    if replaces and (tie := _tied_to(spec, replicas, endpoint)):
        raise Refused(f"{tie} {replicas[0].name}; {_manual_replacement_hint(request, first)}", code="unsupported")
    if request.kind == Kind.ROLLBACK and (wanted := revision or _named(request)).definition:
        image = image_in(wanted.definition)
        if image in endpoint.pruned.get(spec.selector, ()) and not endpoint.state.source(image):
            raise images.removed(image, wanted.version)
        same = all(image_in(wanted.definition) in each.container.image_id for each in replicas)
        settled = all(each.container.version == wanted.version and each.leftover is None for each in replicas)
        other = next((each.container for each in replicas if not each.container.revision.matches(wanted)), None)
        if same and settled and other is not None and endpoint.served.get(spec.selector, wanted) is None:
            reason = configuration_difference(endpoint, spec, wanted, other)
            raise Refused(f"only the image can be rolled back, and {reason}", code="configuration_changed")


def _tied_to(spec: DockerSpec, replicas: Sequence[Replica], endpoint: Endpoint) -> str:
    """Name a container that would not outlast their replacement, with how it is tied to them, or return ""."""
    users = (entry.name for entry in endpoint.listed for each in replicas if entry.uses_network_of(each.container))
    if sharer := next(users, endpoint.sharers.get(spec.selector, "")):
        return f"{sharer} shares a namespace of"
    own = {each.container.id for each in replicas}
    linkers = (name for entry in endpoint.listed if entry.id in own for name in entry.linked_from)
    return next((f"{replica_name(name)} has a legacy link to" for name in linkers), "")


def _manual_replacement_hint(request: ActionRequest, owner: Container) -> str:
    """Return instructions for manually replacing containers that are tied together.

    For an update they name no digest, which would pin the image.
    """
    version = str(request.params.get("version", "")) if request.kind in ROLLOUTS else ""
    version = unpinned(version) if request.source == Source.FOLLOW else version
    if NUMBER not in owner.labels:
        return "recreate them together" + f", with {version} pulled again" * bool(version)
    if request.source == Source.FOLLOW and same_tag(version, owner.version):
        return "run docker compose pull, and recreate them together with docker compose up"
    return f"put {version} into the file, and " * bool(version) + "recreate them together with docker compose up"


def _named(request: ActionRequest) -> Revision:
    return Revision(version=str(request.params.get("version", "")), definition=str(request.params.get(DEFINITION, "")))


def configuration_difference(endpoint: Endpoint, spec: DockerSpec, revision: Revision, container: Container) -> str:
    """Explain how a container differs from a revision whose configuration the plane does not have."""
    recorded = endpoint.state.settings(spec.selector, revision)
    names = (
        "its configuration" if recorded is None else ", ".join(configuration.differences(recorded, container.settings))
    )
    remedy = "run the container again with the earlier settings"
    remedy = remedy if spec.container else "undo the edit and run docker compose up -d"
    return f"{replica_name(container.name)} differs from that revision in {names}; {remedy}"


def removed_part(spec: DockerSpec, earlier: Container, exists: Callable[[str], bool]) -> str:
    """Name a removed network or volume of this container, or return "". The engine would create an empty volume."""
    body = json.loads(earlier.inspection)
    for network in body["NetworkSettings"]["Networks"] or ():
        if network not in ("none", "host") and not exists(f"/networks/{network}"):
            remedy = "create it again" if spec.container else "undo the edit and run docker compose up -d"
            return f"the network {network} of that revision was removed; {remedy}"
    for volume in (each["Name"] for each in body["Mounts"] or () if each["Type"] == "volume"):
        if not configuration.ANONYMOUS_VOLUME.fullmatch(volume) and not exists(f"/volumes/{volume}"):
            return f"the volume {volume} of that revision was removed; create it again with its data"
    return ""


def _on_request_only(what: str, reason: str) -> Refused:
    return Refused(f"{what} is restarted only on request, because {reason}", code=ON_REQUEST_ONLY)


def _runs_job(spec: DockerSpec) -> Refused:
    return Refused(f"{spec.selector} is a job, so another revision of it runs only on request", code=ON_REQUEST_ONLY)


def check_other_healer(endpoint: Endpoint, replicas: Sequence[Replica]) -> None:
    for healer in endpoint.healers:
        label = healer.env.get("AUTOHEAL_CONTAINER_LABEL", "autoheal")
        for container in (replica.container for replica in replicas if replica.container.alive):
            if label == "all" or container.labels.get(label) == "true":
                reason = f"docker-autoheal also restarts {container.name}; hand over with docker stop {healer.name}"
                raise Refused(reason, code="other_healer")


def check_swarm(request: ActionRequest, declared: Service, service: SwarmService, engine: Engine) -> None:
    kind, spec = request.kind, spec_of(declared)
    if service.replicas is None and kind in (Kind.SCALE, Kind.START, Kind.STOP):
        raise Refused(f"{spec.selector} is not in replicated mode, so it has no count to set", code="not_scalable")
    if kind == Kind.DEPLOY and service.spec.get("UpdateConfig", {}).get("FailureAction") == "continue":
        reason = f"a broken image would replace every task of {spec.swarm}; set --update-failure-action pause"
        raise Refused(reason, code="unsafe_update")
    if kind == Kind.RESTART and not request.is_manual and (service.on_request_only or not spec.heal):
        raise _on_request_only(spec.selector, service.on_request_only or _NOT_HEALED)
    if kind in ROLLOUTS and not request.is_manual and service.runs_once:
        raise _runs_job(spec)
    outdated = any(image_of(task["Spec"]) != service.image for task in service.running)
    if service.update_state == "paused" and outdated and kind in (Kind.SCALE, Kind.START, Kind.RESTART):
        reason = f"any write would resume the failed update of {spec.swarm}; roll back or deploy first"
        raise Refused(reason, code="update_paused")
    grows = kind in (Kind.SCALE, Kind.START) and int(request.params.get("replicas", 0)) > (service.replicas or 0)
    version = service.version(service.image)
    if (grows or (outdated and kind == Kind.RESTART)) and declared.quarantine_of(Revision(version=version)):
        remedy = f"roll back, deploy another version, or run fleetwarden quarantine clear {declared.name}"
        reason = f"Swarm would make new tasks from {version}, which is in quarantine; {remedy}"
        raise Refused(reason, code="quarantined")
    if kind == Kind.DEPLOY and not (request.is_manual or spec.registry_auth):
        _check_pullable(str(request.params["version"]), service, engine)


def _check_pullable(version: str, service: SwarmService, engine: Engine) -> None:
    """Refuse a stop-first update of a Swarm service whose nodes probably cannot pull the image.

    Swarm does not show its stored login, so only a failed pull reveals that the login is missing or expired.
    """
    if not (service.stops_first and service.running and service.earlier_pull_error) or service.written_by_other:
        return
    try:
        engine.get(f"/distribution/{version}/json")  # without a login
    except EngineError as error:
        name = service.spec["Name"]
        raise Refused(
            f"{name} stops a task before its successor starts, and its nodes could not pull the last image; set "
            f"docker.registry_auth: true, or renew their login with docker service update --with-registry-auth {name}",
            code="cannot_pull",
        ) from error

"""Checks that refuse an action before it changes anything.  Each raises Refused."""

from __future__ import annotations

import re
from collections.abc import Sequence

from fleetwarden.adapters.substrates.docker.compose_files import lost_setting
from fleetwarden.adapters.substrates.docker.container import Container
from fleetwarden.adapters.substrates.docker.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.replicas import Replica
from fleetwarden.adapters.substrates.docker.spec import DockerSpec, spec_of
from fleetwarden.adapters.substrates.docker.swarm import SwarmService, image_of
from fleetwarden.domain.actions import ActionRequest, Kind, Revision
from fleetwarden.domain.blocks import ON_REQUEST_ONLY
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.rollouts.versions import ROLLOUTS

__all__ = ["check_containers", "check_other_healer", "check_scalable", "check_swarm"]


def check_scalable(spec: DockerSpec, template: Container) -> None:
    if spec.container:
        reason = "a named container is one replica; select a Compose service"
    elif template.exclusive:
        reason = f"replicas cannot share its {template.exclusive}; remove that from the Compose file"
    elif not re.search(rf"[-_]{re.escape(spec.service)}[-_]{template.number}$", template.name):
        reason = "it has a fixed container_name; remove that from the Compose file"
    else:
        return
    raise Refused(f"cannot scale {spec.selector}: {reason}", code="not_scalable")


def check_containers(request: ActionRequest, spec: DockerSpec, endpoint: Endpoint) -> None:
    """Uses the endpoint's latest read."""
    replicas, kind = endpoint.last.get(spec.selector, ()), request.kind
    for replica in replicas:
        container = replica.container
        if int(request.params.get("replicas", 0)) > len(replicas) and replica.leftover is None:
            check_scalable(spec, container)
        if container.auto_remove and kind not in (Kind.RESTART, Kind.START):
            raise Refused(f"{replica.name} was run with --rm, so stopping it would delete it", code="unsupported")
        if kind in ROLLOUTS and (
            users := [entry.name for entry in endpoint.listed if entry.uses_network_of(container)]
        ):
            reason = f"{users[0]} uses the network of {replica.name}; recreate them together with docker compose up"
            raise Refused(reason, code="unsupported")
    clones = kind in ROLLOUTS or int(request.params.get("replicas", 0)) > len(replicas)
    settled = replicas and all(replica.leftover is None for replica in replicas)
    if clones and settled and (setting := lost_setting(replicas[0].container.labels)):
        reason = f"a new container of {spec.selector} would lack {setting}, which only Compose applies"
        raise Refused(f"{reason}; use a config file or the entrypoint, or docker compose up", code="unsupported")
    targets = [replica for replica in replicas if str(request.params.get("replica", replica.name)) == replica.name]
    starts = kind in (Kind.RESTART, Kind.START, *ROLLOUTS) or clones
    if starts and (stuck := next((replica for replica in targets if replica.cannot_start), None)):
        raise Refused(f"{stuck.name} would not start again: {stuck.cannot_start}", code="namespace_lost")
    if kind == Kind.RESTART and not request.is_manual:
        if targets and all(replica.on_request_only for replica in targets):
            raise _on_request_only(request, f"{targets[0].name} ({targets[0].detail})", targets[0].on_request_only)
        unhealthy = (replica for replica in replicas if replica.container.health == "unhealthy")
        check_other_healer(endpoint, [replica for replica in unhealthy if not replica.container.probed_by_plane])


def _on_request_only(request: ActionRequest, what: str, reason: str) -> Refused:
    command = f"fleetwarden action propose restart {request.target} --reason …"
    return Refused(f"{what} is restarted only on request, because {reason}: {command}", code=ON_REQUEST_ONLY)


def check_other_healer(endpoint: Endpoint, replicas: Sequence[Replica]) -> None:
    for healer in endpoint.healers:
        label = healer.env.get("AUTOHEAL_CONTAINER_LABEL", "autoheal")
        for container in (replica.container for replica in replicas if replica.container.alive):
            if label == "all" or container.labels.get(label) == "true":
                reason = f"docker-autoheal also restarts {container.name}; hand over with docker stop {healer.name}"
                raise Refused(reason, code="other_healer")


def check_swarm(request: ActionRequest, declared: Service, service: SwarmService) -> None:
    kind, spec = request.kind, spec_of(declared)
    if service.replicas is None and kind in (Kind.SCALE, Kind.START, Kind.STOP):
        raise Refused(f"{spec.selector} is not in replicated mode, so it has no count to set", code="not_scalable")
    if kind == Kind.DEPLOY and service.spec.get("UpdateConfig", {}).get("FailureAction") == "continue":
        reason = f"a broken image would replace every task of {spec.swarm}; set --update-failure-action pause"
        raise Refused(reason, code="unsafe_update")
    if kind == Kind.RESTART and not request.is_manual and service.on_request_only:
        raise _on_request_only(request, spec.selector, service.on_request_only)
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

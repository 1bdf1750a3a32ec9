"""The settings of a workload's revisions, for the history of its releases. They are not masked yet."""

from collections.abc import Collection, Mapping
from typing import Any

import msgspec

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.container import Container, environment_of
from fleetwarden.adapters.substrates.docker.workloads.swarm import read_services
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.releases.differences import RevisionSettings, flattened

_NOT_SETTINGS = ("Env", "Labels", "Image", "NetworkMode", "Links")  # listed in another form, or different in each clone


def kept_settings(
    endpoint: Endpoint, spec: DockerSpec, revisions: Collection[Revision]
) -> dict[Revision, RevisionSettings]:
    """Return the settings of each given revision that runs or has served. Raises FleetError."""
    if spec.swarm:
        templates = {each.revision: each.template for each in endpoint.templates.of(spec.selector)}
        for service in read_services(endpoint.engine, [spec.swarm]).values():
            templates |= {
                each: service.spec["TaskTemplate"] for each in revisions if each.definition == service.template
            }
        return {each: _task_settings(templates[each]) for each in revisions if each in templates}
    containers = {each: kept.like("") for each in revisions if (kept := endpoint.served.get(spec.selector, each))}
    running = (each.container for each in endpoint.replicas_of(spec, observed=True))
    containers = {each.revision: each for each in running} | containers
    return {each: _container_settings(containers[each]) for each in revisions if each in containers}


def _container_settings(container: Container) -> RevisionSettings:
    """Return the settings that are part of the container's revision, which all of its replicas share."""
    body = msgspec.json.decode(container.inspection)
    declared = {**body["Config"], **body["HostConfig"]}
    settings = {name: declared.get(name) for name in container.settings if name not in _NOT_SETTINGS}
    own = {
        name: value for name, value in container.labels.items() if not name.startswith((labels.COMPOSE, "fleetwarden."))
    }
    mounts = {each["Destination"]: each.get("Name") or each["Source"] for each in body.get("Mounts") or ()}
    return flattened({**settings, "image": container.version, "env": container.env, "Labels": own, "Mounts": mounts})


def _task_settings(template: Mapping[str, Any]) -> RevisionSettings:
    container = template.get("ContainerSpec", {})
    rest = {
        name: value
        for name, value in {**template, **container}.items()
        if name not in ("ContainerSpec", "Env", "Image")
    }
    return flattened({**rest, "image": container.get("Image"), "env": environment_of(container)})

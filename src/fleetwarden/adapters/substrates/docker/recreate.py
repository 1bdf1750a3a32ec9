"""Create containers, and replace one so that the engine's state alone suffices to recover after any write.

The new container names the old one in a label.  While both exist, `resolve` can complete or revert the replacement.
Each function skips the writes whose effect it finds.
"""

from __future__ import annotations

import json

from fleetwarden.adapters.substrates.docker import clone, hooks, labels
from fleetwarden.adapters.substrates.docker.container import Container, ExitCause, platform_in
from fleetwarden.adapters.substrates.docker.copied_files import copy_files
from fleetwarden.adapters.substrates.docker.engine import Json
from fleetwarden.adapters.substrates.docker.images import local_id, pinned_platform, platform_of
from fleetwarden.adapters.substrates.docker.operation import Operation
from fleetwarden.adapters.substrates.docker.replicas import Replica
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import InstanceStatus

__all__ = ["add_replica", "admit", "complete", "create_replacement", "rename", "resolve", "revert", "start"]


def start(operation: Operation, container_id: str) -> None:
    body = _inspect(operation, container_id)
    if body["State"]["Status"] == "created":
        for name, settings in json.loads(body["Config"]["Labels"].get(labels.NETWORKS, "{}")).items():
            if name not in body["NetworkSettings"]["Networks"]:
                operation.write(f"/networks/{name}/connect", {"Container": container_id, "EndpointConfig": settings})
        copy_files(operation, body, operation.endpoint.compose.declared(Container.from_inspection(body)).copied)
    if body["State"]["Paused"] or not body["State"]["Running"]:
        operation.write(f"/containers/{container_id}/{'unpause' if body['State']['Paused'] else 'start'}")


def add_replica(operation: Operation, template: Container, number: int, policy_of: Container) -> str:
    """Returns the name, whose uniqueness also keeps a late duplicate of the call from adding a second container."""
    name = f"{labels.replica_name(template.name).removesuffix(str(template.number))}{number}"
    if not local_id(operation.engine, template.image_id):
        reason = f"the engine no longer has the image of {template.name}, as after a rebuild of its tag"
        raise Refused(f"{reason}; deploy {template.version} first", code="image_missing")
    body = clone.sibling(_inspect(operation, template.id), number)
    if policy_of is not template:
        body["HostConfig"]["RestartPolicy"] = _inspect(operation, policy_of.id)["HostConfig"]["RestartPolicy"]
    created = _create(operation, name, body, template.version, template.image_id, template.platform)
    try:
        start(operation, created)
        if failure := hooks.post_start(operation, Container.from_inspection(_inspect(operation, created))):
            raise Refused(failure, code="hook_failed")
    except Refused:
        operation.write(f"/containers/{created}", method="DELETE", v=1, force=1)
        raise
    return name


def create_replacement(
    operation: Operation, old: Container, version: str, image_id: str, *, hold_aliases: bool, earlier: bytes | None
) -> tuple[Container, list[str]]:
    """Returns the new container, and the settings that follow the new image although they might have been declared.

    With the inspection of an `earlier` container of that image, it gets that one's configuration.
    """
    compose, source = operation.endpoint.compose, _inspect(operation, old.id)
    old_image, new_image = (operation.engine.find(f"/images/{each}/json") or {} for each in (old.image_id, image_id))
    back_to = new_image.get("Config") if operation.call.request.kind == Kind.ROLLBACK else None
    if earlier is not None:
        source, old_image, back_to = clone.as_earlier(source, json.loads(earlier)), new_image, None
    declared = compose.declared(old) if earlier is None else compose.declared_before(source["Config"]["Labels"], old)
    body = clone.replacement(source, old_image.get("Config"), declared, hold_aliases=hold_aliases, back_to=back_to)
    if earlier is None and labels.CONFIG_HASH in old.labels and version != old.version:
        body["Labels"][labels.CONFIG_HASH] = compose.hash_with(old, version)
    platform = (platform_in(source) if earlier else pinned_platform(operation, old)) or platform_of(new_image)
    new_id = _create(operation, labels.replica_name(old.name) + labels.NEW, body, version, image_id, platform)
    new = _inspect(operation, new_id)
    return Container.from_inspection(new), clone.changed(source, new) if declared.problem else []


def rename(operation: Operation, container: Container, suffix: str) -> None:
    if container.name != (name := labels.replica_name(container.name) + suffix):
        operation.write(f"/containers/{container.id}/rename", name=name)


def admit(operation: Operation, container_id: str) -> None:
    """Give a healthy container the aliases that were held back. The engine can set them only when it connects."""
    body = _inspect(operation, container_id)
    for name, settings in json.loads(body["Config"]["Labels"].get(labels.ALIASES, "{}")).items():
        attached = body["NetworkSettings"]["Networks"].get(name)
        if attached is not None and set(settings["Aliases"]) <= set(attached.get("Aliases") or ()):
            continue
        if attached is not None:
            operation.write(f"/networks/{name}/disconnect", {"Container": container_id})
        operation.write(f"/networks/{name}/connect", {"Container": container_id, "EndpointConfig": settings})
    operation.endpoint.inventory.invalidate(container_id)


def complete(operation: Operation, new: Container, old: Container | None) -> None:
    """The old container is removed last: until then it marks the replacement as unfinished."""
    admit(operation, new.id)
    if old is not None:
        if old.alive:
            operation.end_run(old, ExitCause.INTERRUPTED)
        rename(operation, old, labels.OLD)
    rename(operation, new, "")
    if old is not None:
        operation.write(f"/containers/{old.id}", method="DELETE")


def resolve(operation: Operation, replica: Replica) -> None:
    """Complete an interrupted replacement if the new container is healthy; otherwise revert it."""
    assert replica.leftover is not None
    new, old = replica.container, replica.leftover
    if new.labels.get(labels.REPLACES) != old.id:
        new, old = old, new
    if healthy := new.serving and not (new.restart_count or old.serving):
        complete(operation, new, old)
    else:
        revert(operation, old.id, new.id, restart=replica.status is not InstanceStatus.UNKNOWN)
    operation.completed.append(f"{'completed' if healthy else 'reverted'} the replacement of {replica.name}")


def revert(operation: Operation, old_id: str, new_id: str, *, restart: bool) -> None:
    """The new container is removed last: until then it marks the replacement as unfinished."""
    old_body, new_body = _inspect(operation, old_id), _inspect(operation, new_id)
    old, new = Container.from_inspection(old_body), Container.from_inspection(new_body)
    if new.alive:
        operation.end_run(new, ExitCause.INTERRUPTED)
    rename(operation, new, labels.NEW)
    rename(operation, old, "")
    if old_body["HostConfig"]["RestartPolicy"] != (policy := new_body["HostConfig"]["RestartPolicy"]):
        operation.write(f"/containers/{old_id}/update", {"RestartPolicy": policy})
    if not restart and not old.alive:
        operation.endpoint.state.update(old_id, own_cause=ExitCause.STOPPED)
    elif not old.alive:
        operation.write(f"/containers/{old_id}/start")
        operation.note(hooks.post_start(operation, old))
    operation.write(f"/containers/{new_id}", method="DELETE", v=1)  # inherited volumes are mounted by name, and stay


def _create(operation: Operation, name: str, body: Json, version: str, image_id: str, platform: str = "") -> str:
    moved = local_id(operation.engine, version) != image_id
    body = clone.with_image(body, version=version, image_id=image_id, tag_moved=moved, key=operation.call.key)
    body = clone.with_successors(body, operation.endpoint.listed)
    return str(operation.write("/containers/create", body, name=name, platform=platform or None)["Id"])


def _inspect(operation: Operation, container_id: str) -> Json:
    return dict(operation.engine.get(f"/containers/{container_id}/json"))

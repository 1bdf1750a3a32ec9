"""Create containers, and replace one so that the engine's state alone suffices to recover after any write.

The new container names the old one in a label.  While both exist, `resolve` can complete or revert the replacement.
Each function skips the writes whose effect it finds.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from functools import partial

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions import addresses, clone, hooks
from fleetwarden.adapters.substrates.docker.actions.guards import removed_part
from fleetwarden.adapters.substrates.docker.actions.images import (
    compose_label,
    defaults,
    local_id,
    pinned_platform,
    platform_of,
)
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.compose.copied_files import read_files
from fleetwarden.adapters.substrates.docker.workloads import start_lock
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause, platform_in
from fleetwarden.adapters.substrates.docker.workloads.image_defaults import config_of
from fleetwarden.adapters.substrates.docker.workloads.inventory import Listed
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import InstanceStatus
from fleetwarden.domain.images import same_tag, unpinned
from fleetwarden.domain.releases.versions import SIDE_EFFECT
from fleetwarden.domain.rollout_state import StoppedContainer


def start(operation: Operation, container_id: str, had: Mapping[str, str] = {}, *, beside: bool = False) -> None:
    """Start or unpause a container, first connecting the networks and copying the files of a new one.

    `had` gives the addresses of its last run. For a start `beside` the old container, a changed address is noted at the
    takeover.
    """
    body = _inspect(operation, container_id)
    operation.unlock(Container.from_inspection(body))
    if body["State"]["Status"] == "created":
        for name, settings in json.loads(body["Config"]["Labels"].get(labels.NETWORKS, "{}")).items():
            if name not in body["NetworkSettings"]["Networks"]:
                operation.write(f"/networks/{name}/connect", {"Container": container_id, "EndpointConfig": settings})
        if archive := _files_for(operation, body):
            operation.write(f"/containers/{container_id}/archive", archive, method="PUT", path="/")
    if body["State"]["Paused"]:
        operation.write(f"/containers/{container_id}/unpause")
    elif not body["State"]["Running"]:
        wanted = addresses.inherited(body) if body["State"]["Status"] == "created" else had
        with _keeping_addresses(operation, body, wanted, notes=not beside):
            operation.write(f"/containers/{container_id}/start")


@contextmanager
def _keeping_addresses(
    operation: Operation, body: Json, wanted: Mapping[str, str], *, notes: bool = True
) -> Iterator[None]:
    """Reserve the wanted addresses for a container that starts within this block.

    If the container does not get them, the outcome names its dependants.
    """
    operation.check_deadline()
    listed, container = operation.endpoint.listed, Container.from_inspection(body)
    alone = operation.endpoint.addressing if wanted else nullcontext()
    with alone, addresses.reserved(operation.endpoint, wanted, container, operation.left_s / 2):
        yield
    if notes:
        _note_address(operation, container, wanted, listed)


def note_takeover(operation: Operation, new: Container) -> None:
    """Note a changed address when a container that started `beside` the old one replaces it."""
    _note_address(operation, new, addresses.inherited(json.loads(new.inspection)), operation.endpoint.listed)


def _note_address(operation: Operation, container: Container, had: Mapping[str, str], listed: Sequence[Listed]) -> None:
    if had and (dependants := addresses.dependants(container, listed)):
        with suppress(EngineError):  # the start has succeeded
            assigned = addresses.assigned(_inspect(operation, container.id))
            if any(had.get(name, address) != address for name, address in assigned.items()):
                name = labels.replica_name(container.name)
                operation.note(moved := f"{name} has another IP address: {addresses.cached_by(dependants)}")
                if not operation.engine.is_podman:  # where every replacement has one
                    operation.evidence[SIDE_EFFECT] = moved


def _files_for(operation: Operation, clone: Json) -> bytes:
    """Return an archive of the secrets and configs that Compose would have copied into the clone.

    They come from the clone's revision, or else from its original container.
    """
    found = clone["Config"]["Labels"]
    if labels.NUMBER not in found or labels.SOURCE not in found:
        return b""
    if operation.served is not None and operation.served.files is not None:
        return operation.served.files
    paths = operation.endpoint.compose.declared(Container.from_inspection(clone)).copied
    return read_files(operation.engine, found[labels.SOURCE], clone, paths)


def add_replica(operation: Operation, template: Container, number: int, policy_of: Container) -> str:
    """Create and start another replica from the template, and return its name.

    Because the name is unique, a late duplicate of the call cannot add a second container.
    """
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
    operation: Operation,
    old: Container,
    version: str,
    image_id: str,
    *,
    hold_aliases: bool,
    marks: Mapping[str, str] = {},
    had: Mapping[str, str] = {},
    has_served: bool = False,
) -> tuple[Container, list[str]]:
    """Create the container that replaces `old`.

    Also return the settings that follow the new image although they might have been declared. In a rollback, the
    container gets the configuration of the revision if that is known. `had` is as in `start`. `marks` are further
    labels. If the old container `has_served`, the new container is known not to be a job.
    """
    compose, source = operation.endpoint.compose, _inspect(operation, old.id)
    source["HostConfig"]["RestartPolicy"] = _declared_policy(operation, source)
    kept = dict(had) or addresses.to_keep(source, rollback=operation.call.request.kind == Kind.ROLLBACK)
    new_image = operation.engine.find(f"/images/{image_id}/json") or {}
    back_to = config_of(new_image) if operation.call.request.kind == Kind.ROLLBACK else None
    earlier = None if operation.served is None else operation.served.like(labels.replica_name(old.name))
    if earlier is not None:
        source, back_to = _with_earlier_config(operation, old, source, earlier), None
    declared, inherited = compose.declared(earlier or old), defaults(operation.endpoint, (earlier or old).image_id)
    body = clone.replacement(source, inherited, declared, hold_aliases=hold_aliases, back_to=back_to)
    body["Labels"] |= {labels.ADDRESSES: json.dumps(kept)} if kept else {}
    if inherited is None and declared.problem and (earlier or old).image_id != image_id:
        operation.note(f"{old.name} kept the old image's command and variables, since its defaults are unknown")
    if earlier is None and (named := image_for_file(operation, old, version)):
        body["Labels"][labels.CONFIG_HASH] = _shared_config_hash(operation) or compose.hash_with(old, named)
        body["Env"] = _with_variables(body.get("Env") or (), compose.variables_with(old, named))
    if earlier is not None and not _is_exact(operation, old, earlier):
        body["Labels"] |= {labels.CONFIG_HASH: "", labels.RESTORED_HASH: labels.config_hash(earlier.labels)}
        operation.note(
            "its name, hooks, secrets or configs may still differ: restore the file and run docker compose up"
        )
    restarts = (source["HostConfig"]["RestartPolicy"] or {}).get("Name", "") not in ("", "no")
    if operation.call.request.kind == Kind.DEPLOY and has_served and not (restarts or old.health):
        body["Labels"].setdefault(labels.JOB, "false")  # or an early crash would make it look like one
    body["Labels"] |= marks
    platform = (platform_in(source) if earlier else pinned_platform(operation, old)) or platform_of(new_image)
    body["Labels"] |= compose_label(operation.engine, old, image_id, platform)
    new_id = _create(operation, labels.replica_name(old.name) + labels.NEW, body, version, image_id, platform)
    new = _inspect(operation, new_id)
    return Container.from_inspection(new), clone.changed(source, new) if declared.problem else []


def _with_variables(environment: Sequence[str], changed: Mapping[str, str]) -> list[str]:
    kept = (each for each in environment if each.partition("=")[0] not in changed)
    return [*kept, *(f"{name}={value}" for name, value in changed.items())]


def image_for_file(operation: Operation, old: Container, version: str) -> str:
    """Return the image that its Compose file has to name for this version, or "" if the file need not change."""
    followed = operation.call.service.follow is not None and not operation.spec.override_file
    as_in_file = same_tag(version, old.version) if followed else version == old.version
    if as_in_file or labels.CONFIG_HASH not in old.labels:
        return ""
    return unpinned(version) if followed else version


def _is_exact(operation: Operation, old: Container, earlier: Container) -> bool:
    """Whether a rollback restores all that Compose's hash covers. Otherwise Compose has to recreate the container."""
    assert operation.served is not None
    known = operation.served.files is not None and labels.replica_name(old.name) in operation.served.containers
    return known or labels.config_hash(old.labels) == labels.config_hash(earlier.labels) or not earlier.number


def _shared_config_hash(operation: Operation) -> str:
    """Return the config hash of a container that this action has created, or "".

    Reusing the hash gives all replicas the same revision.
    """
    found = (each.newest.labels for each in operation.endpoint.last.get(operation.spec.selector, ()))
    return next(
        (each.get(labels.CONFIG_HASH, "") for each in found if each.get(labels.ACTION) == operation.call.key), ""
    )


def _with_earlier_config(operation: Operation, old: Container, source: Json, earlier: Container) -> Json:
    """Return the `source` inspection with the configuration of an earlier container.

    If a release has renewed the anonymous volumes, the earlier volumes return unless the new ones were in use.
    """
    before, engine = json.loads(earlier.inspection), operation.engine
    if reason := removed_part(operation.spec, earlier, engine.exists):
        raise Refused(reason, code="configuration_changed")
    own = labels.replica_name(earlier.name) == labels.replica_name(old.name)
    volumes, current = clone.anonymous_volumes(before) if own else {}, clone.anonymous_volumes(source)
    in_use = old.revision in operation.endpoint.state.revisions(operation.spec.selector)
    for path, name in volumes.items():
        if current.get(path) == name or not engine.exists(f"/volumes/{name}"):
            continue
        if in_use and path in current:
            operation.note(f"{old.name} keeps the release's volume at {path}; the earlier one is {name[:12]}")
        else:
            current[path] = name
    return clone.as_earlier(source, before, current)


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
        own = addresses.assigned(body)  # with another, its open connections would hang
        with _keeping_addresses(operation, body, {name: own[name]} if name in own else {}):
            operation.write(f"/networks/{name}/connect", {"Container": container_id, "EndpointConfig": settings})
    operation.endpoint.inventory.invalidate(container_id)


def complete(operation: Operation, new: Container, old: Container | None) -> None:
    """Finish a replacement: give the new container the replica's name, and remove the old container.

    The old container is removed last, because until then it marks the replacement as unfinished.
    """
    admit(operation, new.id)
    if old is not None:
        if old.alive:
            operation.end_run(old, ExitCause.INTERRUPTED)
        rename(operation, old, labels.OLD)
    rename(operation, new, "")
    if old is not None:
        operation.write(f"/containers/{old.id}", method="DELETE")


def resolve(operation: Operation, replica: Replica, *, replaced_next: bool = False) -> None:
    """Complete an interrupted replacement if the new container is healthy or was committed; otherwise revert it.

    An old container that is `replaced_next` is not started, since it would be stopped in the middle of its start.
    """
    assert replica.leftover is not None
    new, old = replica.container, replica.leftover
    if new.labels.get(labels.REPLACES) != old.id:
        new, old = old, new
    proven = operation.endpoint.state.history(new.id).committed or (new.serving and not new.restart_count)
    if healthy := proven and not old.serving:
        complete(operation, new, old)
    else:
        wanted = replica.status is not InstanceStatus.UNKNOWN
        revert(operation, old.id, new.id, restart=wanted and not replaced_next)
        if wanted and replaced_next and not old.alive:  # a repair starts it if that replacement does not happen
            operation.endpoint.state.update(old.id, own_cause=ExitCause.INTERRUPTED)
    operation.completed.append(f"{'completed' if healthy else 'reverted'} the replacement of {replica.name}")


def revert(operation: Operation, old_id: str, new_id: str, *, restart: bool) -> None:
    """Undo a replacement: give the old container its name back, and remove the new container.

    The new container is removed last, because until then it marks the replacement as unfinished. It is also removed if
    the old container cannot start, or Compose would start both on the same volumes.
    """
    old_body, new_body = _inspect(operation, old_id), _inspect(operation, new_id)
    remove_new = partial(operation.write, f"/containers/{new_id}", method="DELETE", v=1)  # inherited volumes stay
    old, new = Container.from_inspection(old_body), Container.from_inspection(new_body)
    if new.alive:
        operation.end_run(new, ExitCause.INTERRUPTED)
    rename(operation, new, labels.NEW)
    rename(operation, old, "")
    operation.unlock(old)
    policy, own = _declared_policy(operation, new_body), _declared_policy(operation, old_body)
    if policy["Name"] in ("", "no") and own["Name"] not in ("", "no"):  # an interrupted stop may have suspended it
        policy = own
    if old_body["HostConfig"]["RestartPolicy"] != policy:
        operation.write(f"/containers/{old_id}/update", {"RestartPolicy": policy})
    operation.endpoint.state.update(old_id, restart_policy=None)
    if not restart and not old.alive:
        operation.endpoint.state.update(old_id, own_cause=ExitCause.STOPPED)
    elif not old.alive:
        try:
            with _keeping_addresses(operation, old_body, addresses.inherited(new_body)):
                operation.write(f"/containers/{old_id}/start")
        except Refused:
            if Container.from_inspection(_inspect(operation, old_id)).start_error:
                remove_new()
            raise
        operation.note(hooks.post_start(operation, old))
    remove_new()


def as_found(operation: Operation, container: Container) -> StoppedContainer:
    """Return what is needed to start a container as it is now."""
    body = json.loads(container.inspection) | {"RestartCount": container.restart_count}
    suspended = operation.endpoint.state.history(container.id).restart_policy
    is_rollback = operation.call.request.kind == Kind.ROLLBACK
    return StoppedContainer(
        name=labels.replica_name(container.name),
        was_running=container.alive,
        run=container.started_at,
        restart_policy=suspended or (container.restart_policy, container.retries_max),
        addresses=addresses.to_keep(body, rollback=is_rollback) if container.alive else {},
    )


def _declared_policy(operation: Operation, body: Json) -> Json:
    """Return the container's restart policy, or its original policy if a rollout has suspended that."""
    recorded = operation.endpoint.state.history(body["Id"]).restart_policy
    policy: Json = body["HostConfig"]["RestartPolicy"]
    return policy if recorded is None else {"Name": recorded[0] or "no", "MaximumRetryCount": recorded[1]}


def set_restart_policy(operation: Operation, old: Container, name: str) -> None:
    """Change the old container's restart policy, and record its declared policy.

    A revert takes the declared policy from the new container, or else from the plane's state.
    """
    if operation.endpoint.state.history(old.id).restart_policy is None:
        operation.endpoint.state.update(old.id, restart_policy=(old.restart_policy, old.retries_max))
    operation.write(f"/containers/{old.id}/update", {"RestartPolicy": {"Name": name}})


def reinstate(operation: Operation, old: Container) -> None:
    """Give a container its name and restart policy back, after another tool has removed its replacement."""
    operation.unlock(old)
    if (policy := operation.endpoint.state.history(old.id).restart_policy) is not None:
        name, retries = policy
        operation.write(f"/containers/{old.id}/update", {"RestartPolicy": {"Name": name, "MaximumRetryCount": retries}})
        operation.endpoint.state.update(old.id, restart_policy=None)
    if all(each.name != labels.replica_name(old.name) for each in operation.endpoint.listed):
        rename(operation, old, "")


def _create(operation: Operation, name: str, body: Json, version: str, image_id: str, platform: str = "") -> str:
    moved = local_id(operation.engine, version) != image_id
    body = clone.with_image(body, version=version, image_id=image_id, tag_moved=moved, key=operation.call.key)
    body = clone.with_successors(body, operation.endpoint.listed)
    return str(operation.write("/containers/create", body, name=name, platform=platform or None)["Id"])


def _inspect(operation: Operation, container_id: str) -> Json:
    return start_lock.without_lock(operation.engine.get(f"/containers/{container_id}/json"))

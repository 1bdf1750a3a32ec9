"""Whether the host still has a container's data folders. The engine would create empty ones at its next start."""

from __future__ import annotations

import io
import json
import os
import tarfile

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.workloads.container import Container, is_data_mount
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import InstanceStatus, Service

__all__ = ["check_sources", "missing_source", "refused_source", "with_missing_source"]

_LIST_S = 5
_EMPTY_BYTES_MAX = 16_384  # of the archive of a folder that the engine has just created


def check_sources(request: ActionRequest, service: Service, endpoint: Endpoint, container: Container) -> None:
    """Refuse an automatic start on an empty folder, unless its data is disposable. A deploy waits instead."""
    starts = request.kind in (Kind.RESTART, Kind.START, Kind.ROLLBACK) or request.direction == "up"
    guarded = starts and not (request.is_manual or service.rollout.reversible)
    if guarded and (risk := missing_source(endpoint, container)):
        raise Refused(risk, code="data_missing")


def with_missing_source(service: Service, endpoint: Endpoint, replica: Replica) -> Replica:
    """A failed replica is incurable once an action has found one of its folders missing."""
    risk = replica.status is InstanceStatus.DOWN and _recorded(endpoint, replica.container)
    if not risk or service.rollout.reversible:
        return replica
    return replace(replica, incurable=True, lacks_data=True, detail=f"{risk}, and then restart it")


def missing_source(endpoint: Endpoint, container: Container, *, compare: bool = True) -> str:
    """The risk in words, or "". It lasts for the container's run, since even `docker cp` creates an empty folder.

    Only with `compare` does it notice that this has happened already.
    """
    if not _recorded(endpoint, container):
        engine, mounts = endpoint.engine, _data_mounts(container, strict=False)
        replaced = (each["Source"] for each in mounts if compare and _is_replaced(engine, container, each))
        if path := engine.missing_source(mounts) or next(replaced, ""):
            endpoint.state.update(container.id, missing_source=(container.started_at, path))
    return _recorded(endpoint, container)


def refused_source(endpoint: Endpoint, container: Container) -> str:
    """Why the engine would not create its successor, or ""."""
    path = endpoint.engine.missing_source(_data_mounts(container, strict=True))
    return path and f"{path} went missing on the host, and a new container needs it: move it back"


def _data_mounts(container: Container, *, strict: bool) -> list[Json]:
    """A `--mount` is `strict`: the engine itself refuses to start a container without its source."""
    body = json.loads(container.inspection)
    declared = body["HostConfig"].get("Mounts") or ()
    required = {each["Target"] for each in declared if not (each.get("BindOptions") or {}).get("CreateMountpoint")}
    binds = (each for each in body["Mounts"] or () if each["Type"] == "bind" and each["RW"] and is_data_mount(each))
    return [each for each in binds if (each["Destination"] in required) == strict]


def _is_replaced(engine: Engine, container: Container, mount: Json) -> bool:
    """Whether the running container still has files that the host's folder lacks."""
    propagates = mount.get("Propagation", "").endswith(("shared", "slave"))  # as for FUSE, which may be what hangs
    if container.state != "running" or engine.is_podman or propagates:
        return False
    folder = mount["Destination"]
    unmatched: set[bytes] | None = None
    try:
        for _ in range(2):  # a file may come and go between two listings
            if (on_host := _host_paths(engine, container, folder)) is None:
                return False
            own = _container_paths(engine, container, folder) - on_host
            if not (unmatched := own & (unmatched or own)):
                return False
    except (EngineError, tarfile.TarError):
        return False
    return True


def _host_paths(engine: Engine, container: Container, folder: str) -> set[bytes] | None:
    """None if it has files of its own or much below it, unlike a new mount point. An archive mounts the source anew."""
    start = engine.read_start(f"/containers/{container.id}/archive", _EMPTY_BYTES_MAX, path=folder)
    if len(start) == _EMPTY_BYTES_MAX:
        return None
    with tarfile.open(fileobj=io.BytesIO(start), mode="r:") as archive:
        paths = {os.fsencode(each.name).partition(b"/")[2]: each.isdir() for each in archive}
    return set(paths) if all(is_folder or b"/" in path for path, is_folder in paths.items()) else None


def _container_paths(engine: Engine, container: Container, folder: str) -> set[bytes]:
    """Without sockets and other file systems, which an archive may lack. Empty if its image has no `find`."""
    body = {"Cmd": ["find", folder, "-maxdepth", "4", "-xdev", "!", "-type", "s"], "AttachStdout": True}
    run = engine.write("POST", f"/containers/{container.id}/exec", body, {}, _LIST_S)["Id"]
    lines, prefix = engine.attach(f"/exec/{run}/start", _LIST_S).splitlines(), f"{folder}/".encode()
    return {line.removeprefix(prefix) for line in lines if line.startswith(prefix)}


def _recorded(endpoint: Endpoint, container: Container) -> str:
    run, path = endpoint.state.history(container.id).missing_source
    risk = f"{path} went missing on the host, so the container may start without that data"
    return (
        f"{risk}: unless it is back already, set aside any new folder there and move it back"
        if run == container.started_at
        else ""
    )

"""Whether the host still has a container's data folders. The engine would create empty ones at its next start."""

from __future__ import annotations

import json

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.observation.replaced_folders import Folder, compare
from fleetwarden.adapters.substrates.docker.workloads.container import Container, is_data_mount
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import InstanceStatus, Service
from fleetwarden.ports.actuation import ActuationCall

__all__ = ["check_sources", "source_risk", "with_missing_source"]

_REMEDY = "unless it is back already, set aside any new folder there and move it back"
_MISSING = "{} went missing on the host, so the container may start without that data: " + _REMEDY
_STARTED = "the container has restarted, perhaps without the data of {}: " + _REMEDY
_EMPTIED = "{} was emptied or recreated on the host: if it held data, move that back"


def check_sources(request: ActionRequest, service: Service, endpoint: Endpoint, container: Container) -> str:
    """Refuse an automatic start without its data, unless that is disposable. Return a note for the outcome, or ""."""
    starts = request.kind in (Kind.RESTART, Kind.START, Kind.ROLLBACK) or request.direction == "up"
    if not starts or request.is_manual or service.rollout.reversible:
        return ""
    missing, emptied = _examine(endpoint, container)
    if missing:
        raise Refused(_MISSING.format(missing), code="data_missing")
    return emptied and f"but {_EMPTIED.format(emptied)}"


def source_risk(call: ActuationCall, endpoint: Endpoint, container: Container, *, compares: bool) -> str:
    """Why an automatic deploy has to wait, or "". A restart does not show that the data is back."""
    key, run, path = endpoint.state.history(container.id).held_deploy
    if key != call.key:
        required = endpoint.engine.missing_source(_data_mounts(container, strict=True))
        missing, emptied = _examine(endpoint, container, compares=compares and not required)
        if required and not missing:
            return f"{required} went missing on the host, and a new container needs it: move it back"
        run, path = container.started_at, missing or emptied * (not call.service.rollout.reversible)
        if path:
            endpoint.state.update(container.id, held_deploy=(call.key, run, path))
    same_run = _MISSING if _recorded(endpoint, container) else _EMPTIED
    return path and (same_run if run == container.started_at else _STARTED).format(path)


def with_missing_source(service: Service, endpoint: Endpoint, replica: Replica) -> Replica:
    """A failed replica is incurable once an action has found one of its folders missing."""
    path = replica.status is InstanceStatus.DOWN and _recorded(endpoint, replica.container)
    if not path or service.rollout.reversible:
        return replica
    return replace(replica, incurable=True, lacks_data=True, detail=f"{_MISSING.format(path)}, and then restart it")


def _examine(endpoint: Endpoint, container: Container, *, compares: bool = True) -> tuple[str, str]:
    """A missing or replaced source, and an emptied one. The first is recorded, since even `docker cp` recreates it."""
    engine, mounts = endpoint.engine, _data_mounts(container, strict=False)
    missing = _recorded(endpoint, container) or engine.missing_source(mounts)
    compared = (*mounts, *_data_mounts(container, strict=True)) if compares and not missing else ()
    sources = {compare(engine, container, each): each["Source"] for each in compared}
    if missing := missing or sources.get(Folder.REPLACED, ""):
        endpoint.state.update(container.id, missing_source=(container.started_at, missing))
    return missing, sources.get(Folder.EMPTIED, "")


def _data_mounts(container: Container, *, strict: bool) -> list[Json]:
    """A `--mount` is `strict`: the engine itself refuses to start a container without its source."""
    body = json.loads(container.inspection)
    declared = body["HostConfig"].get("Mounts") or ()
    required = {each["Target"] for each in declared if not (each.get("BindOptions") or {}).get("CreateMountpoint")}
    binds = (each for each in body["Mounts"] or () if each["Type"] == "bind" and each["RW"] and is_data_mount(each))
    return [each for each in binds if (each["Destination"] in required) == strict]


def _recorded(endpoint: Endpoint, container: Container) -> str:
    """The source that has vanished in its current run, or ""."""
    run, path = endpoint.state.history(container.id).missing_source
    return path if run == container.started_at else ""

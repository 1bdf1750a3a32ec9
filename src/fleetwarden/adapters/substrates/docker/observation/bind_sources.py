"""Whether the host still has a container's data folders. The engine would create empty ones at its next start."""

from __future__ import annotations

import json
import re

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.observation.replaced_folders import Folder, compare, unmountable_source
from fleetwarden.adapters.substrates.docker.workloads.container import Container, is_data_mount
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import InstanceStatus, Service
from fleetwarden.ports.actuation import ActuationCall

__all__ = ["check_sources", "source_risk", "with_missing_source"]

_DISPOSABLE = re.compile(r"/\.?(logs?|cache|te?mp)$|^/var/(log|cache)/")
_REMEDY = "unless that was meant or it is back already, set aside any new folder there and move it back"
_MISSING = "{} went missing on the host, so the container may start without that data: " + _REMEDY
_STARTED = "the container has restarted, perhaps without the data of {}: " + _REMEDY
_EMPTIED = "{} was emptied or recreated on the host: if it held data, set aside the new folder and move that back"


def check_sources(request: ActionRequest, service: Service, endpoint: Endpoint, container: Container) -> str:
    """Refuse an automatic start without its data, unless that is disposable. Return a warning, or ""."""
    starts = request.kind in (Kind.RESTART, Kind.START, Kind.ROLLBACK) or request.direction == "up"
    if not starts or request.is_manual or service.rollout.reversible:
        return ""
    missing, emptied = _examine(endpoint, container)
    if missing:
        endpoint.state.update(container.id, missing_source=(container.started_at, missing))
        raise Refused(_MISSING.format(missing), code="data_missing")
    return emptied and f"{service.name} may run without its data. {_EMPTIED.format(emptied)}, and then restart it"


def source_risk(call: ActuationCall, endpoint: Endpoint, container: Container, *, compares: bool) -> str:
    """Why an automatic deploy has to wait, or "". After a restart, nothing shows whether the data is back."""
    engine, (key, run, path, risk) = endpoint.engine, endpoint.state.history(container.id).held_deploy
    if path and run != container.started_at:
        return _STARTED.format(path)
    if key == call.key:
        return risk
    if required := engine.missing_source(_binds(container, strict=True)):
        return f"{required} went missing on the host, and a new container needs it: move it back"
    mounts, emptied = _binds(container, strict=False), ""
    if not (missing := engine.missing_source(mounts)) and compares:
        missing, emptied = _examine(endpoint, container)
        missing = missing or unmountable_source(engine, container, mounts)
    found = missing or emptied * (not call.service.rollout.reversible)
    risk = found and (_MISSING if missing else _EMPTIED).format(found)
    if found or path:
        endpoint.state.update(container.id, held_deploy=(found and call.key, container.started_at, found, risk))
    return risk


def with_missing_source(service: Service, endpoint: Endpoint, replica: Replica) -> Replica:
    """A failed replica is incurable once an action has found one of its folders missing."""
    path = _recorded(endpoint, replica.container)
    if path and replica.status is InstanceStatus.UP:  # the next action checks again
        endpoint.state.update(replica.container.id, missing_source=(-1, ""))
    if not path or replica.status is not InstanceStatus.DOWN or service.rollout.reversible:
        return replica
    return replace(replica, incurable=True, lacks_data=True, detail=f"{_MISSING.format(path)}, and then restart it")


def _examine(endpoint: Endpoint, container: Container) -> tuple[str, str]:
    """Of its writable folders: one that is missing or replaced, and one that may be."""
    engine, created = endpoint.engine, _binds(container, strict=False)
    if missing := _recorded(endpoint, container) or engine.missing_source(each for each in created if each["RW"]):
        return missing, ""
    mounts = [each for each in (*created, *_binds(container, strict=True)) if each["RW"]]
    folders = [compare(engine, container, each) for each in mounts]
    if Folder.REPLACED in folders:
        return mounts[folders.index(Folder.REPLACED)]["Source"], ""
    has_volume = any(each["Type"] == "volume" for each in json.loads(container.inspection)["Mounts"] or ())
    all_empty = set(folders) == {Folder.EMPTIED} and not has_volume  # beside its data, an empty one is a spool
    return "", mounts[0]["Source"] if all_empty else ""


def _binds(container: Container, *, strict: bool) -> list[Json]:
    """A `--mount` is `strict`: the engine itself refuses to start a container without its source."""
    body = json.loads(container.inspection)
    declared = body["HostConfig"].get("Mounts") or ()
    required = {each["Target"] for each in declared if not (each.get("BindOptions") or {}).get("CreateMountpoint")}
    binds = (each for each in body["Mounts"] or () if each["Type"] == "bind" and is_data_mount(each))
    needed = (each for each in binds if strict or not _DISPOSABLE.search(each["Destination"]))
    return [each for each in needed if (each["Destination"] in required) == strict]


def _recorded(endpoint: Endpoint, container: Container) -> str:
    """The source that has vanished in its current run, or ""."""
    run, path = endpoint.state.history(container.id).missing_source
    return path if run == container.started_at else ""

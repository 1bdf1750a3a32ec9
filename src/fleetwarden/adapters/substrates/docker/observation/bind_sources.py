"""Whether the host still has a container's data folders. The engine would create empty ones at its next start."""

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.observation.replaced_folders import Folder, compare, unmountable_source
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.folder_reader import binds, data_folders, mounts_volume
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.state import KnownFolder
from fleetwarden.domain.actions import ActionRequest, Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import InstanceStatus, Service
from fleetwarden.ports.actuation import ActuationCall

_REMEDY = "unless that was meant or it is back already, set aside any new folder there and move it back"
_MISSING = "{} went missing on the host, so the container may start without that data: " + _REMEDY
_EMPTIED = "{} was emptied or recreated on the host: if it held data, set aside the new folder and move that back"


def check_sources(request: ActionRequest, service: Service, endpoint: Endpoint, container: Container) -> None:
    """Refuse an automatic start without its data, unless that is disposable."""
    starts = request.kind in (Kind.RESTART, Kind.START, Kind.ROLLBACK) or request.direction == "up"
    if not starts or request.is_manual or service.rollout.reversible:
        return
    if missing := _find_blocking_source(service, endpoint, container, can_wait=False)[0]:
        endpoint.state.update(container.id, missing_source=(container.started_at, missing))
        raise Refused(_MISSING.format(missing), code="data_missing")


def check_files(endpoint: Endpoint, container: Container) -> None:
    """Refuse to replace a running container if neither it nor its successor could start."""
    if container.state == "running" and (path := unmountable_source(endpoint.engine, container)):
        reason = f"{path} is mounted as a file, but is now a folder on the host: remove that, and put the file back"
        raise Refused(reason, code="data_missing")


def source_risk(call: ActuationCall, endpoint: Endpoint, container: Container, *, compares: bool) -> str:
    """Return the reason why a missing or changed bind source blocks an automatic deploy, or "".

    A restart does not end the block, since it creates a missing source.
    """
    engine, (key, run, path, risk) = endpoint.engine, endpoint.state.history(container.id).held_deploy
    if key == call.key or (path and run != container.started_at):
        return risk
    if required := engine.missing_source(binds(container, strict=True)):
        return f"{required} went missing on the host, and a new container needs it: move it back"
    found, reason = engine.missing_source(binds(container, strict=False)), _MISSING
    if not found and compares:
        found, reason = _find_blocking_source(call.service, endpoint, container, can_wait=True)
        found = found or unmountable_source(engine, container)
    risk = found and reason.format(found)
    if found or path:
        endpoint.state.update(container.id, held_deploy=(found and call.key, container.started_at, found, risk))
    return risk


def with_missing_source(service: Service, endpoint: Endpoint, replica: Replica) -> Replica:
    """Mark a failed replica as incurable if an action has found one of its folders missing."""
    path = _recorded_missing_source(endpoint, replica.container)
    if path and replica.status is InstanceStatus.UP:  # the next action checks again
        endpoint.state.update(replica.container.id, missing_source=(-1, ""))
    if not path or replica.status is not InstanceStatus.DOWN or service.rollout.reversible:
        return replica
    return replace(replica, incurable=True, lacks_data=True, detail=f"{_MISSING.format(path)}, and then restart it")


def _find_blocking_source(
    service: Service, endpoint: Endpoint, container: Container, *, can_wait: bool
) -> tuple[str, str]:
    """Return the writable bind source that blocks a start, or "", and a template for the reason.

    Other changes are reported after the start.
    """
    engine, spec, created = endpoint.engine, spec_of(service), binds(container, strict=False)
    if missing := _recorded_missing_source(endpoint, container) or engine.missing_source(
        each for each in created if each["RW"]
    ):
        return missing, _MISSING
    mounts = {each["Destination"]: each for each in data_folders(container) if spec.guard_folders}
    known = {path: endpoint.state.folders(spec.selector).get(path, KnownFolder()) for path in mounts}
    changes = {path: compare(engine, container, mounts[path], known[path]) for path in mounts}
    all_empty = set(changes.values()) == {Folder.EMPTIED} and not mounts_volume(container)  # else it is a spool
    for path, change in changes.items():
        if change is Folder.EMPTIED and service.rollout.reversible:
            continue
        if change and (change is Folder.REPLACED or (can_wait and all_empty) or known[path].has_database):
            return mounts[path]["Source"], _MISSING if change is Folder.REPLACED else _EMPTIED
    suspects = {path: replace(each, suspect_run=container.started_at * all_empty) for path, each in known.items()}
    endpoint.state.record_folders(spec.selector, suspects)
    return "", _MISSING


def _recorded_missing_source(endpoint: Endpoint, container: Container) -> str:
    """Return the bind source that was recorded as missing in the container's current run, or ""."""
    run, path = endpoint.state.history(container.id).missing_source
    return path if run == container.started_at else ""

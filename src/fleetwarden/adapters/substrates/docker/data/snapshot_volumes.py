"""The stored copies of a workload's data. Each is a volume of the engine, whose labels describe it.

Labels cannot change, so the plane's state has what is learnt later. Without that record, as for a copy that 0.4.0 made,
data that a restore has set aside counts as the only copy of its writes.
"""

from __future__ import annotations

import json
import math
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import PurePosixPath

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.data.copier import report_of
from fleetwarden.adapters.substrates.docker.data.places import mount_at, within
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.rollout_state import Task
from fleetwarden.domain.rollouts.snapshots import Snapshot

__all__ = [
    "FOLDERS",
    "described",
    "description",
    "folders_in",
    "holds_unique_writes",
    "new_snapshot",
    "removal_paths",
    "snapshots",
    "task_name",
    "volume_name",
]

LABEL = "fleetwarden.snapshot"  # its value is the selector of the workload
DETAILS = f"{LABEL}.details"
FOLDERS = f"{LABEL}.folders"  # the paths whose copies are 1, 2, … in the volume


def volume_name(snapshot: str) -> str:
    return f"fleetwarden-snapshot-{snapshot}"


def task_name(task: str, snapshot: str) -> str:
    return f"fleetwarden-{task}-{snapshot}"


def removal_paths(engine: Engine, snapshot: Snapshot) -> list[str]:
    """The API paths to delete, in order. The container that has filled it may have been left behind."""
    found = _copier_of(engine, snapshot)
    left = [] if found is None or found["State"]["Running"] else [f"/containers/{found['Id']}"]
    return [*left, f"/volumes/{snapshot.volume}"]


def _copier_of(engine: Engine, snapshot: Snapshot) -> Json | None:
    return engine.find(f"/containers/{task_name(Task.RESTORE if snapshot.replaced else Task.COPY, snapshot.id)}/json")


def description(snapshot: Snapshot, spec: DockerSpec, folders: Sequence[str]) -> Json:
    """The request that creates its volume, or finds it."""
    details = {name: getattr(snapshot, name) for name in ("id", "at", "paths", "replaced", "version", "definition")}
    marks = {LABEL: spec.selector, DETAILS: json.dumps(details), FOLDERS: json.dumps(folders)}
    return {"Name": snapshot.volume, "Labels": marks}


def new_snapshot(snapshot: str, revision: Revision, paths: Sequence[str], at: Micros, *, replaced: bool) -> Snapshot:
    return Snapshot(
        id=snapshot,
        at=at,
        version=revision.version,
        definition=revision.definition,
        paths=tuple(paths),
        replaced=replaced,
        volume=volume_name(snapshot),
    )


def folders_in(volume: Json, container: Container, paths: Sequence[str]) -> list[str]:
    """The paths that a snapshot's volume holds, in their order."""
    if (recorded := (volume.get("Labels") or {}).get(FOLDERS)) is not None:
        return list(json.loads(recorded))
    # 0.4.0 copied the outermost of the host's paths, and took each subpath of a volume for the whole volume.
    places = {_place_without_subpath(container, path): path for path in paths}
    return [path for place, path in places.items() if not any(within(place, each) for each in places.keys() - {place})]


def _place_without_subpath(container: Container, path: str) -> str:
    mount = mount_at(container, path)
    return path if mount is None else str(mount.root / PurePosixPath(path).relative_to(mount.destination))


def snapshots(engine: Engine, spec: DockerSpec) -> list[Snapshot]:
    """The latest first, with only what their labels say."""
    found = []
    for volume in engine.get("/volumes", filters=json.dumps({"label": [LABEL]}))["Volumes"] or ():
        with suppress(KeyError, TypeError, ValueError):  # somebody else has made it
            if volume["Labels"][LABEL] == spec.selector:
                details = json.loads(volume["Labels"][DETAILS])
                found.append(Snapshot(**details | {"paths": tuple(details["paths"])}, volume=volume["Name"]))
    return sorted(found, key=lambda each: each.at, reverse=True)


def holds_unique_writes(endpoint: Endpoint, spec: DockerSpec, snapshot: Snapshot) -> bool:
    facts = endpoint.state.copy_facts(spec.selector, snapshot.id)
    return facts.unrestored or (snapshot.replaced and facts.unique_writes)


def described(endpoint: Endpoint, spec: DockerSpec) -> list[Snapshot]:
    """The latest first, with all that a person needs to judge them."""
    found = [_described(endpoint, spec, each) for each in snapshots(endpoint.engine, spec)]
    unmeasured = {each.volume for each in found if each.complete and each.size_kb is None} - endpoint.measured
    endpoint.measured |= unmeasured  # the engine is asked only once, since it reads every volume for this
    sizes = _volume_sizes(endpoint.engine) if unmeasured else {}
    for at, snapshot in enumerate(found):
        if snapshot.volume in unmeasured and (size := sizes.get(snapshot.volume, -1)) >= 0:
            found[at] = replace(snapshot, size_kb=math.ceil(size / 1024))
            endpoint.state.record_copy(spec.selector, snapshot.id, size_kb=found[at].size_kb)
    return found


def _described(endpoint: Endpoint, spec: DockerSpec, snapshot: Snapshot) -> Snapshot:
    """A copier that still exists knows more than the record."""
    facts = endpoint.state.copy_facts(spec.selector, snapshot.id)
    size_kb, complete = facts.size_kb, facts.complete
    if size_kb is None and (copier := _copier_of(endpoint.engine, snapshot)) is not None:
        size_kb = report_of(endpoint.engine, copier["Id"]).size_kb
        complete = size_kb is not None
    unique_writes = holds_unique_writes(endpoint, spec, snapshot)
    return replace(snapshot, size_kb=size_kb, complete=complete, unique_writes=unique_writes)


def _volume_sizes(engine: Engine) -> Mapping[str, int]:
    with suppress(EngineError):  # a proxy may deny it, and a large host may take too long
        volumes = engine.get("/system/df", type="volume").get("Volumes") or ()
        return {each["Name"]: (each.get("UsageData") or {}).get("Size", -1) for each in volumes}
    return {}

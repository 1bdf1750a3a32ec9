"""The stored copies of a workload's data. Each has a volume of the engine, whose labels describe it.

Its files are in `snapshot_store`, or, in the first format, in that volume itself.
Labels cannot change, so the plane's state has what is learnt later.
"""

import json
import math
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import PurePosixPath

import msgspec
from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.data import snapshot_store
from fleetwarden.adapters.substrates.docker.data.copier import Sharing, report_of
from fleetwarden.adapters.substrates.docker.data.places import mount_at, within
from fleetwarden.adapters.substrates.docker.data.snapshot_store import LABEL
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.rollout_state import Task
from fleetwarden.domain.rollouts.snapshots import Occasion, Snapshot

DETAILS = f"{LABEL}.details"
FOLDERS = f"{LABEL}.folders"  # the paths whose copies are 1, 2, … in the volume
SHARING = f"{LABEL}.sharing"
IMAGES = f"{LABEL}.images"  # the image ids of the servers whose data it has, by Compose service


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


def description(snapshot: Snapshot, spec: DockerSpec, folders: Sequence[str], sharing: Sharing, store: Json) -> Json:
    """The request that creates its volume, or finds it."""
    details = {name: getattr(snapshot, name) for name in ("id", "at", "paths", "occasion", "version", "definition")}
    marks = {LABEL: spec.selector, DETAILS: json.dumps(details), FOLDERS: json.dumps(folders)}
    marks |= {SHARING: msgspec.json.encode(sharing).decode(), snapshot_store.STORED: snapshot.id}
    return {"Name": snapshot.volume, "Labels": marks, "DriverOpts": snapshot_store.options_for(store, snapshot.id)}


def images_in(volume: Json) -> Mapping[str, str]:
    return dict(json.loads((volume.get("Labels") or {}).get(IMAGES, "{}")))


def sharing_in(volume: Json) -> Sharing:
    return msgspec.json.decode((volume.get("Labels") or {}).get(SHARING, "{}"), type=Sharing)


def new_snapshot(snapshot: str, revision: Revision, paths: Sequence[str], at: Micros, occasion: Occasion) -> Snapshot:
    return Snapshot(
        id=snapshot,
        at=at,
        version=revision.version,
        definition=revision.definition,
        paths=tuple(paths),
        occasion=occasion,
        volume=volume_name(snapshot),
    )


def recorded_folders(volume: Json) -> list[str]:
    return list(json.loads((volume.get("Labels") or {}).get(FOLDERS, "[]")))


def folders_in(volume: Json, container: Container, paths: Sequence[str]) -> list[str]:
    """The paths that a snapshot's volume holds, in their order."""
    if recorded := recorded_folders(volume):
        return recorded
    # A volume without that label has the outermost of the host's paths, and takes a subpath for its whole volume.
    places = {_place_without_subpath(container, path): path for path in paths}
    return [path for place, path in places.items() if not any(within(place, each) for each in places.keys() - {place})]


def _place_without_subpath(container: Container, path: str) -> str:
    mount = mount_at(container, path)
    return path if mount is None else str(mount.root / PurePosixPath(path).relative_to(mount.destination))


def all_snapshots(engine: Engine) -> dict[str, list[Snapshot]]:
    """Return the engine's snapshots by selector, the latest first, with only what their labels say."""
    found: dict[str, list[Snapshot]] = {}
    for volume in engine.get("/volumes", filters=json.dumps({"label": [LABEL]}))["Volumes"] or ():
        with suppress(AttributeError, KeyError, ValueError, msgspec.ValidationError):  # somebody else has made it
            details = json.loads(volume["Labels"][DETAILS])
            occasion = Occasion.RESTORE if details.get("replaced") else Occasion.DEPLOY  # the first format has no other
            snapshot = msgspec.convert({"occasion": occasion, "volume": volume["Name"]} | _known(details), Snapshot)
            found.setdefault(volume["Labels"][LABEL], []).append(snapshot)
    return {selector: sorted(own, key=lambda each: each.at, reverse=True) for selector, own in found.items()}


def _known(details: Json) -> Json:
    return {name: value for name, value in details.items() if name in Snapshot.__struct_fields__}


def snapshots(engine: Engine, spec: DockerSpec) -> list[Snapshot]:
    return all_snapshots(engine).get(spec.selector, [])


def with_completion(endpoint: Endpoint) -> dict[str, list[Snapshot]]:
    """Return `all_snapshots`, and mark those that are known to be incomplete."""
    facts = endpoint.state.copy_facts
    return {
        selector: [replace(each, complete=facts(selector, each.id).complete) for each in own]
        for selector, own in all_snapshots(endpoint.engine).items()
    }


def has_unique_writes(endpoint: Endpoint, selector: str, snapshot: Snapshot) -> bool:
    """Whether it may hold writes that exist nowhere else, even if no restore from it has failed."""
    state = endpoint.state
    if snapshot.occasion is Occasion.FILES:
        return not state.knows_copy(selector, snapshot.id) or bool(state.copy_facts(selector, snapshot.id).unreturned)
    return snapshot.occasion in (Occasion.RESTORE, Occasion.ROLLBACK, Occasion.CRASH)


def latest_folder(stored: Iterable[Snapshot]) -> str:
    """Return the copier's path of the copy whose unchanged files a new one shares, or ""."""
    return next((f"store/{each.id}" for each in stored if each.occasion is not Occasion.FILES), "")


def remove(endpoint: Endpoint, selector: str, snapshot: Snapshot, image: str) -> None:
    """Remove a copy's volume, its files and its record. Raises EngineError."""
    for path in removal_paths(endpoint.engine, snapshot):
        endpoint.engine.write("DELETE", path, None, {}, snapshot_store.REMOVE_S)
    endpoint.state.forget_copies(selector, [snapshot.id])
    snapshot_store.remove_files(endpoint.engine, [snapshot.id], image)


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
        size_kb = report_of(endpoint.engine, copier["Id"]).copied
        complete = size_kb is not None
    unique_writes = has_unique_writes(endpoint, spec.selector, snapshot)
    return replace(
        snapshot,
        size_kb=size_kb,
        complete=complete,
        unique_writes=unique_writes,
        left_out=facts.left_out,
        failure=facts.failure,
    )


def _volume_sizes(engine: Engine) -> Mapping[str, int]:
    with suppress(EngineError):  # a proxy may deny it, and a large host may take too long
        volumes = engine.get("/system/df", type="volume").get("Volumes") or ()
        return {each["Name"]: (each.get("UsageData") or {}).get("Size", -1) for each in volumes}
    return {}

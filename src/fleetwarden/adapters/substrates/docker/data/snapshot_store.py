"""The volume that has the files of all copies on an engine, and the helpers that work on it outside a rollout.

All copies share one volume, so that they can share unchanged files. The engine prunes no volume that has driver
options, so that volume is mounted onto its own folder, and the volume of each copy onto its folder there.
Podman prunes such volumes too, and rejects a folder that does not exist yet, so its volumes have no options.
"""

from collections.abc import Mapping, Sequence

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import READ_TIMEOUT_S, Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.data import copier

STORE = "fleetwarden-snapshots"
LABEL = "fleetwarden.snapshot"  # on the volume of a copy, its value is the selector of the workload
STORED = f"{LABEL}.stored"  # on the volume of a copy whose files are in the store: the name of their folder
REMOVE_S = 600.0


def ensure_store(engine: Engine) -> Json:
    """Return the store's volume, after creating it if need be. Raises EngineError."""
    if (found := engine.find(f"/volumes/{STORE}")) is not None:
        return found
    body: Json = {"Name": STORE, "Labels": {labels.HELPER: "store", LABEL: ""}}
    if not engine.is_podman:  # only another volume shows where the engine would put this one
        sample = engine.write("POST", "/volumes/create", {"Labels": body["Labels"]}, {}, READ_TIMEOUT_S)
        engine.write("DELETE", f"/volumes/{sample['Name']}", None, {}, READ_TIMEOUT_S)
        body["DriverOpts"] = _bound_to(sample["Mountpoint"].replace(sample["Name"], STORE))
    return engine.write("POST", "/volumes/create", body, {}, READ_TIMEOUT_S)


def options_for(store: Json, snapshot: str) -> Mapping[str, str]:
    """Return the driver options of a copy's volume."""
    return _bound_to(f"{store['Mountpoint']}/{snapshot}") if store.get("Options") else {}


def _bound_to(folder: str) -> dict[str, str]:
    return {"type": "none", "o": "bind", "device": folder}


def place_of(volume: Json | None, point: str) -> tuple[str, dict[str, str]]:
    """Return the path of a copy in a copier, and the volumes to mount for it by their mount points.

    A copy of the first format has its files in its own volume, which is mounted at `point`.
    """
    if volume is None:
        return "", {}
    if (folder := (volume.get("Labels") or {}).get(STORED)) is not None:
        return f"store/{folder}", {"store": STORE}
    return point, {point: volume["Name"]}


def run_copier(engine: Engine, name: str, body: Json, timeout_s: float) -> Json:
    """Run a copier to its end, and return its facts. Raises EngineError, also if the copier fails."""
    facts, failure = helper_containers.run(engine, f"fleetwarden-{name}", body, timeout_s)
    if failure:
        raise EngineError(failure)
    return facts


def remove_files(engine: Engine, snapshots: Sequence[str], image: str = "") -> None:
    """Remove the folders of copies whose volumes are gone. Raises EngineError."""
    if snapshots and engine.find(f"/volumes/{STORE}") is not None:
        job, image = copier.Job(expendable=tuple(snapshots)), image or helper_containers.helper_image(engine)
        run_copier(
            engine, f"remove-{snapshots[0]}", copier.copier_request(image, "remove", job, {"store": STORE}), REMOVE_S
        )


def free_room(engine: Engine, snapshots: Sequence[str], image: str = "") -> None:
    """Give back the disk space that these copies hold for their restores. Raises EngineError."""
    job, image = copier.Job(expendable=tuple(snapshots)), image or helper_containers.helper_image(engine)
    run_copier(engine, f"free-{snapshots[0]}", copier.copier_request(image, "free", job, {"store": STORE}), REMOVE_S)

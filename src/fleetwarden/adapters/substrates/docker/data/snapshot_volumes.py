"""The stored copies of a workload's data. Each is a volume of the engine, whose labels describe it."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import suppress

from fleetwarden.adapters.substrates.docker.client.engine import Engine, Json
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.rollout_state import Task
from fleetwarden.domain.rollouts.snapshots import Snapshot

__all__ = ["description", "removal_paths", "snapshots", "task_name", "volume_name"]

LABEL = "fleetwarden.snapshot"  # its value is the selector of the workload
DETAILS = f"{LABEL}.details"


def volume_name(snapshot: str) -> str:
    return f"fleetwarden-snapshot-{snapshot}"


def task_name(task: Task, snapshot: str) -> str:
    return f"fleetwarden-{task}-{snapshot}"


def removal_paths(engine: Engine, snapshot: Snapshot) -> list[str]:
    """The API paths to delete, in order. The container that has filled it may have been left behind."""
    found = engine.find(f"/containers/{task_name(Task.RESTORE if snapshot.replaced else Task.COPY, snapshot.id)}/json")
    left = [] if found is None or found["State"]["Running"] else [f"/containers/{found['Id']}"]
    return [*left, f"/volumes/{snapshot.volume}"]


def description(
    snapshot: str, spec: DockerSpec, revision: Revision, paths: Sequence[str], at: Micros, *, replaced: bool
) -> Json:
    """The request that creates its volume, or finds it."""
    details = {"id": snapshot, "at": at, "paths": paths, "replaced": replaced}
    details |= {"version": revision.version, "definition": revision.definition}
    return {"Name": volume_name(snapshot), "Labels": {LABEL: spec.selector, DETAILS: json.dumps(details)}}


def snapshots(engine: Engine, spec: DockerSpec) -> list[Snapshot]:
    """The latest first."""
    found = []
    for volume in engine.get("/volumes", filters=json.dumps({"label": [LABEL]}))["Volumes"] or ():
        with suppress(KeyError, TypeError, ValueError):  # somebody else has made it
            if volume["Labels"][LABEL] == spec.selector:
                details = json.loads(volume["Labels"][DETAILS])
                found.append(Snapshot(**details | {"paths": tuple(details["paths"])}, volume=volume["Name"]))
    return sorted(found, key=lambda each: each.at, reverse=True)

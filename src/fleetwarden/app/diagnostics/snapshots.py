"""`doctor` names the copies of data that only a person removes, since they take space until somebody decides."""

from __future__ import annotations

from fleetwarden.app.auth.identity import Caller
from fleetwarden.app.diagnostics.checks import Finding
from fleetwarden.app.rollouts.snapshots import SnapshotOperations
from fleetwarden.presentation.snapshots import UNIQUE_WRITES, size_of, time_of

__all__ = ["examine_snapshots"]


def examine_snapshots(snapshots: SnapshotOperations, caller: Caller) -> list[Finding]:
    found = []
    for name, copies in snapshots.by_service(caller).items():
        for copy in (each for each in copies if each["unique_writes"] and each["complete"]):
            told = f"{name}: the snapshot {copy['id']} of {time_of(copy)} ({size_of(copy)}) {UNIQUE_WRITES}"
            remove = f"fleetwarden snapshots remove {name} {copy['id']}"
            hint = f"copy what you need from the volume {copy['volume']}, and then run {remove}"
            found.append(Finding(check="snapshots", level="warning", told=told, hint=hint))
    return found

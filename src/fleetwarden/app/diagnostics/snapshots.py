"""`doctor` shows the space that copies of data take, and names those that stay until a person removes them."""

from fleetwarden.app.auth.identity import Caller
from fleetwarden.app.diagnostics.checks import Finding
from fleetwarden.app.rollouts.snapshots import SnapshotOperations
from fleetwarden.presentation.snapshots import UNIQUE_WRITES, in_units, size_of, time_of


def examine_snapshots(snapshots: SnapshotOperations, caller: Caller) -> list[Finding]:
    found: list[Finding] = []
    sizes: list[int] = []
    for name, copies in snapshots.by_service(caller).items():
        for copy in (each for each in copies if each["unique_writes"] and each["complete"]):
            told = f"{name}: the snapshot {copy['id']} of {time_of(copy)} ({size_of(copy)}) {UNIQUE_WRITES}"
            remove = f"fleetwarden snapshots remove {name} {copy['id']}"
            hint = f"get what you need with fleetwarden snapshots export {name} {copy['id']}, and then run {remove}"
            found.append(Finding(check="snapshots", level="warning", told=told, hint=hint))
        sizes += [each["size_bytes"] or 0 for each in copies]
    if sizes:
        told = f"{len(sizes)} {'snapshot takes' if len(sizes) == 1 else 'snapshots take'} about {in_units(sum(sizes))}"
        found.append(Finding(check="snapshots", level="ok", told=told))
    return found

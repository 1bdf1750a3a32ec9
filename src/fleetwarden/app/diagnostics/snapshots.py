"""`doctor` shows what updates would copy, the space that copies take, and those that only a person removes."""

from fleetwarden.app.auth.identity import Caller
from fleetwarden.app.diagnostics.checks import Finding
from fleetwarden.app.rollouts.snapshots import SnapshotOperations
from fleetwarden.app.updates.protection import ProtectionOperations
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.wording.snapshots import UNIQUE_WRITES, in_units, next_update_of, size_of, time_of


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


def examine_protection(protection: ProtectionOperations, caller: Caller) -> list[Finding]:
    """Return one finding for each service with data that follows a registry."""
    found = []
    for name, record in protection.of_followers(caller).items():
        asks = any(each["asks"] for each in record["places"])
        hint = f"to update it without that copy, run {command_of(Verb.ACCEPT_UNPROTECTED, name)}" if asks else ""
        if record["places"]:
            told = f"{name}, at its next update: {' '.join(next_update_of(record))}".removesuffix(".")
            found.append(Finding(check="protection", level="warning" if asks else "ok", told=told, hint=hint))
    return found

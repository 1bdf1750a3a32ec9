"""Stored revisions of a process service: what a revision is started from, and the health check that judges it.

They stay in the data folder, readable only by the plane's user, because an environment may hold secrets.
"""

from collections.abc import Collection, Mapping
from os.path import realpath
from pathlib import Path

import msgspec

from fleetwarden.adapters.substrates.placeholders import placeholders
from fleetwarden.adapters.substrates.process.inventory import Inventory
from fleetwarden.adapters.substrates.process.slots import LaunchSpec, Revisions, SlotFiles, SlotRecord, StoredRevision
from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import (
    HealthCheck,
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    RestorePoint,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.reconciliation.planner import with_evidence
from fleetwarden.domain.releases.differences import RevisionSettings, flattened
from fleetwarden.domain.releases.revisions import applies_edits, declared, is_edited_in_place, to_run
from fleetwarden.domain.releases.versions import DATA_STAYS
from fleetwarden.ports.actuation import ActuationCall

KEPT = 10  # besides those that a slot has
SAME_PROGRAM = (
    "that version has the same command, folder and environment, so it would start the same files; "
    "put the earlier files back, and restart it"
)
NO_WAY_BACK = "it cannot be rolled back, since both versions have the same command, folder and environment"


def revision_of(record: SlotRecord) -> Revision:
    return Revision(version=record.version, definition=record.definition)


def stored_in(inventory: Inventory) -> dict[Revision, StoredRevision]:
    """Return the revisions that can be started again, most recently started first."""
    stored = {each.revision: each for each in inventory.revisions.stored}
    for slot in inventory.slots:
        if slot.record is not None and slot.record.launched is not None:
            revision = revision_of(slot.record)
            stored.setdefault(revision, StoredRevision(revision=revision, launched=slot.record.launched))
    return stored


def settings_of(inventory: Inventory) -> dict[Revision, RevisionSettings]:
    """Return the settings of each stored revision, under the names of the `process` block."""
    return {each: flattened(msgspec.structs.asdict(stored.launched)) for each, stored in stored_in(inventory).items()}


def health_of(service: Service, inventory: Inventory, revision: Revision) -> HealthCheck:
    """Return the health check that applies to a revision.

    The declared revision uses the declared check. Any other revision keeps its last check that passed, or else its
    first check.
    """
    assert service.process is not None
    stored = next((each.health for each in inventory.revisions.stored if each.revision == revision), None)
    return service.process.health if stored is None or revision == declared(service, service.version) else stored


def resolved(service: Service, inventory: Inventory, revision: Revision) -> Service:
    """Return the service as if it were declared with this revision.

    Raises Refused if the revision is neither stored nor declared.
    """
    spec = service.process
    assert spec is not None
    launch = LaunchSpec(spec.command_of(revision.version), spec.cwd, spec.env, spec.port)
    if not revision.matches(declared(service, revision.version)):
        if (stored := stored_in(inventory).get(revision)) is None:
            reason = f"{service.name} has been edited, and the definition that it ran was not recorded"
            raise Refused(reason, code="spawn_failed", hint="a requested restart applies the edited one")
        launch = stored.launched
    health = health_of(service, inventory, revision)
    spec = msgspec.structs.replace(spec, versions={}, health=health, **msgspec.structs.asdict(launch))
    return msgspec.structs.replace(service, version=revision.version, spec=spec)


def remember(
    files: SlotFiles,
    inventory: Inventory,
    service: Service,
    *,
    first: bool,
    withheld: str | None = None,
    passed: bool = False,
) -> None:
    """Store the revision of a `resolved` service, and those of the slots. Raises Retryable.

    `first` makes it the last one started. `withheld` replaces that field, unless it is None. A stored health
    check is replaced only by one that has `passed`, so that a wrong one cannot spoil the target of a rollback.
    """
    spec = service.process
    assert spec is not None
    revision = declared(service, service.version)
    launch = LaunchSpec(spec.command_of(service.version), spec.cwd, spec.env, spec.port)
    earlier = stored_in(inventory).get(revision)
    health = spec.health if passed or earlier is None or earlier.health is None else earlier.health
    running = {revision_of(slot.record) for slot in inventory.slots if slot.record is not None}

    def change(before: Revisions) -> Revisions:
        known = stored_in(msgspec.structs.replace(inventory, revisions=before))
        entry = known.get(revision) or StoredRevision(revision=revision, launched=launch)
        entry = msgspec.structs.replace(entry, launched=launch, health=health)
        stored = ({revision: entry} if first else {}) | known | {revision: entry}
        kept = (each for place, each in enumerate(stored.values()) if place < KEPT or each.revision in running)
        left_out = before.withheld if withheld is None else withheld
        return Revisions(stored=tuple(kept), withheld="" if left_out == revision.definition else left_out)

    if change(inventory.revisions) != inventory.revisions:
        files.update_revisions(service.name, change)


def remember_folders(files: SlotFiles, inventory: Inventory, ready: Collection[str]) -> None:
    """Store where links led for the `ready` replicas. A folder that never served is not kept. Raises Retryable."""
    records = [slot.record for slot in inventory.counted if slot.record is not None and str(slot.index) in ready]
    linked = sorted((each for each in records if each.folder), key=lambda each: each.started_at or 0)

    def with_folders(stored: StoredRevision) -> StoredRevision:
        own = dict(each.folder for each in linked if each.folder and revision_of(each) == stored.revision)
        return msgspec.structs.replace(stored, folders={**stored.folders, **own})

    def change(before: Revisions) -> Revisions:
        return msgspec.structs.replace(before, stored=tuple(map(with_folders, before.stored)))

    if linked and change(inventory.revisions) != inventory.revisions:
        files.update_revisions(inventory.service, change)


def remember_ports(files: SlotFiles, service: str, revision: Revision, ports: Mapping[int, int]) -> None:
    """Store how a revision has answered the port probe. Raises Retryable."""

    def change(before: Revisions) -> Revisions:
        stored = (
            msgspec.structs.replace(each, ports=ports) if each.revision == revision else each for each in before.stored
        )
        return msgspec.structs.replace(before, stored=tuple(stored))

    files.update_revisions(service, change)


def folders_for(call: ActuationCall, inventory: Inventory, launched: Service) -> Mapping[str, str]:
    """Return the working folders that a `resolved` service ran in before, by symlink, to reuse them.

    A deploy, start or restart follows the link's current target instead, just as it applies an edit. A repair of the
    declared version also follows the link once the folder or the link has been removed.
    """
    request, editable = call.request, is_edited_in_place(call.service, launched.version)
    stored = stored_in(inventory).get(declared(launched, launched.version))
    if stored is None or request.kind == Kind.DEPLOY or (editable and applies_edits(request)):
        return {}
    optional = editable and request.kind != Kind.ROLLBACK
    usable = {
        link: folder for link, folder in stored.folders.items() if Path(folder).is_dir() and realpath(link) != link
    }
    return usable if optional else stored.folders


def restore_points(service: Service, inventory: Inventory) -> tuple[RestorePoint, ...]:
    """Return the earlier revisions with their obstacles and notes for a rollback, if any has one.

    This concerns revisions that ran behind a symlink, had other `env_file` values, or start the same program as runs
    now.
    """
    records = [slot.record for slot in inventory.counted if slot.record is not None]
    running = set(map(revision_of, records))
    points = []
    for stored in (each for each in inventory.revisions.stored if each.revision not in running):
        if records and all(_starts_the_same(stored, record) for record in records):
            points.append(RestorePoint(revision=stored.revision, obstacle=SAME_PROGRAM, is_futile=True))
            continue
        removed = next((folder for folder in stored.folders.values() if not Path(folder).is_dir()), "")
        obstacle = removed and f"its working folder {removed} was removed; restore that folder, or deploy a version"
        notes = [f"it runs in {folder}, where {link} led" for link, folder in list(stored.folders.items())[:1]]
        note = "; ".join(filter(None, [*notes, outdated_variables(service, stored.launched)]))
        points.append(RestorePoint(revision=stored.revision, obstacle=obstacle, note=note))
    return tuple(points) if any(each.obstacle or each.note for each in points) else ()


def _starts_the_same(stored: StoredRevision, record: SlotRecord) -> bool:
    """Whether the revision has the same command, folder and environment as a replica, whatever its version."""
    launch = stored.launched
    if launch != record.launched or _names_version(launch):
        return False
    return not stored.folders if record.folder is None else stored.folders.get(record.folder[0]) == record.folder[1]


def _names_version(launch: LaunchSpec) -> bool:
    return "version" in placeholders(" ".join((*launch.command, launch.cwd, *launch.env.values())))


def side_effects(service: Service, inventory: Inventory) -> dict[str, tuple[str, ...]]:
    """Return the warnings for a deploy and a rollback of this service, by action kind.

    A process's data is never copied. Nor is its program, so a release in the same place cannot be rolled back.
    """
    spec = service.process
    assert spec is not None
    launch = LaunchSpec(spec.command_of(service.version), spec.cwd, spec.env, spec.port)
    records = [slot.record for slot in inventory.counted if slot.record is not None]
    is_in_place = (
        bool(records)
        and not (spec.versions or _names_version(launch))
        and all(each.launched == launch and each.folder is None for each in records)
    )
    return {
        Kind.DEPLOY: (NO_WAY_BACK,) * is_in_place,
        Kind.ROLLBACK: (DATA_STAYS,) * (service.rollout.reversible is not True),
    }


def outdated_variables(service: Service, launched: LaunchSpec | None) -> str:
    """Return a note on the `env_file` variables that changed since a revision was stored, or ""."""
    spec = service.process
    if spec is None or launched is None or not spec.pin_env_file:
        return ""
    names = ", ".join([name for name, value in spec.env_file.items() if launched.env.get(name, value) != value][:3])
    return names and f"its revision has an earlier {names} than env_file (to use the current, remove pin_env_file)"


def named_by(call: ActuationCall, inventory: Inventory) -> Revision | None:
    """Return the revision that the request should run.

    For a caller that bypasses the executor, the revision is chosen here by the executor's rule.
    """
    if call.request.revision is not None:
        return call.request.revision
    slots = [(slot, slot.record) for slot in inventory.counted if slot.record is not None]
    observed = ObservedService(
        name=call.service.name,
        observed_at=0,
        source="",
        status=ServiceStatus.UNKNOWN,
        version=inventory.ran,
        revisions=tuple(stored_in(inventory)),
        instances=tuple(
            ObservedInstance(
                id=str(slot.index),
                status=InstanceStatus.UP if slot.leader else InstanceStatus.DOWN,
                version=record.version,
                definition=record.definition,
            )
            for slot, record in slots
        ),
    )
    return to_run(with_evidence(call.request, observed), call.service)


def for_slot(service: Service, inventory: Inventory, revision: Revision | None, index: int) -> Service:
    """Return the service `resolved` to `revision`, or else to the slot's own revision."""
    slot = inventory.slot(index)
    if revision is None and slot is not None and slot.record is not None:
        revision = revision_of(slot.record)
    return resolved(service, inventory, revision or declared(service, service.version))

"""Stored revisions of a process service: what a revision is started from, and the health check that judges it.

They stay in the data folder, readable only by the plane's user, because an environment may hold secrets.
"""

from __future__ import annotations

import msgspec

from fleetwarden.adapters.substrates.process.inventory import Inventory
from fleetwarden.adapters.substrates.process.slots import LaunchSpec, Revisions, SlotFiles, SlotRecord, StoredRevision
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import (
    HealthCheck,
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.reconciliation.planner import with_evidence
from fleetwarden.domain.rollouts.revisions import declared, to_run
from fleetwarden.ports.actuation import ActuationCall

__all__ = ["for_slot", "health_of", "named_by", "remember", "resolved", "revision_of", "stored_in"]

KEPT = 10  # besides those that a slot has


def revision_of(record: SlotRecord) -> Revision:
    return Revision(version=record.version, definition=record.definition)


def stored_in(inventory: Inventory) -> dict[Revision, StoredRevision]:
    """The revisions that can be started again, the last one started first."""
    stored = {each.revision: each for each in inventory.revisions.stored}
    for slot in inventory.slots:
        if slot.record is not None and slot.record.launched is not None:
            revision = revision_of(slot.record)
            stored.setdefault(revision, StoredRevision(revision=revision, launched=slot.record.launched))
    return stored


def health_of(service: Service, inventory: Inventory, revision: Revision) -> HealthCheck:
    """The declared check for the declared revision. Any other keeps its last one that passed, or else its first."""
    assert service.process is not None
    stored = next((each.health for each in inventory.revisions.stored if each.revision == revision), None)
    return service.process.health if stored is None or revision == declared(service, service.version) else stored


def resolved(service: Service, inventory: Inventory, revision: Revision) -> Service:
    """The service as if it were declared with that revision. Raises Refused if it is neither stored nor declared."""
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
    return msgspec.structs.replace(service, version=revision.version, process=spec)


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
    entry = StoredRevision(revision=revision, launched=launch, health=health)
    running = {revision_of(slot.record) for slot in inventory.slots if slot.record is not None}

    def change(before: Revisions) -> Revisions:
        stored = {revision: entry} if first else {}
        stored |= stored_in(msgspec.structs.replace(inventory, revisions=before)) | {revision: entry}
        kept = (each for place, each in enumerate(stored.values()) if place < KEPT or each.revision in running)
        left_out = before.withheld if withheld is None else withheld
        return Revisions(stored=tuple(kept), withheld="" if left_out == revision.definition else left_out)

    if change(inventory.revisions) != inventory.revisions:
        files.update_revisions(service.name, change)


def named_by(call: ActuationCall, inventory: Inventory) -> Revision | None:
    """The request's revision. For a caller that bypasses the executor, it is named here by the same rule."""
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
    """The service `resolved` in this revision, or else in that of the slot."""
    slot = inventory.slot(index)
    if revision is None and slot is not None and slot.record is not None:
        revision = revision_of(slot.record)
    return resolved(service, inventory, revision or declared(service, service.version))

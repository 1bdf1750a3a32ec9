"""What is asked for now: the files, with overrides and held changes layered over them, read in one transaction.

Whoever compares the fleet with what is wanted takes its services from here and from nowhere else, so that a wish holds
in every place at the same moment.  It never looks at the fleet, and a wish that is younger answers one that is older.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

import msgspec

from fleetwarden.controllers.state.quarantine import QuarantineState, quarantine_state
from fleetwarden.controllers.state.versions import redeploy_refusal, rolled_back
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.reconciliation.overrides import ForeignChange, ForeignField, ForeignState, Override, layered
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Tx
from fleetwarden.ports.versions import RanVersion

__all__ = ["effective_configuration", "resolve_drift"]


def effective_configuration(tx: Tx, configuration: Configuration, about: Sequence[str] | None = None) -> Configuration:
    """The configuration with every service as it is asked for at `tx.now()`.  Raises StoreUnavailable.

    `about`: for actions of these services.  Services that have no bearing on them then stay as the files have them.
    """
    only = None if about is None else _bearing_on(about, configuration.last_good_fleet)
    overrides = {one.service: one for one in tx.service_overrides.standing(only)}
    changes: dict[str, list[ForeignChange]] = defaultdict(list)
    for one in tx.foreign.standing(only):
        changes[one.service].append(one)
    undone = rolled_back(tx, only)
    marks = quarantine_state(tx, only, list(undone))
    counts = _left_by_load(tx, configuration, tx.allocations.all(only))
    names = overrides.keys() | changes.keys() | undone.keys() | counts.keys() | marks.services
    if not names:
        return configuration

    def over(fleet: Fleet) -> Fleet:
        new = {
            name: _held_back(
                layered(_counted(fleet.services[name], counts), overrides.get(name), changes.get(name, ())),
                undone.get(name),
                marks,
            )
            for name in names
            if name in fleet.services
        }
        return msgspec.structs.replace(fleet, services={**fleet.services, **new})

    same = configuration.last_good_fleet is configuration.fleet
    fleet = over(configuration.fleet)
    last_good = fleet if same else over(configuration.last_good_fleet)
    return msgspec.structs.replace(configuration, fleet=fleet, last_good_fleet=last_good)


def _bearing_on(names: Sequence[str], fleet: Fleet) -> list[str] | None:
    """Services and what they depend on; None, for all, where one competes with others for capacity."""
    units, services = fleet.catalogue.units, fleet.services
    if any(name in units and units[name].workload not in fleet.catalogue.ample for name in names):
        return None
    return [*names, *(needed for name in names if name in services for needed in services[name].depends_on)]


def _left_by_load(tx: Tx, configuration: Configuration, allocated: Mapping[str, int]) -> Mapping[str, int]:
    """By service that follows load: the count that its last executed change left, where the files say another.

    A start restores it.  It is also kept if the block was invalid when the plane started, so a typo shrinks nothing.
    """
    services = configuration.last_good_fleet.services
    return {
        name: count
        for name, count in allocated.items()
        if (one := services.get(name)) is not None
        and one.replicas != count
        and (one.scaling is not None or (one.scaling_error is not None and tx.intents.latest(name) is not None))
    }


def _counted(service: Service, counts: Mapping[str, int]) -> Service:
    count = counts.get(service.name)
    if count is None:
        return service
    source = ", ".join(part for part in (service.source, "count from its last scaling") if part)
    return msgspec.structs.replace(service, replicas=count, declared_replicas=service.replicas, source=source)


def _held_back(service: Service, last: RanVersion | None, marks: QuarantineState) -> Service:
    """With the reason why its declared version is not deployed: it failed its watch, or it was rolled back from.

    A person who clears a quarantine answers the rollback before that, too.
    """
    aside = marks.of(service.name)
    held = aside.get(service.version, "")
    why = "" if last is None else redeploy_refusal(last, service.version)
    if why and last is not None and marks.forgiven(service.name, service.version, last.at):
        why = ""
    if not (why or aside):
        return service
    return msgspec.structs.replace(service, rolled_back=why, quarantined=held, aside=aside)


def resolve_drift(tx: Tx, override: Override) -> list[str]:
    """End what somebody else set in the fields that a new override names: it is the answer to that.

    Part of the transaction that writes the override; returns the ids of what it ended.
    """
    fields = {ForeignField.REPLICAS} if override.replicas is not None else set[ForeignField]()
    fields |= {ForeignField.STATE} if override.state is not None else set()
    ended = []
    for one in tx.foreign.standing():
        if one.service == override.service and one.field in fields:
            tx.foreign.move(
                one.seq,
                came_from=one.status,
                to=ForeignState.REPLACED,
                by=override.by,
                note=f"override {override.id}",
            )
            ended.append(one.id)
    return ended

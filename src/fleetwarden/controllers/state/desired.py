"""Effective desired state: the files with overrides and held drift layered on top, read in one transaction.

Every comparison with observed state uses this module, so an override takes effect everywhere at once. Newer changes
take precedence over older ones.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

import msgspec

from fleetwarden.controllers.state import concerns
from fleetwarden.controllers.state.handovers import with_handovers
from fleetwarden.controllers.state.quarantine import QuarantineState, quarantine_state
from fleetwarden.controllers.state.versions import redeploy_refusal, rolled_back
from fleetwarden.domain.concerns import Found, Topic
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.reconciliation.overrides import ForeignChange, ForeignField, ForeignState, Override, layered
from fleetwarden.domain.releases.history import History
from fleetwarden.domain.releases.revisions import declared
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Tx
from fleetwarden.ports.versions import RanVersion


def effective_configuration(tx: Tx, configuration: Configuration, about: Sequence[str] | None = None) -> Configuration:
    """Return the configuration with each service's desired state at `tx.now()`. Raises StoreUnavailable.

    With `about`, only services that affect actions on those named are resolved; the rest stay as declared.
    """
    only = None if about is None else _bearing_on(about, configuration.last_good_fleet)
    configuration = with_handovers(tx, configuration, only)
    overrides = {override.service: override for override in tx.service_overrides.active(only)}
    changes: dict[str, list[ForeignChange]] = defaultdict(list)
    for change in _with_overruled(tx, tx.foreign.active(only)):
        changes[change.service].append(change)
    undone = rolled_back(tx, only)
    histories = tx.releases.these(list(undone)) if undone else {}
    marks = quarantine_state(tx, only, list(undone))
    counts = _left_by_load(tx, configuration, tx.allocations.all(only))
    names = overrides.keys() | changes.keys() | undone.keys() | counts.keys() | marks.services
    if not names:
        return configuration

    def over(fleet: Fleet) -> Fleet:
        new = {
            name: _with_redeploy_blocks(
                layered(
                    _with_last_scaled_count(fleet.services[name], counts), overrides.get(name), changes.get(name, ())
                ),
                undone.get(name),
                histories.get(name),
                marks,
            )
            for name in names
            if name in fleet.services
        }
        return fleet.overlaid(new, minimums=tuple(each.id for each in overrides.values() if each.is_minimum))

    same = configuration.last_good_fleet is configuration.fleet
    fleet = over(configuration.fleet)
    last_good = fleet if same else over(configuration.last_good_fleet)
    return msgspec.structs.replace(configuration, fleet=fleet, last_good_fleet=last_good)


def _with_overruled(tx: Tx, changes: Sequence[ForeignChange]) -> Sequence[ForeignChange]:
    """Mark the counts that the autoscaler has changed since, so that none returns when autoscaling ends.

    Their records stay, since a further change within their hold shows a second writer.
    """
    names = list({each.service for each in changes if each.field is ForeignField.REPLICAS})
    if not names or not (intents := tx.intents.latest_of(names)):
        return changes
    scaled = tx.cooldowns.last_scales(list(intents))
    return [
        msgspec.structs.replace(each, overruled=True)
        if each.field is ForeignField.REPLICAS
        and each.service in scaled
        and min(scaled[each.service], intents[each.service].moved_at) > each.at
        else each
        for each in changes
    ]


def _bearing_on(names: Sequence[str], fleet: Fleet) -> list[str] | None:
    """Return the services and their dependencies, or None (all) if any competes for capacity."""
    units, services = fleet.catalogue.units, fleet.services
    if any(name in units and units[name].workload not in fleet.catalogue.ample for name in names):
        return None
    return [*names, *(needed for name in names if name in services for needed in services[name].depends_on)]


def _left_by_load(tx: Tx, configuration: Configuration, allocated: Mapping[str, int]) -> Mapping[str, int]:
    """Return each autoscaled service's last applied count, where it differs from the declared one.

    A start restores it. It is also kept if the block was invalid when the plane started, so a typo shrinks nothing.
    """
    services = configuration.last_good_fleet.services
    return {
        name: count
        for name, count in allocated.items()
        if (service := services.get(name)) is not None
        and service.replicas != count
        and (service.scaling is not None or (service.scaling_error is not None and tx.intents.latest(name) is not None))
    }


def _with_last_scaled_count(service: Service, counts: Mapping[str, int]) -> Service:
    count = counts.get(service.name)
    if count is None:
        return service
    source = ", ".join(part for part in (service.source, "count from its last scaling") if part)
    return msgspec.structs.replace(service, replicas=count, declared_replicas=service.replicas, source=source)


def _with_redeploy_blocks(
    service: Service, last: RanVersion | None, history: History | None, marks: QuarantineState
) -> Service:
    """Annotate the service if its declared revision is quarantined or was rolled back.

    Clearing a quarantine also lifts the block from an earlier rollback, and so does editing the failed definition.
    """
    refusal = "" if last is None else redeploy_refusal(last, history, service.version)
    if last is not None and marks.forgiven(service.name, service.version, last.at):
        refusal = ""
    if not (refusal or service.name in marks.services):
        return service
    service = msgspec.structs.replace(
        service, aside=marks.of(service.name), failed_revisions=marks.revisions(service.name)
    )
    quarantined = service.quarantine_of(declared(service, service.version))
    edited = service.version in service.aside and not quarantined
    return msgspec.structs.replace(service, rolled_back="" if edited else refusal, quarantined=quarantined)


def end_drift(tx: Tx, change: ForeignChange, to: ForeignState, *, by: str, note: str = "") -> ForeignChange:
    """Move drift out of its state, and resolve the alert about its pause. Raises NotFound or IllegalMove."""
    moved = tx.foreign.move(change.seq, came_from=change.status, to=to, by=by, note=note)
    if change.pauses and change.status is ForeignState.HELD:
        concerns.close(tx, Topic.DRIFT, change.id, Found.DRIFT_DECIDED.of(status=to.value, drift=change.id), actor=by)
    return moved


def resolve_drift(tx: Tx, override: Override) -> list[str]:
    """End drift in the fields that a new override sets, in the override's transaction. Return the ended ids."""
    fields = {ForeignField.REPLICAS} if override.replicas is not None else set[ForeignField]()
    fields |= {ForeignField.STATE} if override.state is not None else set()
    ended = []
    for change in tx.foreign.active():
        if change.service == override.service and change.field in fields:
            end_drift(tx, change, ForeignState.REPLACED, by=override.by, note=f"override {override.id}")
            ended.append(change.id)
    return ended

"""Stored handovers.  Each overrides a service's declared controller mode until the registry declares another one."""

from collections.abc import Callable, Collection, Mapping

import msgspec

from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.reconciliation.handover import with_modes
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Tx

FACT = "handovers"  # by service: {"declared": the registry's mode at the time, "mode": the mode in force}


def _stored(tx: Tx) -> dict[str, Mapping[str, str]]:
    return dict(tx.facts.get(FACT) or {})


def _may_have_handover(fleet: Fleet, names: Collection[str] | None) -> bool:
    """Whether the handovers need to be queried: only external autoscalers can have one.

    For a whole fleet this is always true, because the query is cheaper than the check.
    """
    services = filter(None, map(fleet.services.get, names or ()))
    return names is None or any(service.capabilities.external_scaling for service in services if service.spec)


def with_handovers(tx: Tx, configuration: Configuration, only: Collection[str] | None = None) -> Configuration:
    """Apply the handovers of all services, or of `only` these."""
    fleet = configuration.last_good_fleet
    modes = {
        name: entry["mode"]
        for name, entry in (_stored(tx).items() if _may_have_handover(fleet, only) else ())
        if (only is None or name in only) and name in fleet.services and _applies(entry, fleet.services[name])
    }
    if not modes:
        return configuration
    changed = with_modes(fleet, modes)
    current = changed if configuration.fleet is fleet else with_modes(configuration.fleet, modes)
    return msgspec.structs.replace(configuration, fleet=current, last_good_fleet=changed)


def _applies(entry: Mapping[str, str], service: Service) -> bool:
    declared = service.scaling_error is not None or entry["declared"] == service.controller_mode
    return declared and service.capabilities.external_scaling


def record_handover(tx: Tx, declared: Service, mode: str) -> None:
    entries = _stored(tx)
    entries[declared.name] = {"declared": declared.controller_mode, "mode": mode}
    tx.facts.put(FACT, {name: entry for name, entry in entries.items() if entry["declared"] != entry["mode"]})


def outdated(tx: Tx, fleet: Fleet, covered: Callable[[str], bool]) -> list[str]:
    """The `covered` services whose declared mode has changed since their handover, or that were removed."""
    if fleet.error or fleet.problems or not _may_have_handover(fleet, None):
        return []
    services = fleet.services
    return [
        name
        for name, entry in _stored(tx).items()
        if covered(name) and (name not in services or not _applies(entry, services[name]))
    ]


def drop_outdated(tx: Tx, fleet: Fleet, covered: Callable[[str], bool]) -> None:
    """Delete outdated handovers, so that reverting the registry does not revive them."""
    if names := outdated(tx, fleet, covered):
        tx.facts.put(FACT, {name: entry for name, entry in _stored(tx).items() if name not in names})

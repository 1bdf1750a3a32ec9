"""Handover: moving the ownership of a replica count between the plane and an external autoscaler."""

from collections.abc import Mapping

import msgspec

from fleetwarden.domain.contract.authority import Catalogue, registrations_for
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import DesiredState, Fleet, Mode, ObservedService, Presence, Service
from fleetwarden.domain.next_steps import Verb, command_of


def check_handover(service: Service, observed: ObservedService, mode: str) -> None:
    """Raise Refused unless the service will have exactly one working replica writer in `mode`."""

    def refused(reason: str, code: str, hint: str) -> Refused:
        return Refused(f"cannot hand {service.name} over to {mode}: {reason}", code=code, hint=hint)

    if observed.scalers is None:
        reason = observed.detail or "its autoscalers cannot be listed"
        raise refused(reason, "unobserved", f"run {command_of(Verb.DOCTOR)}")
    if service.scaling_error is not None:
        raise refused("its scaling block is invalid", "invalid_scaling", f"run {command_of(Verb.VALIDATE)}")
    for other, scaler in observed.scalers.items():
        if other != mode:
            reason = f"{scaler} still scales it, and a workload has one replica writer"
            raise refused(reason, "two_writers", "save its manifest and delete it; the count stays as it is")
    if mode == "native":
        if service.mode is not Mode.LIVE:
            raise refused(f"its mode is {service.mode}", "observe_only", "set mode: live in fleet.yml")
    elif mode not in observed.scalers:
        raise refused("no such autoscaler targets it", "no_writer", "create it first")
    elif service.desired is DesiredState.STOPPED or observed.presence is not Presence.STARTED:
        raise refused("it is stopped", "stopped", "start it first")
    elif mode == "external_hpa" and observed.total == 0:
        raise refused("an HPA is disabled at 0 replicas", "stopped", "scale it to at least 1 first")


def with_modes(fleet: Fleet, modes: Mapping[str, str]) -> Fleet:
    """The fleet with these controller modes, in its services and in its scaling contract."""
    services = {
        name: fleet.services[name].with_controller_mode(modes[name]) for name in modes if name in fleet.services
    }
    old = fleet.catalogue
    units = {
        name: msgspec.structs.replace(old.units[name], controller_mode=modes[name])
        for name in modes
        if name in old.units
    }
    catalogue = Catalogue.of(
        pools=old.pools,
        workloads=old.workloads,
        domains=old.domains,
        ample=old.ample,
        units={**old.units, **units},
        registrations=[
            *(registration for registration in old.registrations if registration.unit not in units),
            *(registration for unit in units.values() for registration in registrations_for(unit)),
        ],
    )
    return msgspec.structs.replace(fleet, services={**fleet.services, **services}, catalogue=catalogue, handovers=modes)

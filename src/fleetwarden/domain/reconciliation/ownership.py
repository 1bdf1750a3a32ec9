"""Replica count ownership: a service scaled by another controller is never scaled, stopped or started here.

Restarts do not change the count and are unaffected. Policy, approvals and break-glass cannot override ownership.
"""

from collections.abc import Mapping

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.next_steps import Verb, command_of

_COUNTS = frozenset({Kind.SCALE, Kind.STOP, Kind.START})


def not_ours(service: Service, kind: str) -> str | None:
    """Why an action of this kind would write a count that belongs to another controller, or None if it would not."""
    owner = service.controller_mode
    if owner == "native" or kind not in _COUNTS:
        return None
    return f"the count of {service.name} is written by {owner}: {kind} is refused here"


def writer_conflict(service: Service, scalers: Mapping[str, str] | None) -> str:
    """Describe a second replica writer, or a missing one, with the remedy; "" if the observed autoscalers fit."""
    if scalers is None or service.mode is Mode.OBSERVE:
        return ""
    for mode, scaler in scalers.items():
        if mode != service.controller_mode:
            command = command_of(Verb.HAND_OVER_TO, service.name, ref=mode)
            return f"{scaler} also scales it, and a workload has one replica writer: delete it, or run {command}"
    if service.controller_mode not in ("native", *scalers):
        command = command_of(Verb.HAND_OVER, service.name)
        return f"its mode is {service.controller_mode}, but no autoscaler targets it: create one, or run {command}"
    return ""

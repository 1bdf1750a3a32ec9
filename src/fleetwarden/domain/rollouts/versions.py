"""Versions of a service: which can run, what they are, and whether what runs is what is declared.

Pure look-ups over a declaration and an observation.  Only a deploy or a rollback changes the version that a replica
runs; whatever else starts a replica again starts the version that it had.  A definition is what a process is made from
(command, folder, environment, first port): two of one version can differ, and a replica keeps the one it was started
by until it is started again.  Nothing here decides whether anything is done about it.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from fleetwarden.domain.actions import ActionRequest, Kind, Outcome
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue

__all__ = [
    "NOT_UP",
    "ROLLOUTS",
    "brought_back",
    "definition",
    "deployed",
    "differing",
    "irreversible",
    "kept_from_start",
    "listed",
    "not_up",
    "older_definition",
    "ran_by",
    "ran_last",
    "runnable",
    "running",
    "unclear",
    "unknown_version",
]

ROLLOUTS = frozenset({Kind.DEPLOY, Kind.ROLLBACK})
NOT_UP = "not_up"  # among the codes in `evidence["failures"]` of a roll-out's outcome


def runnable(service: Service, version: str) -> bool:
    """Whether a replica of that version can be started: it is listed, or there is no list and one command for all."""
    return not service.versions or version in service.versions


def listed(service: Service) -> list[str]:
    """The versions that can be rolled out to.  Without a list only the declared version is known."""
    given = list(service.versions) or [service.version]
    return [one for one in given if one]


def unknown_version(service: Service, version: str) -> str | None:
    """Why that version cannot be rolled out to, or None."""
    known = listed(service)
    if version in known:
        return None
    return f"version {version!r} of {service.name} is not in the registry (known: {', '.join(known) or 'none'})"


def definition(service: Service, version: str) -> str:
    """See `SubstrateSpec.definition`."""
    return "" if service.spec is None else service.spec.definition(version)


def irreversible(request: ActionRequest, service: Service | None) -> str:
    """Why this request cannot be undone, by what the registry says of its version; "" if nothing says so.

    Asked of the registry and not of the request, which whoever asks has written.
    """
    if service is None:
        return ""
    marked = {name for name, one in service.versions.items() if one.irreversible}
    if not marked:
        return ""
    ran = [one for one in ran_by(request.evidence.facts) if one]
    if request.kind in ROLLOUTS and str(request.params.get("version", "")) in marked:
        return f"version {request.params['version']} is marked irreversible"
    if request.kind == Kind.ROLLBACK and (left := marked & {service.version, *ran}):
        return f"version {min(left)}, which it would leave, is marked irreversible"
    starts = request.kind in (Kind.START, Kind.RESTART) or (request.kind == Kind.SCALE and request.direction != "down")
    if starts and service.version in marked and ran and not any(runnable(service, one) for one in ran):
        return f"version {ran[0]} is no longer listed, so it starts {service.version}, which is marked irreversible"
    return ""


def running(observed: ObservedService) -> Sequence[str]:
    """The versions of its replicas, each once, in the order of the replicas; empty where none is known, or none is."""
    told = [one.version for one in observed.instances if one.version]
    there = bool(observed.existing or observed.total)
    return list(dict.fromkeys(told or ([observed.version] if observed.version and there else [])))


def deployed(service: Service, observed: ObservedService) -> Sequence[str]:
    """The versions that a rollout would change.  An orchestrator that has accepted one needs no second request."""
    return [observed.version] if service.capabilities.async_rollout and observed.version else running(observed)


def brought_back(service: Service, ran: Sequence[str]) -> Sequence[str]:
    """The versions that a start gives its replicas: those that ran, as far as they can run, else the declared one.

    `ran`: the versions of its slots, or without any the one that ran last; empty where none ever did.
    """
    if not service.version:
        return []
    return [one for one in ran if one and runnable(service, one)] or [service.version]


def ran_last(observed: ObservedService) -> Sequence[str]:
    """For `brought_back`: what was seen of it, whether it is there or was stopped."""
    return [one.version for one in observed.instances if one.version] or [observed.version]


def ran_by(facts: Mapping[str, JsonValue]) -> Sequence[str]:
    """What the look that a request rests on said of its versions; see `ran_last`."""
    told = facts.get("instances")
    slots = [str(one.get("version", "")) for one in told if isinstance(one, Mapping)] if isinstance(told, list) else []
    return [one for one in slots if one] or [str(facts.get("version", ""))]


def kept_from_start(service: Service, ran: Sequence[str], aside: Mapping[str, str]) -> str:
    """Why a start must not be made: a version that it would bring back is set aside; "" if none is.

    `aside`: the quarantined versions, and for each the words of its quarantine.
    """
    held = next((one for one in brought_back(service, ran) if one in aside), None)
    if held is None or held == service.version:
        return "" if held is None else aside[held]
    way = f", or take it off the list of versions: then {service.version} is started" if listed(service)[1:] else ""
    return (
        f"version {held} of {service.name} ran last and would be brought back, and it is in quarantine: it failed its "
        f"watch. Clear it with `fleetwarden quarantine clear {service.name} --reason TEXT`{way}"
    )


def unclear(observed: ObservedService) -> bool:
    """Whether some replicas tell their version and others, such as one that is being started, do not yet."""
    told = [bool(one.version) for one in observed.instances]
    return any(told) and not all(told)


def not_up(kind: str, outcome: Outcome) -> bool:
    """Whether a roll-out ended because what it started did not come up: that is evidence about its version."""
    codes = outcome.evidence.get("failures")
    return kind in ROLLOUTS and not outcome.ok and isinstance(codes, Sequence) and NOT_UP in codes


def differing(service: Service, observed: ObservedService) -> str | None:
    """What runs instead of the declared version, in words, or None."""
    if not service.version:
        return None
    others = [version for version in deployed(service, observed) if version != service.version]
    if not others:
        return None
    return f"version {', '.join(others)} runs, {service.version} is declared"


def older_definition(service: Service, observed: ObservedService) -> str | None:
    """Which replicas run an older definition of their own version, in words, or None."""
    old = [one.id for one in observed.instances if one.definition and _is_older(service, one)]
    if not old:
        return None
    which = ", ".join(f"#{one}" for one in old[:5]) + (f" and {len(old) - 5} more" if len(old) > 5 else "")
    return f"{which} runs an older definition; restart to apply what is declared now"


def _is_older(service: Service, one: ObservedInstance) -> bool:
    alive = one.status in (InstanceStatus.UP, InstanceStatus.STARTING)
    return alive and one.definition != definition(service, one.version)

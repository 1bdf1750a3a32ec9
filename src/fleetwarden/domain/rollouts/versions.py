"""Pure queries about a service's declared and running versions.

Only a deploy or rollback changes a replica's version; any other start keeps it. A definition is a process's command,
folder, environment and first port. It can change within a version, and a replica keeps its old definition until it is
restarted.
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
    return [version for version in given if version]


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
    """Return why the request is irreversible, or "". This uses the registry, since the requester is not trusted."""
    if service is None:
        return ""
    marked = {name for name, spec in service.versions.items() if spec.irreversible}
    if not marked:
        return ""
    ran = [version for version in ran_by(request.evidence.facts) if version]
    if request.kind in ROLLOUTS and str(request.params.get("version", "")) in marked:
        return f"version {request.params['version']} is marked irreversible"
    if request.kind == Kind.ROLLBACK and (left := marked & {service.version, *ran}):
        return f"version {min(left)}, which it would leave, is marked irreversible"
    starts = request.kind in (Kind.START, Kind.RESTART) or (request.kind == Kind.SCALE and request.direction != "down")
    if starts and service.version in marked and ran and not any(runnable(service, version) for version in ran):
        return f"version {ran[0]} is no longer listed, so it starts {service.version}, which is marked irreversible"
    return ""


def running(observed: ObservedService) -> Sequence[str]:
    """Return the distinct running versions in replica order, empty if none runs or is known."""
    reported = [instance.version for instance in observed.instances if instance.version]
    there = bool(observed.existing or observed.total)
    return list(dict.fromkeys(reported or ([observed.version] if observed.version and there else [])))


def deployed(service: Service, observed: ObservedService) -> Sequence[str]:
    """The versions that a rollout would change.  An orchestrator that has accepted one needs no second request."""
    return [observed.version] if service.capabilities.async_rollout and observed.version else running(observed)


def brought_back(service: Service, ran: Sequence[str]) -> Sequence[str]:
    """Return the versions that a start would use: the previous ones that can still run, else the declared one.

    `ran` holds the slots' versions, or the last version that ran if there are no slots.
    """
    if not service.version:
        return []
    return [version for version in ran if version and runnable(service, version)] or [service.version]


def ran_last(observed: ObservedService) -> Sequence[str]:
    """Return the `ran` argument of `brought_back` from an observation of a running or stopped service."""
    return [instance.version for instance in observed.instances if instance.version] or [observed.version]


def ran_by(facts: Mapping[str, JsonValue]) -> Sequence[str]:
    """Like `ran_last`, but from a request's evidence."""
    instances = facts.get("instances")
    slots = (
        [str(instance.get("version", "")) for instance in instances if isinstance(instance, Mapping)]
        if isinstance(instances, list)
        else []
    )
    return [version for version in slots if version] or [str(facts.get("version", ""))]


def kept_from_start(service: Service, ran: Sequence[str], aside: Mapping[str, str]) -> str:
    """Return why a start would bring back a quarantined version, or "". `aside` maps such versions to reasons."""
    quarantined = next((version for version in brought_back(service, ran) if version in aside), None)
    if quarantined is None or quarantined == service.version:
        return "" if quarantined is None else aside[quarantined]
    way = f", or take it off the list of versions: then {service.version} is started" if listed(service)[1:] else ""
    return (
        f"version {quarantined} of {service.name} ran last and would be brought back, "
        "and it is in quarantine: it failed its "
        f"watch. Clear it with `fleetwarden quarantine clear {service.name} --reason TEXT`{way}"
    )


def unclear(observed: ObservedService) -> bool:
    """Whether only some replicas report a version, for example because one is starting."""
    known = [bool(instance.version) for instance in observed.instances]
    return any(known) and not all(known)


def not_up(kind: str, outcome: Outcome) -> bool:
    """Whether a rollout failed because its replicas did not come up, which counts against the version."""
    codes = outcome.evidence.get("failures")
    return kind in ROLLOUTS and not outcome.ok and isinstance(codes, Sequence) and NOT_UP in codes


def differing(service: Service, observed: ObservedService) -> str | None:
    """Describe any running versions other than the declared one, or return None."""
    if not service.version:
        return None
    others = [version for version in deployed(service, observed) if version != service.version]
    if not others:
        return None
    return f"version {', '.join(others)} runs, {service.version} is declared"


def older_definition(service: Service, observed: ObservedService) -> str | None:
    """Describe the replicas that run an outdated definition of their version, or return None."""
    old = [instance.id for instance in observed.instances if instance.definition and _is_older(service, instance)]
    if not old:
        return None
    which = ", ".join(f"#{replica}" for replica in old[:5]) + (f" and {len(old) - 5} more" if len(old) > 5 else "")
    return f"{which} runs an older definition; restart to apply what is declared now"


def _is_older(service: Service, instance: ObservedInstance) -> bool:
    alive = instance.status in (InstanceStatus.UP, InstanceStatus.STARTING)
    return alive and instance.definition != definition(service, instance.version)

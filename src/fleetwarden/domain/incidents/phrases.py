"""The sentences about an incident that notifications, the CLI and the console share."""

from collections.abc import Mapping

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.images import abbreviated, with_image_id
from fleetwarden.domain.incidents.model import Incident
from fleetwarden.domain.sentences import listed


def action_phrase(kind: str, params: Mapping[str, JsonValue]) -> str:
    """Return the words for an action, such as `rollback to 1.1` or `restart of replica 0`."""
    version, replicas, replica = params.get("version"), params.get("replicas"), params.get("replica")
    if kind == Kind.ROLLBACK:
        exact = with_image_id(str(version), str(params.get("definition", "")))
        return f"rollback to {abbreviated(exact)}" if version else "rollback"
    if kind == Kind.DEPLOY and version:
        return f"deploy of {abbreviated(str(version))}"
    if kind == Kind.SCALE:
        return "scaling" if replicas is None else f"scaling to {replicas}"
    name = kind.removesuffix("_service").replace("_", " ")
    return name if replica is None else f"{name} of replica {replica}"


def impact(incident: Incident) -> str:
    """Return a line that names the failing services, or the services that were affected if none fails any more."""
    failing = [each for each in incident.services if each.failing]
    if not incident.failing:
        affected = listed([each.name for each in incident.services], incident.affected)
        return f"Affected: {affected}" if incident.services else ""
    if incident.failing == 1 and failing:  # `incident.failing` is a count, and may exceed the services that are listed
        return f"{failing[0].name}: {failing[0].ready} of {failing[0].total} ready"
    names = listed([each.name for each in failing], incident.failing)
    return f"{incident.failing} services are failing: {names}"

"""Name the services of a project that an update leaves on the old image, although they have the same tag."""

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.actions import Source
from fleetwarden.domain.images import same_tag
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.sentences import listed


def left_behind(operation: Operation, old: Container) -> str:
    """Return a warning for the update that has replaced `old`, or "". A service without a label is no member."""
    if operation.call.request.source != Source.FOLLOW:
        return ""
    application = application_of(operation.call.request)
    members = {operation.spec.selector, *(each.workload for each in (application.members if application else ()))}

    def stays(other: Container) -> bool:
        has_image = other.image_id == old.image_id and same_tag(other.version, old.version)
        return other.alive and has_image and not labels.is_selected(other.name, other.labels, members)

    names = [name for name, found in operation.endpoint.project_of(old).items() if any(map(stays, found))]
    if not names:
        return ""
    advice = "to update them together, give each the same fleetwarden.follow"
    return f"the old image still runs in {listed(sorted(names))}; {advice}"

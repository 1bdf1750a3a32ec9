"""Keep a service's Compose files in step with a deploy or rollback: write the new tag, or warn that a person has to."""

from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.actions.recreate import image_for_file
from fleetwarden.adapters.substrates.docker.compose.compose_files import files_of
from fleetwarden.adapters.substrates.docker.compose.tag_writer import (
    Change,
    NotWritten,
    Unresolved,
    check_tag,
    edit_by_hand,
    write_tag,
)
from fleetwarden.adapters.substrates.docker.labels import COMPOSE
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.side_effects import outdated_file, outdated_pin
from fleetwarden.adapters.substrates.docker.spec import writes_tag
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.actions import Kind, Source
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.failures import Note
from fleetwarden.domain.images import same_tag, unpinned
from fleetwarden.domain.reasons import Reason, untyped
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.versions import JOB_IMAGES, NAMED_IMAGE


def check_file_unchanged(operation: Operation, container: Container) -> None:
    """Raise Refused if the files have come to name another image since this update was proposed."""
    proposed_with = operation.call.request.evidence.facts.get(NAMED_IMAGE)
    if proposed_with and operation.endpoint.named_images.of(container) not in ("", proposed_with):
        raise Refused("its Compose files have changed since the update was proposed", code="target_changed")


def prepare_file(operation: Operation, old: Container) -> str:
    """Ask Compose all that a deploy to another tag needs, before anything stops. Return why it is held, or "".

    An update of a service with data is held if its tag cannot be written, since `compose up` would then downgrade it.
    """
    endpoint, service, variables = operation.endpoint, operation.call.service, {}
    if writes_tag(service) and files_of(old):
        try:
            variables = check_tag(endpoint.compose, _change(operation, old, operation.version, old))
        except Unresolved:
            pass  # there may be no file to edit, so the update goes on and says what to change
        except NotWritten as reason:
            may_hold_data = (old.has_volume or endpoint.needs_volume(old)) and not service.rollout.reversible
            if may_hold_data and operation.call.request.source == Source.FOLLOW:
                edit = _by_hand(operation, old, operation.version)
                return f"its new tag cannot be written, since {reason}: {edit}, or let the plane write there"
    endpoint.compose.prepare(old, image_for_file(operation, old, operation.version), variables)
    return ""


def update_file(operation: Operation, old: Container | None, new: Container) -> Reason | None:
    """Write the tag of the committed container `new` if the service asks for that. Return the note for the outcome."""
    request, service = operation.call.request, operation.call.service
    if writes_tag(service) and files_of(new):
        if old is not None and same_tag(old.version, new.version):
            return None
        replicas = (each for each in operation.endpoint.last[operation.spec.selector] if not each.parked)
        is_complete = all(each.newest.version == new.version for each in replicas)
        # A rollback writes at its first replica, so that `compose up` cannot bring the failed version back.
        return _write_tag_with_note(operation, old, new) if is_complete or request.kind == Kind.ROLLBACK else None
    if request.kind == Kind.DEPLOY:
        return outdated_file(service, new, operation.endpoint.compose.declared(new), _job_images(operation).values())
    warning = outdated_pin(service, old, new) if old is not None and request.is_manual else None
    return untyped(warning) if warning else None


def _write_tag_with_note(operation: Operation, old: Container | None, new: Container) -> Reason | None:
    try:
        file = write_tag(operation.endpoint.compose, _change(operation, new, new.version, old))
    except NotWritten as reason:
        edit = _by_hand(operation, new, new.version)
        return Note.TAG_NOT_WRITTEN.of(error=str(reason), edit=edit)
    return Note.TAG_WRITTEN.of(tag=unpinned(new.version), file=str(file)) if file else None


def _by_hand(operation: Operation, container: Container, version: str) -> str:
    named = operation.endpoint.named_images.of(container) or operation.endpoint.compose.declared(container).image
    return edit_by_hand(container, named, [version, *_job_images(operation).values()])


def _job_images(operation: Operation) -> dict[str, str]:
    """The new images, by Compose service, of the jobs of its set that have images of their own."""
    images = operation.call.request.evidence.facts.get(JOB_IMAGES, {})
    return {selector.rpartition("/")[2]: image for selector, image in images.items()}


def _change(operation: Operation, container: Container, version: str, old: Container | None) -> Change:
    """Describe the move to this version. Raises NotWritten if the edit would change another project too."""
    endpoint, application = operation.endpoint, application_of(operation.call.request)
    project, files = container.labels.get(f"{COMPOSE}project"), set(files_of(container))
    for labels in (each.labels or {} for each in endpoint.listed):
        other = labels.get(f"{COMPOSE}project")
        if other != project and files.intersection(labels.get(f"{COMPOSE}project.config_files", "").split(",")):
            raise NotWritten(f"the project {other} uses the same file")
    earlier = [each.version for each in endpoint.state.revisions(operation.spec.selector)]
    earlier += [] if old is None else [old.version]
    jobs = endpoint.compose.declared(old or container).jobs
    of_own_image = (name for name, image in jobs.items() if any(same_tag(image, each) for each in earlier))
    selectors = {each.workload for each in application.members} if application else set()
    members = (each.spec.service for each in endpoint.listed if each.spec.selector in selectors)
    versions = dict.fromkeys(of_own_image, version) | _job_images(operation)
    return Change(
        container=container,
        version=version,
        replaceable=earlier,
        members={*members, *jobs},
        jobs=versions,
        running=_running_versions(endpoint, container),
    )


def _running_versions(endpoint: Endpoint, container: Container) -> dict[str, set[str]]:
    """Return the versions that run in the container's project, by Compose service."""
    project = endpoint.project_of(container)
    found = {name: {each.version for each in containers if each.alive} for name, containers in project.items()}
    return {name: versions for name, versions in found.items() if versions}

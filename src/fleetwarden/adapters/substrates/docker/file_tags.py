"""Keep a service's Compose files in step with a deploy or rollback: write the new tag, or warn that a person has to."""

from __future__ import annotations

from collections.abc import Iterable

from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.compose.compose_files import files_of
from fleetwarden.adapters.substrates.docker.compose.tag_writer import NotWritten, write_tag
from fleetwarden.adapters.substrates.docker.labels import COMPOSE
from fleetwarden.adapters.substrates.docker.side_effects import outdated_file, outdated_pin
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.images import same_repository, same_tag, unpinned
from fleetwarden.domain.rollouts.report import TAG_NOT_WRITTEN, TAG_WRITTEN
from fleetwarden.domain.rollouts.versions import JOB_IMAGES, NAMED_IMAGE

__all__ = ["check_file_unchanged", "update_file"]


def check_file_unchanged(operation: Operation, container: Container) -> None:
    """Raise Refused if the files have come to name another image since this update was proposed."""
    proposed_with = operation.call.request.evidence.facts.get(NAMED_IMAGE)
    if proposed_with and operation.endpoint.named_images.of(container) not in ("", proposed_with):
        raise Refused("its Compose files have changed since the update was proposed", code="target_changed")


def update_file(operation: Operation, old: Container | None, new: Container) -> str:
    """Write the tag of the committed container `new` if the service asks for that. Return the note for the outcome."""
    request, service = operation.call.request, operation.call.service
    job_images = list(request.evidence.facts.get(JOB_IMAGES, {}).values())
    if operation.spec.write_tag and files_of(new):
        if old is not None and same_tag(old.version, new.version):
            return ""
        replicas = (each for each in operation.endpoint.last[operation.spec.selector] if not each.parked)
        is_complete = all(each.newest.version == new.version for each in replicas)
        # A rollback writes at its first replica, so that `compose up` cannot bring the failed version back.
        return _write(operation, old, new, job_images) if is_complete or request.kind == Kind.ROLLBACK else ""
    if request.kind == Kind.DEPLOY:
        return outdated_file(service, new, operation.endpoint.compose.declared(new), job_images)
    return outdated_pin(service, old, new) if old is not None and request.is_manual else ""


def _write(operation: Operation, old: Container | None, new: Container, job_images: Iterable[str]) -> str:
    endpoint, tag = operation.endpoint, unpinned(new.version)
    earlier = [each.version for each in endpoint.state.revisions(operation.spec.selector)]
    try:
        _check_sole_user(operation, new)
        file = write_tag(endpoint.compose, new, earlier if old is None else [old.version, *earlier])
    except NotWritten as reason:
        tags = " and ".join(dict.fromkeys(map(unpinned, (tag, *job_images))))
        remedy = f"put {tags} into {reason.file or ', '.join(files_of(new))}, or docker compose up undoes it"
        return f"{TAG_NOT_WRITTEN}, since {reason}: {remedy}"
    return f"{TAG_WRITTEN}{tag} into {file}" if file else ""


def _check_sole_user(operation: Operation, new: Container) -> None:
    """Raise NotWritten if one changed line would leave a job behind, or change another project too."""
    jobs, follow = operation.endpoint.compose.declared(new).jobs, operation.call.service.follow
    in_set = follow is not None and bool(follow.set)
    if any(in_set or same_repository(image, new.version) for image in jobs.values()):
        raise NotWritten("the tag of its job has to change with it")
    project, files = new.labels.get(f"{COMPOSE}project"), set(files_of(new))
    for labels in (each.labels or {} for each in operation.endpoint.listed):
        other = labels.get(f"{COMPOSE}project")
        if other != project and files.intersection(labels.get(f"{COMPOSE}project.config_files", "").split(",")):
            raise NotWritten(f"the project {other} uses the same file")

"""Give a job the image of the revision that serves, so that Compose does not migrate restored data again.

It gets an unstarted container, since nothing else may define it. Where that image is unknown or gone, it is removed.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions import images, recreate
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.images import parse_reference, same_repository

__all__ = ["Image", "move_tag", "pairs_label", "reset_jobs", "reset_stale_jobs", "stale_jobs"]

PAIRS_MAX = 10


class Image(NamedTuple):
    version: str
    id: str

    @classmethod
    def of(cls, container: Container) -> Image:
        return cls(container.version, container.image_id)


def pairs_label(old: Container, own: Container, release_id: str, new: Image) -> dict[str, str]:
    """For the successor of a job with its own image. `own` is a replica that the release has yet to replace."""
    pairs = _pairs(old) | {own.image_id: Image.of(old), release_id: new}
    return {labels.JOB_PAIRS: msgspec.json.encode(dict(list(pairs.items())[-PAIRS_MAX:])).decode()}


def _pairs(job: Container) -> dict[str, Image]:
    try:
        return msgspec.json.decode(job.labels.get(labels.JOB_PAIRS, "{}"), type=dict[str, Image])
    except msgspec.DecodeError:
        return {}


def _image_for(job: Container, service: Image) -> Image | None:
    if pairs := _pairs(job):
        return pairs.get(service.id)
    return service if same_repository(job.version, service.version) else None


def move_tag(operation: Operation, image: Image) -> None:
    """For `docker compose up`."""
    if (reference := parse_reference(image.version)) and reference.tag:
        operation.write(f"/images/{image.id}/tag", repo=reference.name, tag=reference.tag)


def stale_jobs(operation: Operation, own: Container) -> list[Container]:
    """The jobs of releases of this service that no replica of its project has."""
    found = _project(operation, own)
    in_use = {each.image_id for each in found if labels.AWAITED_BY not in each.labels}

    def is_stale(job: Container) -> bool:
        releases = {job.image_id, *(key for key, image in _pairs(job).items() if image.id == job.image_id)}
        wanted = _image_for(job, Image.of(own))
        return wanted is not None and wanted.id != job.image_id and in_use.isdisjoint(releases)

    return [job for job in _ended(found) if not job.name.endswith(labels.NEW) and is_stale(job)]


def reset_stale_jobs(operation: Operation, own: Container) -> list[Container]:
    """Returns their new containers."""
    return _reset(operation, own, stale_jobs(operation, own), Image.of(own))


def reset_jobs(operation: Operation, own: Container, since: Micros) -> None:
    """Those that have run since a snapshot that is being restored."""
    undone = operation.call.request.kind == Kind.DEPLOY
    image = Image.of(own) if undone else Image(operation.version, images.container_image(operation))
    _reset(operation, own, (job for job in _ended(_project(operation, own)) if job.created_at > since), image)


def _project(operation: Operation, own: Container) -> list[Container]:
    return [each for containers in operation.endpoint.project_of(own).values() for each in containers]


def _ended(found: list[Container]) -> list[Container]:
    return [each for each in found if labels.AWAITED_BY in each.labels and not each.alive]


def _reset(operation: Operation, own: Container, jobs: Iterable[Container], service: Image) -> list[Container]:
    call, found, created = operation.call, _project(operation, own), []
    for job in jobs:
        image = _image_for(job, service) or Image("", "")
        if job.is_reset_job and (image.id == job.image_id or not service.id):
            continue
        operation.wrote = True
        if not (image.id and images.local_id(operation.engine, image.id)):
            operation.write(f"/containers/{job.id}", method="DELETE")
            continue
        if image != service:
            move_tag(operation, image)
        request = replace(call.request, kind=Kind.DEPLOY, params={"version": image.version}, revision=None)
        reset = Operation(operation.endpoint, replace(call, key=f"{call.key}.reset", request=request))
        new = next((each for each in found if each.labels.get(labels.REPLACES) == job.id), None)
        marks = {labels.AWAITED_BY: reset.call.key}
        new = new or recreate.create_replacement(reset, job, *image, hold_aliases=False, marks=marks)[0]
        recreate.complete(reset, new, job)
        created.append(new)
    return created

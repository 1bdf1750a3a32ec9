"""Give a job the image of the revision that serves, so that Compose does not migrate restored data again.

It gets an unstarted container, since nothing else may define it. Where that image is unknown or gone, it is removed.
"""

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions import images, recreate
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.state import Image
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.failures import Note
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.images import parse_reference, same_repository, same_tag, unpinned
from fleetwarden.wording.speaker import say


def move_tag(operation: Operation, image: Image) -> None:
    """For `docker compose up`."""
    if (reference := parse_reference(image.version)) and reference.tag:
        operation.write(f"/images/{image.id}/tag", repo=reference.name, tag=reference.tag)


class JobResets:
    """The jobs that deploys have run in the project of `own`, a container of the service."""

    def __init__(self, operation: Operation, own: Container) -> None:
        self._operation, self._own, self._project = operation, own, own.labels.get(f"{labels.COMPOSE}project", "")
        self._found = operation.endpoint.project_of(own)
        labelled = (
            name for name, found in self._found.items() if any(labels.AWAITED_BY in each.labels for each in found)
        )
        self._pairs = {name: dict[str, Image]() for name in labelled} | operation.endpoint.state.job_images(
            self._project
        )

    def record(self, name: str, old: Container, release_id: str, new: Image) -> None:
        """Before a release runs the job. Its container cannot keep this, since a prune or Compose may remove it."""
        pairs = {key: image for key, image in self._pairs.get(name, {}).items() if key != release_id}
        of_a_release = old.image_id in (new.id, *(each.id for each in pairs.values()))
        if self._own.image_id not in pairs or not of_a_release:
            pairs[self._own.image_id] = Image(old.version, "" if old.image_id == new.id else old.image_id)
        pairs = {release_id: new} if new.id == release_id else pairs | {release_id: new}
        self._operation.endpoint.state.record_job_images(self._project, name, pairs)
        images.keep(self._operation.endpoint, self._operation.call.service)

    def stale(self) -> dict[str, Image]:
        """The jobs of releases that no replica has, each with the image that it should have."""
        servers = [each for name, found in self._found.items() if name not in self._pairs for each in found]
        in_use = {each.image_id for each in servers if each.alive or not self._is_left_over(each)}
        stale = {}
        for name, pairs in self._pairs.items():
            present = [Image.of(each) for each in self._ended(name)]
            if self._has_own_image(name) and {each.id for each in present} - {each.id for each in pairs.values()}:
                continue  # a person has chosen that image
            for later in (*present, *list(pairs.values())[-1:]):
                releases = {later.id, *(key for key, image in pairs.items() if image.id == later.id)}
                wanted = self._image_for(name, later, Image.of(self._own))
                if wanted and wanted.id != later.id and in_use.isdisjoint(releases):
                    stale[name] = wanted
        return stale

    def reset_stale(self) -> dict[str, Image]:
        """Returns their images, without the id of one that is gone."""
        stale = self.stale()
        for name, image in stale.items():
            stale[name] = image if self._reset(name, image) else Image(image.version, "")
            if self._has_own_image(name):
                self._operation.note(self._warning(name, stale[name]))
        return stale

    def _warning(self, name: str, image: Image) -> str:
        """The registry or the Compose files may still name the later image."""
        if same_tag(image.version, list(self._pairs[name].values())[-1].version):
            return "once prune --all has run, " * bool(image.id) + say(Note.JOB_HAS_LATER_IMAGE.of(job=name))
        if self._operation.spec.override_file or self._operation.call.request.kind != Kind.ROLLBACK:
            return ""
        return f"make sure that its job {name} has the tag {unpinned(image.version)} in the Compose file"

    def reset_since(self, snapshot_at: Micros) -> None:
        """Those that have run since a snapshot that is being restored."""
        operation = self._operation
        undone = operation.call.request.kind == Kind.DEPLOY
        service = Image.of(self._own) if undone else Image(operation.version, images.container_image(operation))
        for name in self._pairs:
            for job in (each for each in self._ended(name) if each.created_at > snapshot_at):
                image = self._image_for(name, Image.of(job), service) or Image("", "")
                if not (image.id == job.image_id or (job.is_reset_job and not service.id)):
                    self._reset(name, image)
                    break

    def _is_left_over(self, container: Container) -> bool:
        return self._own.alive and container.name.endswith((labels.OLD, labels.NEW))

    def _ended(self, name: str) -> list[Container]:
        ended = (each for each in self._found.get(name, ()) if not each.alive)
        return [each for each in ended if not each.name.endswith(labels.NEW) or self._is_abandoned(each)]

    def _is_abandoned(self, new: Container) -> bool:
        """Whether this deploy, or one that is being rolled back, has failed to clean it up."""
        call = self._operation.call
        return new.labels.get(labels.ACTION) == call.key or (call.request.kind, new.state) == (Kind.ROLLBACK, "exited")

    def _has_own_image(self, name: str) -> bool:
        return any(release != image.id for release, image in self._pairs[name].items())

    def _image_for(self, name: str, current: Image, service: Image) -> Image | None:
        if self._has_own_image(name):
            return self._pairs[name].get(service.id)
        return service if same_repository(current.version, service.version) else None

    def _reset(self, name: str, image: Image) -> bool:
        """Whether the image exists. What the engine does not remove is locked until the next try."""
        stale = [each for each in self._ended(name) if each.image_id != image.id]
        self._operation.wrote = True
        try:
            return self._replace(name, stale, image)
        except Refused:
            for job in stale:
                self._operation.lock(job)
            raise

    def _replace(self, name: str, stale: list[Container], image: Image) -> bool:
        operation, call, found = self._operation, self._operation.call, self._found.get(name, ())
        exists = bool(image.id and images.local_id(operation.engine, image.id))
        removed = [each for each in stale if not exists or each.name.endswith(labels.NEW)]
        if any(not each.name.endswith((labels.OLD, labels.NEW)) for each in found):
            removed += [each for each in self._ended(name) if each.name.endswith(labels.OLD) and each not in removed]
        for job in removed:
            operation.write(f"/containers/{job.id}", method="DELETE")
        if not exists:
            return False
        if self._has_own_image(name):
            move_tag(operation, image)
        request = replace(call.request, kind=Kind.DEPLOY, params={"version": image.version}, revision=None)
        reset = Operation(operation.endpoint, replace(call, key=f"{call.key}.reset", request=request))
        left = [each for each in found if each not in removed]
        for job in (each for each in stale if each in left):
            new = next((each for each in left if each.labels.get(labels.REPLACES) == job.id), None)
            marks = {labels.AWAITED_BY: reset.call.key}
            new = new or recreate.create_replacement(reset, job, *image, hold_aliases=False, marks=marks)[0]
            recreate.complete(reset, new, job)
        return True

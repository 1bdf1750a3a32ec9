"""Tags that keep the images of rollback targets on the engine.

An image without a tag is removed by `docker image prune`, and the containerd image store drops it when its tag moves.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from functools import cached_property, partial

import structlog

from fleetwarden.adapters.substrates.docker.client.engine import READ_TIMEOUT_S, Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads.configuration import definition
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import digest
from fleetwarden.ports.system import Clock
from fleetwarden.ports.updates import ImageChange

log = structlog.get_logger(__name__)
# `prune --all` removes the names of an image in use in their order, until one is left. That must be the user's.
REPOSITORY = "0.localhost/fleetwarden-rollback"
FORMER_REPOSITORY = "localhost/fleetwarden-rollback"
CHECK_S = 300.0  # `docker image prune --all` also removes further tags of images that are in use
BACKOFF_S = 30.0
REMOVE_S = 60.0


class KeptImages:
    def __init__(self, engine: Engine, state: EndpointState, clock: Clock, tag_epoch: Callable[[str], object]) -> None:
        self._engine, self._state, self._clock, self._tag_epoch = engine, state, clock, tag_epoch
        self._confirmed: dict[str, object] = {}  # by selector: the epoch in which it had all its tags
        self._checked: dict[str, tuple[Sequence[str], float]] = {}  # by selector: the tags, and until when
        self._unresponsive_until = 0.0
        self._denied = False

    def keep(self, service: Service, image_of: Callable[[Revision], str], *, recheck: bool = False) -> None:
        """Tag the images of the workload's rollback targets, and those of their jobs. Never raises.

        `image_of` gives the id of a revision's image on this engine, or "". `recheck` ignores a recent check.
        """
        selector, now = spec_of(service).selector, self._clock.monotonic()
        name = re.sub(r"[^\w.-]", "-", service.name, flags=re.ASCII)[:100]
        prefix = f"{name}-{digest(selector)[-6:]}"
        images = [definition(each) for each in self._state.needed_images(selector, image_of)]
        images += self._state.images_of_copies(selector)
        for pairs in self._state.job_images(spec_of(service).project).values():
            images += [definition(image.id) for release, image in pairs.items() if definition(release) in images]
        wanted = {f"{prefix}-{image.removeprefix('sha256:')}": image for image in images if image}
        checked, until = self._checked.get(selector, ((), now))
        epoch = self._tag_epoch(selector)
        current = checked == list(wanted) and (now < until or self._confirmed.get(selector) == epoch)
        if not wanted or now < self._unresponsive_until or (current and not recheck):
            return
        self._confirmed.pop(selector, None)
        self._checked[selector] = list(wanted), now + CHECK_S
        before = self._state.kept_tags(selector) or [prefix]  # without a record: one tag, with no image id
        self._state.record_kept_tags(selector, list(dict.fromkeys([*wanted, *before])))
        try:
            for tag, image in wanted.items():
                self._tag_image(image, tag)
            self._confirmed[selector] = epoch
        except EngineError as error:
            self._handle_tag_failure(service, error)

    def removals(self, service: Service) -> Iterator[ImageChange]:
        """Yield a removal for each of the workload's tags that no rollback needs.

        The engine deletes an unused image with its last tag.
        """
        selector = spec_of(service).selector
        wanted, _ = self._checked.get(selector, ((), 0.0))
        for tag in [each for each in self._state.kept_tags(selector) if each not in wanted] if wanted else ():
            names = [f"{repository}:{tag}" for repository in (REPOSITORY, FORMER_REPOSITORY)]
            if wanted[0].startswith(f"{tag}-") and (listed := self._initial_tags) is not None:
                names = [each for each in names if each in listed]
            if name := next((each for each in names if self._engine.find(f"/images/{each}/json") is not None), ""):
                yield ImageChange(f"remove the tag {name}", partial(self._untag, selector, tag, name), removes=True)
            else:
                self._state.forget_kept_tag(selector, tag)

    @cached_property
    def _initial_tags(self) -> frozenset[str] | None:
        """All image tags on the engine, including those without a record, or None if they cannot be listed.

        This one listing saves two slow lookups for each workload.
        """
        try:
            return frozenset(tag for each in self._engine.get("/images/json") for tag in each.get("RepoTags") or ())
        except EngineError:  # a proxy may deny it
            return None

    def tagged_by_others(self, image: Json) -> bool:
        """Whether an inspection shows a `docker tag` or a build that was not the plane's."""
        tagged_at = _tagged_at(image)
        return tagged_at[:4] != "0001" and tagged_at != self._state.own_tag_time(image["Id"])

    def _tag_image(self, image: str, tag: str) -> None:
        body = self._engine.find(f"/images/{image}/json")
        if body is None or f"{REPOSITORY}:{tag}" in (body.get("RepoTags") or ()):
            return
        self._engine.write("POST", f"/images/{body['Id']}/tag", None, {"repo": REPOSITORY, "tag": tag}, READ_TIMEOUT_S)
        if not self.tagged_by_others(body):
            self._state.record_own_tag_time(body["Id"], _tagged_at(self._engine.find(f"/images/{image}/json") or {}))

    def _untag(self, selector: str, tag: str, name: str) -> None:
        self._engine.write("DELETE", f"/images/{name}", None, {}, REMOVE_S)
        self._state.forget_kept_tag(selector, tag)

    def _handle_tag_failure(self, service: Service, error: EngineError) -> None:
        if error.status is None:
            self._unresponsive_until = self._clock.monotonic() + BACKOFF_S
            self._checked[spec_of(service).selector] = (), 0.0
        denied = error.status in (401, 403)  # by a proxy, and so for every workload
        if not (denied and self._denied):
            log.warning("cannot tag an image to keep it for rollbacks", service=service.name, error=str(error))
        self._denied |= denied


def _tagged_at(image: Json) -> str:
    return str((image.get("Metadata") or {}).get("LastTagTime", "0001"))

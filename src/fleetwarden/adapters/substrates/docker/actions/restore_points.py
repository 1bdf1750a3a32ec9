"""Whether a rollback to each earlier revision of a workload can be made, and what it would restore."""

import re
from collections.abc import Callable, Iterator, Sequence
from functools import cache, partial
from itertools import islice

from fleetwarden.adapters.substrates.docker.actions import images
from fleetwarden.adapters.substrates.docker.actions.background import Background
from fleetwarden.adapters.substrates.docker.actions.guards import configuration_difference, removed_part
from fleetwarden.adapters.substrates.docker.actions.swarm_rollback import LOST, REDEPLOY, earlier_templates, restoration
from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError
from fleetwarden.adapters.substrates.docker.labels import replica_name
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads import configuration
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.state import REVISIONS_MAX
from fleetwarden.adapters.substrates.docker.workloads.swarm import SwarmService
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.fleet import RestorePoint
from fleetwarden.domain.images import image_in
from fleetwarden.domain.releases.restoring import ONLY_THE_IMAGE

HEALTHY_AGE_S, UNHEALTHY_AGE_S = 600.0, 20.0  # for which a pass over several services reuses a result
BACKOFF_S = 30.0
REGISTRY_AGE_S = 60.0
SOURCES_MAX = 1_000
# A registry hides an absent repository behind a refusal. The engine passes its words on, with any status.
_ABSENT = re.compile("manifest unknown|name unknown|requested access|pull access denied|insufficient_scope")


class RestorePoints:
    """The cached restore points of one endpoint's workloads. A read that fails is not evidence of an obstacle."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self._known: dict[str, tuple[object, float, tuple[RestorePoint, ...]]] = {}  # by selector
        self._unresponsive_until = 0.0
        self._background = Background()
        self._registry: dict[str, tuple[float, str]] = {}  # by source: when it was asked, and why it lacks the image

    def of_containers(self, spec: DockerSpec, running: Sequence[Container], age_s: float) -> tuple[RestorePoint, ...]:
        revisions = {each.revision for each in running}
        return self._cached_points(spec.selector, revisions, age_s, partial(self._find_for_containers, spec, running))

    def of_swarm(self, spec: DockerSpec, service: SwarmService, age_s: float) -> tuple[RestorePoint, ...]:
        return self._cached_points(
            spec.selector, service.revision, age_s, partial(self._find_for_swarm, spec.selector, service)
        )

    def _cached_points(
        self, selector: str, running: object, age_s: float, find: Callable[[], Iterator[RestorePoint]]
    ) -> tuple[RestorePoint, ...]:
        now = self._endpoint.clock.monotonic()
        known_for, at, points = self._known.get(selector, (None, now, ()))
        if known_for != running:
            points = ()
        if (known_for != running or now - at >= age_s) and now >= self._unresponsive_until:
            try:
                points = tuple(find())
            except EngineError as error:
                self._unresponsive_until = now + BACKOFF_S * (error.status is None)
            self._known[selector] = running, now, points
        return points

    def _find_for_swarm(self, selector: str, service: SwarmService) -> Iterator[RestorePoint]:
        known = dict.fromkeys(each.revision for each in earlier_templates(self._endpoint, selector, service))
        for revision in islice((each for each in known if each != service.revision), 2 * REVISIONS_MAX):
            try:
                shortfall = restoration(self._endpoint, selector, service, revision).shortfall
            except Refused as error:
                yield RestorePoint(revision=revision, obstacle=str(error))
            except EngineError as error:
                if error.status not in (401, 403):  # a proxy may hide images
                    raise
                yield RestorePoint(revision=revision)
            else:
                yield RestorePoint(revision=revision, note=shortfall or "its task template is restored")
        yield RestorePoint(revision=Revision(version=service.revision.version), obstacle=f"{LOST}; {REDEPLOY}")

    def _find_for_containers(self, spec: DockerSpec, running: Sequence[Container]) -> Iterator[RestorePoint]:
        state, served, exists = self._endpoint.state, self._endpoint.served, cache(self._endpoint.engine.exists)
        current = {each.revision: each for each in running}
        for revision in dict.fromkeys([*state.revisions(spec.selector), *served.revisions(spec.selector)]):
            if revision not in current:
                obstacle = self._image_obstacle(revision, running[0], exists)
                point = self._point_for_revision(spec, revision, running, exists)
                yield RestorePoint(revision=revision, obstacle=obstacle) if obstacle else point
        for revision, container in current.items():
            any_other = Revision(version=revision.version, definition=image_in(revision.definition))
            yield RestorePoint(revision=any_other, obstacle=self._lost(spec, any_other, container))

    def _point_for_revision(
        self, spec: DockerSpec, revision: Revision, running: Sequence[Container], exists: Callable[[str], bool]
    ) -> RestorePoint:
        other, image = running[0], image_in(revision.definition)
        if (served := self._endpoint.served.get(spec.selector, revision)) is None:
            if all(each.version == revision.version and each.image_id.startswith(image) for each in running):
                return RestorePoint(revision=revision, obstacle=self._lost(spec, revision, other))
            return RestorePoint(revision=revision, note=ONLY_THE_IMAGE)
        before = served.like(replica_name(other.name))
        if obstacle := removed_part(spec, before, exists):
            return RestorePoint(revision=revision, obstacle=obstacle)
        names = configuration.differences(before.settings, other.settings) if before.image_id == other.image_id else ()
        named = ", ".join(name for name in names if name != "ComposeFile")
        return RestorePoint(revision=revision, note="its settings are restored too" + f" ({named})" * bool(named))

    def _lost(self, spec: DockerSpec, revision: Revision, container: Container) -> str:
        difference = configuration_difference(self._endpoint, spec, revision, container)
        return f"the plane does not have the earlier configuration, and {difference}"

    def _image_obstacle(self, revision: Revision, like: Container, exists: Callable[[str], bool]) -> str:
        image = image_in(revision.definition)
        if not image or exists(f"/images/{image}/json"):
            return ""
        source = self._endpoint.state.source(image)
        # The containerd image store, which alone reports a container's platform, gives a local build a source too.
        reason = self._why_not_in_registry(source, unproven=bool(like.platform)) if source else "no registry has it"
        return reason and str(images.removed(image, revision.version, reason))

    def _why_not_in_registry(self, source: str, *, unproven: bool) -> str:
        """Return the reason why the registry cannot provide the image, or "", as of its latest response.

        The registry is queried in the background, so that an observation does not wait for it.
        """
        now = self._endpoint.clock.monotonic()
        asked_at, reason = self._registry.get(source, (now - REGISTRY_AGE_S, ""))

        def ask() -> str:
            self._registry[source] = now, _why_absent(self._endpoint.engine, source, unproven=unproven)
            return ""

        if now - asked_at >= REGISTRY_AGE_S and not self._background.running(source, "registry"):
            if len(self._registry) >= SOURCES_MAX:
                self._registry.clear()
            self._background.begin(source, "registry", ask)
        return self._registry.get(source, (now, reason))[1]


def _why_absent(engine: Engine, source: str, *, unproven: bool) -> str:
    """Query the registry, and return the reason why it cannot provide the image, or "".

    An outage of the registry counts only against an image that is not known to have come from it.
    """
    try:
        engine.registry_digest(source)
    except EngineError as error:
        unsupported = engine.is_podman or error.status in (None, 401, 403)  # as by a proxy
        if _ABSENT.search(str(error)):
            return "its registry does not provide it"
        if unproven and not unsupported:
            return "it may have been a local build, since its registry does not confirm it"
    return ""

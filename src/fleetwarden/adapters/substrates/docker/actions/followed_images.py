"""The images of services that follow a registry: where the running one came from, its tag, and old ones.

An update is pulled by its digest. Its tag moves on the engine once every replica is ready, and back after a
rollback, so that `docker compose up` keeps what runs.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from functools import lru_cache, partial

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.actions.images import local_id, platform_of, proves_pull, registry_digests
from fleetwarden.adapters.substrates.docker.client.engine import READ_TIMEOUT_S, Engine, EngineError
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.workloads.configuration import definition
from fleetwarden.adapters.substrates.docker.workloads.container import environment_of, wall_micros
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.swarm import SwarmService, container_of
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.image_versions import own_labels
from fleetwarden.domain.images import RunningImage, architecture, digest_in, image_in, parse_reference, unpinned
from fleetwarden.ports.updates import ImageChange

REMOVE_S = 60.0


@lru_cache(maxsize=2_048)
def _inspect_image(engine: Engine, image_id: str, version: str, platform: str, _epoch: int) -> RunningImage:
    """Read an image's digests, platform and version from the engine.

    The image is read again in each image epoch, since a pull can give it another digest. With the containerd image
    store, an image that has lost its tag has no digests, or no record, but its id is a digest.
    """
    body = engine.find(f"/images/{image_id}/json") or {}
    unproven = not proves_pull(engine, body)
    config, built_at = body.get("Config") or {}, wall_micros(body["Created"]) if body.get("Created") else 0
    return RunningImage(
        digests=registry_digests(body, version) or (image_id,) * unproven,
        unproven=unproven,
        platforms=tuple(filter(None, [platform or platform_of(body)])),
        built_at=built_at,
        version=own_labels(config.get("Labels") or {}, environment_of(config), version).best(built_at),
        reference=version,
    )


def _running(endpoint: Endpoint, image_id: str, version: str, platform: str) -> RunningImage:
    return _inspect_image(endpoint.engine, image_id, version, platform, endpoint.events.image_epoch(image_id))


def image_of_containers(endpoint: Endpoint, replicas: Sequence[Replica]) -> RunningImage:
    """Describe the image of the oldest replica. If a proxy hides images, the result is unproven."""
    oldest = min((each.settled for each in replicas), key=lambda container: container.created_at)
    try:
        image = _running(endpoint, oldest.image_id, oldest.version, oldest.platform)
    except EngineError as error:
        refused = f"{endpoint.engine.address} refuses GET /images/ID/json: give its proxy the rules for updates"
        return RunningImage(unproven=True, problem=refused if error.status in (401, 403) else "")
    source = "" if image.digests else endpoint.state.source(image_in(oldest.revision.definition))
    return replace(image, digests=(digest_in(source),)) if source else image  # a prune may remove its digest


@lru_cache(maxsize=1_024)
def _node_platform(engine: Engine, node: str) -> str:
    platform = engine.get(f"/nodes/{node}")["Description"]["Platform"]
    return f"{platform['OS']}/{architecture(platform['Architecture'])}"


def image_of_swarm(endpoint: Endpoint, swarm: SwarmService) -> RunningImage:
    """Describe the image that a Swarm service runs.

    The template names the digest, unless the service was created without querying the registry.
    """
    digests = tuple(filter(None, [digest_in(swarm.image)]))
    image = RunningImage(digests=digests, unproven=not digests)
    with suppress(EngineError):
        local = (endpoint.inventory.inspect(container_of(task)) for task in swarm.running if not digests)
        if container := next(filter(None, local), None):
            found = _running(endpoint, container.image_id, swarm.image, "")
            image = RunningImage(digests=found.digests, unproven=found.unproven)
        platforms = {_node_platform(endpoint.engine, task["NodeID"]) for task in swarm.running}
        return replace(image, platforms=tuple(sorted(platforms)))
    return image


def tag_move(endpoint: Endpoint, selector: str, released: Collection[Revision]) -> Iterator[ImageChange]:
    """Give the workload's image its tag, once, unless that names an image which the workload never ran."""
    containers = [each.container for each in endpoint.last.get(selector, ())]
    if len({(each.version, each.image_id) for each in containers}) != 1:
        return
    image_id, reference = containers[0].image_id, parse_reference(containers[0].version)
    if reference is None or not reference.tag or endpoint.state.tagged(selector) == image_id:
        return
    named = local_id(endpoint.engine, unpinned(containers[0].version))
    earlier = {image_in(revision.definition) for revision in (*released, *endpoint.state.revisions(selector))}
    left = {endpoint.state.history(each.id).replaced_image for each in containers}  # which may never have served
    query = {"repo": reference.name, "tag": reference.tag}

    def move() -> None:
        endpoint.engine.write("POST", f"/images/{image_id}/tag", None, query, READ_TIMEOUT_S)
        endpoint.state.record_tagged(selector, image_id)
        endpoint.state.save()

    if named != image_id and (not named or named in left or definition(named) in earlier):
        yield ImageChange(
            f"move the tag {reference.name}:{reference.tag} from {named[:19] or 'no image'} to {image_id[:19]}", move
        )
    else:
        endpoint.state.record_tagged(selector, image_id)


def old_image_removals(endpoint: Endpoint, selector: str) -> Iterator[ImageChange]:
    """Remove the plane's references to updates from the workload's repository that no container or rollback needs.

    The engine deletes an image with its last reference, so one that somebody else has tagged stays.
    """
    own = {_repository(each.container.version) for each in endpoint.last.get(selector, ())}
    kept, pulled = endpoint.state.latest_images(), endpoint.state.pulled().items()
    old = {image: version for image, version in pulled if _repository(version) in own and definition(image) not in kept}
    used = {entry["ImageID"] for entry in endpoint.engine.get("/containers/json", all=1)} if old else set()
    for image_id in sorted(old.keys() - used):
        yield ImageChange(
            f"remove the image {old[image_id]}",
            partial(_remove_pulled_image, endpoint, image_id, old[image_id]),
            removes=True,
        )


def _repository(version: str) -> str:
    return reference.repository if (reference := parse_reference(version)) else ""


def _remove_pulled_image(endpoint: Endpoint, image_id: str, version: str) -> None:
    """Remove a pulled image by its references. A removal that the engine has refused is not retried."""
    answered = True
    try:
        for reference in (unpinned(version), version):
            if local_id(endpoint.engine, reference) == image_id:
                endpoint.engine.write("DELETE", f"/images/{reference}", None, {}, REMOVE_S)
    except EngineError as error:
        answered = error.status is not None
        raise
    finally:
        if answered:
            endpoint.state.forget_pulled(image_id)
            endpoint.state.save()

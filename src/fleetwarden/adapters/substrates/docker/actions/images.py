"""Resolve the image of a deploy or rollback before anything is stopped."""

import json
import re
from collections.abc import Sequence
from contextlib import suppress

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions.operation import Operation
from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.workloads import configuration
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.image_defaults import Defaults, config_of, defaults_of
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.errors import Refused
from fleetwarden.domain.failures import Halted
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.images import digest_in, image_in, parse_reference
from fleetwarden.wording.speaker import say

_PLATFORM = ("os", "architecture", "variant")


def local_id(engine: Engine, reference: str) -> str:
    """The id of an image on the engine, or ""."""
    return str((engine.find(f"/images/{reference}/json") or {}).get("Id", ""))


def defaults(endpoint: Endpoint, image_id: str) -> Defaults | None:
    """Return an image's default settings, as recorded or else from the engine, or None if unknown."""
    known = endpoint.state.defaults(image_id)
    if known is None and (config := config_of(endpoint.engine.find(f"/images/{image_id}/json"))) is not None:
        endpoint.state.record_defaults(
            image_id, known := defaults_of(config), {each.image_id for each in endpoint.listed}
        )
    return known


def record_defaults(endpoint: Endpoint, replicas: Sequence[Replica], *, retry: bool) -> None:
    """Note them when an image is first seen, since a rebuild of its tag may drop its record."""
    for image_id in {each.container.image_id for each in replicas} - (set() if retry else endpoint.uninspectable):
        try:
            known = defaults(endpoint, image_id) is not None
        except EngineError as error:
            if error.status not in (401, 403):  # a proxy may hide images
                continue
            known = False
        (endpoint.uninspectable.discard if known else endpoint.uninspectable.add)(image_id)


def compose_label(engine: Engine, old: Container, image_id: str, platform: str) -> dict[str, str]:
    """The label by which Compose recognises the image of a replacement.

    With the containerd image store, Compose 5.4 and newer use the platform's manifest. Some builds have no version.
    """
    label, version = f"{labels.COMPOSE}image", old.labels.get(f"{labels.COMPOSE}version", "")
    if label not in old.labels:
        return {}
    own = (json.loads(old.inspection).get("ImageManifestDescriptor") or {}).get("digest")
    numbers = [int(each) for each in re.findall(r"\d{1,9}", version)]
    if own and (old.labels[label] != old.image_id or (numbers >= [5, 4] if numbers else own == old.image_id)):
        for manifest in (engine.find(f"/images/{image_id}/json", manifests=1) or {}).get("Manifests") or ():
            runs_on = (manifest.get("ImageData") or {}).get("Platform") or {}
            if manifest["Available"] and "/".join(filter(None, map(runs_on.get, _PLATFORM))) == platform:
                return {label: manifest["ID"]}
    return {label: image_id}


def deployable(endpoint: Endpoint, service: Service, replicas: Sequence[Replica]) -> list[Revision]:
    """The images that the quarantined tags, and a declared one that does not run yet, name now."""
    running = {replica.container.revision for replica in replicas}
    pending = {service.version} - {"", *(revision.version for revision in running)}
    found = []
    for version in sorted(pending | service.aside.keys()):
        with suppress(EngineError):  # a proxy may hide images; a quarantine then covers the whole tag
            if image := local_id(endpoint.engine, version):
                built = Revision(version=version, definition=configuration.definition(image))
                same = [revision for revision in running if revision.matches(built)]
                found.append(same[0] if len(same) == 1 else built)
    return found


def container_image(operation: Operation, pinned: str = "") -> str:
    """Return the id of the image that a definition, or else the request's version, names.

    Return "" if the image has to be pulled.
    """
    if named := pinned or operation.revision.definition:
        return _require_available(operation, image_in(named))
    if operation.call.request.kind == Kind.ROLLBACK:
        return _require_available(operation, recorded(operation.endpoint, operation.spec.selector, operation.version))
    running = operation.endpoint.last[operation.spec.selector][0].container
    return _local_id_for_platform(operation.engine, operation.version, pinned_platform(operation, running))


def pinned_platform(operation: Operation, container: Container) -> str:
    """The container's platform if its Compose files declare one, or ""."""
    declared = "Platform" in operation.endpoint.compose.declared(container).settings
    return _platform(operation.engine, container) if declared else ""


def _platform(engine: Engine, container: Container) -> str:
    return container.platform or platform_of(engine.find(f"/images/{container.image_id}/json") or {})


def _local_id_for_platform(engine: Engine, reference: str, platform: str) -> str:
    """Return the id of the image if the engine has it for this platform, or "".

    Before API 1.49, the engine ignores the platform in the query.
    """
    if platform:
        wanted = json.dumps(dict(zip(_PLATFORM, platform.split("/"), strict=False)))
        found = engine.find(f"/images/{reference}/json", platform=wanted) or {}
        if platform_of(found).split("/")[:2] != platform.split("/")[:2]:
            return ""
    return local_id(engine, reference)


def platform_of(image: Json) -> str:
    """Return the platform in an image's inspection, as `os/architecture[/variant]`."""
    return "/".join(filter(None, (image.get(part) for part in ("Os", "Architecture", "Variant"))))


def pull(operation: Operation, like: Container) -> str:
    """Pull the request's image for the platform of this container. Returns why that failed, or ""."""
    engine, image = operation.engine, _requested_image_id(operation)
    reference = operation.endpoint.state.source(image) or operation.version
    try:
        platform = _platform(engine, like)
        present = not image and _local_id_for_platform(engine, reference, pinned_platform(operation, like))
        if present and (doubt := _why_not_published(engine, reference, platform)):
            return f"it may be a local build, since the registry did not confirm its digest ({doubt})"
        # Podman and the containerd store, which alone reports a container's platform, give a local build a source too.
        if image and (like.platform or engine.is_podman) and (doubt := _why_absent(engine, reference, platform)):
            return f"it may have been a local build: load or pull that image again; {doubt}"
        failure = _pull(engine, reference, platform)
        found = (
            local_id(engine, image)
            if image
            else _local_id_for_platform(engine, reference, pinned_platform(operation, like))
        )
        if found and operation.call.service.follow is not None and digest_in(operation.version):
            operation.endpoint.state.record_pulled(found, operation.version)
        return failure or ("" if found else "the registry sent no image")
    except EngineError as error:
        return str(error)


def _pull(engine: Engine, reference: str, platform: str) -> str:
    """Pull an image, and return the error message, or "" on success."""
    failure = ""
    try:
        for progress in engine.pull(reference, platform):
            failure = progress.get("error", failure)
    except EngineError as error:
        return str(error)
    return failure


def _why_not_published(engine: Engine, version: str, platform: str) -> str:
    """Why the image that has this tag on the engine is not known to come from its registry, or ""."""
    body, reference, doubt = engine.get(f"/images/{version}/json"), parse_reference(version), ""
    for each in () if proves_pull(engine, body) else registry_digests(body, version):
        assert reference is not None
        if not (doubt := _why_absent(engine, f"{reference.name}@{each}", platform)):
            break
    return doubt


def _why_absent(engine: Engine, pinned: str, platform: str) -> str:
    """Return the reason why the registry does not confirm a digest, or "".

    A pull is only the fallback, since it leaves a reference on the engine.
    """
    try:
        engine.registry_digest(pinned)
    except EngineError as error:
        unsupported = engine.is_podman or error.status in (401, 403)  # as by a proxy
        return _pull(engine, pinned, platform) if unsupported else str(error)
    return ""


def _requested_image_id(operation: Operation) -> str:
    """The short id of the image that a request is bound to, or "" if its version decides."""
    last = operation.endpoint.state.image(operation.spec.selector, operation.version)
    rollback = operation.call.request.kind == Kind.ROLLBACK
    return image_in(operation.revision.definition or (configuration.definition(last) if rollback else ""))


def record_source(endpoint: Endpoint, selector: str) -> None:
    """Note the digest of the stable revision's image, so that a rollback can pull it after a prune."""
    for stable in endpoint.state.revisions(selector)[:1]:
        if endpoint.state.source(image := image_in(stable.definition)) is not None:
            return
        try:
            body = endpoint.engine.find(f"/images/{image}/json") or {}
        except EngineError as error:
            if error.status not in (401, 403):  # a proxy may hide images
                return
            body = {}
        reference, digests = parse_reference(stable.version), registry_digests(body, stable.version)
        endpoint.state.record_source(image, f"{reference.name}@{digests[0]}" if reference and digests else "")


def registry_digests(image: Json, version: str) -> tuple[str, ...]:
    """Return the digests that an image's inspection lists for the version's repository.

    The image may have been pushed to other repositories too, whose digests do not count.
    """
    own, found = parse_reference(version), map(parse_reference, image.get("RepoDigests") or ())
    return tuple(each.digest for each in found if each and own and each.repository == own.repository)


def proves_pull(engine: Engine, image: Json) -> bool:
    """Whether an inspection has digests only from registries. The containerd store and Podman give builds one too."""
    own = any(each.endswith(image["Id"]) for each in image.get("RepoDigests") or ())
    snapshotter = "Descriptor" in image or (image.get("GraphDriver") or {}).get("Name") == "overlayfs"
    return bool(image) and not (own or snapshotter or engine.is_podman)


def is_moving(operation: Operation) -> bool:
    """Whether a person deploys a tag that the engine may have from the registry. A local build is never replaced.

    Where the engine cannot tell, `pull` first checks that the registry has the image.
    """
    request = operation.call.request
    if request.kind != Kind.DEPLOY or not request.is_manual or digest_in(operation.version):
        return False
    body = operation.engine.find(f"/images/{operation.version}/json") or {}
    running = {each.container.image_id for each in operation.endpoint.last[operation.spec.selector]}
    tagged = operation.endpoint.kept_images.tagged_by_others(body) and body["Id"] not in running
    built = tagged and proves_pull(operation.engine, body)
    return not operation.revision.definition and not built and bool(registry_digests(body, operation.version))


def keep(endpoint: Endpoint, service: Service, *, recheck: bool = False) -> None:
    """Tag the images that a rollback of these containers may need."""
    endpoint.kept_images.keep(service, lambda revision: image_in(revision.definition), recheck=recheck)


def swarm_image(operation: Operation) -> str:
    """The reference for the task template of a deploy, pinned to a digest where a registry has one."""
    version = operation.version
    try:
        return f"{version.partition('@')[0]}@{operation.engine.registry_digest(version)}"
    except EngineError as error:
        if not local_id(operation.engine, version):
            raise missing(version, str(error)) from error
    return version


def recorded(endpoint: Endpoint, selector: str, version: str) -> str:
    """The image id or digest reference that last ran healthy as this version. Raises Refused."""
    if not (image := endpoint.state.image(selector, version)):
        raise Refused(f"{version} was never seen healthy here; deploy it instead", code="unknown_version")
    return image


def _require_available(operation: Operation, image: str) -> str:
    """Return the image's local id, or "" if its source is recorded for a pull. Otherwise raise Refused."""
    if not image:
        raise Refused("invalid definition; expected sha256:IMAGE+CONFIGURATION", code="unknown_version")
    found = local_id(operation.engine, image)
    if found or operation.endpoint.state.source(configuration.definition(image)):
        return found
    raise removed(image, operation.version)


def removed(image: str, version: str, detail: str = "") -> Refused:
    remedy = "load or pull that image again, or deploy a version that is available"
    cause = f"image {image[:19]} of {version} was removed" + f", and {detail}" * bool(detail)
    return Refused(f"{cause}; {remedy}", code="image_missing")


def pruned(endpoint: Endpoint, selector: str, replicas: Sequence[Replica]) -> set[str]:
    """The short ids of the running images and the latest rollback targets that are no longer on the engine."""
    served = {image_in(revision.definition) for revision in endpoint.state.revisions(selector)[:2]}
    running = {image_in(each.container.revision.definition) for each in replicas}
    # The list names a container's image by its reference for as long as that still resolves to it.
    listed = {entry.id: entry.image for entry in endpoint.listed}
    named = (each.container for each in replicas if listed.get(each.container.id) == each.container.version)
    present = {image_in(container.revision.definition) for container in named}
    with suppress(EngineError):  # a proxy may hide images
        return {image for image in (served | running) - present if not local_id(endpoint.engine, image)}
    return set()


def missing(version: str, reason: str) -> Refused:
    message = say(Halted.IMAGE_IS_MISSING.of(version=version, error=reason))
    return Refused(message, code="image_missing")

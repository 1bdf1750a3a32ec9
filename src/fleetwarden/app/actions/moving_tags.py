"""Resolve the tag of a manual deploy where the platform would see no change in it."""

from collections.abc import Callable

from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.images import digest_in, parse_reference, same_tag
from fleetwarden.ports.updates import ImageRegistry, RegistryError


def resolved(version: str, service: Service, observe: Callable[[], ObservedService], registry: ImageRegistry) -> str:
    """Pin `version` to its current digest if it is the tag that the service already runs.

    Any other version is returned unchanged. Raises Retryable.
    """
    reference, capabilities = parse_reference(version), service.capabilities
    if reference is None or reference.digest or service.version or capabilities.resolves_tags:
        return version
    seen = observe() if capabilities.runs_images else None
    if seen is None or seen.image is None or not seen.image.digests or not same_tag(seen.version, version):
        return version
    try:
        digest = registry.digest(reference, reference.tag)
    except RegistryError as error:
        if not digest_in(seen.version):
            return version  # nothing changes, and the result says that the tag was not checked
        raise Retryable(f"nothing was proposed: {error}", hint="try again, or deploy IMAGE:TAG@DIGEST") from error
    return seen.version if digest in seen.image.digests else reference.pinned(reference.tag, digest)

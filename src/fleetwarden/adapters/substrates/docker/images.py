"""Resolve the image of a deploy or rollback before anything is stopped."""

from __future__ import annotations

from fleetwarden.adapters.substrates.docker.engine import EngineError
from fleetwarden.adapters.substrates.docker.operation import Operation
from fleetwarden.domain.actions import Kind
from fleetwarden.domain.errors import Refused

__all__ = ["container_image", "local_id", "swarm_image"]


def local_id(operation: Operation, reference: str) -> str:
    """The id of an image on the engine, or ""."""
    return str((operation.engine.find(f"/images/{reference}/json") or {}).get("Id", ""))


def container_image(operation: Operation) -> str:
    """The image id.  A missing image is pulled."""
    version = operation.version
    if operation.call.request.kind == Kind.ROLLBACK:
        return _recorded(operation)
    if image := local_id(operation, version):
        return image
    reason = ""
    try:
        for progress in operation.engine.pull(version):
            operation.check_deadline()
            reason = progress.get("error", reason)
    except EngineError as error:
        reason = str(error)
    if image := local_id(operation, version):
        return image
    raise _missing(version, reason)


def swarm_image(operation: Operation) -> str:
    """The reference for the task template, pinned to a digest where a registry has one."""
    version = operation.version
    if operation.call.request.kind == Kind.ROLLBACK:
        image = _recorded(operation)
        return version if image == local_id(operation, version) else image
    try:
        return f"{version.partition('@')[0]}@{operation.engine.registry_digest(version)}"
    except EngineError as error:
        if not local_id(operation, version):
            raise _missing(version, str(error)) from error
    return version


def _recorded(operation: Operation) -> str:
    version = operation.version
    image = operation.endpoint.state.image(operation.spec.selector, version)
    if not image:
        raise Refused(f"{version} was never seen healthy here; deploy it instead", code="unknown_version")
    if image.startswith("sha256:") and not local_id(operation, image):
        raise Refused(f"image {image[:19]}, which ran as {version}, was removed; deploy instead", code="image_missing")
    return image


def _missing(version: str, reason: str) -> Refused:
    message = f"image {version} is not on the engine and cannot be pulled; check its name and docker login ({reason})"
    return Refused(message, code="image_missing")

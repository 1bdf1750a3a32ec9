"""Whether a new image would look for its data in another place than the running container does. No I/O."""

import json
from collections.abc import Collection, Iterator, Mapping
from pathlib import PurePosixPath
from typing import Any

from fleetwarden.adapters.substrates.docker.compose.compose_files import Declared
from fleetwarden.adapters.substrates.docker.workloads.container import Container, environment_of, is_data_mount
from fleetwarden.adapters.substrates.docker.workloads.image_defaults import Defaults, defaults_of

CHANGES_MAX = 4
UNKNOWN = "the new image may not find its data: the engine does not show {} volumes and variables"


def moved_data(old: Container, defaults: Defaults | None, declared: Declared, image: Mapping[str, Any] | None) -> str:
    """The changes in words, or "". `defaults` are the old image's, and `image` is the new one's configuration.

    Either may be unknown. Without the former, any setting of the container may have come from its image.
    """
    body = json.loads(old.inspection)
    mounts = {each["Destination"].rstrip("/") for each in body["Mounts"] or () if each["RW"] and is_data_mount(each)}
    if not mounts:
        return ""
    if image is None:
        return UNKNOWN.format("its")
    inherited = defaults_of(body["Config"]) if defaults is None else defaults
    changes = [
        *_volumes(body["Config"], inherited, image, mounts),
        *_variables(body["Config"], inherited, declared, image, mounts),
    ]
    if changes and defaults is None:
        return UNKNOWN.format("the old image's")
    return f"the new image may not find its data: it {', and '.join(changes[:CHANGES_MAX])}" if changes else ""


def _volumes(
    config: Mapping[str, Any], defaults: Defaults, image: Mapping[str, Any], mounts: Collection[str]
) -> Iterator[str]:
    volumes = config.get("Volumes") or {path + end: {} for path in mounts for end in ("", "/")}  # Podman shows none
    inherited = (path for path, value in volumes.items() if defaults.has_item("Volumes", path, value))
    before, after = {path.rstrip("/") for path in inherited}, {path.rstrip("/") for path in image.get("Volumes") or ()}
    yield from (f"drops the volume {path}" for path in sorted(before - after))
    yield from (f"adds the volume {path}" for path in sorted(after - before) if path not in mounts)


def _variables(
    config: Mapping[str, Any], defaults: Defaults, declared: Declared, image: Mapping[str, Any], mounts: Collection[str]
) -> Iterator[str]:
    """Only those that follow the image, and whose value is one path. An image's values are no secrets of the user."""
    after = environment_of(image)
    for name, _, value in (each.partition("=") for each in defaults.variables_among(config.get("Env") or [])):
        inside = ":" not in value and any(PurePosixPath(value).is_relative_to(mount or "/") for mount in mounts)
        if inside and name not in declared.environment and after.get(name, "").rstrip("/") != value.rstrip("/"):
            yield f"changes {name} from {value} to {after.get(name) or 'nothing'}"

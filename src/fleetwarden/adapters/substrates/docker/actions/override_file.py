"""A Compose override file that names the images which the plane has deployed, so that `compose up` keeps them."""

from collections.abc import Mapping
from pathlib import Path
from threading import Lock

import yaml

from fleetwarden._fsync import atomic_write

HEADER = "# Written by fleetwarden: the images that it has deployed. Edits are overwritten.\n"
_LOCK = Lock()  # the services of a project share one file


def record_images(file: str, images: Mapping[str, str]) -> str:
    """Write each service's image to the override file. Return the reason for a failure, or ""."""
    path = Path(file)
    with _LOCK:
        try:
            text = path.read_text(encoding="utf-8") if path.exists() else HEADER
            if not text.startswith(HEADER):
                return f"{file} was not updated, because fleetwarden did not write it; name another override_file"
            services = dict((yaml.safe_load(text) or {}).get("services") or {})
            services |= {service: {"image": image} for service, image in images.items()}
            with atomic_write(path, mode=0o666) as output:
                output.write((HEADER + yaml.safe_dump({"services": services})).encode())
        except (OSError, ValueError, TypeError, AttributeError, yaml.YAMLError) as error:
            return f"{file} was not updated: {getattr(error, 'strerror', None) or 'it is damaged; delete it'}"
    return ""

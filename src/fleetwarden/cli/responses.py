"""Tells a plane's responses from those of another server, which must never pass for a success."""

import json
from typing import Any, NoReturn

from fleetwarden.domain.errors import FleetError

PLANE_HEADER = "Fleetwarden-Plane"  # in every response of a plane


class NotAPlane(FleetError):
    """Another kind of server responded, or a plane of another release."""

    def __init__(self, url: str, reason: str) -> None:
        super().__init__(
            f"the server at {url} is not a fleetwarden plane of this release ({reason})",
            hint="check --url or FLEET_URL, and use the CLI of the plane's release; redirects are not followed",
        )


def decoded(content: bytes, url: str) -> Any:
    """Decode JSON, or return None.  Reading a field that an object lacks raises NotAPlane."""

    class Fields(dict[str, Any]):
        def __missing__(self, name: str) -> NoReturn:
            raise NotAPlane(url, f"its response has no field {name!r}")

    try:
        return json.loads(content, object_hook=Fields)
    except ValueError, RecursionError:
        return None

"""Find the time zone of the plane's host."""

from collections.abc import Mapping
from datetime import UTC, tzinfo
from pathlib import Path
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from fleetwarden.domain.parsing.spellings import unquoted

_SYSTEM_ZONE = Path("/etc/localtime")


def local_zone(environment: Mapping[str, str]) -> tzinfo:
    """Return the zone that `TZ` names, or else the system's. As in the C library, an unknown zone is UTC."""
    name = unquoted(environment.get("TZ", "")).removeprefix(":")
    try:
        if name and not name.startswith("/"):
            return ZoneInfo(name)
        with (Path(name) if name else _SYSTEM_ZONE).open("rb") as file:
            return ZoneInfo.from_file(file)
    except ZoneInfoNotFoundError, ValueError, OSError:
        return UTC

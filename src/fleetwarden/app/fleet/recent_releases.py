"""The fleet's releases of the last half hour, since one may be the cause of another service's failure."""

from collections.abc import Container
from typing import Final

from fleetwarden.app.responses.core import RecentRelease
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339
from fleetwarden.domain.releases.history import Origin
from fleetwarden.ports.stores import Tx

RECENT: Final[Micros] = 1800 * SECOND
RELEASES_MAX: Final = 100


def recent_releases(tx: Tx, services: Container[str]) -> list[RecentRelease]:
    """Return the services' recent releases, newest first. A version only found running is left out."""
    since = tx.now() - RECENT
    found = [
        (name, release)
        for name, history in tx.releases.these(None).items()
        for release in history.effective
        if name in services and release.at >= since and release.origin is not Origin.FOUND
    ]
    found.sort(key=lambda each: each[1].at, reverse=True)
    return [
        {
            "service": name,
            "at": str(rfc3339(release.at)),
            "version": release.revision.version,
            "origin": release.origin.value,
            "tool": release.tool or None,
            "phase": release.phase.value,
        }
        for name, release in found[:RELEASES_MAX]
    ]

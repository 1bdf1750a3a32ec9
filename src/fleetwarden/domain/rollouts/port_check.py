"""The port check: a release without a health check has to answer on a published port, if its predecessor did. Pure.

The check decides only the verdict of a watch. A replica whose port is closed stays up, so nothing repairs it.
"""

from __future__ import annotations

from fleetwarden.domain.fleet import ObservedInstance, ObservedService
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.rollouts.releases import FailureCause, History, Release

__all__ = ["awaited_ports", "awaits_port", "open_port", "replicas_of"]


def replicas_of(observed: ObservedService, version: str) -> list[ObservedInstance]:
    """Return the replicas that run this version, or all replicas if the version is unknown."""
    return [each for each in observed.instances if version in ("", each.version)]


def open_port(observed: ObservedService, version: str) -> int | None:
    """Return a published port on which a replica of this version has answered, or None."""
    return next((each.open_port for each in replicas_of(observed, version) if each.open_port), None)


def awaited_ports(history: History, release: Release, observed: ObservedService) -> list[int]:
    """Return the ports of which the release has yet to open one, or none if nothing speaks against the release.

    Only a refused connection counts: a replica that cannot be reached is no evidence.
    """
    version = release.revision.version
    if release.accepted or open_port(observed, version) or not _is_expected_to_listen(history, release, observed):
        return []
    return sorted({port for each in replicas_of(observed, version) for port in each.closed_ports})


def awaits_port(history: History, release: Release, observed: ObservedService) -> bool:
    """Whether a failed release cannot be kept yet, because it has not been seen to answer."""
    if release.cause is FailureCause.PORT and not release.accepted:
        return open_port(observed, release.revision.version) is None
    return bool(awaited_ports(history, release, observed))


def _is_expected_to_listen(history: History, release: Release, observed: ObservedService) -> bool:
    """Whether the release's revision has listened before, or the last revision that worked before it has."""
    worked = (each for each in history.before(release) if _has_worked(each))
    predecessor = next(worked, release)
    return any(each.matches(release.revision) or each.matches(predecessor.revision) for each in observed.listened)


def _has_worked(release: Release) -> bool:
    """Whether the release sets the standard for the next one. A release that was replaced in its watch does not."""
    return release.accepted or (release.is_good and release.phase is not Phase.SUPERSEDED)

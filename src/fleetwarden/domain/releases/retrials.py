"""When a failed update was not judged, so that it is tried once more and only then quarantined. Pure.

Its failure is handled like any other: its data is restored, and the old version returns.
"""

from msgspec.structs import replace

from fleetwarden.domain.availability.judgement import has_failed
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.releases.edits import with_release
from fleetwarden.domain.releases.history import FailureCause, History, Origin, Release

FAILS_TOO_WITHIN: Micros = 60 * SECOND  # of the old version's return; a later failure has a cause of its own


def not_judged(history: History, number: int) -> History:
    """Record that something outside its image explains the failure of this release, unless it was the second try."""
    release = history.numbered(number)
    if release is None or not _is_first_try(history, release):
        return history
    return with_release(history, replace(release, unjudged=True))


def shares_failure(history: History, observed: ObservedService) -> Release | None:
    """Return the quarantined update that never came up, if its predecessor now fails too on the data from before."""
    release = history.last_tried
    if release is None or not release.quarantines or release.runs or release.ready_at or release.cleared:
        return None
    if release.cause is not FailureCause.UNHEALTHY or not _is_first_try(history, release):
        return None
    has_data = observed.has_volume or observed.needs_volume or release.migrated
    is_as_before = not release.gaps and (release.data is DataState.RESTORED or not has_data)
    fails_too = has_failed(observed) and observed.observed_at < release.at + FAILS_TOO_WITHIN
    return release if is_as_before and fails_too and not observed.ready else None


def _is_first_try(history: History, release: Release) -> bool:
    earlier = (each for each in history.before(release) if each.revision.version == release.revision.version)
    return release.origin is Origin.FOLLOW and not any(each.unjudged for each in earlier)

"""Rank the targets of a rollback by the verdicts on their releases. Pure."""

from enum import IntEnum

from fleetwarden.domain.actions import Revision
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.releases.history import History, Origin, Release


class Rank(IntEnum):
    """The ranks of a rollback's targets, the best first."""

    SOUND = 0  # it has run through a whole watch, or was found running
    UNJUDGED = 1  # it was replaced during its watch
    BLAMED = 2  # an alert or an earlier failure speaks against it
    OUT_OF_REACH = 3  # a later release may have migrated the data, or has moved other services too


def last_verdict(history: History, revision: Revision) -> Release | None:
    """Return the newest release of this revision that speaks for or against the revision."""
    return next((each for each in history.effective if each.revision.matches(revision) and _is_judged(each)), None)


def _is_judged(release: Release) -> bool:
    if release.has_failed or release.alert or release.verified or release.accepted:
        return True
    # An unverified rollback leaves its target's standing as it was.
    return release.phase is Phase.UNVERIFIED and release.origin is not Origin.ROLLBACK


def has_returned(history: History, release: Release) -> bool:
    """Whether the release brings back a revision that has failed here, and that no person has accepted."""
    own = (each for each in history.before(release) if each.revision.matches(release.revision))
    decided = next((each for each in own if each.has_failed or each.verified or each.accepted), None)
    return decided is not None and decided.has_failed and not decided.accepted


def undoes_own_change(history: History, release: Release) -> bool:
    """Whether another tool's release goes back from the plane's last change to a revision that has worked.

    A revision that has failed here does not count, since a person who installs it by hand is upgrading.
    """
    earlier = history.before(release)
    if not earlier or earlier[0].action_seq is None:
        return False
    own = next((each for each in earlier if each.revision == release.revision), None)
    return own is not None and own is not earlier[0] and bool(own.ready_at) and own.failure is None


def rank(history: History, target: Release, leaving: Revision, *, unasked: bool) -> Rank:
    """Return the rank of a rollback's target. Only an `unasked` rollback passes over a revision without a verdict."""
    later = (each for each in history.effective if each.number > target.number and not each.revision.matches(leaving))
    if any(map(_must_not_be_skipped, later)):
        return Rank.OUT_OF_REACH
    if target.has_failed:  # it is no target, and keeps its place only so that the reason names it
        return Rank.SOUND
    verdict = last_verdict(history, target.revision)
    if verdict is None:
        return Rank.UNJUDGED if unasked and target.origin is not Origin.ROLLBACK else Rank.SOUND
    is_blamed = (verdict.has_failed or verdict.alert) and not verdict.accepted
    return Rank.BLAMED if is_blamed else Rank.SOUND


def _must_not_be_skipped(release: Release) -> bool:
    """Whether a rollback past this working release would leave its data, or the other services of its release."""
    return (
        release.is_good and not release.undone and bool(release.stopped_at or release.migrated or release.application)
    )

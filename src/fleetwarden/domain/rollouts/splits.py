"""Find the members of an application that a rollback or a fix has left on different releases. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.rollouts.releases import History, Release

__all__ = ["left_job", "missed_release", "split_from"]


def split_from(history: History, others: Iterable[History]) -> str:
    """Return the name of another member that runs a different release than this service, or "".

    That happens, for example, when the rollback of one member fails. A split that a person has accepted does not count.
    """
    if history.current is None or history.current.split_accepted:
        return ""
    for other in others:
        went_apart = _went_back_without(history, other) or _went_back_without(other, history)
        if went_apart or _runs_missed_release(history, other) or _lacks_fix(history, other):
            return other.service
    return ""


def missed_release(history: History) -> Release | None:
    """Return the service's last deploy if that deploy failed to catch up with other services, or else None.

    Such a deploy was to bring an image that the others run already. It failed or was recalled, and no longer runs.
    """
    tried = (each for each in history.releases if each.phase is not Phase.CANCELLED or each.recalled)
    last = next((each for each in tried if each.is_deploy), None)
    if last is None or not last.catches_up or last.runs:
        return None
    return last if last.has_failed or last.recalled else None


def left_job(history: History) -> Release | None:
    """Return the failed release whose job has run, if this service has since deployed a fix without its application.

    The other members may then still run the failed release. Return None in every other case.
    """
    deploys = [each for each in history.effective if each.is_deploy]  # newest first
    if len(deploys) < 2:
        return None
    fix, previous = deploys[:2]
    fixed_alone = fix.runs and not fix.application
    failed_after_job = previous.migrated and previous.failure is not None
    return previous if fixed_alone and failed_after_job else None


def _runs_missed_release(history: History, other: History) -> bool:
    """Whether the other member runs the version that this service has failed to catch up with."""
    missed = missed_release(history)
    if missed is None or other.current is None:
        return False
    return other.current.revision.version == missed.revision.version


def _lacks_fix(history: History, other: History) -> bool:
    """Whether the other member shared this service's failed image, and has not taken the fix."""
    failed, ours, theirs = left_job(history), history.current, other.current
    if failed is None or ours is None or theirs is None or theirs.revision.version == ours.revision.version:
        return False
    released_together = (each for each in other.releases if each.application == failed.application)
    return any(each.revision.version == failed.revision.version for each in released_together)


def _went_back_without(history: History, other: History) -> bool:
    """Whether this service has rolled back to a release of their application that the other member does not run.

    A member's *part* of an application's release is its own deploy in that release. A member that has since deployed
    a later release of its own does not count.
    """
    ours, theirs = history.current, other.current
    if ours is None or theirs is None or history.rolling or other.rolling or not ours.is_rollback:
        return False
    their_part = _part_of_restored(history, ours, other)
    if their_part is None:
        return False
    runs_its_part = their_part.revision.version in (theirs.revision.version, other.pinned(theirs.revision.version))
    has_moved_on = not theirs.is_rollback and theirs.number >= their_part.number  # releases are numbered in order
    return not runs_its_part and not has_moved_on


def _part_of_restored(history: History, rollback: Release, other: History) -> Release | None:
    """Return the other member's deploy that was made together with the revision that `rollback` has restored.

    Return None if that revision was deployed without an application, or without the other member.
    """
    deploys = (each for each in history.before(rollback) if each.is_deploy and each.revision.matches(rollback.revision))
    application = next((each.application for each in deploys), "")
    if not application:
        return None
    return next((each for each in other.releases if each.application == application and each.is_deploy), None)

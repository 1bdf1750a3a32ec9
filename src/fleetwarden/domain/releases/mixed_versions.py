"""Find a member that an application's last release has left on another version than a given member. Pure."""

from collections.abc import Iterable

from fleetwarden.domain.lifecycles import Course
from fleetwarden.domain.releases.application_release import Reported
from fleetwarden.domain.releases.history import History, Release


def member_apart(application: Reported, name: str, ahead: Iterable[History]) -> str:
    """Return the name of a service that runs another release than this member, or "". An accepted mix does not count.

    `ahead` has the histories of the services that the release was to catch up with.
    """
    own = application.reports[name]
    ours, part = own.history.current, own.part
    if ours is None or part is None or ours.split_accepted:
        return ""
    went_back = application.record.course is Course.BACK
    for other, report in application.others(name).items():
        differ = _is_behind(own.history, report.history, part) or _is_behind(report.history, own.history, part)
        if (went_back and differ) or _lacks_fix(own.history, part, report.history, report.part):
            return other
    has_missed_release = own.has_gone_back and (part.has_failed or part.recalled)
    running = (
        each.service for each in ahead if each.current and each.current.revision.version == part.revision.version
    )
    return next(running, "") if has_missed_release else ""


def _is_behind(member: History, other: History, last: Release) -> bool:
    """Whether the other member has settled on an earlier release of the application, and this one on a still older one.

    The other member has not settled while it runs the `last` release, whose rollback is due or was rejected.
    """
    ours, theirs = _running(member), _running(other)
    if ours is None or theirs is None or member.rolling or other.rolling:
        return False
    if not theirs.is_rollback and (theirs.application == last.application or theirs.accepted):
        return False
    deploys = (each for each in (theirs, *other.before(theirs)) if each.is_deploy)
    shared = next((each.application for each in deploys if each.revision.matches(theirs.revision)), "")
    part = next((each for each in member.releases if each.is_deploy and each.application == shared), None)
    if not shared or part is None:
        return False
    runs_part = part.revision.version in (ours.revision.version, member.pinned(ours.revision.version))
    has_moved_on = not ours.is_rollback and ours.number >= part.number  # releases are numbered in order
    return not runs_part and not has_moved_on


def _running(history: History) -> Release | None:
    """Return the newest release that runs, without one whose rollout has just put the old replicas back."""
    return next((each for each in history.releases if each.runs and not each.undone), None)


def _lacks_fix(member: History, part: Release, other: History, their_part: Release | None) -> bool:
    """Whether the release failed after its job, and of two members that shared its image only this one took a fix."""
    ours, theirs = member.current, other.current
    if ours is None or theirs is None or their_part is None or not (part.migrated and part.failure):
        return False
    fixed_alone = ours.is_deploy and ours.number > part.number and not ours.application
    shared_image = their_part.revision.version == part.revision.version
    return fixed_alone and shared_image and theirs.revision.version != ours.revision.version

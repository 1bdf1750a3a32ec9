"""The record of an application's release: its members, its course, and what they report. Pure.

Each member keeps its own action, policy decision and watch, and never reads another member. `turns.next_turn` tells
each what to do now, and `controllers.state.application_turns` is the only writer of the record.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.domain.identifiers import show_id
from fleetwarden.domain.lifecycles import COURSE, Course, Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.applications import Application
from fleetwarden.domain.releases.history import FailureCause, Release
from fleetwarden.domain.releases.reports import Report


class ApplicationRelease(Record):
    """One release of several services, or of one service that catches up with others. This is what is stored."""

    application: Application  # its members in order, each with its new version
    ahead: tuple[str, ...] = ()  # the services that move with them, and ran the release before it began
    course: Course = Course.FORWARD


def key_of(release: Release) -> str:
    """Return the id of the record that a service's release may belong to. An application of one has its action's."""
    return release.application or show_id("X", release.action_seq or 0)


class Reported(Record):
    """A record with the present report of each member, by name and in the members' order."""

    record: ApplicationRelease
    reports: Mapping[str, Report]

    def others(self, name: str) -> dict[str, Report]:
        return {other: report for other, report in self.reports.items() if other != name}

    def returning_with(self, name: str) -> Application:
        """Return the members that go back together with this one, without their versions.

        A restore waits for every member, so those that will not join it are left out.
        """
        application, part = self.record.application, self.reports[name].part
        absent: list[str] = []
        if application.stops_for_s and part is not None:
            absent = [
                each
                for each, report in self.others(name).items()
                if report.never_took_part or report.went_back_alone(part)
            ]
        members = (replace(each, version="", unconfirmed="") for each in application.members if each.name not in absent)
        stops_for_s = 0.0 if self.skips_snapshot(name) else application.stops_for_s
        return replace(application, members=tuple(members), stops_for_s=stops_for_s)

    def skips_snapshot(self, name: str) -> bool:
        """Whether the member goes back without the data, since a person has taken another back that way.

        That is so if this member only follows the other, or if the other has the snapshot, which nobody else restores.
        """
        part = self.reports[name].part
        if part is None:
            return False
        alone = [each for each in self.reports.values() if each.went_back_alone(part)]
        lacks_snapshot = not part.snapshot and any(each.part and each.part.snapshot for each in alone)
        return bool(alone) and (part.cause is FailureCause.TOGETHER or lacks_snapshot)

    def has_lost_leader(self, name: str) -> bool:
        """Whether a member that this one waited for in the rollout no longer runs the release."""
        member = self.record.application.member(name)
        assert member is not None
        leaders = (self.reports[each] for each in (*member.after, *member.behind))
        return any(each.part is None or each.part != each.history.current for each in leaders)


def reported(record: ApplicationRelease, reports: Mapping[str, Report]) -> Reported:
    """Return the record as its members' reports leave it: it turns back once a member has gone back, or restores."""
    if any(each.has_gone_back or each.needs_others for each in reports.values()):
        record = replace(record, course=COURSE.reach(record.course, Course.BACK))
    return Reported(record=record, reports=reports)


def may_be_kept(release: Release, application: Reported | None) -> bool:
    """Whether this is a failed release that will be kept if it passes another watch.

    Passing is not enough if a person has aborted the release, or if its application has turned back. A release that was
    only halted with another member is kept after that member.
    """
    if release.phase is not Phase.FAILED:
        return False
    if release.accepted:  # a person wants it
        return True
    if release.cause is FailureCause.ABORTED or (application is not None and application.record.course is Course.BACK):
        return False
    if release.cause is FailureCause.TOGETHER:
        return application is not None and _has_recovered(application)
    return True


def _has_recovered(application: Reported) -> bool:
    """Whether every member runs the release, and each that had failed by itself is kept."""
    if not all(each.runs_part for each in application.reports.values()):
        return False
    parts = (each.part for each in application.reports.values() if each.part is not None)
    at_fault = [each for each in parts if each.cause not in (None, FailureCause.TOGETHER)]
    return bool(at_fault) and all(each.phase is Phase.KEPT for each in at_fault)

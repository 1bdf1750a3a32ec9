"""An application of `web` and its `worker`, whose members' reports a test describes."""

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.lifecycles import Course, DataState, Phase
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.application_release import ApplicationRelease, reported
from fleetwarden.domain.releases.applications import Application, Member
from fleetwarden.domain.releases.history import Failure, FailureCause, History, Origin, Release
from fleetwarden.domain.releases.reports import Progress, Report
from fleetwarden.domain.rollout_state import Rollout

STOPPED = {"stopped": ("replica",), "stopped_at": 1}


def release(number, version, phase, origin=Origin.FOLLOW, **more):
    return Release(number=number, revision=Revision(version=version), origin=origin, phase=phase, at=number, **more)


def failure(cause=FailureCause.UNHEALTHY):
    return Failure(cause=cause, at=2, reason=untyped("down"))


OLD = release(1, "1", Phase.UNVERIFIED, Origin.FOUND, runs=True)
ABSENT = Report(history=History(service="", releases=(OLD,)))


def deployed(phase, rollout=None, **more):
    """A member whose part is in this phase."""
    part = release(2, "2", phase, **{"application": "shop", "runs": True, **more})
    history = History(service="", releases=(part, replace(OLD, runs=not part.runs or phase is Phase.ROLLING)))
    return Report(history=history, deploy=Progress(release=part, rollout=Rollout(release=True, **rollout or {})))


def deploying(**rollout):
    return deployed(Phase.ROLLING, rollout)


def then(report, version, phase, origin=Origin.FOLLOW, **more):
    """The member after a further release."""
    earlier = report.history.releases
    if phase is not Phase.ROLLING:
        earlier = tuple(replace(each, runs=False) for each in earlier)
    latest = release(len(earlier) + 1, version, phase, origin, runs=True, **more)
    part = next(each for each in earlier if each.application == "shop" and each.is_deploy)
    history = replace(report.history, releases=(latest, *earlier))
    return replace(report, history=history, deploy=replace(report.deploy, release=part))


def restoring(report, **rollout):
    """The member in a rollback to the snapshot."""
    report = then(report, "1", Phase.ROLLING, Origin.ROLLBACK, application="shop")
    state = Rollout(**{"kind": Kind.ROLLBACK, "data": DataState.IN_USE, **rollout})
    return replace(report, rollback=Progress(release=report.history.rolling, rollout=state), restores=True)


def shop(web, worker, *, stepped=True, snapshot=False, course=Course.FORWARD):
    members = Member(name="web", stepped=stepped), Member(name="worker", stepped=stepped, after=("web",))
    application = Application(id="shop", members=members, stops_for_s=60 * snapshot)
    reports = {"web": web, "worker": worker}
    named = {name: replace(each, history=replace(each.history, service=name)) for name, each in reports.items()}
    return reported(ApplicationRelease(application=application, course=course), named)


GONE_BACK = then(deployed(Phase.ROLLED_BACK, failure=failure()), "1", Phase.WATCHING, Origin.ROLLBACK)

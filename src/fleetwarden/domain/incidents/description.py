"""Make the title and the cause of a fault from its state, and add the advice from `advice.py`."""

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.availability.judgement import (
    Availability,
    failed_replicas,
    is_healthy,
    is_stop_tolerated,
    judge,
)
from fleetwarden.domain.availability.symptoms import OpenAlert
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.failures import as_observed
from fleetwarden.domain.fleet import Inactive, InstanceStatus, InvalidEntry, ObservedService, Presence, ServiceStatus
from fleetwarden.domain.images import abbreviated, with_image_id
from fleetwarden.domain.incidents import suggestions
from fleetwarden.domain.incidents.advice import (
    STUCK_MIN,
    TEXT_MAX,
    advise,
    obstacle_text,
    release_failure,
    rollback_failure,
)
from fleetwarden.domain.incidents.model import Fault, Handler, NextStep
from fleetwarden.domain.incidents.situation import RELAPSE, REPEATED_FAILURE, Situation
from fleetwarden.domain.incidents.states import Finding
from fleetwarden.domain.lifecycles import FaultState, Phase
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.releases import versions
from fleetwarden.domain.releases.history import FailureCause, Release
from fleetwarden.domain.releases.restoring import leaves_data
from fleetwarden.domain.sentences import clipped, listed
from fleetwarden.domain.watches.serving import is_unanswered

_EARLIER = "its earlier revision"
_FAILING_CHANGES = {Kind.DEPLOY: "cannot be deployed", Kind.SCALE: "cannot be scaled"}


def describe(fault: Fault, finding: Finding, situation: Situation) -> Fault:
    """Return the fault with the title, the cause and the advice that fit the finding of the last observation."""
    match finding:
        case Finding.FAILED:
            return _failed(_with_escalation(fault, situation), situation)
        case Finding.STARTING:  # the title stays, since the service may fail again
            cause = _slow_start_detail(situation.seen) or release_failure(fault, situation) or fault.cause
            return _with_advice(replace(fault, cause=cause), situation)
        case Finding.UNOBSERVED:
            return _unobserved(fault, situation)
        case Finding.RECOVERED:
            return _recovered(_with_escalation(fault, situation), situation)
        case Finding.STILL_HEALTHY:
            return _title_after_recovery(fault, situation)
        case Finding.EXEMPT:
            return _titled(fault, f"{fault.service} {_exemption(situation)}")
        case Finding.NO_NEWS:
            return fault


def describe_invalid(fault: Fault, entry: InvalidEntry) -> Fault:
    """Return the fault with the text for an invalid entry in the registry."""
    title = f"{fault.service} has an invalid entry, so it is neither observed nor repaired"
    fault = replace(fault, cause=_reported(entry.problem))
    return _titled(fault, title, suggestions.correct_entry(fault.service))


def describe_undeclared(fault: Fault) -> Fault:
    """Return the fault with the text for a service that has been removed from the registry."""
    return _titled(fault, f"{fault.service} is no longer declared")


def _reported(text: str, output: str = "") -> Reason | None:
    """Return what an observer or a controller has reported as a cause, or None if that is empty."""
    return as_observed(clipped(text, TEXT_MAX), output) if text else None


def _titled(fault: Fault, title: str, *steps: NextStep) -> Fault:
    """Return the fault with this title and these steps, and clear its text about an automatic repair."""
    return replace(fault, title=title, steps=steps, handler=Handler.PERSON, progress="", blocked_by="", requested="")


def _with_advice(fault: Fault, situation: Situation) -> Fault:
    """Add who has to act, what the plane is doing, what blocks the repair, and the next steps."""
    advice, approvals = advise(fault, situation), situation.useful_approvals
    offered = approvals[0] if approvals else None  # the steps offer only the most useful approval
    return replace(
        fault,
        handler=advice.handler,
        only_starts=advice.only_starts,
        progress=advice.text,
        steps=advice.steps,
        blocked_by=obstacle_text(fault, situation),
        requested=offered.id if offered is not None and offered.request.is_manual else "",
    )


def _with_escalation(fault: Fault, situation: Situation) -> Fault:
    """Set the fault's cause to the reason of a new escalation, if there is one."""
    escalation = situation.escalation
    if escalation is None:
        return fault
    if escalation.code == RELAPSE and fault.cause:  # a relapse only reports a crash, so the known cause says more
        return fault
    return replace(fault, cause=_reported(escalation.reason))


def _exemption(situation: Situation) -> str:
    """Return why the service need not serve, as words that follow its name."""
    if situation.seen.missing:
        return Availability.REMOVED.exemption
    if is_stop_tolerated(situation.service):
        return Availability.STOPPED_BY_HAND.exemption
    return judge(situation.service, situation.observed).exemption


def _unobserved(fault: Fault, situation: Situation) -> Fault:
    """Describe a service whose substrate gives no observation."""
    service = situation.service
    block = situation.block or Block(cause=Cause.UNOBSERVED, reason=situation.seen.detail, service=service.name)
    cause = block.reason or f"{service.substrate or 'its observer'} gives no observation"
    cause = f"host {service.host}: {cause}" if service.host and service.host not in cause else cause
    return _titled(
        replace(fault, cause=_reported(cause)),
        f"{service.name} cannot be observed, so it is not repaired",
        suggestions.for_block(replace(block, cause=Cause.UNOBSERVED), ""),
    )


# A failing service


def _failed(fault: Fault, situation: Situation) -> Fault:
    """Describe a service that is failing."""
    cause = _cause(fault, situation)
    return _with_advice(replace(fault, title=_title(fault, situation), cause=cause), situation)


def _cause(fault: Fault, situation: Situation) -> Reason | None:
    """Return the best explanation of a failure: a failed replica's, a failed release's, or the last known one."""
    seen, release_cause = situation.seen, release_failure(fault, situation)
    if release_cause is not None and rollback_failure(situation) is not None:
        return release_cause  # the replicas show only one of the two failures
    failed, service_cause = failed_replicas(seen), _reported(seen.detail)
    unready = failed or [each for each in seen.instances if each.status is not InstanceStatus.UP]
    replica_cause = next((_reported(each.detail, each.output) for each in unready if each.detail), None)
    # A protected replica is in a start that may take long. Any other unready one is restarting after the known failure.
    is_restarting = bool(unready) and not unready[0].protected
    if failed:
        candidates = (replica_cause, service_cause, release_cause, fault.cause)
    elif is_restarting and (seen.stepping or unready[0].starting_since or unready[0].pid):
        candidates = (release_cause, fault.cause, replica_cause, service_cause)  # its repair is no cause
    elif is_restarting:  # its program does not run yet, and its platform says why
        candidates = (release_cause, replica_cause, fault.cause, service_cause)
    else:
        candidates = (release_cause, replica_cause, service_cause, _slow_start_detail(seen) or fault.cause)
    return next(filter(None, candidates), None)


def _slow_start_detail(seen: ObservedService) -> Reason | None:
    """Return the state of a replica that has been starting for longer than STUCK_MIN, or None if there is none."""
    for replica in seen.instances:
        left_to_start = replica.protected  # it may be migrating or recovering data, so the plane does not stop it
        starting_for = seen.observed_at - (replica.starting_since or 0)
        if left_to_start and starting_for > STUCK_MIN:
            return _reported(replica.detail or "still starting", replica.output)
    return None


def _title(fault: Fault, situation: Situation) -> str:
    """Return one sentence with the failing service and its state, such as "web is down, 0 of 2 ready"."""
    seen = situation.seen
    # An exit without a known cause also makes the status unknown, but that service is known to be down.
    has_exited = any(each.inactive is Inactive.UNEXPLAINED_EXIT for each in seen.instances)
    if seen.status is ServiceStatus.UNKNOWN and not has_exited:
        return _title_without_status(fault, situation)
    if seen.presence is not Presence.STARTED:
        return f"{fault.service} is not started"
    alert = situation.alert_behind(fault)
    if alert is not None and is_healthy(seen):  # the count of ready replicas would mislead
        return _title_with_alert(fault, situation, alert)
    if situation.is_back_unverified(fault) and is_healthy(seen):
        failed = f"{_failed_name(fault, situation)} {_ending(situation.release)}"
        return f"{fault.service} {failed}, and that revision was applied again"
    state = _state_of_release(fault, situation) or _state_of_replicas(fault, situation)
    if is_unanswered(situation.unresolved_release, seen):  # the replicas count as ready, which would mislead
        return f"{fault.service} {state}, and does not serve on its port"
    return f"{fault.service} {state}, {_count(fault)}"


def _title_with_alert(fault: Fault, situation: Situation, alert: OpenAlert) -> str:
    """Return the title of a ready service whose alert has not resolved since its release failed."""
    title = f"{fault.service} {_failed_name(fault, situation)} {_ending(situation.release)}, and {alert.state}"
    if situation.unresolved_release is not None:
        return title
    if situation.has_returned:
        return f"{title}; that revision was applied again"
    running = listed(_other_versions(fault, situation))
    return abbreviated(f"{title}; {running} runs now") if running else title


def _title_without_status(fault: Fault, situation: Situation) -> str:
    """Return the title of a failing service whose status is unknown. The title has no count of ready replicas."""
    caused_by_release = fault.failed_version is not None
    if caused_by_release and not situation.is_unobserved:
        # The substrate responds. The status is unknown only because the release's replicas are being replaced.
        return f"{fault.service} {_failed_name(fault, situation)} {_ending(situation.release)}"
    return f"{fault.service} has failed and cannot be observed"


def _state_of_release(fault: Fault, situation: Situation) -> str:
    """Return the words that follow the service's name in its title, or "" if no release is involved in the failure."""
    if situation.unresolved_release is not None:
        return _state_of_failed(situation.unresolved_release)
    watched_version = situation.watched  # "" for a watched release without a version
    # The watched version is not to blame if it only runs again because a later release has failed.
    later_release_failed = watched_version != fault.failed_version and bool(release_failure(fault, situation))
    if watched_version is not None and not later_release_failed:
        return f"{watched_version} is failing" if watched_version else "has a failing release"
    if fault.failed_version is None:  # no release has caused the fault
        return ""
    name = _failed_name(fault, situation)
    if situation.is_back_from_release(fault):
        return f"{name} {_ending(situation.release)}{_aftermath(situation)}"
    data = f" on {_doubtful_data(situation)}" if situation.is_on_migrated_data else ""
    return f"{name} failed, and its earlier revision fails too{data}"


def _state_of_failed(release: Release) -> str:
    """Return the words that follow the service's name in its title, while a failed release still runs."""
    if release.cause is FailureCause.TOGETHER:
        return "is to go back with its application"
    if release.halted:
        return "has a halted rollout"
    return f"{abbreviated(release.name)} {release.ending}" if release.revision.version else "has a failed release"


def _state_of_replicas(fault: Fault, situation: Situation) -> str:
    """Return the words that follow the service's name in its title, if no release is involved in the failure."""
    change = situation.failing_change(fault)
    if change is not None and is_healthy(situation.seen):
        return _FAILING_CHANGES[change]
    if fault.escalation == REPEATED_FAILURE or (fault.escalation and fault.relapsed):
        return "keeps failing"
    if fault.relapsed:
        return "is failing repeatedly"
    if 0 < fault.total <= fault.ready:  # as many replicas are ready as are wanted
        return "has a failing replica"
    return "is degraded" if fault.ready else "is down"


def _aftermath(situation: Situation) -> str:
    """Return a clause on what is still wrong after the earlier revision has come back, or ""."""
    if situation.is_on_migrated_data:
        return f", and its earlier revision runs on {_doubtful_data(situation)}"
    if situation.split:
        return f", and it runs a different version than {situation.split}"
    return ""


def _doubtful_data(situation: Situation) -> str:
    """Return the words for data that may not fit the earlier revision."""
    release = situation.rollback or situation.release
    if situation.release is not None and situation.release.migrated:
        return "data that its job may have changed"
    is_unfinished = release is not None and bool(release.stopped_at) and not release.gaps
    return "data whose restore is unfinished" if is_unfinished else "data that the release may have changed"


def _failed_name(fault: Fault, situation: Situation) -> str:
    """Return the name of the failed version, for a title such as "web 1.2 failed".

    A release without a version gets words that make the title "web had a release that failed".
    """
    release = situation.release
    if release is not None and release.revision.version == fault.failed_version:
        name: str | None = release.name  # the version, and in some cases the image's id
    else:
        name = fault.failed_version
    return abbreviated(name or "had a release that")


def _ending(release: Release | None) -> str:
    """Return the verb for how a release has ended: "failed", "was halted" or "was aborted"."""
    return "failed" if release is None else release.ending


def _count(fault: Fault) -> str:
    """Return the count of ready replicas, such as "1 of 2 ready"."""
    return f"{fault.ready} of {fault.total} ready"


# A service that is healthy again


def _recovered(fault: Fault, situation: Situation) -> Fault:
    """Describe a service that has just been found healthy."""
    name = fault.service
    action_failed = situation.escalation is not None and situation.escalation.code != RELAPSE
    if fault.failed_version is not None:
        title = _title_after_release(fault, situation)
        fault = replace(fault, cause=release_failure(fault, situation) or fault.cause)
    elif fault.observer:  # the fault was a lost observation
        title = f"{name} is observed again, {_count(fault)}"
    elif action_failed:
        title = f"{name} is up, {_count(fault)}, but its last action failed"
    else:
        title = f"{name} has recovered, {_count(fault)}"
    return _titled(fault, title, suggestions.inspect(name)) if action_failed else _titled(fault, title)


def _title_after_recovery(fault: Fault, situation: Situation) -> Fault:
    """After a recovery from a failed release, update the title so that it names the version that runs now."""
    if fault.state is FaultState.WITHDRAWN or situation.release_behind(fault) is None:
        return fault
    version_may_change = situation.changing or situation.seen.stepping or situation.seen.rolling_out
    if version_may_change:
        return fault
    return replace(fault, title=_title_after_release(fault, situation))


def _title_after_release(fault: Fault, situation: Situation) -> str:
    """Return a title that names the failed version and the running one."""
    release = situation.release_behind(fault)
    failed = f"{_failed_name(fault, situation)} {_ending(release)}"
    title = abbreviated(f"{fault.service} {failed} and {_what_runs(fault, situation)}, {_count(fault)}")
    is_taken_back = release is not None and not (
        release.runs or situation.is_superseded or release.cause is FailureCause.NOT_PULLED
    )
    return (
        f"{title}; no data was restored" if is_taken_back and leaves_data(situation.service, situation.seen) else title
    )


def _what_runs(fault: Fault, situation: Situation) -> str:
    """Return a clause on what runs after a failed release."""
    release = situation.release_behind(fault)
    if release is not None and release.runs:
        return "is kept" if release.phase is Phase.KEPT else "is left running"
    others = _other_versions(fault, situation)
    if len(others) > 1:
        return f"{others[0]} runs beside {listed(others[1:])}"
    other = others[0] if others else ""
    if situation.is_superseded:
        return f"{other} has replaced it" if other else "a later deploy has succeeded"
    # The changes of a migration job remain unless a snapshot covers them. They are named until a person accepts them.
    if release is not None and release.migrated and not (release.is_copied or situation.accepted):
        return f"{other or _EARLIER} runs on the data that its job has left"
    return f"{other or _EARLIER} runs again"


def _other_versions(fault: Fault, situation: Situation) -> list[str]:
    """Return the running versions other than the failed one, with image ids where the tag is the same."""
    seen, failed_name = situation.seen, _failed_name(fault, situation)
    running = [seen.version] if seen.version else versions.running(seen)
    only_failed_tag_runs = running == [fault.failed_version]
    if only_failed_tag_runs and failed_name != abbreviated(running[0]):
        # The failed release is named with its image id, since the tag was reused. Compare by image id too.
        running = sorted({with_image_id(each.version, each.definition) for each in seen.instances})
    return [each for each in running if abbreviated(each) != failed_name]

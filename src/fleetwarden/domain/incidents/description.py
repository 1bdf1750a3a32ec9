"""Make the title and the cause of a fault from its state, and add the advice from `advice.py`."""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.availability.judgement import (
    Availability,
    failed_replicas,
    is_healthy,
    is_stop_tolerated,
    judge,
)
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import Inactive, InstanceStatus, InvalidEntry, ObservedService, Presence, ServiceStatus
from fleetwarden.domain.images import abbreviated, with_image_id
from fleetwarden.domain.incidents import remedies
from fleetwarden.domain.incidents.advice import STUCK_MIN, TEXT_MAX, advise, obstacle_text, release_failure
from fleetwarden.domain.incidents.model import Fault, Handler, NextStep
from fleetwarden.domain.incidents.situation import RELAPSE, REPEATED_FAILURE, Situation
from fleetwarden.domain.incidents.states import Finding
from fleetwarden.domain.lifecycles import FaultState, Phase
from fleetwarden.domain.rollouts import versions
from fleetwarden.domain.rollouts.releases import FailureCause, Release
from fleetwarden.domain.sentences import clipped, listed

__all__ = ["describe", "describe_invalid", "describe_undeclared"]

_EARLIER = "its earlier revision"
_FAILING_CHANGES = {Kind.DEPLOY: "cannot be deployed", Kind.SCALE: "cannot be scaled"}


def describe(fault: Fault, finding: Finding, situation: Situation) -> Fault:
    """Return the fault with the text and the advice for what has been found."""
    match finding:
        case Finding.FAILED:
            return _failed(_with_escalation(fault, situation), situation)
        case Finding.STARTING:  # the title stays, since the service may fail again
            cause = _slow_start(situation.seen) or release_failure(fault, situation) or fault.cause
            return _with_advice(replace(fault, cause=cause), situation)
        case Finding.UNOBSERVED:
            return _unobserved(fault, situation)
        case Finding.RECOVERED:
            return _recovered(_with_escalation(fault, situation), situation)
        case Finding.STILL_HEALTHY:
            return _still_healthy(fault, situation)
        case Finding.EXEMPT:
            return _titled(fault, f"{fault.service} {_exemption(situation)}")
        case Finding.NO_NEWS:
            return fault


def describe_invalid(fault: Fault, entry: InvalidEntry) -> Fault:
    """Return the fault with the text for an invalid entry in the registry."""
    title = f"{fault.service} has an invalid entry, so it is neither observed nor repaired"
    fault = replace(fault, cause=clipped(entry.problem, TEXT_MAX))
    return _titled(fault, title, remedies.correct_entry(fault.service))


def describe_undeclared(fault: Fault) -> Fault:
    """Return the fault with the text for a service that has been removed from the registry."""
    return _titled(fault, f"{fault.service} is no longer declared")


def _titled(fault: Fault, title: str, *steps: NextStep) -> Fault:
    """Return the fault with this title and these steps, and without any word of a repair."""
    return replace(fault, title=title, steps=steps, handler=Handler.PERSON, progress="", blocked_by="", requested="")


def _with_advice(fault: Fault, situation: Situation) -> Fault:
    """Add who has to act, what the plane is doing, what blocks the repair, and the next steps."""
    advice, approvals = advise(fault, situation), situation.useful_approvals
    return replace(
        fault,
        handler=advice.handler,
        progress=advice.text,
        steps=advice.steps,
        blocked_by=obstacle_text(fault, situation),
        requested=approvals[0].id if approvals and approvals[0].request.is_manual else "",
    )


def _with_escalation(fault: Fault, situation: Situation) -> Fault:
    """Take the cause from a new escalation. One that only reports a crash does not replace a known cause."""
    escalation = situation.escalation
    if escalation is None:
        return fault
    reason = clipped(escalation.reason, TEXT_MAX)
    return replace(fault, cause=(fault.cause or reason) if escalation.code == RELAPSE else reason)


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
    return _titled(
        replace(fault, cause=clipped(cause, TEXT_MAX)),
        f"{service.name} cannot be observed, so it is not repaired",
        remedies.for_block(replace(block, cause=Cause.UNOBSERVED), ""),
    )


# A failing service


def _failed(fault: Fault, situation: Situation) -> Fault:
    """Describe a service that is failing."""
    cause = clipped(_cause(fault, situation), TEXT_MAX)
    return _with_advice(replace(fault, title=_title(fault, situation), cause=cause), situation)


def _cause(fault: Fault, situation: Situation) -> str:
    """Return the best explanation of a failure: a failed replica's, a failed release's, or the last known one."""
    seen, of_release = situation.seen, release_failure(fault, situation)
    failed = failed_replicas(seen)
    unready = failed or [each for each in seen.instances if each.status is not InstanceStatus.UP]
    of_replica = next((each.detail for each in unready if each.detail), "")
    if failed:
        candidates = (of_replica, seen.detail, of_release, fault.cause)
    elif unready and not unready[0].protected:  # it is being restarted after the failure that is already known
        candidates = (of_release, of_replica, fault.cause, seen.detail)
    else:
        candidates = (of_release, of_replica, seen.detail, _slow_start(seen) or fault.cause)
    return next(filter(None, candidates), "")


def _slow_start(seen: ObservedService) -> str:
    """Return the detail of a replica that has been starting for long, or "". The failure before it is then old news."""
    for replica in seen.instances:
        if replica.protected and (replica.starting_since or 0) < seen.observed_at - STUCK_MIN:
            return clipped(replica.detail or "still starting", TEXT_MAX)
    return ""


def _title(fault: Fault, situation: Situation) -> str:
    """Return one sentence with the failing service and its state."""
    seen = situation.seen
    exited = any(each.inactive is Inactive.UNEXPLAINED_EXIT for each in seen.instances)
    if seen.status is ServiceStatus.UNKNOWN and not exited:
        if fault.failed_version is not None and not situation.is_unobserved:  # its replicas are being exchanged
            return f"{fault.service} {_failed_name(fault, situation)} {_ending(situation.release)}"
        return f"{fault.service} has failed and cannot be observed"
    if seen.presence is not Presence.STARTED:
        return f"{fault.service} is not started"
    state = _state_of_release(fault, situation) or _state_of_replicas(fault, situation)
    return f"{fault.service} {state}, {_count(fault)}"


def _state_of_release(fault: Fault, situation: Situation) -> str:
    """Return the words for a failure that involves a release, or ""."""
    if situation.unresolved_release is not None:
        return _state_of_failed(situation.unresolved_release)
    watched = situation.watched
    runs_again = watched != fault.failed_version and release_failure(fault, situation)  # after a later one has failed
    if watched is not None and not runs_again:
        return f"{watched} is failing" if watched else "has a failing release"
    if fault.failed_version is None:
        return ""
    name = _failed_name(fault, situation)
    if situation.is_back_from_release(fault):
        return f"{name} {_ending(situation.release)}{_aftermath(situation)}"
    data = f" on {_doubtful_data(situation)}" if situation.is_on_migrated_data else ""
    return f"{name} failed, and its earlier revision fails too{data}"


def _state_of_failed(release: Release) -> str:
    """Return the words for a failed release that still runs."""
    if release.cause is FailureCause.TOGETHER:
        return "is to go back with its application"
    if release.halted:
        return "has a halted rollout"
    return f"{abbreviated(release.name)} {release.ending}" if release.revision.version else "has a failed release"


def _state_of_replicas(fault: Fault, situation: Situation) -> str:
    """Return the words for a failure that involves no release."""
    change = situation.failing_change(fault)
    if change is not None and is_healthy(situation.seen):
        return _FAILING_CHANGES[change]
    if fault.escalation == REPEATED_FAILURE or (fault.escalation and fault.relapsed):
        return "keeps failing"
    if fault.relapsed:
        return "is failing repeatedly"
    if 0 < fault.total <= fault.ready:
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
    by_job = situation.release is not None and situation.release.migrated
    return "data that its job may have changed" if by_job else "data whose restore is unfinished"


def _failed_name(fault: Fault, situation: Situation) -> str:
    """Return the name of the failed version, for use between the service's name and "failed"."""
    release = situation.release
    name = release.name if release and release.revision.version == fault.failed_version else fault.failed_version
    return abbreviated(name or "had a release that")


def _ending(release: Release | None) -> str:
    """Return "failed", "was halted" or "was aborted"."""
    return "failed" if release is None else release.ending


def _count(fault: Fault) -> str:
    return f"{fault.ready} of {fault.total} ready"


# A service that is healthy again


def _recovered(fault: Fault, situation: Situation) -> Fault:
    """Describe a service that has just been found healthy."""
    name = fault.service
    action_failed = situation.escalation is not None and situation.escalation.code != RELAPSE
    if fault.failed_version is not None:
        title = _title_after_release(fault, situation)
        fault = replace(fault, cause=release_failure(fault, situation) or fault.cause)
    elif fault.observer:
        title = f"{name} is observed again, {_count(fault)}"
    elif action_failed:
        title = f"{name} is up, {_count(fault)}, but its last action failed"
    else:
        title = f"{name} has recovered, {_count(fault)}"
    return _titled(fault, title, remedies.inspect(name)) if action_failed else _titled(fault, title)


def _still_healthy(fault: Fault, situation: Situation) -> Fault:
    """Keep the title of a recovery from a failed release up to date with the version that runs."""
    if fault.state is FaultState.WITHDRAWN or situation.release_behind(fault) is None:
        return fault
    if situation.changing or situation.seen.stepping or situation.seen.rolling_out:
        return fault
    return replace(fault, title=_title_after_release(fault, situation))


def _title_after_release(fault: Fault, situation: Situation) -> str:
    """Return a title that names the failed version and the running one."""
    failed = f"{_failed_name(fault, situation)} {_ending(situation.release_behind(fault))}"
    return abbreviated(f"{fault.service} {failed} and {_what_runs(fault, situation)}, {_count(fault)}")


def _what_runs(fault: Fault, situation: Situation) -> str:
    """Return a clause on what runs after a failed release."""
    release = situation.release_behind(fault)
    if release is not None and release.runs:
        return "is kept" if release.phase is Phase.KEPT else "is left running"
    other, *more = _other_versions(fault, situation) or [""]
    if more:
        return f"{other} runs beside {listed(more)}"
    if situation.is_superseded:
        return f"{other} has replaced it" if other else "a later deploy has succeeded"
    if release is not None and release.migrated and not (release.is_copied or situation.accepted):
        return f"{other or _EARLIER} runs on the data that its job has left"
    return f"{other or _EARLIER} runs again"


def _other_versions(fault: Fault, situation: Situation) -> list[str]:
    """Return the running versions other than the failed one, with image ids where the tag is the same."""
    seen, failed = situation.seen, _failed_name(fault, situation)
    running = [seen.version] if seen.version else versions.running(seen)
    if running == [fault.failed_version] and failed != abbreviated(running[0]):
        running = sorted({with_image_id(each.version, each.definition) for each in seen.instances})
    return [each for each in running if abbreviated(each) != failed]

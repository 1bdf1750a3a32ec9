"""Say who has to act on a failing service, what the plane is doing, and what a person can do next.

The first rule of `ADVICE` that applies decides. A person may take the first step without reading on, so that step has
to be safe, and possible now.
"""

from collections.abc import Callable, Sequence

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.availability.judgement import failed_replicas, has_failed, is_failing_with_node, is_healthy
from fleetwarden.domain.availability.outages import OUTAGE_MIN
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.failures import Failing
from fleetwarden.domain.fleet import (
    Inactive,
    InstanceStatus,
    Mode,
    ObservedInstance,
    ObservedService,
    Presence,
    ServiceStatus,
)
from fleetwarden.domain.identifiers import SECOND, Micros, show_id
from fleetwarden.domain.images import abbreviated, same_tag
from fleetwarden.domain.incidents import suggestions
from fleetwarden.domain.incidents.model import Fault, Handler, NextStep
from fleetwarden.domain.incidents.phrases import action_phrase
from fleetwarden.domain.incidents.rollout_status import RolloutState
from fleetwarden.domain.incidents.situation import APPROVAL_CAUSES, SHOWN_MIN, Situation, failed_at
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.next_steps import PROPOSALS, ROLLBACKS, Verb, command_of
from fleetwarden.domain.reasons import Reason, sentences
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases import versions
from fleetwarden.domain.releases.database_errors import DATABASE_UNAVAILABLE
from fleetwarden.domain.releases.history import APPROVAL, Origin
from fleetwarden.domain.releases.restoring import leaves_volume
from fleetwarden.domain.releases.rollback import Escalate
from fleetwarden.domain.releases.rollback_decision import target_of
from fleetwarden.domain.sentences import clipped, prose

TEXT_MAX = 500
STUCK_MIN: Micros = 30 * SECOND  # a replica has to be starting for this long before its restart is offered
_EARLIER = "Its earlier revision"


class Advice(Record):
    """Who has to act next, a sentence on what is happening (or ""), and the steps for a person."""

    handler: Handler
    text: str
    steps: tuple[NextStep, ...]
    only_starts: bool = False


def advise(fault: Fault, situation: Situation) -> Advice:
    """Return the advice of the first rule that applies, with a first step that policy allows now."""
    results = (rule(fault, situation) for rule in ADVICE)
    advice = next(each for each in results if each is not None)  # the last rule always applies
    steps = _steps_around_denial(advice.steps, situation.denial) or (suggestions.inspect(fault.service),)
    steps = (*steps, *_update_rollback_steps(situation, steps))
    text = prose(advice.text, _data_warning(situation), _quarantine_warning(situation))
    distinct_steps = tuple(dict.fromkeys(_without_empty_logs(step, situation) for step in steps))
    return Advice(handler=advice.handler, text=text, steps=distinct_steps, only_starts=advice.only_starts)


def _update_rollback_steps(situation: Situation, steps: Sequence[NextStep]) -> list[NextStep]:
    """Offer to roll back a failing service's recent update, unless the failure is explained or handled."""
    update = situation.update
    is_handled = situation.running is not None or any(each.kind == Kind.ROLLBACK for each in steps)
    if update is None or is_handled or situation.outage or situation.denial or not failed_replicas(situation.seen):
        return []
    return [suggestions.roll_back_update(situation.service.name, update.revision.version, update.at)]


def _without_empty_logs(step: NextStep, situation: Situation) -> NextStep:
    """Replace the advice to read the logs if an orchestrator has not started the missing replicas, as under a quota."""
    seen, name = situation.seen, situation.service.name
    is_orchestrated = seen.generation is not None
    if step != suggestions.inspect(name) or not is_orchestrated or seen.ready >= seen.total:
        return step
    if any(each.started_at is not None for each in seen.instances if each.status is not InstanceStatus.UP):
        return step
    return suggestions.explained(name, "Its platform has not started the missing replicas: remove the cause")


def _plane(text: str, *steps: NextStep) -> Advice:
    """Return advice for a fault that may end without a person."""
    return Advice(handler=Handler.PLANE, text=text, steps=steps)


def _person(text: str, *steps: NextStep) -> Advice:
    """Return advice for a fault that needs a person."""
    return Advice(handler=Handler.PERSON, text=text, steps=steps)


# The rules, in their order. Each returns None if it does not apply.


def _observe_only(fault: Fault, situation: Situation) -> Advice | None:
    """Leave the repair to a person if the plane does not act on the service."""
    if situation.service.mode is Mode.OBSERVE:
        how = "observes"
    elif situation.simulated:
        how = "simulates actions on"
    else:
        return None
    return _person("", suggestions.inspect(fault.service, f"The plane only {how} it: repair it by hand"))


def _missing_data(fault: Fault, situation: Situation) -> Advice | None:
    """Advise moving a missing data folder back, since any start without that folder is unsafe."""
    if not any(each.lacks_data for each in failed_replicas(situation.seen)):
        return None
    then = "promote its rollout" if situation.rollout.state is RolloutState.UNCONFIRMED else "restart it"
    return _person("", suggestions.explained(fault.service, f"Move its data folder back, and then {then}"))


def _stalled_rollout(fault: Fault, situation: Situation) -> Advice | None:
    """Name the obstacle of a rollout that cannot go on by itself."""
    name, detail = fault.service, situation.rollout.detail
    match situation.rollout.state:
        case RolloutState.RESTORE_STALLED:
            text = prose("The restore of its data has stalled", detail)
            return _person(text, suggestions.unblock(name), suggestions.restore_by_hand(name))
        case RolloutState.STUCK:
            text = f"It stays stopped until it is replaced: {detail}"
            return _person(text, suggestions.unblock(name), suggestions.start_anyway(name))
        case RolloutState.RETRYING:
            return _person(f"Its rollout retries a step that has failed: {detail}", suggestions.unblock(name))
        case RolloutState.UNCONFIRMED:
            return _person(f"Its deploy waits, because {detail}", suggestions.promote(name), suggestions.inspect(name))
        case RolloutState.STOPPED if situation.running is None:
            return _person(
                f"It is stopped for its update, and {detail}", suggestions.abort(name), suggestions.inspect(name)
            )
        case RolloutState.ENDING if situation.running is None and detail:  # it waits for another member
            return _plane(f"Its halted rollout keeps it stopped: {detail}", suggestions.follow_rollout(name))
        case _:
            return None


def _fails_on_migrated_data(fault: Fault, situation: Situation) -> Advice | None:
    """Advise a fix or a restore if the old revision keeps failing on migrated data, which no restart can cure."""
    if not situation.is_on_migrated_data or situation.useful_approvals or not _keeps_failing(situation):
        return None
    if fault.has_served_on_data:  # a restore would discard good writes
        label = "It had served on this data, so the cause may lie elsewhere. Read its logs"
        return _person("", suggestions.inspect(fault.service, label), suggestions.confirm(fault.service))
    return _person("", suggestions.fix_forward(fault.service, situation.backup_at), suggestions.inspect(fault.service))


def _fails_on_kept_data(fault: Fault, situation: Situation) -> Advice | None:
    """Advise restoring the failed release's snapshot if a rollback kept the data and fails on that data."""
    release, rollback = situation.release, situation.rollback
    if release is None or rollback is None or not release.snapshot or release.snapshot_removed:
        return None
    has_kept_data = rollback.runs and rollback.number > release.number and rollback.left and not rollback.stopped_at
    if not has_kept_data or rollback.ready_at or situation.useful_approvals or not _keeps_failing(situation):
        return None
    restore = suggestions.restore_data(fault.service, release.snapshot)
    return _person("", restore, suggestions.inspect(fault.service))


def _fails_after_manual_rollback(fault: Fault, situation: Situation) -> Advice | None:
    """Advise returning to the state before a person's rollback, whose version runs and has never been ready."""
    rollback = situation.rollback
    if rollback is None or rollback.undoes is not None or situation.release_behind(fault) is not None:
        return None
    if not (rollback.runs and rollback.has_failed and situation.is_idle) or rollback.ready_at:
        return None
    text = f"The rollback to {abbreviated(rollback.revision.version)} has failed"
    has_copied_data = bool(rollback.stopped_at or rollback.snapshot)
    way_back = [suggestions.undo_rollback(fault.service)] if has_copied_data else []
    return _person(text, *way_back, suggestions.inspect(fault.service))


def _keeps_failing(situation: Situation) -> bool:
    """Whether the service has failed, is being restarted, or has lacked a replica for longer than a start takes."""
    if situation.running is not None:
        return situation.is_running(Kind.RESTART)
    shortage = situation.shortage
    return has_failed(situation.seen) or (shortage is not None and situation.now - shortage.since > OUTAGE_MIN)


def _partial_rollback(fault: Fault, situation: Situation) -> Advice | None:
    """Advise restoring by hand the part that the last rollback could not restore."""
    if not (situation.is_idle and situation.unrestored):
        return None
    text = f"It was rolled back in part: {situation.unrestored}"
    if leaves_volume(situation.service, situation.seen):
        check = replace(
            suggestions.restore_rest(fault.service), label="Check or restore its data, and then close this incident"
        )
        return _person(text, check, suggestions.inspect(fault.service))
    return _person(text, suggestions.restore_rest(fault.service), suggestions.inspect(fault.service))


def _outside_cause(fault: Fault, situation: Situation) -> Advice | None:
    """Advise correcting the configuration after another tool has undone a restart that failed."""
    if not (situation.is_idle and situation.release_behind(fault) is not None and situation.outside_cause):
        return None
    text = f"No new replica has become ready, and {situation.outside_cause}"
    return _person(text, suggestions.restart(fault.service, "", "Once that is corrected, restart it"))


def _runs_on_migrated_data(fault: Fault, situation: Situation) -> Advice | None:
    """Advise testing an old revision that runs on migrated data, since its health check may not read that data."""
    name, release = fault.service, situation.rollback or situation.release
    if release is None or not (situation.is_idle and situation.is_on_migrated_data):
        return None
    deploy_id = show_id("X", release.action_seq) if release.action_seq else ""
    steps = [suggestions.try_it(name, deploy_id, situation.backup_at), suggestions.confirm(name)]
    has_quarantine = bool(situation.service.aside)
    if has_quarantine and not release.is_rollback:
        steps.append(suggestions.clear_quarantine(name, release.revision.version))
    caution = "Its health check may pass although it does not work" if situation.seen.ready else ""
    return _person(caution, *steps, suggestions.inspect(name))


def _split_application(fault: Fault, situation: Situation) -> Advice | None:
    """Advise releasing a fix if the services of an application are left on different releases."""
    if not (situation.is_idle and situation.split) or has_failed(situation.seen):
        return None
    return _person("The services of its application run different versions", *suggestions.reunite(fault.service))


def _rollback_by_platform(fault: Fault, situation: Situation) -> Advice | None:
    """Report a rollback that an orchestrator has accepted and is still rolling out."""
    rollback = situation.rollback
    is_orchestrated = bool(situation.seen.template)  # by Swarm or Kubernetes
    if rollback is None or not is_orchestrated:
        return None
    if not (situation.is_idle and situation.awaits_restored_revision):
        return None
    text = f"It is being rolled back to {abbreviated(rollback.revision.version)}"
    return _plane(text, suggestions.follow_rollback(fault.service))


def _lost_network(fault: Fault, situation: Situation) -> Advice | None:
    """Advise reconnecting a replica that has lost its network. The advice on a failed release takes precedence."""
    disconnected = any(each.disconnected for each in failed_replicas(situation.seen))
    if not disconnected or situation.unresolved_release is not None:
        return None
    return _person("", suggestions.explained(fault.service, "Reconnect its network"))


def _stopped_answering(fault: Fault, situation: Situation) -> Advice | None:
    """Advise restarting a replica that runs but no longer responds.

    The plane restarts such a replica only if it has a health check.
    """
    if not (situation.unanswered and situation.is_idle) or situation.unresolved_release is not None:
        return None
    replica = situation.unanswered[0] if situation.seen.ready else ""
    restart = suggestions.restart(fault.service, replica, "Restart it")
    return _person(
        "It has no health check, so it is not restarted automatically", restart, suggestions.inspect(fault.service)
    )


def _lost_node(fault: Fault, situation: Situation) -> Advice | None:
    """Advise checking a node that is not ready. The advice on a failed release takes precedence."""
    if not is_failing_with_node(situation.seen) or situation.unresolved_release is not None:
        return None
    return _person("", suggestions.explained(fault.service, "Check its node"))


def _shared_approval(fault: Fault, situation: Situation) -> Advice | None:
    """Offer the pending approval of another service's rollback, which rolls back this service's whole application."""
    if situation.shared is None or not situation.is_idle:
        return None
    return _person("", suggestions.approve(situation.shared, ""), suggestions.inspect(fault.service))


def _risky_rollback(fault: Fault, situation: Situation) -> Advice | None:
    """Put a warning or a safer step before a rollback that may do harm, or that would be refused.

    This rule looks at the steps that the later rules would offer. Return None if those steps need no warning.
    """
    if situation.running is not None:
        return None
    name, release = fault.service, situation.unresolved_release
    left_alone = _left_alone(fault, situation)
    steps = tuple(_repair_steps(situation)) if left_alone is None else left_alone.steps
    if not steps:
        return None
    offers_rollback = steps[0].verb in ROLLBACKS
    awaits_joint_rollback = release is not None and bool(release.application) and release.undecided
    if offers_rollback and awaits_joint_rollback:
        return _plane("It goes back only with the other services of its release")
    database_was_down = any(
        each.request.evidence.facts.get(DATABASE_UNAVAILABLE) for each in situation.useful_approvals
    )
    if database_was_down:
        first = suggestions.inspect(name, "It is kept if it recovers and passes a watch. Read its logs")
        text = "Its output shows a database outage, and the earlier revision may not fit its data"
        return _person(prose(text, f"to go back anyway, grant {situation.useful_approvals[0].id}"), first, *steps)
    if _is_on_probation(situation):
        first = suggestions.inspect(name, "It is kept if it passes another watch. Read its logs")
        state = "serves" if situation.seen.ready else "is starting"
        text = f"It {state} again after one crash, and the earlier revision may not work with its data"
        return _person(text, first, *steps)
    if offers_rollback and situation.rollback is not None:
        return _second_rollback(situation, steps)
    risk = _approval_reason(situation)
    return _person(f"Its rollback requires approval, because {risk}", *steps) if risk else None


def _is_on_probation(situation: Situation) -> bool:
    """Whether a failed release runs again after one crash, and would be rolled back without approval after another."""
    release = situation.unresolved_release
    if release is None or release.rollback is None:
        return False
    if situation.goes_back:  # another member of its application has gone back, so this release cannot be kept
        return False
    return release.rollback.provisional and not has_failed(situation.seen)


def _second_rollback(situation: Situation, steps: tuple[NextStep, ...]) -> Advice:
    """Return the advice for a service that has just been rolled back, and whose first step is another rollback.

    A second rollback has to name its version, so the first step gets a command with that version. If the last rollback
    failed or there is no version to return to, the first step is to read the logs instead.
    """
    name, rollback, target = situation.service.name, situation.rollback, target_of(situation.remedy)
    if rollback is not None and rollback.failure is not None:
        return _person("Its last rollback has failed", suggestions.inspect(name), *steps[1:])
    if target is not None:
        first = replace(steps[0], command=command_of(Verb.ROLL_BACK_TO, name, ref=str(target.params["version"])))
    else:
        first = suggestions.inspect(name)
    return _person("It has been rolled back once", first, *steps[1:])


def _approval_reason(situation: Situation) -> str:
    """Return why the pending rollback requires approval whatever the policy says, or ""."""
    approvals = situation.useful_approvals
    if not approvals or approvals[0].request.kind != Kind.ROLLBACK:
        return ""
    return str(approvals[0].request.evidence.facts.get(APPROVAL) or "")


def _ending_rollout(fault: Fault, situation: Situation) -> Advice | None:
    """Report a deploy or rollback that has halted or was aborted. Offer no abort, since that would be refused."""
    running = situation.running
    if running is None or situation.rollout.state is not RolloutState.ENDING or situation.obstacle is not None:
        return None
    if situation.useful_approvals:
        return None
    text = f"The {action_phrase(running.kind, running.params)} has halted, and is ending"
    return _plane(text, suggestions.follow_rollout(fault.service))


def _left_alone(fault: Fault, situation: Situation) -> Advice | None:
    """Explain why the plane does not restart a replica that is not ready.

    The replica has either exited for an unknown reason, or is starting and may be migrating or recovering its data.
    """
    if situation.useful_approvals:
        return None
    name, seen = fault.service, situation.seen
    for replica in seen.instances:
        if replica.inactive is Inactive.UNEXPLAINED_EXIT:
            restart = suggestions.restart(name, _to_restart(seen, [replica]), "If it should run, restart it")
            text = "Nothing shows why it exited, so it may have been stopped on purpose"
            return _person(text, restart, suggestions.inspect(name))
    for replica in seen.instances:
        if replica.protected:  # only a person may interrupt its start
            advice = _protected_start(fault, situation, replica)
            if advice is not None:
                return advice
    return None


def _protected_start(fault: Fault, situation: Situation, replica: ObservedInstance) -> Advice | None:
    """Return the advice for a replica whose start the plane does not interrupt, since it may be working on its data.

    The first step lets a person end the start: abort the deploy, roll back the release, or restart the replica. A start
    that has only just begun is merely reported. Return None if a later rule has a better step.
    """
    name, release = fault.service, situation.unresolved_release
    has_just_started = situation.now - (replica.starting_since or 0) < STUCK_MIN
    if situation.is_running(Kind.DEPLOY):
        step = suggestions.abort(name)
    elif situation.watched is not None or (release is not None and release.undecided):
        step = suggestions.roll_back_if_stuck(name)
    elif situation.running is not None or release is not None or replica.incurable:
        return None
    elif has_just_started and not replica.recovering:
        return _starting_again(fault, situation)
    else:
        step = suggestions.restart(name, _to_restart(situation.seen, [replica]), "If it is stuck, restart it")
    state = "is" if replica.recovering else "has not been seen ready since its last start, and may be migrating or"
    text = f"{_revision_of(replica, situation)} {state} recovering data, so it is left running"
    return _person(text, step, suggestions.inspect(name))


def _revision_of(replica: ObservedInstance, situation: Situation) -> str:
    """Return the subject of a sentence about a replica: the new version, the earlier revision, or "It"."""
    running, release = situation.running, situation.release
    if running is not None:
        is_new = running.kind == Kind.DEPLOY and running.params.get("version") == replica.version
        return f"Its new version {abbreviated(replica.version)}" if is_new else "It"
    was_taken_back = release is not None and not release.runs and not situation.is_superseded
    return _EARLIER if was_taken_back else "It"


def _running_action(fault: Fault, situation: Situation) -> Advice | None:
    """Report the action that is being executed, with any step that a person can take meanwhile."""
    name, running = fault.service, situation.running
    if running is None:
        return None
    text = f"The {action_phrase(running.kind, running.params)} is in progress"
    steps = _around_block(_approval_step(situation), situation)
    if steps:  # a repair also waits for an approval, or is blocked
        return _person(text, *steps)
    if running.kind != Kind.ROLLBACK:
        return _plane(text)
    keeps_data = not (running.application or versions.SNAPSHOT in running.params)
    data_may_not_fit = keeps_data and APPROVAL in running.evidence.facts  # the fact that makes a rollback risky
    if running.is_manual and data_may_not_fit:
        return _plane(text, suggestions.abort_rollback(name), suggestions.follow_rollback(name))
    return _plane(text, suggestions.follow_rollback(name))


def _open_alert(fault: Fault, situation: Situation) -> Advice | None:
    """Explain an incident that only an alert or the return of its revision keeps open."""
    name, alert = fault.service, situation.alert_behind(fault)
    is_kept_open = alert is not None or situation.is_back_unverified(fault)
    if not is_kept_open or situation.unresolved_release is not None or not situation.is_idle:
        return None
    if not is_healthy(situation.seen):
        return None
    if alert is not None and not alert.firing:
        return _person("Nothing shows whether it serves", suggestions.dismiss_alerts(name), suggestions.inspect(name))
    if situation.has_returned and situation.latest is not None:
        label = f"Revert it in the source that {situation.latest.tool or 'the other tool'} applies"
        return _person("", suggestions.explained(name, label), suggestions.roll_back(name, ""))
    is_watched = situation.latest is not None and situation.latest.phase is Phase.WATCHING
    text = "The incident ends when that alert resolves"
    return _plane(text, suggestions.inspect(name)) if is_watched else _person(text, suggestions.inspect(name))


def _awaited_verdict(_: Fault, situation: Situation) -> Advice | None:
    """Report a failing release whose watch has no verdict."""
    if situation.watched is None:
        return None
    steps = _repair_steps(situation)
    dependency_outage = situation.outage  # a clause such as "its dependency db is down"
    if not dependency_outage:
        return _person("Its watch has no verdict yet", *steps)
    text = f"Its watch has no verdict, since {dependency_outage}"
    only_awaits_dependency = situation.obstacle is None and situation.is_idle
    return _plane(text, *steps) if only_awaits_dependency else _person(text, *steps)


def _undecided_rollback(fault: Fault, situation: Situation) -> Advice | None:
    """Report a release that has only just failed, if a page cannot wait for the decision on its rollback."""
    release, block = situation.unresolved_release, situation.obstacle
    if release is None or not (release.undecided and situation.is_idle) or _is_rollback_late(situation):
        return None
    if block is not None and block.cause is not Cause.ROLLBACK:
        return None
    return _plane("Its rollback is about to be decided", suggestions.inspect(fault.service))


def _blocked_repair(_: Fault, situation: Situation) -> Advice | None:
    """Offer the steps for a repair that awaits approval or is blocked, or for a failed release that still runs."""
    steps = _repair_steps(situation)
    if not steps:
        return None
    return _person("Restarts have not helped and are backing off" if _backs_off(situation) else "", *steps)


def _usual_repair(fault: Fault, situation: Situation) -> Advice:
    """Return the default advice: an automatic repair may follow, or the service is starting.

    A person has to look if neither is true: the service is up despite its fault, or no replica has been scheduled.
    """
    seen = situation.seen
    if seen.status is ServiceStatus.UP:
        return _person("")
    if failed_replicas(seen):
        return _plane("An automatic repair may follow")
    is_orchestrated = bool(seen.template)  # by Swarm or Kubernetes
    unscheduled = is_orchestrated and not any(each.starting_since for each in seen.instances)
    return _person("") if unscheduled else _starting_again(fault, situation)


def _starting_again(fault: Fault, situation: Situation) -> Advice:
    """Report that the service, or its earlier revision after a failed release, is starting again."""
    release, returning = situation.release, f"{_EARLIER} is starting again"
    if release is not None and _is_fault_of_release(fault, situation):
        if release.undone and release.action_seq:
            # The deploy has removed the failed replicas and their logs, so only its record shows the reason.
            return _plane(returning, suggestions.read_outcome(fault.service, show_id("X", release.action_seq)))
        if situation.awaits_restored_revision:
            return _plane(returning, suggestions.follow_rollback(fault.service))
    text = "It is still starting" if situation.first_start else "It is starting again"
    return Advice(handler=Handler.PLANE, text=text, steps=(), only_starts=True)


ADVICE: tuple[Callable[[Fault, Situation], Advice | None], ...] = (
    _observe_only,
    _missing_data,
    _stalled_rollout,
    _fails_on_migrated_data,
    _fails_on_kept_data,
    _fails_after_manual_rollback,
    _partial_rollback,
    _outside_cause,
    _runs_on_migrated_data,
    _split_application,
    _rollback_by_platform,
    _lost_network,
    _lost_node,
    _stopped_answering,
    _shared_approval,
    _risky_rollback,
    _ending_rollout,
    _left_alone,
    _running_action,
    _open_alert,
    _awaited_verdict,
    _undecided_rollback,
    _blocked_repair,
    _usual_repair,
)


# The steps that several rules offer


def _repair_steps(situation: Situation) -> list[NextStep]:
    """Return the steps that could repair a service on which no action is running, the most useful first."""
    name, release = situation.service.name, situation.unresolved_release
    steps = _approval_step(situation)
    if situation.watched is not None:
        if situation.outage:  # a dependency is down, so the release may not be at fault
            steps.append(suggestions.inspect(name))
        steps.append(suggestions.roll_back(name, ""))
    if _backs_off(situation):
        steps.append(suggestions.inspect(name))
    if _is_rollback_late(situation):
        steps.append(suggestions.roll_back(name, ""))
    if _has_no_rollback_ahead(situation):
        steps = [*_way_out(situation), *steps]
    steps = _around_block(steps, situation)
    if release is not None and situation.service.quarantine_of(release.revision):
        steps.append(suggestions.clear_quarantine(name, release.revision.version))
    return steps


def _approval_step(situation: Situation) -> list[NextStep]:
    """Return the step that grants the most useful pending approval, if there is one."""
    return [suggestions.approve(each, _current_version(situation)) for each in situation.useful_approvals[:1]]


def _current_version(situation: Situation) -> str:
    """Return the version that runs now, which a rollback would replace."""
    release = situation.unresolved_release
    return situation.seen.version if release is None else release.name


def _backs_off(situation: Situation) -> bool:
    """Whether the next restart waits for its backoff."""
    return situation.obstacle is not None and situation.obstacle.cause is Cause.BACKOFF


def _is_rollback_late(situation: Situation) -> bool:
    """Whether the rollback of a failed release should have been decided by now, and nothing else blocks it."""
    release, block = situation.unresolved_release, situation.obstacle
    if release is None or not release.undecided or situation.now - failed_at(release) <= SHOWN_MIN:
        return False
    return block is None or block.cause is Cause.ROLLBACK


def _has_no_rollback_ahead(situation: Situation) -> bool:
    """Whether a failed release still runs, and will keep running unless a person requests something.

    That is not the case while an action or a watch is in progress, or while a rollback is undecided, blocked or waiting
    for approval.
    """
    release, block = situation.unresolved_release, situation.obstacle
    if release is None or release.undecided:
        return False
    if situation.running is not None or situation.watched is not None:
        return False
    # Cause.ROLLBACK means the reverse: a repair that waits for a rollback.
    rollback_is_blocked = block is not None and block.kind == Kind.ROLLBACK and block.cause is not Cause.ROLLBACK
    if rollback_is_blocked:
        return False
    return all(each.request.kind != Kind.ROLLBACK for each in situation.useful_approvals)


def _way_out(situation: Situation) -> list[NextStep]:
    """Return the steps that end a failed release which the plane will not roll back by itself."""
    service, remedy, seen = situation.service, situation.remedy, situation.seen
    name = service.name
    updated_in_set = service.follow is not None and bool(service.follow.set)  # together with other images
    if seen.job and updated_in_set:
        return [suggestions.inspect(name)]  # no rollback: the job's earlier image belongs to another release of the set
    target = target_of(remedy)
    if target is not None:
        return [suggestions.roll_back(name, target.name, _current_version(situation))]
    if isinstance(remedy, Escalate) and remedy.unrestorable:
        return [suggestions.inspect(name, f"It cannot be rolled back: {clipped(remedy.reason, TEXT_MAX)}")]
    lacks_good_version = remedy is None or isinstance(remedy, Escalate)
    if seen.presence is Presence.STOPPED_BY_OTHER or not lacks_good_version:
        return []
    if seen.snapshots or service.rollout.declared_paths:
        return [suggestions.restore_snapshot(name)]
    fix = suggestions.inspect(name, "There is no good version to roll back to: deploy a fix")
    return [*_failed_rollback_step(situation), fix]


def _failed_rollback_step(situation: Situation) -> list[NextStep]:
    """Return the step that shows why the last rollback failed halfway, if it did."""
    rollback = situation.rollback
    if rollback is None or not (rollback.failure and rollback.partial and rollback.action_seq):
        return []
    outcome = suggestions.read_outcome(situation.service.name, show_id("X", rollback.action_seq))
    return [replace(outcome, label="Its rollback has failed too. Read why")]


def _around_block(steps: list[NextStep], situation: Situation) -> list[NextStep]:
    """Return `steps` with one more step, which removes the block of the repair.

    The new step goes first if the block would also stop the other steps, as a freeze does. Otherwise it goes last.
    """
    block, seen = situation.obstacle, situation.seen
    if block is None or block.cause in (*APPROVAL_CAUSES, Cause.ROLLBACK):  # these have their own steps
        return steps
    container_is_gone = seen.ephemeral and not seen.uid  # as after a crash under `docker run --rm`
    if container_is_gone:
        step = suggestions.explained(seen.name, "Its container and logs are gone: run it again")
    else:
        step = suggestions.for_block(block, _to_restart(seen, failed_replicas(seen)))
    return [step, *steps] if block.info.postpones else [*steps, step]


def _to_restart(seen: ObservedService, failed: list[ObservedInstance]) -> str:
    """Return the id of the replica that a person should restart, or "" to restart the whole service."""
    if not failed:
        return ""
    in_rollout = seen.stepping  # replicas can then only be restarted one at a time
    others_serve = len(failed) == 1 and seen.ready > 0
    return failed[0].id if in_rollout or others_serve else ""


def _steps_around_denial(steps: tuple[NextStep, ...], denial: Block | None) -> tuple[NextStep, ...]:
    """Adjust the steps so that policy allows the first one. `denial` is the block that would deny a restart now.

    Under a freeze or a similar block, put the step that lifts the block first. Under a rate limit, replace the first
    step with its break-glass command.
    """
    if denial is None or not steps or steps[0].verb not in PROPOSALS:
        return steps
    first = steps[0]
    if denial.cause is not Cause.RATE:
        return (suggestions.for_block(denial, ""), *steps)
    if first.kind != denial.kind:  # the spent budget is for another kind of action
        return steps
    break_glass = suggestions.for_block(denial, first.ref)
    return (replace(break_glass, label=first.label), *steps[1:])


# Further text


def obstacle_text(fault: Fault, situation: Situation) -> str:
    """Return what blocks the repair. Return "" if nothing does, or if the advice already says so."""
    if _left_alone(fault, situation) is not None:
        return ""
    release, remedy, block = situation.unresolved_release, situation.remedy, situation.obstacle
    refusal = release.rollback.refusal if release is not None and release.rollback is not None else ""
    if refusal and _has_no_rollback_ahead(situation):
        in_first_step = isinstance(remedy, Escalate) and remedy.unrestorable
        return "" if in_first_step else clipped(refusal, TEXT_MAX)
    if block is None:
        return ""
    if block.cause is Cause.INCURABLE:
        return "a restart cannot help, or might do harm"
    return clipped(block.reason, TEXT_MAX)


def _data_warning(situation: Situation) -> str:
    """Name the data that was not restored for the earlier revision, which matters whatever else is happening."""
    release = situation.rollback or situation.release
    if release is None or not situation.is_on_migrated_data:
        return ""
    names_places = release.stopped_at or release.gaps  # otherwise `unrestored` only repeats the incident's title
    return release.unrestored if names_places else ""


def _quarantine_warning(situation: Situation) -> str:
    """Return a warning if another tool has released a tag that may still name a quarantined image, or ""."""
    release = situation.unresolved_release
    if release is None or release.origin is not Origin.EXTERNAL or not release.revision.version:
        return ""
    tag = release.revision.version
    for version in situation.service.aside:  # the quarantined versions
        if version != tag and same_tag(version, tag):
            return f"Its tag may still name {abbreviated(version)}, which is in quarantine"
    return ""


def _is_fault_of_release(fault: Fault, situation: Situation) -> bool:
    """Whether the last failed release caused the fault, and no newer release has followed."""
    release = situation.release
    return release is not None and fault.failed_version == release.revision.version and not situation.is_superseded


def release_failure(fault: Fault, situation: Situation) -> Reason | None:
    """Return why the release that caused the fault has failed, and why its rollback has, if that has failed too."""
    release = situation.release
    if release is None or release.failure is None or not _is_fault_of_release(fault, situation):
        return None
    if (rollback := rollback_failure(situation)) is None:
        return release.failure.reason
    return sentences(release.failure.reason, rollback, output=rollback.output)


def rollback_failure(situation: Situation) -> Reason | None:
    """Return why the rollback of the last failed release has failed, if it has."""
    release, rollback = situation.release, situation.rollback
    if release is None or rollback is None or rollback.number <= release.number:
        return None
    if rollback.failure is None or not rollback.has_failed:
        return None
    cause = rollback.failure.reason
    return Failing.ROLLBACK_FAILED_TOO.of(version=rollback.revision.version, cause=cause, output=cause.output)

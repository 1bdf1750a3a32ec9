"""The next steps of a failing service: what a person can do about its block, its approvals or its failed release."""

from collections.abc import Sequence

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionApproval, Kind
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.identifiers import Micros, rfc3339
from fleetwarden.domain.images import abbreviated, with_image_id
from fleetwarden.domain.incidents.model import NextStep
from fleetwarden.domain.incidents.phrases import action_phrase
from fleetwarden.domain.next_steps import DECISIONS, ROLLBACKS, Verb, command_of

MAY_NOT_FIT, DOES_NOT_FIT = "migrated", "unfit"  # the refs of the advice for an old revision on migrated data
_IF_STUCK = "If it is stuck, roll it back"
_PREVIOUS = "its previous revision"
_VERBS = {Kind.ROLLBACK.value: "roll it back"}
_BY_CAUSE = {  # the labels are templates for {action}, {verb} and {ref}
    Cause.FREEZE: "Lift the freeze that blocks its repair",
    Cause.FREEZE_FILE: "Remove the FREEZE file, which blocks its repair",
    Cause.BREAKER: "Clear the circuit breaker, which blocks its {action}",
    Cause.FORBIDDEN: "Policy forbids its {action}: change the rule, or repair it by hand",
    Cause.RATE: "Its {action} budget is spent: break glass to {verb}",
    Cause.QUARANTINE: "Clear the quarantine that blocks its {action}",
    Cause.BACKOFF: "Try the {action} again now",
    Cause.REJECTED: "Its {action} was rejected: request it again when it is safe",
    Cause.ON_REQUEST: "It is not repaired automatically: {verb} when that is safe",
    Cause.DEPENDENCY: "Check its dependency {ref}",
    Cause.ROLLBACK: "Roll it back",
    Cause.DRIFT: "Adopt or revert the change made outside fleetwarden",
    Cause.INCURABLE: "The plane is not restarting it now: read its logs and fix the cause",
    Cause.UNKNOWN_OUTCOME: "Check whether its last action took effect, and settle it",
    Cause.UNOBSERVED: "Check the host, engine or cluster",
    Cause.UNSUPPORTED: "The plane cannot {verb}: repair it by hand",
}


def decision_key(steps: Sequence[NextStep]) -> str:
    """Return a key that identifies the decision which the first step requires of a person.

    Return "" if there is no step, or if the first step is only advice.
    """
    return news_key(steps) if steps and steps[0].verb in DECISIONS else ""


def news_key(steps: Sequence[NextStep]) -> str:
    """Return a key that identifies the first step, so that a change of that step can be notified.

    Return "" if there is no step worth a notification. Advice is worth one only if it has a `ref`.
    """
    if steps and steps[0].verb in DECISIONS:
        return f"{steps[0].verb}:{steps[0].ref}"
    return f"advice:{steps[0].ref}" if steps and steps[0].ref else ""


def for_block(block: Block, replica: str) -> NextStep:
    """Return the step that ends a block. `replica` is the one to restart, or "" for the whole service."""
    kind = block.kind or Kind.RESTART
    action = action_phrase(kind, {})
    verb = Verb.LIST_APPROVALS if block.verb is Verb.GRANT else block.verb  # `approve` offers those that would help
    label = _BY_CAUSE.get(block.cause, "").format(action=action, verb=_VERBS.get(kind, f"{action} it"), ref=block.ref)
    requests_action = verb in (Verb.REQUEST, Verb.BREAK_GLASS)
    if requests_action and kind == Kind.DEPLOY:  # a command to deploy needs the version, which the block lacks
        return inspect(block.service, f"Its deploy is blocked until {block.condition}")
    replica_to_restart = replica if requests_action and kind == Kind.RESTART else ""
    return NextStep(
        verb=verb,
        label=label or f"Its {action} is blocked until {block.condition}",
        command=command_of(verb, block.subject, kind=block.kind, ref=block.ref, replica=replica_to_restart),
        service=block.subject,
        kind=kind,
        ref=block.ref if verb is Verb.SETTLE else replica_to_restart,
    )


def _step(verb: Verb, service: str, label: str, *, ref: str = "") -> NextStep:
    """Return the step with the command of this verb."""
    command = command_of(verb, service, ref=ref)
    kind = Kind.ROLLBACK if verb in ROLLBACKS else ""
    return NextStep(verb=verb, label=label, command=command, service=service, kind=kind, ref=ref)


def approve(approval: ActionApproval, current: str) -> NextStep:
    """Return the step that grants an approval. `current` is the version that runs now.

    If a rollback returns to another revision of that same version, the label says "its previous revision", since the
    version alone would suggest that nothing changes.
    """
    request, params = approval.request, approval.request.params
    target = with_image_id(str(params.get("version", "")), str(params.get("definition", "")))
    if request.kind == Kind.ROLLBACK and current in (target, params.get("version")):
        params = {"version": _PREVIOUS}
    label = f"Approve the {action_phrase(request.kind, params)}"
    label += " (dry run)" if request.dry_run else ""
    return replace(_step(Verb.GRANT, request.target, label, ref=approval.id), kind=request.kind)


def approve_all(count: int) -> NextStep:
    """Return the step that leads to the approvals of several repairs."""
    return _step(Verb.GRANT_ALL, "", f"Approve the {count} repairs")


def roll_back(service: str, version: str, current: str = "") -> NextStep:
    """Return the step that rolls a service back to `version`, or to the last good version if `version` is "".

    If `version` has the same tag as `current`, the running version, the label says "its previous revision".
    """
    without_digest = version.partition("@")[0]
    looks_like_current = bool(version) and current in (version, without_digest)
    target = _PREVIOUS if looks_like_current else version
    label = f"Roll back to {abbreviated(target)}" if target else "Roll it back now"
    return _step(Verb.ROLL_BACK, service, label)


def roll_back_update(service: str, version: str, at: Micros) -> NextStep:
    """Return the step that takes back a recent update which has passed its watch, and restores its snapshot."""
    label = f"If its update to {abbreviated(version)} on {rfc3339(at)[:10]} is the cause, roll that back with its data"
    return _step(Verb.ROLL_BACK_WITH_DATA, service, label)


def roll_back_if_stuck(service: str) -> NextStep:
    """Return the step that rolls back a release which may only be slow to start."""
    return _step(Verb.ROLL_BACK, service, _IF_STUCK)


def abort(service: str) -> NextStep:
    """Return the step that aborts a deploy which may only be slow."""
    return _step(Verb.ABORT, service, _IF_STUCK)


def abort_rollback(service: str) -> NextStep:
    """Return the step that aborts a rollback whose revision may not fit the data."""
    label = "If it fails on the later release's data, restore the data or abort the rollback"
    return _step(Verb.ABORT_ROLLBACK, service, label)


def restore_rest(service: str) -> NextStep:
    """Return the step that closes the incident once a person has completed a partial rollback."""
    return _step(Verb.ACCEPT, service, "Restore the rest with the tool that released it, and then close this incident")


def try_it(service: str, action: str, backup_at: Micros | None) -> NextStep:
    """Return the step that advises testing the old revision on migrated data.

    `action` is the id of the failed deploy, or "". `backup_at` is the start of that deploy, if it made a backup.
    """
    step = read_outcome(service, action) if action else inspect(service)
    return replace(step, label=f"Try it. If it fails, release a fix or restore {_backup(backup_at)}", ref=MAY_NOT_FIT)


def confirm(service: str) -> NextStep:
    """Return the step that closes the incident if the old revision works on migrated data."""
    return _step(Verb.ACCEPT, service, "If it works, close this incident")


def fix_forward(service: str, backup_at: Micros | None = None) -> NextStep:
    """Return the step that advises a fix or a restore, for an old revision that fails on migrated data."""
    return _step(Verb.LIST_UPDATES, service, f"Release a fix, or restore {_backup(backup_at)}", ref=DOES_NOT_FIT)


def restore_data(service: str, snapshot: str) -> NextStep:
    """Return the step that leads to the snapshot from before a failed release."""
    label = f"Restore the snapshot {snapshot}, which has the data from before the update"
    return _step(Verb.LIST_SNAPSHOTS, service, label, ref=DOES_NOT_FIT)


def undo_rollback(service: str) -> NextStep:
    """Return the step that leads to the snapshot with the version and the data that a rollback has replaced."""
    return _step(Verb.LIST_SNAPSHOTS, service, "To undo the rollback, restore the snapshot that it has set aside")


def _backup(at: Micros | None) -> str:
    """Return the words for the backup to restore. `at` is the start of the deploy that made a backup, or None."""
    return "the backup" if at is None else f"the backup that its deploy made after {rfc3339(at)}"


def reunite(service: str) -> list[NextStep]:
    """Return the steps for an application whose services run different releases."""
    fix = _step(Verb.LIST_UPDATES, service, "Release a fix, which updates them together", ref="split")
    return [fix, _step(Verb.ACCEPT, service, "If they work together, close this incident")]


def unblock(service: str) -> NextStep:
    """Return the step that shows what has stalled a rollout."""
    return _step(Verb.SHOW_ROLLOUT, service, "Remove the cause, and it goes on", ref="restore")


def restore_by_hand(service: str) -> NextStep:
    """Return the step that ends a stalled restore, and starts the service on the data as it is."""
    return _step(Verb.ACCEPT, service, "Or let it start on that data, as after you have restored it by hand")


def start_anyway(service: str) -> NextStep:
    """Return the step that starts stopped replicas on data that may not fit them."""
    return _step(Verb.ACCEPT, service, "Or let it start on the data of the other version")


def restore_snapshot(service: str) -> NextStep:
    """Return the step that lists the snapshots of a service without a good version to roll back to."""
    return _step(Verb.LIST_SNAPSHOTS, service, "Deploy a fix, or restore the snapshot of a version that worked")


def promote(service: str) -> NextStep:
    """Return the step that lets a waiting deploy go on, by accepting its risk to the data."""
    return _step(Verb.PROMOTE, service, "If that is safe, let it go on")


def restart(service: str, replica: str, label: str) -> NextStep:
    """Return the step that restarts one replica, or the whole service if `replica` is ""."""
    step = for_block(Block(cause=Cause.ON_REQUEST, reason="", service=service, kind=Kind.RESTART), replica)
    return replace(step, label=label)


def clear_quarantine(service: str, version: str) -> NextStep:
    """Return the step that lets a failed version be deployed again."""
    label = f"If {abbreviated(version)} is not at fault, clear its quarantine"
    return _step(Verb.CLEAR_QUARANTINE, service, label)


def clear_breaker() -> NextStep:
    """Return the step that resumes automatic repairs after a storm."""
    return _step(Verb.CLEAR_BREAKER, "", "Once the cause is fixed, clear the circuit breaker")


def correct_entry(service: str) -> NextStep:
    """Return the step that shows the problem of an invalid entry in the registry."""
    return _step(Verb.STATUS, service, "Correct its entry")


def read_outcome(service: str, action: str) -> NextStep:
    """Return the step that shows why an action failed."""
    return replace(_step(Verb.SHOW_EXECUTION, service, "Read why it failed", ref=action), ref="", record=action)


def explained(service: str, label: str) -> NextStep:
    """Return the step that has this label, and shows the plane's view of the service."""
    return _step(Verb.EXPLAIN, service, label)


def dismiss_alerts(service: str) -> NextStep:
    """Return the step that ends the alerts of which no resolution will come."""
    return _step(Verb.DISMISS_ALERTS, service, "If it serves, dismiss its alert")


def follow_rollback(service: str) -> NextStep:
    """Return the step that shows the progress of a rollback."""
    return _step(Verb.SHOW_ROLLOUT, service, "Follow the rollback")


def follow_rollout(service: str) -> NextStep:
    """Return the step that shows the progress of a rollout."""
    return _step(Verb.SHOW_ROLLOUT, service, "Follow the rollout")


def inspect(service: str, label: str = "Read its logs") -> NextStep:
    """Return the step that has this label, and shows the service's logs."""
    return _step(Verb.LOGS, service, label)

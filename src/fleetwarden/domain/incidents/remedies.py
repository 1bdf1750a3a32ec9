"""The next steps of a failing service: what a person can do about its block, its approvals or its failed release."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionApproval, Kind
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.identifiers import Micros, rfc3339
from fleetwarden.domain.images import abbreviated, with_image_id
from fleetwarden.domain.incidents.model import NextStep, Remedy
from fleetwarden.domain.incidents.wording import action_phrase

__all__ = [
    "abort",
    "abort_rollback",
    "approve",
    "approve_all",
    "clear_breaker",
    "clear_quarantine",
    "confirm",
    "correct_entry",
    "decision_key",
    "explained",
    "fix_forward",
    "follow_rollback",
    "follow_rollout",
    "for_block",
    "inspect",
    "news_key",
    "promote",
    "read_outcome",
    "restart",
    "restore_by_hand",
    "restore_rest",
    "restore_snapshot",
    "reunite",
    "roll_back",
    "roll_back_if_stuck",
    "roll_back_update",
    "start_anyway",
    "try_it",
    "unblock",
]

_IF_STUCK = "If it is stuck, roll it back"
_PREVIOUS = "its previous revision"
_VERBS = {Kind.ROLLBACK.value: "roll it back"}
_BY_CAUSE = {  # the labels are templates for {action}, {verb} and {ref}
    Cause.FREEZE: (Remedy.LIFT_FREEZE, "Lift the freeze that blocks its repair"),
    Cause.FREEZE_FILE: (Remedy.INSPECT, "Remove the FREEZE file, which blocks its repair"),
    Cause.BREAKER: (Remedy.CLEAR_BREAKER, "Clear the circuit breaker, which blocks its {action}"),
    Cause.FORBIDDEN: (Remedy.INSPECT, "Policy forbids its {action}: change the rule, or repair it by hand"),
    Cause.RATE: (Remedy.BREAK_GLASS, "Its {action} budget is spent: break glass to {verb}"),
    Cause.QUARANTINE: (Remedy.CLEAR_QUARANTINE, "Clear the quarantine that blocks its {action}"),
    Cause.BACKOFF: (Remedy.PROPOSE, "Try the {action} again now"),
    Cause.REJECTED: (Remedy.PROPOSE, "Its {action} was rejected: request it again when it is safe"),
    Cause.ON_REQUEST: (Remedy.PROPOSE, "It is not repaired automatically: {verb} when that is safe"),
    Cause.DEPENDENCY: (Remedy.INSPECT, "Check its dependency {ref}"),
    Cause.ROLLBACK: (Remedy.ROLL_BACK, "Roll it back"),
    Cause.DRIFT: (Remedy.RESOLVE_DRIFT, "Adopt or revert the change made outside fleetwarden"),
    Cause.INCURABLE: (Remedy.INSPECT, "The plane will not restart it: read its logs and fix the cause"),
    Cause.UNKNOWN_OUTCOME: (Remedy.SETTLE, "Check whether its last action took effect, and settle it"),
    Cause.UNOBSERVED: (Remedy.INSPECT, "Check the host, engine or cluster"),
    Cause.UNSUPPORTED: (Remedy.INSPECT, "The plane cannot {verb}: repair it by hand"),
}


def decision_key(steps: Sequence[NextStep]) -> str:
    """Return a key that identifies the decision which the first step requires of a person.

    Return "" if there is no step, or if the first step only says where to look (`Remedy.INSPECT`).
    """
    return news_key(steps) if steps and steps[0].action is not Remedy.INSPECT else ""


def news_key(steps: Sequence[NextStep]) -> str:
    """Return a key that identifies the first step, so that a change of that step can be notified.

    Return "" if there is no step worth a notification. An INSPECT step is worth one only if it has a `ref`.
    """
    if not steps or (steps[0].action is Remedy.INSPECT and not steps[0].ref):
        return ""
    return f"{steps[0].action}:{steps[0].ref}"


def for_block(block: Block, replica: str) -> NextStep:
    """Return the step that ends a block. `replica` is the one to restart, or "" for the whole service."""
    kind = block.kind or Kind.RESTART
    action = action_phrase(kind, {})
    remedy, template = _BY_CAUSE.get(block.cause, (Remedy.INSPECT, ""))
    label = template.format(action=action, verb=_VERBS.get(kind, f"{action} it"), ref=block.ref)
    requests_action = remedy in (Remedy.PROPOSE, Remedy.BREAK_GLASS)
    if requests_action and kind == Kind.DEPLOY:  # a command to deploy needs the version, which the block lacks
        return inspect(block.service, f"Its deploy is blocked until {block.condition}")
    replica_to_restart = replica if requests_action and kind == Kind.RESTART else ""
    command = block.command
    if replica_to_restart:  # insert the parameter before the command's first option
        command = command.replace(" --", f" --param replica={replica_to_restart} --", 1)
    return NextStep(
        action=remedy,
        label=label or f"Its {action} is blocked until {block.condition}",
        command=command,
        service=block.ref if block.cause is Cause.DEPENDENCY else block.service,
        kind=kind,
        ref=block.ref if remedy is Remedy.SETTLE else replica_to_restart,
    )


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
    return NextStep(
        action=Remedy.APPROVE,
        label=f"{label} (dry run)" if request.dry_run else label,
        command=f"fleetwarden approvals grant {approval.id}",
        service=request.target,
        kind=request.kind,
        ref=approval.id,
    )


def approve_all(count: int) -> NextStep:
    """Return the step that leads to the approvals of several repairs."""
    return NextStep(action=Remedy.APPROVE, label=f"Approve the {count} repairs", command="fleetwarden approvals list")


def roll_back(service: str, version: str, current: str = "") -> NextStep:
    """Return the step that rolls a service back to `version`, or to the last good version if `version` is "".

    If `version` has the same tag as `current`, the running version, the label says "its previous revision".
    """
    without_digest = version.partition("@")[0]
    looks_like_current = bool(version) and current in (version, without_digest)
    target = _PREVIOUS if looks_like_current else version
    command = f"fleetwarden rollback {service} --reason …"
    return NextStep(
        action=Remedy.ROLL_BACK,
        label=f"Roll back to {abbreviated(target)}" if target else "Roll it back now",
        command=command,
        service=service,
        kind=Kind.ROLLBACK,
    )


def roll_back_update(service: str, version: str, at: Micros) -> NextStep:
    """Return the step that takes back a recent update which has passed its watch, and restores its snapshot."""
    label = f"If its update to {abbreviated(version)} on {rfc3339(at)[:10]} is the cause, roll that back with its data"
    command = f"fleetwarden rollback {service} --with-data --reason …"
    return replace(roll_back(service, ""), label=label, command=command)


def roll_back_if_stuck(service: str) -> NextStep:
    """Return the step that rolls back a release which may only be slow to start."""
    return replace(roll_back(service, ""), label=_IF_STUCK)


def abort(service: str) -> NextStep:
    """Return the step that aborts a deploy which may only be slow."""
    return replace(roll_back_if_stuck(service), command=f"fleetwarden rollout abort {service}")


def abort_rollback(service: str) -> NextStep:
    """Return the step that aborts a rollback whose revision may not fit the data."""
    step = inspect(service, "If it fails on the later release's data, restore the data or abort the rollback")
    return replace(step, command=f"fleetwarden rollout abort {service}")


def restore_rest(service: str) -> NextStep:
    """Return the step that closes the incident once a person has completed a partial rollback."""
    label = "Restore the rest with the tool that released it, and then close this incident"
    command = f"fleetwarden rollout accept {service}"
    return NextStep(action=Remedy.INSPECT, label=label, command=command, service=service)


def try_it(service: str, action: str, backup_at: Micros | None) -> NextStep:
    """Return the step that advises testing the old revision on migrated data.

    `action` is the id of the failed deploy, or "". `backup_at` is the start of that deploy, if it made a backup.
    """
    step = read_outcome(service, action) if action else inspect(service)
    return replace(step, label=f"Try it. If it fails, release a fix or restore {_backup(backup_at)}", ref="migrated")


def confirm(service: str) -> NextStep:
    """Return the step that closes the incident if the old revision works on migrated data."""
    return replace(restore_rest(service), label="If it works, close this incident")


def fix_forward(service: str, backup_at: Micros | None = None) -> NextStep:
    """Return the step that advises a fix or a restore, for an old revision that fails on migrated data."""
    step = inspect(service, f"Release a fix, or restore {_backup(backup_at)}")
    return replace(step, command="fleetwarden updates", ref="migrated")


def _backup(at: Micros | None) -> str:
    """Return the words for the backup to restore. `at` is the start of the deploy that made a backup, or None."""
    return "the backup" if at is None else f"the backup that its deploy made after {rfc3339(at)}"


def reunite(service: str) -> list[NextStep]:
    """Return the steps for an application whose services run different releases."""
    fix = inspect(service, "Release a fix, which updates them together")
    fix = replace(fix, command="fleetwarden updates", ref="split")
    return [fix, replace(restore_rest(service), label="If they work together, close this incident")]


def unblock(service: str) -> NextStep:
    """Return the step that shows what has stalled a rollout."""
    step = inspect(service, "Remove the cause, and it goes on")
    return replace(step, command=f"fleetwarden rollout status {service}", ref="restore")


def restore_by_hand(service: str) -> NextStep:
    """Return the step that ends a stalled restore, and starts the service on the data as it is."""
    return replace(restore_rest(service), label="Or let it start on that data, as after you have restored it by hand")


def start_anyway(service: str) -> NextStep:
    """Return the step that starts stopped replicas on data that may not fit them."""
    return replace(restore_rest(service), label="Or let it start on the data of the other version")


def restore_snapshot(service: str) -> NextStep:
    """Return the step that lists the snapshots of a service without a good version to roll back to."""
    step = inspect(service, "Deploy a fix, or restore the snapshot of a version that worked")
    return replace(step, command=f"fleetwarden snapshots list {service}")


def promote(service: str) -> NextStep:
    """Return the step that lets a waiting deploy go on, by accepting its risk to the data."""
    command = f"fleetwarden rollout promote {service}"
    return NextStep(action=Remedy.INSPECT, label="If that is safe, let it go on", command=command, service=service)


def restart(service: str, replica: str, label: str) -> NextStep:
    """Return the step that restarts one replica, or the whole service if `replica` is ""."""
    step = for_block(Block(cause=Cause.ON_REQUEST, reason="", service=service, kind=Kind.RESTART), replica)
    return replace(step, label=label)


def clear_quarantine(service: str, version: str) -> NextStep:
    """Return the step that lets a failed version be deployed again."""
    command = f"fleetwarden quarantine clear {service} --reason …"
    label = f"If {abbreviated(version)} is not at fault, clear its quarantine"
    return NextStep(action=Remedy.CLEAR_QUARANTINE, label=label, command=command, service=service)


def clear_breaker() -> NextStep:
    """Return the step that resumes automatic repairs after a storm."""
    label = "Once the cause is fixed, clear the circuit breaker"
    return NextStep(action=Remedy.CLEAR_BREAKER, label=label, command="fleetwarden storm clear --reason …")


def correct_entry(service: str) -> NextStep:
    """Return the step that shows the problem of an invalid entry in the registry."""
    return NextStep(action=Remedy.INSPECT, label="Correct its entry", command="fleetwarden status", service=service)


def read_outcome(service: str, action: str) -> NextStep:
    """Return the step that shows why an action failed."""
    return replace(inspect(service, "Read why it failed"), command=f"fleetwarden executions show {action}")


def explained(service: str, label: str) -> NextStep:
    """Return the step that has this label, and shows the plane's view of the service."""
    return replace(inspect(service, label), command=f"fleetwarden explain {service}")


def follow_rollback(service: str) -> NextStep:
    """Return the step that shows the progress of a rollback."""
    return replace(inspect(service, "Follow the rollback"), command=f"fleetwarden rollout status {service}")


def follow_rollout(service: str) -> NextStep:
    """Return the step that shows the progress of a rollout."""
    return replace(follow_rollback(service), label="Follow the rollout")


def inspect(service: str, label: str = "Read its logs") -> NextStep:
    """Return the step that has this label, and shows the service's logs."""
    return NextStep(action=Remedy.INSPECT, label=label, command=f"fleetwarden logs {service}", service=service)

"""The next steps of a failing service: what a person can do about its block, its approvals or its failed release."""

from __future__ import annotations

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionApproval, Kind
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.images import abbreviated, with_image_id
from fleetwarden.domain.incidents.model import NextStep, Remedy
from fleetwarden.domain.incidents.wording import action_phrase

__all__ = [
    "IF_STUCK",
    "abort",
    "abort_rollback",
    "approve",
    "approve_all",
    "clear_breaker",
    "clear_quarantine",
    "confirm",
    "correct_entry",
    "explained",
    "fix_forward",
    "follow_rollback",
    "for_block",
    "inspect",
    "promote",
    "read_outcome",
    "restart",
    "restore_by_hand",
    "restore_rest",
    "restore_snapshot",
    "reunite",
    "roll_back",
    "start_anyway",
    "unblock",
]

IF_STUCK = "If it is stuck, roll it back"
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


def for_block(block: Block, replica: str) -> NextStep:
    """`replica` is the only failed one, or ""."""
    kind = block.kind or Kind.RESTART
    action = action_phrase(kind, {})
    remedy, template = _BY_CAUSE.get(block.cause, (Remedy.INSPECT, ""))
    label = template.format(action=action, verb=_VERBS.get(kind, f"{action} it"), ref=block.ref)
    if kind == Kind.DEPLOY and remedy in (Remedy.PROPOSE, Remedy.BREAK_GLASS):  # the block does not know its version
        return inspect(block.service, f"Its deploy is blocked until {block.condition}")
    one = replica if kind == Kind.RESTART and remedy in (Remedy.PROPOSE, Remedy.BREAK_GLASS) else ""
    return NextStep(
        action=remedy,
        label=label or f"Its {action} is blocked until {block.condition}",
        command=block.command.replace(" --", f" --param replica={one} --", 1) if one else block.command,
        service=block.ref if block.cause is Cause.DEPENDENCY else block.service,
        kind=kind,
        ref=block.ref if remedy is Remedy.SETTLE else one,
    )


def approve(approval: ActionApproval, current: str) -> NextStep:
    """`current` is the version that runs, which a rollback keeps if only its configuration changed."""
    request, params = approval.request, approval.request.params
    target = with_image_id(str(params.get("version", "")), str(params.get("definition", "")))
    if request.kind == Kind.ROLLBACK and current in (target, params.get("version")):
        params = {"version": _PREVIOUS}
    return NextStep(
        action=Remedy.APPROVE,
        label=f"Approve the {action_phrase(request.kind, params)}" + " (dry run)" * request.dry_run,
        command=f"fleetwarden approvals grant {approval.id}",
        service=request.target,
        kind=request.kind,
        ref=approval.id,
    )


def approve_all(count: int) -> NextStep:
    return NextStep(action=Remedy.APPROVE, label=f"Approve the {count} repairs", command="fleetwarden approvals list")


def roll_back(service: str, version: str, current: str = "") -> NextStep:
    version = _PREVIOUS if version and current in (version, version.partition("@")[0]) else version
    command = f"fleetwarden rollback {service} --reason …"
    return NextStep(
        action=Remedy.ROLL_BACK,
        label=f"Roll back to {abbreviated(version)}" if version else "Roll it back now",
        command=command,
        service=service,
        kind=Kind.ROLLBACK,
    )


def abort(service: str) -> NextStep:
    return replace(roll_back(service, ""), label=IF_STUCK, command=f"fleetwarden rollout abort {service}")


def abort_rollback(service: str) -> NextStep:
    step = inspect(service, "If it fails on the later release's data, restore the data or abort the rollback")
    return replace(step, command=f"fleetwarden rollout abort {service}")


def restore_rest(service: str) -> NextStep:
    label = "Restore the rest with the tool that released it, and then close this incident"
    command = f"fleetwarden rollout accept {service}"
    return NextStep(action=Remedy.INSPECT, label=label, command=command, service=service)


def confirm(service: str) -> NextStep:
    label = "Try it. If it fails, release a fix or restore the backup; if it works, close this incident"
    return replace(restore_rest(service), label=label, ref="migrated")


def fix_forward(service: str) -> NextStep:
    step = inspect(service, "Release a fix, or restore the backup")
    return replace(step, command="fleetwarden updates", ref="migrated")


def reunite(service: str) -> list[NextStep]:
    fix = inspect(service, "Release a fix, which updates them together")
    fix = replace(fix, command="fleetwarden updates", ref="split")
    return [fix, replace(restore_rest(service), label="If they work together, close this incident")]


def unblock(service: str) -> NextStep:
    step = inspect(service, "Remove the cause, and it goes on")
    return replace(step, command=f"fleetwarden rollout status {service}", ref="restore")


def restore_by_hand(service: str) -> NextStep:
    return replace(restore_rest(service), label="Or let it start on that data, as after you have restored it by hand")


def start_anyway(service: str) -> NextStep:
    return replace(restore_rest(service), label="Or let it start on the data of the other version")


def restore_snapshot(service: str) -> NextStep:
    step = inspect(service, "Deploy a fix, or restore the snapshot of a version that worked")
    return replace(step, command=f"fleetwarden snapshots list {service}")


def promote(service: str) -> NextStep:
    command = f"fleetwarden rollout promote {service}"
    return NextStep(action=Remedy.INSPECT, label="If that is safe, let it go on", command=command, service=service)


def restart(service: str, replica: str, label: str) -> NextStep:
    step = for_block(Block(cause=Cause.ON_REQUEST, reason="", service=service, kind=Kind.RESTART), replica)
    return replace(step, label=label)


def clear_quarantine(service: str, version: str) -> NextStep:
    command = f"fleetwarden quarantine clear {service} --reason …"
    label = f"If {abbreviated(version)} is not at fault, clear its quarantine"
    return NextStep(action=Remedy.CLEAR_QUARANTINE, label=label, command=command, service=service)


def clear_breaker() -> NextStep:
    label = "Once the cause is fixed, clear the circuit breaker"
    return NextStep(action=Remedy.CLEAR_BREAKER, label=label, command="fleetwarden storm clear --reason …")


def correct_entry(service: str) -> NextStep:
    return NextStep(action=Remedy.INSPECT, label="Correct its entry", command="fleetwarden status", service=service)


def read_outcome(service: str, action: str) -> NextStep:
    return replace(inspect(service, "Read why it failed"), command=f"fleetwarden executions show {action}")


def explained(service: str, label: str) -> NextStep:
    return replace(inspect(service, label), command=f"fleetwarden explain {service}")


def follow_rollback(service: str) -> NextStep:
    return replace(inspect(service, "Follow the rollback"), command=f"fleetwarden rollout status {service}")


def inspect(service: str, label: str = "Read its logs") -> NextStep:
    return NextStep(action=Remedy.INSPECT, label=label, command=f"fleetwarden logs {service}", service=service)

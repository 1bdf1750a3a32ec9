"""A rollout that needs a person: what that person is told, and what `rollout accept` changes. Pure."""

import zlib
from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, OutboxRecord
from fleetwarden.domain.concerns import Concern, Found, Topic
from fleetwarden.domain.failures import Note
from fleetwarden.domain.lifecycles import DataState
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.versions import SNAPSHOT, UNRESTORED
from fleetwarden.domain.rollout_state import Failed, Rollout, Stage, Task
from fleetwarden.domain.rollout_waits import WaitReason, WayOut
from fleetwarden.domain.rollouts.decisions import noted, with_data
from fleetwarden.domain.rollouts.snapshots import SOURCE
from fleetwarden.domain.sentences import prose

_GO_BACK = ("to go back", Verb.ABORT)
_STEPS: Mapping[WayOut, tuple[tuple[str, Verb | None], ...]] = {  # each with its label
    WayOut.APPROVE: (("to approve", Verb.PROMOTE), _GO_BACK),
    WayOut.PROMOTE: (("to go on", Verb.PROMOTE), _GO_BACK),
    WayOut.ABORT: (_GO_BACK,),
    WayOut.EXPLAIN: (("to see what holds it", Verb.EXPLAIN),),
    WayOut.REMOVE_CAUSE: (
        ("to go on, remove the cause", None),
        ("until then, do not start its containers by hand or with Compose", None),
    ),
    WayOut.ACCEPT: (("to go on, remove the cause", None), ("to start it on that data anyway", Verb.ACCEPT)),
}
_SEVERITIES = {WaitReason.HELD_AFTER_JOB: "critical", WaitReason.RISKS: "error"}  # other stalls are warnings


def stall_of(action: OutboxRecord) -> Concern | None:
    """Return the concern of an action whose rollout needs a person.

    A stall that returns with the same reason and no step in between, as after a pause, is the same occurrence.
    """
    rollout, name = action.rollout, action.request.target
    if rollout is None or rollout.wait is None or not rollout.needs_person:
        return None
    wait = rollout.wait
    assert wait.way_out is not None
    code = Found.RESTART_WAITS if rollout.kind == Kind.RESTART and not rollout.release else Found.ROLLOUT_WAITS
    data = describe_data(rollout) if rollout.restore_stalled else ""
    steps = _STEPS[WayOut.ACCEPT if rollout.is_stuck_one_way else wait.way_out]
    advice = "; ".join(label if verb is None else f"{label}: {command_of(verb, name)}" for label, verb in steps)
    # A new plane repeats the pull, which is a step, and then finds the same risks.
    progress = zlib.crc32(wait.text.encode()) if wait.reason is WaitReason.RISKS else rollout.steps
    return Concern(
        topic=Topic.STALLED_ROLLOUT,
        name=name,
        subject=name,
        reason=code.of(updated=rollout.updated, total=rollout.total, why=(wait.text, data, advice)),
        severity=_SEVERITIES.get(wait.reason, "warning"),
        occurrence=f"{action.seq} {progress} {wait.reason}",
        actor=action.request.asked_by,
        facts={"action": action.id},
    )


def stall_report(rollout: Rollout) -> str:
    """Give the cause of a stalled restore, and the state of the data."""
    return prose("" if rollout.wait is None else rollout.wait.text, describe_data(rollout))


def describe_data(rollout: Rollout) -> str:
    """Say in what state a stalled rollout has left the data, and name the snapshot that is to be restored."""
    if rollout.is_stuck_one_way:
        return "its data belongs to another version"
    is_touched = rollout.data is DataState.RESTORING and rollout.restore.how is not Failed.UNTOUCHED
    state = "its data may be empty or half restored" if is_touched else "its data is not restored"
    source = rollout.evidence.get(SOURCE) or rollout.evidence.get(SNAPSHOT)
    return f"{state}, and the snapshot {source} has the data to restore" if source else state


def stall_accepted(rollout: Rollout, why: str) -> Rollout:
    """Apply `rollout accept`: let a stalled rollout go on with the data as it is. `why` names the person who accepts.

    A rollout that cannot replace its stopped replicas then starts their old copies. Any other gives up its restore.
    """
    if rollout.is_stuck_one_way:
        note = Note.STARTED_ON_OTHER_DATA.of(by=why)
        return noted(with_data(replace(rollout, rejection=None, wait=None), DataState.OVERRULED), note)
    accepted = noted(rollout, Note.RESTORE_ENDED_BY_PERSON.of(by=why))
    if Task.RESTORE not in rollout.tasks:
        accepted = with_data(replace(accepted, tasks=(*rollout.tasks, Task.RESTORE)), DataState.ACCEPTED)
        has_own_data = bool(rollout.paths)
        if has_own_data:  # UNRESTORED keeps the incident open, since nothing has compared the data with the snapshot
            state = describe_data(rollout)
            accepted = noted(replace(accepted, evidence={**rollout.evidence, UNRESTORED: state}), untyped(state))
    # If the restore has not begun, the stop before it may be what keeps failing. The stage RESUME skips that stop.
    stage = rollout.stage if rollout.data is DataState.RESTORING else Stage.RESUME
    return replace(accepted, stage=stage, restore=replace(rollout.restore, refusal=""), wait=None)


def left_removed(rollout: Rollout) -> str:
    """Describe a service whose replicas were removed while a snapshot had them stopped, and say how to start it.

    `rollout` has ended. If it has halted and still lists stopped replicas that it has not replaced, something such as a
    prune has removed them. Otherwise return "".
    """
    if rollout.halt is None or all(each in rollout.replaced for each in rollout.stopped):
        return ""
    return f"it was removed or undeclared while it was stopped for a snapshot, {_data_of_removed(rollout)}"


def _data_of_removed(rollout: Rollout) -> str:
    """Return the end of the text of `left_removed`: the state of the data, and what a person should do."""
    if rollout.data is DataState.RESTORING:
        return "and its data may be half restored. Restore it from its snapshot before you start it"
    if not rollout.release:
        state = "was restored" if rollout.data is DataState.RESTORED else "may not be restored yet"
        return f"and its data {state}. Its tag may still name the failed image, so check it before a start"
    has_changed_data = rollout.jobs or rollout.replacing
    if rollout.paths and not has_changed_data:  # without paths, another member has the data
        return "before its data was changed. Start it, but not on the untried image: docker compose up -d --pull never"
    copy = rollout.evidence.get(SNAPSHOT)
    kept = f" (the snapshot {copy} has the earlier data)" if copy else ""
    return f"and its data may be migrated{kept}. Start the new version: docker compose pull && docker compose up -d"

"""The state of a running rollout in words, shared by its progress and its service's status."""

from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts.stalls import stall_report
from fleetwarden.wording.outputs import in_full


def is_paused(rollout: Rollout) -> bool:
    """Whether the rollout is shown as paused: it waits between replicas for a person, or for a timed pause to end.

    A halted rollout does not count as paused, and neither does a stalled restore.
    """
    waits = rollout.paused_by or rollout.until or (rollout.needs_person and not rollout.restore_stalled)
    return bool(waits) and not rollout.replica and rollout.halt is None


def activity(rollout: Rollout) -> str:
    """Describe what the rollout is doing, without its state and counts."""
    if rollout.restore_stalled:
        return stall_report(rollout)
    if rollout.halt is not None:
        return f"halting: {in_full(rollout.halt.reason)}"
    if is_paused(rollout) and rollout.paused_by:
        return f"paused by {rollout.paused_by}"
    if rollout.until:
        return "waiting for its next step"
    doing = "replacing replicas" if rollout.wait is None else rollout.wait.text
    return f"{doing}; it pauses after this replica" if rollout.paused_by else doing


def summary(rollout: Rollout) -> str:
    """Describe the rollout in one line, such as `rollout paused, 1 of 4 updated: paused by admin`."""
    state = "paused" if is_paused(rollout) else "progressing"
    updated = f", {rollout.updated} of {rollout.total} updated" if rollout.total else ""
    until = f" (until {rfc3339(rollout.until)})" if rollout.until and is_paused(rollout) else ""
    return f"rollout {state}{updated}: {activity(rollout)}{until}"

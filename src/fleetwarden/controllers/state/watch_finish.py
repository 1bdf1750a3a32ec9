"""Ends a watch, writing its verdict, proof or quarantine, failure streak and notice in one transaction.

A failure's follow-up is a separate work step, so that it runs once even after a crash.
"""

from __future__ import annotations

import msgspec

from fleetwarden.controllers.runtime.worker import Step
from fleetwarden.controllers.state.escalations import escalate_service
from fleetwarden.controllers.state.failure_streaks import escalate
from fleetwarden.controllers.state.quarantine import quarantine
from fleetwarden.domain.actions import Kind, Outcome, Revision
from fleetwarden.domain.identifiers import show_id
from fleetwarden.domain.incidents.faults import RELAPSE
from fleetwarden.domain.incidents.wording import action_phrase
from fleetwarden.domain.rollouts import releases
from fleetwarden.domain.rollouts.releases import EXTERNAL
from fleetwarden.domain.rollouts.watch import DeployWatch, OnFail, Sight, WatchStatus, WatchVerdict, proves
from fleetwarden.ports.stores import Tx

__all__ = ["NO_ACTION", "PENDING", "FollowUpResult", "describe_failure", "end_watch", "notify_watch"]

PENDING = "pending"
NO_ACTION = "no action is taken: "  # begins the follow-up that is left to people


class FollowUpResult(Step, frozen=True, kw_only=True):
    """The result of a failed watch's follow-up.

    `told` is its notice, written once with the step's completion. `action` is the resulting outbox record, or 0.
    """

    severity: str = ""
    told: str = ""
    action: int = 0


def end_watch(tx: Tx, watch: DeployWatch, verdict: WatchVerdict) -> DeployWatch:
    """End a running watch, given with its latest probes. Raises Conflict if it has already ended."""
    failed = verdict.status is WatchStatus.FAILED
    follows = failed and watch.on_fail is not OnFail.ESCALATE
    ended = msgspec.structs.replace(
        watch,
        status=verdict.status,
        reason=verdict.reason,
        proven=verdict.status is WatchStatus.SUCCESS and proves(watch),
        follow_up=PENDING if follows else "a notice was logged" if failed else "",
        ended_at=tx.now(),
    )
    tx.watches.change(ended)
    if failed:
        external = ended.source == EXTERNAL
        if external:  # its owner decides what runs, so it is no longer a rollback target, and nothing more
            revision = Revision(version=ended.version, definition=ended.definition)
            tx.releases.put(releases.failed(tx.releases.of(ended.service), revision))
        quarantined = None if external or ended.follows_rollback else quarantine(tx, ended, verdict.reason)
        aside = "" if quarantined is None else f"; version {quarantined.version} is in quarantine ({quarantined.id})"
        if ended.follows_rollback:
            aside = "; that revision worked before, so look at what was not restored, such as its data or a dependency"
        summary = f"{describe_failure(ended)}: {verdict.reason}{aside}"
        crashed = not (follows or ended.changes_version) and ended.last is Sight.DOWN
        if crashed:  # its repair goes on, so this alone wakes nobody
            escalate_service(tx, ended.service, RELAPSE, verdict.reason)
        notify_watch(tx, ended, "error" if crashed or (follows and not ended.changes_version) else "critical", summary)
        if ended.kind == Kind.RESTART and ended.action_seq is not None:
            escalate(tx, tx.outbox.get(ended.action_seq), Outcome(ok=False, detail="down again within its watch"))
    elif verdict.status is WatchStatus.UNOBSERVED:
        notify_watch(
            tx, ended, "warning", f"{ended.service} could not be judged after {_occasion(ended)}: {verdict.reason}"
        )
    return ended


def describe_failure(watch: DeployWatch) -> str:
    """The beginning of a sentence about a failed watch."""
    version = f" {watch.version}" if watch.changes_version and watch.version else ""
    return f"{watch.service}{version} failed after {_occasion(watch)}"


def _occasion(watch: DeployWatch) -> str:
    return "a release outside fleetwarden" if watch.source == EXTERNAL else f"its {action_phrase(watch.kind, {})}"


def notify_watch(tx: Tx, watch: DeployWatch, severity: str, summary: str) -> None:
    """Write a notice that cites the watch. A critical one escalates the service, whose incident sends the page."""
    action = {} if watch.action_seq is None else {"action": show_id("X", watch.action_seq)}
    if severity == "critical":
        escalate_service(tx, watch.service, "failed_watch", summary)
    tx.journal.write(
        topic="notice",
        actor="deploy_watch",
        subject=watch.service,
        severity="error" if severity == "critical" else severity,
        summary=f"{summary} (watch {watch.id})",
        detail={
            "watch": watch.id,
            **action,
            "status": watch.status.value,
            "looks": watch.made,
            "usable": watch.usable,
            "healthy": watch.healthy,
        },
    )

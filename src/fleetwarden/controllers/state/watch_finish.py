"""Ends a watch, writing its verdict, proof or quarantine, failure streak and notice in one transaction.

A failure's follow-up is a separate work step, so that it runs once even after a crash.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from fleetwarden.controllers.runtime.worker import Step
from fleetwarden.controllers.state import releases
from fleetwarden.controllers.state.escalations import escalate_service
from fleetwarden.controllers.state.failure_streaks import escalate
from fleetwarden.controllers.state.quarantine import quarantine
from fleetwarden.domain.actions import Kind, Outcome, Revision
from fleetwarden.domain.identifiers import show_id
from fleetwarden.domain.incidents.situation import RELAPSE
from fleetwarden.domain.incidents.wording import action_phrase
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.notifications.kinds import AWAITS, INTERRUPTED, REPORTS, NoticeKind
from fleetwarden.domain.redaction import split_output
from fleetwarden.domain.rollouts.releases import EXTERNAL, FailureCause, Origin, Release, Rollback
from fleetwarden.domain.rollouts.versions import ROLLOUTS
from fleetwarden.domain.rollouts.watch import RECOVERY, DeployWatch, OnFail, Sight, WatchStatus, WatchVerdict, proves
from fleetwarden.domain.sentences import prose
from fleetwarden.ports.stores import Tx

__all__ = ["PENDING", "FollowUpResult", "describe_failure", "end_watch", "notify_watch"]

PENDING = "pending"
_ENDINGS: Mapping[FailureCause | None, str] = {
    FailureCause.TOGETHER: "is to go back",
    FailureCause.NOT_PULLED: "could not be pulled",
    FailureCause.ALREADY_DOWN: "has not ended the outage",
}


class FollowUpResult(Step, frozen=True, kw_only=True):
    """The result of a failed watch's follow-up.

    `notice` is written once with the step's completion. `action` is the resulting outbox record, or 0.
    A release's rollback has the `key` of its attempt, and either an action, an `approval` or a `refusal`.
    """

    severity: str = ""
    notice: str = ""
    action: int = 0
    key: str = ""
    approval: int | None = None
    provisional: bool = False
    routine: bool = False  # its notice has nothing that the incident of the failure lacks
    refusal: str = ""

    @property
    def rollback(self) -> Rollback:
        """Return this result as the decision on a release's rollback."""
        return Rollback(
            key=self.key,
            approval_seq=self.approval,
            action_seq=self.action or None,
            provisional=self.provisional,
            refusal=self.refusal,
        )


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
    release = releases.watch_ended(tx, ended, verdict, rolls_back=watch.on_fail is OnFail.ROLLBACK)
    if release is not None and release.phase is Phase.KEPT and verdict.status is WatchStatus.SUCCESS:
        _keep(tx, ended, release)
    if watch.kind == RECOVERY:  # its release has failed already, but a stop may have ended that incident
        current = tx.releases.of(watch.service).current if failed else None
        if current and current.has_failed and not (current.accepted or tx.faults.assigned([watch.service])):
            escalate_service(tx, watch.service, "failed_watch", verdict.reason)
        return ended
    if failed:
        _report_failure(tx, ended, release)
    elif verdict.status is WatchStatus.UNOBSERVED and not (release and release.due and release.resumed):
        summary = f"{ended.service} could not be judged after {_occasion(ended)}: {verdict.reason}"
        notify_watch(tx, ended, "warning", summary, reports=INTERRUPTED if verdict.repeatable else "")
    return ended


def _report_failure(tx: Tx, watch: DeployWatch, release: Release | None) -> None:
    """Quarantine the revision of a failed watch if its release calls for that, and write the notice."""
    quarantined = quarantine(tx, watch, watch.reason) if release is not None and release.quarantines else None
    aside = "" if quarantined is None else f", and is in quarantine ({quarantined.id})"
    summary = f"{describe_failure(watch, release)}{aside}: {split_output(watch.reason)[0]}"
    if release is not None and release.origin is Origin.ROLLBACK:
        summary = prose(summary, "it worked before, so check what was not restored, such as its data or a dependency")
    if watch.changes_version:
        severity = "critical"
    elif watch.follow_up == PENDING:  # a scale-back follows
        severity = "error"
    elif watch.last is Sight.DOWN:  # its repair goes on, so this alone wakes nobody
        severity = "error"
        escalate_service(tx, watch.service, RELAPSE, watch.reason)
    else:
        severity = "critical"
    notify_watch(tx, watch, severity, summary, reports=quarantined.id if quarantined else "")
    if watch.kind == Kind.RESTART and watch.action_seq is not None:
        escalate(tx, tx.outbox.get(watch.action_seq), Outcome(ok=False, detail="down again within its watch"))


def _keep(tx: Tx, watch: DeployWatch, release: Release) -> None:
    """Clear the quarantine of a failed release that has recovered, unless its checks were waived, and announce that."""
    releases.reprieve_members(tx, release)
    note = f"it has recovered and passed watch {watch.id}"
    for row in tx.quarantines.standing([watch.service]):
        if not release.revision.matches(Revision(version=row.version, definition=row.definition)):
            continue
        if not watch.findings.unchecked:
            tx.quarantines.clear(row.seq, by="deploy_watch", note=note)
        else:
            note += f" without its checks, so {row.id} stays: fleetwarden quarantine clear {row.service} --reason …"
    if release.origin is not Origin.ROLLBACK:
        tx.journal.write(
            topic="notice",
            actor="deploy_watch",
            subject=watch.service,
            summary=f"{watch.service} {watch.version} had failed, and is kept: {note}",
            detail={**NoticeKind.ROLLOUT.detail(), "watch": watch.id},
        )


def describe_failure(watch: DeployWatch, release: Release | None = None) -> str:
    """Return the beginning of a sentence that says which watch has failed."""
    version = f" {release.name if release else watch.version}" if watch.changes_version and watch.version else ""
    if release is not None and (release.halted or release.cause is FailureCause.ABORTED):
        return f"{watch.service}{version} {_ENDINGS.get(release.cause, release.ending)}"
    return f"{watch.service}{version} failed after {_occasion(watch)}"


def _occasion(watch: DeployWatch) -> str:
    """Return the event that the watch follows, for a message. A repair that took over a release's watch is not it."""
    if watch.source == EXTERNAL:
        return "a release outside fleetwarden"
    inherited = watch.changes_version and watch.action_seq is not None and watch.kind not in ROLLOUTS
    if inherited and (watch.findings.restored or watch.version != watch.from_version):
        return "its rollback" if watch.findings.restored else "its deploy"
    return f"its {action_phrase(watch.kind, {})}"


def notify_watch(
    tx: Tx, watch: DeployWatch, severity: str, summary: str, *, awaits: int | None = None, reports: str = ""
) -> None:
    """Write a notice that cites the watch.

    The notice itself never pages. For the severity `critical`, it escalates the service instead, and the service's
    incident decides whether a person is needed.
    """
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
            **({REPORTS: [reports]} if reports else {}),
            **({} if awaits is None else {AWAITS: show_id("A", awaits)}),
            "status": watch.status.value,
            "looks": watch.made,
            "usable": watch.usable,
            "healthy": watch.healthy,
        },
    )

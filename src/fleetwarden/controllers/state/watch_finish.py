"""Ends a watch, writing its verdict, proof or quarantine, failure streak and notice in one transaction.

A failure's follow-up is a separate work step, so that it runs once even after a crash.
"""

from collections.abc import Mapping

import msgspec

from fleetwarden.controllers.runtime.worker import Step
from fleetwarden.controllers.state import releases
from fleetwarden.controllers.state.escalations import escalate_service
from fleetwarden.controllers.state.failure_streaks import escalate
from fleetwarden.controllers.state.quarantine import quarantine
from fleetwarden.domain.actions import Kind, Outcome, Revision
from fleetwarden.domain.identifiers import JsonValue, show_id
from fleetwarden.domain.incidents.phrases import action_phrase
from fleetwarden.domain.incidents.situation import RELAPSE
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.releases.history import EXTERNAL, FailureCause, Origin, Release, Rollback
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.domain.watches.watch import (
    RECOVERY,
    WATCH,
    DeployWatch,
    OnFail,
    ProbeResult,
    WatchStatus,
    WatchVerdict,
    proves,
)
from fleetwarden.ports.stores import Tx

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
    notice: Reason | None = None
    action: int = 0
    key: str = ""
    approval: int | None = None
    provisional: bool = False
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
        status=WATCH.advance(watch.status, verdict.status),
        reason=verdict.reason,
        failure=verdict.failure,
        proven=verdict.status is WatchStatus.SUCCESS and proves(watch),
        follow_up=PENDING if follows else "a notice was logged" if failed else "",
        ended_at=tx.now(),
    )
    ended = tx.watches.change(ended)
    release = releases.watch_ended(tx, ended, verdict, rolls_back=watch.on_fail is OnFail.ROLLBACK)
    if release is not None and release.phase is Phase.KEPT and verdict.status is WatchStatus.SUCCESS:
        _keep(tx, ended, release)
    if watch.kind == RECOVERY:  # its release has failed already, but a stop may have ended that incident
        current = tx.releases.of(watch.service).current if failed else None
        if current and current.has_failed and not (current.accepted or tx.faults.assigned([watch.service])):
            escalate_service(tx, watch.service, "failed_watch", ended.reason)
        return ended
    if failed:
        _report_failure(tx, ended, release)
    elif verdict.status is WatchStatus.UNOBSERVED and not (release and release.due and release.resumed):
        code = NoticeCode.WATCH_NOT_VERIFIED if verdict.alert else NoticeCode.WATCH_NOT_JUDGED
        reason = code.of(service=ended.service, occasion=_occasion(ended), why=verdict.reason)
        notify_failure(tx, ended.service, "warning", reason, watch=ended)
    return ended


def _report_failure(tx: Tx, watch: DeployWatch, release: Release | None) -> None:
    """Quarantine the revision of a failed watch if its release calls for that, and write the notice."""
    quarantined = quarantine(tx, watch) if release is not None and release.quarantines else None
    is_rollback = release is not None and release.origin is Origin.ROLLBACK
    reason = (NoticeCode.WATCH_OF_ROLLBACK_FAILED if is_rollback else NoticeCode.WATCH_FAILED).of(
        service=watch.service,
        failure=describe_failure(watch, release),
        quarantine="" if quarantined is None else quarantined.id,
        cause=watch.reason,
    )
    if watch.changes_version:
        severity = "critical"
    elif watch.follow_up == PENDING:  # a scale-back follows
        severity = "error"
    elif watch.last is ProbeResult.DOWN:  # its repair goes on, so this alone wakes nobody
        severity = "error"
        escalate_service(tx, watch.service, RELAPSE, watch.reason)
    else:
        severity = "critical"
    notify_failure(tx, watch.service, severity, reason, watch=watch)
    if watch.kind == Kind.RESTART and watch.action_seq is not None:
        escalate(tx, tx.outbox.get(watch.action_seq), Outcome(ok=False, detail="down again within its watch"))


def _keep(tx: Tx, watch: DeployWatch, release: Release) -> None:
    """Clear the quarantine of a failed release that has recovered, unless its checks were waived, and announce that."""
    stays = ""
    for row in tx.quarantines.active([watch.service]):
        if not release.revision.matches(Revision(version=row.version, definition=row.definition)):
            continue
        if not watch.findings.unchecked:
            tx.quarantines.clear(row.seq, by="deploy_watch", note=f"it has recovered and passed watch {watch.id}")
        else:
            stays = row.id
    if release.origin is not Origin.ROLLBACK:
        notice = Notice(
            kind=NoticeKind.ROLLOUT,
            reason=NoticeCode.RELEASE_KEPT.of(
                service=watch.service, version=watch.version, watch=watch.id, quarantine=stays
            ),
            actor="deploy_watch",
            subject=watch.service,
            facts={"watch": watch.id},
        )
        tx.journal.notify(notice)


def describe_failure(watch: DeployWatch, release: Release | None = None) -> Reason:
    """Return the beginning of a notice, which says what has failed."""
    version = (release.name if release else watch.version) if watch.changes_version and watch.version else ""
    if release is not None and (release.halted or release.cause is FailureCause.ABORTED):
        return describe_ending(watch.service, version, release)
    return NoticeCode.FAILED_AFTER.of(service=watch.service, version=version, occasion=_occasion(watch))


def describe_ending(service: str, version: str, release: Release) -> Reason:
    """Return the beginning of a notice about a release that has ended without a verdict on its revision."""
    return NoticeCode.RELEASE_ENDED.of(
        service=service, version=version, ending=_ENDINGS.get(release.cause, release.ending)
    )


def cause_of(release: Release, watch: DeployWatch | None) -> str:
    """Return the words for why a release has failed. `watch` has given the verdict, if any has."""
    if watch is not None:
        return watch.reason
    return "" if release.failure is None else str(release.failure.reason.args.get("text", ""))  # it was called back


def _occasion(watch: DeployWatch) -> str:
    """Return the event that the watch follows, for a message. A repair that took over a release's watch is not it."""
    if watch.source == EXTERNAL:
        return "a release outside fleetwarden"
    inherited = watch.changes_version and watch.action_seq is not None and watch.kind not in ROLLOUTS
    if inherited and (watch.findings.restored or watch.version != watch.from_version):
        return "its rollback" if watch.findings.restored else "its deploy"
    return f"its {action_phrase(watch.kind, {})}"


def notify_failure(
    tx: Tx, service: str, severity: str, reason: Reason, *, watch: DeployWatch | None = None, awaits: int | None = None
) -> None:
    """Write a notice about a change that has gone wrong, citing the watch that has found so, if any.

    The notice itself never pages. For the severity `critical`, it escalates the service instead, and the service's
    incident decides whether a person is needed.
    """
    notice = Notice(
        kind=NoticeKind.WATCH,
        reason=reason,
        actor="deploy_watch",
        subject=service,
        severity="error" if severity == "critical" else severity,
        ref="" if watch is None else f"watch {watch.id}",
        awaits="" if awaits is None else show_id("A", awaits),
        facts={} if watch is None else _facts_of(watch),
    )
    sentence = tx.journal.notify(notice)
    if severity == "critical":
        escalate_service(tx, service, "failed_watch", sentence)


def _facts_of(watch: DeployWatch) -> dict[str, JsonValue]:
    action = {} if watch.action_seq is None else {"action": show_id("X", watch.action_seq)}
    counts = {"looks": watch.made, "usable": watch.usable, "healthy": watch.healthy}
    return {"watch": watch.id, **action, "status": watch.status.value, **counts}

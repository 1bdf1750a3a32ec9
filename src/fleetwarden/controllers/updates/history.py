"""What the ledger says about a service and a new image: whether it is being tried, has passed or was declined."""

from __future__ import annotations

from collections.abc import Collection
from enum import Enum, auto

from fleetwarden.controllers.state.image_verdicts import has_passed
from fleetwarden.domain.actions import ActionApproval, Kind, Revision, Source
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import digest_in, same_tag
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollouts.releases import running_revisions
from fleetwarden.domain.rollouts.versions import IMAGE_MISSING
from fleetwarden.domain.rollouts.watch import DeployWatch, WatchStatus
from fleetwarden.domain.updates.candidates import Follower
from fleetwarden.ports.stores import Tx

__all__ = ["Attempt", "Stage", "attempt_of", "change_in_progress", "watch_of_tag"]

ASK_AGAIN: Micros = 86_400 * SECOND  # after an approval has expired
PULL_AGAIN: Micros = 1_800 * SECOND  # so that retries use up no rate limit of the registry or the policy


class Stage(Enum):
    NONE = auto()
    APPROVAL = auto()
    IN_PROGRESS = auto()  # granted, rolling out or watched
    PASSED = auto()
    DECLINED = auto()  # a person rejected it or rolled it back, or it failed in a release by another tool
    UNDONE = auto()  # another tool has replaced it
    EXPIRED = auto()
    NOT_PULLED = auto()


class Attempt(Record):
    stage: Stage = Stage.NONE
    reason: str = ""
    approval: str = ""
    until: Micros | None = None


def change_in_progress(tx: Tx, name: str) -> tuple[str, str]:
    """The version of a deploy or rollback that is open or still watched, and its description. Both "" if none."""
    record = tx.outbox.rollout_of(name) or tx.outbox.open_of(name)
    if record is not None:
        version = str(record.request.params.get("version", ""))
        return version, "it is rolling out" if version else "an action is in progress"
    watch = tx.watches.running(name)
    return (watch.version, "it is being watched") if watch is not None and watch.changes_version else ("", "")


def attempt_of(tx: Tx, follower: Follower, digests: Collection[str], requested_at: Micros) -> Attempt:
    """`digests` name the image. An approval that expired before `requested_at` may be requested again."""
    name = follower.service.name
    version, reason = change_in_progress(tx, name)
    if digest_in(version) in digests:
        return Attempt(stage=Stage.IN_PROGRESS, reason=reason)
    for approval in tx.approvals.open_of(name, Kind.DEPLOY):
        if _names(approval, digests):
            if approval.status is ApprovalState.PENDING:
                why = approval.request.evidence.facts.get("unconfirmed")
                reason = f"it requires approval: {why}" if why else "it requires approval"
                return Attempt(stage=Stage.APPROVAL, reason=reason, approval=approval.id)
            return Attempt(stage=Stage.IN_PROGRESS, reason="it is approved", approval=approval.id)
    if any(each in digests for each in follower.image.digests):
        return _running(tx, follower, digests)
    return _left(tx, follower, digests) or _answered(tx, name, digests, requested_at) or Attempt()


def _names(approval: ActionApproval, digests: Collection[str]) -> bool:
    return digest_in(str(approval.request.params.get("version", ""))) in digests


def watch_of_tag(tx: Tx, follower: Follower) -> DeployWatch | None:
    """The watch of a release that named only a tag, if its revision shows that it judged the running image."""
    watch = tx.watches.newest_change(follower.service.name)
    if watch is None or digest_in(watch.version) or not follower.service.capabilities.resolves_tags:
        return None
    watched = Revision(version=watch.version, definition=watch.definition)
    return watch if running_revisions(follower.observed) == [watched] else None


def _running(tx: Tx, follower: Follower, digests: Collection[str]) -> Attempt:
    name, watch = follower.service.name, watch_of_tag(tx, follower)
    if has_passed(tx, name, digests) or (watch is not None and watch.proven):
        return Attempt(stage=Stage.PASSED)
    if watch is not None and watch.status is WatchStatus.RUNNING:
        return Attempt(stage=Stage.IN_PROGRESS, reason="it is being watched")
    if watch is not None and watch.status is WatchStatus.FAILED:
        return Attempt(stage=Stage.DECLINED, reason=f"it failed on {name}, where it was released by its tag")
    return Attempt()


def _left(tx: Tx, follower: Follower, digests: Collection[str]) -> Attempt | None:
    """The last deploy brought the image, which no longer runs. Deploying it again would fight whoever removed it."""
    name, rolled_back = follower.service.name, False
    for ran in tx.versions.of_service(name, 10):
        if ran.kind != Kind.DEPLOY:
            rolled_back |= ran.kind == Kind.ROLLBACK
        elif digest_in(ran.version) not in digests:
            return None
        elif follower.observed.observed_at <= ran.at:
            return Attempt(stage=Stage.IN_PROGRESS, reason="it is rolling out")
        elif any(
            row.version == ran.version and (row.cleared_at or 0) >= ran.at
            for row in tx.quarantines.cleared_last([name])
        ):
            return None
        elif rolled_back:
            return Attempt(stage=Stage.DECLINED, reason=f"it was rolled back on {name}")
        elif ran.complete and not _lost_by_accident(tx, follower, ran.version):
            reason = (
                "it was deployed, and another tool has replaced it: pull it there, or update the file that names it"
            )
            return Attempt(stage=Stage.UNDONE, reason=reason)
        else:
            return None
    return None


def _lost_by_accident(tx: Tx, follower: Follower, version: str) -> bool:
    """Until an update has passed, its tag names the old image on the engine, which any `compose up` returns to."""
    service, running = follower.service, follower.observed.version
    if not service.capabilities.stepped or digest_in(running) or not same_tag(running, version):
        return False
    deploys = sum(each.version == version for each in tx.versions.of_service(service.name, 10))
    return deploys == 1 and not has_passed(tx, service.name, {digest_in(version)})


def _answered(tx: Tx, name: str, digests: Collection[str], requested_at: Micros) -> Attempt | None:
    decision = tx.decisions.latest(Kind.DEPLOY, name, Source.FOLLOW)
    record = tx.outbox.last_called(name)
    if record is not None and record.outcome is not None and record.outcome.code == IMAGE_MISSING:
        ended_at, version = record.finished_at or 0, str(record.request.params.get("version"))
        if digest_in(version) in digests and requested_at < ended_at > tx.now() - PULL_AGAIN:
            reason = f"{name} could not pull it: {record.outcome.detail.rpartition(' (')[2].rstrip(')')[:300]}"
            return Attempt(stage=Stage.NOT_PULLED, reason=reason, until=ended_at + PULL_AGAIN)
    approval = None if decision is None or decision.approval_seq is None else tx.approvals.get(decision.approval_seq)
    if approval is None or not _names(approval, digests):
        return None
    if approval.status is ApprovalState.REJECTED:
        return Attempt(stage=Stage.DECLINED, reason=f"it was rejected for {name} ({approval.id})")
    ended_at = approval.ended_at or 0
    if approval.status is ApprovalState.EXPIRED and requested_at < ended_at > tx.now() - ASK_AGAIN:
        return Attempt(stage=Stage.EXPIRED, reason=f"its approval for {name} expired", until=ended_at + ASK_AGAIN)
    return None

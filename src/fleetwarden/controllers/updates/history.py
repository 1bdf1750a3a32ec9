"""The history of a new image on a service, from its releases and approvals: in progress, passed or declined."""

from __future__ import annotations

from collections.abc import Collection
from enum import Enum, auto

from fleetwarden.controllers.state.applications import parts_of
from fleetwarden.domain.actions import ActionApproval, Kind, Outcome, Source
from fleetwarden.domain.fleet import ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import digest_in, same_tag
from fleetwarden.domain.lifecycles import ApprovalState, Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts.releases import APPROVAL, FailureCause, History, Release, running_revisions
from fleetwarden.domain.rollouts.versions import (
    BACKUP_FAILED,
    BACKUP_LATER,
    IMAGE_MISSING,
    INCOMPLETE,
    JOB_UNAVAILABLE,
    SNAPSHOT_FAILED,
)
from fleetwarden.domain.updates.candidates import Follower
from fleetwarden.ports.stores import Tx

__all__ = ["Attempt", "Stage", "attempt_of", "change_in_progress", "release_of_tag"]

ASK_AGAIN: Micros = 86_400 * SECOND  # after an approval has expired, or a backup has failed
PULL_AGAIN: Micros = 1_800 * SECOND  # so that retries use up no rate limit of the registry or the policy


class Stage(Enum):
    """How far a service has come with an image."""

    NONE = auto()
    APPROVAL = auto()
    IN_PROGRESS = auto()  # granted, rolling out or watched
    PASSED = auto()
    DECLINED = auto()  # a person rejected it or rolled it back, or it failed in a release by another tool
    UNDONE = auto()  # another tool has replaced it
    EXPIRED = auto()
    NOT_PULLED = auto()
    NOT_PREPARED = auto()
    POSTPONED = auto()  # by its backup, or by another member of its application


_RETRIED = {  # by the code of a deploy that has changed nothing
    IMAGE_MISSING: (Stage.NOT_PULLED, PULL_AGAIN),
    BACKUP_FAILED: (Stage.NOT_PREPARED, ASK_AGAIN),
    BACKUP_LATER: (Stage.POSTPONED, PULL_AGAIN),
    JOB_UNAVAILABLE: (Stage.NOT_PREPARED, ASK_AGAIN),
    SNAPSHOT_FAILED: (Stage.NOT_PREPARED, ASK_AGAIN),
    INCOMPLETE: (Stage.POSTPONED, PULL_AGAIN),
}
# These may pass, so the first retry is not delayed. But each try may stop a replica.
_RETRIED_ONCE = dict.fromkeys(("engine_error", "no_response", "exception"), (Stage.NOT_PREPARED, ASK_AGAIN))


class Attempt(Record):
    """The stage of an image on a service, and why. The image is not proposed again before `until`."""

    stage: Stage = Stage.NONE
    reason: str = ""
    approval: str = ""
    until: Micros | None = None


def change_in_progress(tx: Tx, name: str) -> tuple[str, str]:
    """Return the version and the state of a deploy or rollback that is open or still watched, or two empty texts."""
    record = tx.outbox.rollout_of(name) or tx.outbox.open_of(name)
    if record is not None:
        version = str(record.request.params.get("version", ""))
        wait = None if record.rollout is None else record.rollout.wait
        if version and wait is not None and wait.way_out is not None:
            return version, f"its rollout waits: {wait.text}"
        return version, "it is rolling out" if version else "an action is in progress"
    release = next((history.watched for history in tx.releases.open([name]).values()), None)
    return ("", "") if release is None else (release.revision.version, "it is being watched")


def attempt_of(tx: Tx, follower: Follower, digests: Collection[str], requested_at: Micros) -> Attempt:
    """Return how far the service has come with the image that `digests` name.

    `requested_at` is when somebody last asked for a check, which ends the delay after an earlier attempt.
    """
    name = follower.service.name
    version, reason = change_in_progress(tx, name)
    if digest_in(version) in digests:
        return Attempt(stage=Stage.IN_PROGRESS, reason=reason)
    for approval in tx.approvals.open_of(name, Kind.DEPLOY):
        if _names(approval, digests):
            if approval.status is ApprovalState.PENDING:
                facts = approval.request.evidence.facts
                why = facts.get(APPROVAL) or facts.get("unconfirmed")
                reason = f"it requires approval: {why}" if why else "it requires approval"
                return Attempt(stage=Stage.APPROVAL, reason=reason, approval=approval.id)
            return Attempt(stage=Stage.IN_PROGRESS, reason="it is approved", approval=approval.id)
    history = tx.releases.of(name)
    if any(each in digests for each in follower.image.digests):
        return _with_others(tx, history) or _present(history, follower, digests)
    absent = _absent(history, follower, digests, requested_at) or _failed_outside(history, digests)
    return absent or _answered(tx, history, digests, requested_at) or Attempt()


def _names(approval: ActionApproval, digests: Collection[str]) -> bool:
    return digest_in(str(approval.request.params.get("version", ""))) in digests


def release_of_tag(history: History, follower: Follower) -> Release | None:
    """Return the latest release if it named only a tag and has brought the running image, or else None."""
    release = history.latest
    if release is None or digest_in(release.revision.version) or not follower.service.capabilities.resolves_tags:
        return None
    return release if running_revisions(follower.observed) == [release.revision] else None


def _with_others(tx: Tx, history: History) -> Attempt | None:
    """Return an attempt in progress while any member of the application lacks its verdict, or else None."""
    release = history.latest
    if release is None or release.is_rollback or not release.application:
        return None
    parts = parts_of(tx, release.application, release.members)
    if name := next((name for name, each in parts.items() if each.phase in (Phase.ROLLING, Phase.WATCHING)), ""):
        return Attempt(stage=Stage.IN_PROGRESS, reason=f"{name}, which it moves with, has no verdict yet")
    return None


def _present(history: History, follower: Follower, digests: Collection[str]) -> Attempt:
    """Return the verdict on an image that the service runs."""
    release = release_of_tag(history, follower)
    if history.has_passed(digests) or (release is not None and release.verified):
        return Attempt(stage=Stage.PASSED)
    if release is not None and release.phase is Phase.WATCHING:
        return Attempt(stage=Stage.IN_PROGRESS, reason="it is being watched")
    if release is not None and release.has_failed:
        return Attempt(stage=Stage.DECLINED, reason=f"it failed on {history.service}, where it was released by its tag")
    return Attempt()


def _absent(history: History, follower: Follower, digests: Collection[str], requested_at: Micros) -> Attempt | None:
    """Return what holds an image that the last deploy brought and that no longer runs, or None if nothing does.

    Deploying such an image again would fight whoever removed it.
    """
    tried = (each for each in history.releases if each.phase is not Phase.CANCELLED or each.failure or each.recalled)
    deploys = [each for each in tried if each.is_deploy and each.action_seq is not None]
    if not deploys or digest_in((last := deploys[0]).revision.version) not in digests:
        return None
    if follower.observed.observed_at <= last.at:
        return Attempt(stage=Stage.IN_PROGRESS, reason="it is rolling out")
    if history.rolling is not None and history.rolling.is_rollback:
        return Attempt(stage=Stage.IN_PROGRESS, reason="it is being rolled back")
    if last.cleared or last.cause is FailureCause.TOGETHER:  # the member that has failed holds it
        return None
    if last.cause is FailureCause.ALREADY_DOWN:
        reason = "it did not end the outage, and is tried again once the service is up"
        return None if follower.observed.status is ServiceStatus.UP else Attempt(stage=Stage.UNDONE, reason=reason)
    if last.failure is not None and last.cause is FailureCause.NOT_PULLED:
        reason, until = f"{history.service} could not pull it: {last.failure.text[:300]}", last.failure.at + PULL_AGAIN
        if requested_at >= last.failure.at:
            return None
        if sum(each.revision.version == last.revision.version for each in deploys if each.cause is last.cause) > 1:
            again = "each try may stop its replicas, so fix that and then run fleetwarden updates check"
            return Attempt(stage=Stage.NOT_PULLED, reason=f"{reason}; {again}")
        waits = follower.observed.observed_at < until
        return Attempt(stage=Stage.NOT_PULLED, reason=reason, until=until) if waits else None
    if last.phase is Phase.WATCHING and follower.observed.reverted:  # its watch is about to fail
        return Attempt(stage=Stage.IN_PROGRESS, reason="it is being watched")
    later = (each for each in history.effective if each.is_rollback and each.number > last.number)
    if any(each.undoes is None or last.has_failed for each in later):
        return Attempt(stage=Stage.DECLINED, reason=f"it was rolled back on {history.service}")
    running = follower.observed.version
    once = sum(each.revision.version == last.revision.version for each in deploys) == 1
    # Until an update has been ready, its tag names the old image on the engine, which any `compose up` returns to.
    by_tag = (
        follower.service.capabilities.stepped and not digest_in(running) and same_tag(running, last.revision.version)
    )
    if last.partial or (by_tag and once and not last.verified):
        return None
    reason = "it was deployed, and another tool has replaced it: pull it there, or update the file that names it"
    return Attempt(stage=Stage.UNDONE, reason=reason)


def _failed_outside(history: History, digests: Collection[str]) -> Attempt | None:
    """Return a declined attempt if the image was released by its tag and failed or was taken back, or else None.

    Such a release leaves no quarantine of its digest, so nothing else keeps the image from returning as an update.
    """
    own = (
        each for each in history.releases if not (digest_in(each.revision.version) or (each.cleared and each.is_deploy))
    )
    if (release := next((each for each in own if not set(each.digests).isdisjoint(digests)), None)) is None:
        return None
    successor = next((each for each in reversed(history.effective) if each.number > release.number), None)
    taken_back = successor is not None and (successor.is_rollback or not release.ready_at)
    ending = "failed" if release.has_failed else "was taken back"
    reason = f"it {ending} on {history.service}, where it was released by its tag"
    return Attempt(stage=Stage.DECLINED, reason=reason) if release.has_failed or taken_back else None


def _cause(outcome: Outcome, rollout: Rollout | None) -> str:
    """Return why a deploy has failed, without a backup's output, which not every reader of the list may see."""
    if outcome.code != SNAPSHOT_FAILED:
        return outcome.detail.partition("; ")[0][:300]
    return (rollout.halt.reason if rollout and rollout.halt else outcome.detail)[:300]


def _answered(tx: Tx, history: History, digests: Collection[str], requested_at: Micros) -> Attempt | None:
    """Return what holds the image after its last proposal: a failed preparation, a rejection or an expiry."""
    name = history.service
    tries = sum(each.is_deploy and digest_in(each.revision.version) in digests for each in history.releases)
    delayed = _RETRIED | _RETRIED_ONCE if tries > 1 else _RETRIED
    decision = tx.decisions.latest(Kind.DEPLOY, name, Source.FOLLOW)
    record = tx.outbox.last_called(name)
    if record is not None and (outcome := record.outcome) is not None and outcome.code in delayed:
        ended_at, version = record.finished_at or 0, str(record.request.params.get("version"))
        stage, delay = delayed[outcome.code]
        if digest_in(version) in digests and requested_at < ended_at and tx.now() < ended_at + delay:
            reason = f"on {name}, {_cause(outcome, record.rollout)}: see fleetwarden executions show {record.id}"
            if stage is Stage.NOT_PULLED:
                reason = f"{name} could not pull it: {outcome.detail.rpartition(' (')[2].rstrip(')')[:300]}"
            return Attempt(stage=stage, reason=reason, until=ended_at + delay)
    approval = None if decision is None or decision.approval_seq is None else tx.approvals.get(decision.approval_seq)
    if approval is None or not _names(approval, digests):
        return None
    if approval.status is ApprovalState.REJECTED:
        return Attempt(stage=Stage.DECLINED, reason=f"it was rejected for {name} ({approval.id})")
    ended_at = approval.ended_at or 0
    if approval.status is ApprovalState.EXPIRED and requested_at < ended_at and tx.now() < ended_at + ASK_AGAIN:
        return Attempt(stage=Stage.EXPIRED, reason=f"its approval for {name} expired", until=ended_at + ASK_AGAIN)
    return None

"""How far a service has come with an image: its approval, its rollout and its watch. Pure."""

from collections.abc import Sequence
from enum import Enum, auto

from fleetwarden.domain.actions import ActionApproval, OutboxRecord
from fleetwarden.domain.fleet import ServiceStatus
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.lifecycles import ApprovalState, Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.history import APPROVAL, FailureCause, History, Release, running_revisions
from fleetwarden.domain.updates.candidates import Follower
from fleetwarden.domain.updates.hold_events import UNDONE_BY_TOOL, is_replaced, last_deploy, may_be_stale_tag


class Stage(Enum):
    """How far a service has come with an image."""

    NONE = auto()
    APPROVAL = auto()
    IN_PROGRESS = auto()  # granted, rolling out or watched
    PASSED = auto()
    FAILED = auto()  # it runs after a release by its tag, which has failed
    UNDONE = auto()  # it no longer runs, and no hold has been written for that


class Attempt(Record):
    """The stage of an image on a service, and why."""

    stage: Stage = Stage.NONE
    reason: str = ""
    approval: str = ""


class Change(Record):
    """A service's open action, or else the release that is being watched. `reason` is "" if it has neither."""

    version: str = ""
    reason: str = ""
    record: OutboxRecord | None = None

    @property
    def has_rollout(self) -> bool:
        return self.record is not None and self.record.rollout is not None


def change_of(record: OutboxRecord | None, watched: Release | None) -> Change:
    """Return the change of a service with this open action and this watched release."""
    if record is None:
        return Change() if watched is None else Change(version=watched.revision.version, reason="it is being watched")
    version = str(record.request.params.get("version", ""))
    wait = None if record.rollout is None else record.rollout.wait
    reason = "it is rolling out" if version else "an action is in progress"
    if version and wait is not None and wait.way_out is not None:
        reason = f"its rollout waits: {wait.text}"
    return Change(version=version, reason=reason, record=record)


def attempt_of(
    follower: Follower, digest: str, history: History, change: Change, approvals: Sequence[ActionApproval], awaited: str
) -> Attempt:
    """Return how far the service has come with an image.

    `approvals` are those of its open deploys. `awaited` is a member of its last release that has no verdict yet, or "".
    """
    if digest_in(change.version) == digest:
        return Attempt(stage=Stage.IN_PROGRESS, reason=change.reason)
    for approval in approvals:
        if digest_in(str(approval.request.params.get("version", ""))) == digest:
            return _attempt_of_approval(approval)
    if digest not in follower.image.digests:
        return _absent(history, follower, digest)
    if awaited:
        return Attempt(stage=Stage.IN_PROGRESS, reason=f"{awaited}, which it moves with, has no verdict yet")
    return _present(history, follower, digest)


def release_of_tag(history: History, follower: Follower) -> Release | None:
    """Return the latest release if it named only a tag and has brought the running image, or else None."""
    release = history.latest
    if release is None or digest_in(release.revision.version) or not follower.service.capabilities.resolves_tags:
        return None
    return release if running_revisions(follower.observed) == [release.revision] else None


def _attempt_of_approval(approval: ActionApproval) -> Attempt:
    if approval.status is not ApprovalState.PENDING:
        return Attempt(stage=Stage.IN_PROGRESS, reason="it is approved", approval=approval.id)
    facts = approval.request.evidence.facts
    why = facts.get(APPROVAL) or facts.get("unconfirmed")
    reason = f"it requires approval: {why}" if why else "it requires approval"
    return Attempt(stage=Stage.APPROVAL, reason=reason, approval=approval.id)


def _present(history: History, follower: Follower, digest: str) -> Attempt:
    """Return the verdict on an image that the service runs."""
    release = release_of_tag(history, follower)
    if history.has_passed({digest}) or (release is not None and release.verified):
        return Attempt(stage=Stage.PASSED)
    if release is not None and release.phase is Phase.WATCHING:
        return Attempt(stage=Stage.IN_PROGRESS, reason="it is being watched")
    if release is not None and release.has_failed:
        return Attempt(stage=Stage.FAILED, reason=f"it failed on {history.service}, where it was released by its tag")
    return Attempt()


def _absent(history: History, follower: Follower, digest: str) -> Attempt:
    """Return the stage of an image that the service does not run.

    If the last deploy brought it, the observation may be newer than the history, and so than any hold. Deploying the
    image again would then fight whoever removed it.
    """
    last, observed = last_deploy(history), follower.observed
    if last is None or digest_in(last.revision.version) != digest:
        return Attempt()
    if observed.observed_at <= last.at:
        return Attempt(stage=Stage.IN_PROGRESS, reason="it is rolling out")
    if history.rolling is not None and history.rolling.is_rollback:
        return Attempt(stage=Stage.IN_PROGRESS, reason="it is being rolled back")
    if last.cleared or last.cause in (FailureCause.TOGETHER, FailureCause.NOT_PULLED):
        return Attempt()
    if last.cause is FailureCause.ALREADY_DOWN or last.unjudged:
        cause = "it failed during an outage" if last.unjudged else "it did not end the outage"
        reason = f"{cause}, and is tried again once the service is up"
        return Attempt() if observed.status is ServiceStatus.UP else Attempt(stage=Stage.UNDONE, reason=reason)
    if last.phase is Phase.WATCHING and observed.reverted:  # its watch is about to fail
        return Attempt(stage=Stage.IN_PROGRESS, reason="it is being watched")
    rollbacks = (each for each in history.effective if each.is_rollback and each.number > last.number)
    has_hold = any(each.undoes is None or last.has_failed for each in rollbacks) or is_replaced(history, last)
    is_stale_tag = follower.service.capabilities.stepped and may_be_stale_tag(history, last, observed.version)
    return Attempt() if has_hold or last.partial or is_stale_tag else Attempt(stage=Stage.UNDONE, reason=UNDONE_BY_TOOL)

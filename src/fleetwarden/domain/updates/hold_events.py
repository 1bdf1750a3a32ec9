"""The hold that each event causes: a command, the end of an approval or a deploy, or a change of a history. Pure."""

from collections.abc import Mapping, Sequence

from fleetwarden.domain.actions import ActionApproval, Kind, OutboxRecord, Outcome, Source
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import digest_in, same_tag
from fleetwarden.domain.lifecycles import ApprovalState, Phase
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.reasons import Reason, untyped
from fleetwarden.domain.releases.history import FailureCause, History, Release
from fleetwarden.domain.releases.names import version_number
from fleetwarden.domain.releases.versions import (
    BACKUP_FAILED,
    BACKUP_LATER,
    IMAGE_MISSING,
    INCOMPLETE,
    JOB_UNAVAILABLE,
    SNAPSHOT_FAILED,
    TAG_UNWRITABLE,
)
from fleetwarden.domain.updates.holds import Hold, HoldCause, new_number
from fleetwarden.domain.updates.model import Update

ASK_AGAIN: Micros = 86_400 * SECOND  # after an approval has expired, or a backup has failed
PULL_AGAIN: Micros = 1_800 * SECOND  # so that retries use up no rate limit of the registry or the policy
UNDONE_BY_TOOL = "it was deployed, and another tool has replaced it: pull it there, or update the file that names it"

_DELAYS = {  # by the code of a deploy that has changed nothing
    IMAGE_MISSING: (HoldCause.NOT_PULLED, PULL_AGAIN),
    BACKUP_FAILED: (HoldCause.NOT_PREPARED, ASK_AGAIN),
    BACKUP_LATER: (HoldCause.POSTPONED, PULL_AGAIN),
    JOB_UNAVAILABLE: (HoldCause.NOT_PREPARED, ASK_AGAIN),
    SNAPSHOT_FAILED: (HoldCause.NOT_PREPARED, ASK_AGAIN),
    TAG_UNWRITABLE: (HoldCause.NOT_PREPARED, ASK_AGAIN),
    INCOMPLETE: (HoldCause.POSTPONED, PULL_AGAIN),
}
# These may pass, so the first retry is not delayed. But each try may stop a replica.
_LATER_DELAYS = dict.fromkeys(("engine_error", "no_response", "exception"), (HoldCause.NOT_PREPARED, ASK_AGAIN))


def pause(service: str, by: str, now: Micros) -> Hold:
    return Hold(service=service, cause=HoldCause.PAUSED, author=by, reason=f"{by} paused its updates", at=now)


def skip(update: Update, by: str, now: Micros) -> Hold:
    """Return the hold on the available image and its rebuilds."""
    return Hold(
        service=update.service,
        cause=HoldCause.SKIPPED,
        digest=digest_in(update.available),
        version=new_number(update),
        author=by,
        reason=f"{by} skipped this version",
        at=now,
    )


def hold_of_approval(approval: ActionApproval) -> Hold | None:
    """Return the hold that the rejection or expiry of an update's approval causes, or None for any other approval."""
    request, at = approval.request, approval.ended_at or 0
    name, digest = request.target, digest_in(str(request.params.get("version", "")))
    if request.source != Source.FOLLOW:
        return None
    if approval.status is ApprovalState.REJECTED:
        author = next((vote.by for vote in approval.votes if vote.decision != "approved"), "")
        reason = f"it was rejected for {name} ({approval.id})"
        return Hold(service=name, cause=HoldCause.REJECTED, digest=digest, author=author, reason=reason, at=at)
    if approval.status is ApprovalState.EXPIRED:
        reason = f"its approval for {name} expired"
        return Hold(service=name, cause=HoldCause.EXPIRED, digest=digest, reason=reason, at=at, until=at + ASK_AGAIN)
    return None


def hold_of_outcome(record: OutboxRecord, outcome: Outcome, history: History, at: Micros) -> Hold | None:
    """Return the hold that delays the next try after a deploy that has changed nothing, or else None."""
    name, digest = record.request.target, digest_in(str(record.request.params.get("version", "")))
    tries = sum(each.is_deploy and digest_in(each.revision.version) == digest for each in history.releases)
    delays = _DELAYS | _LATER_DELAYS if tries > 1 else _DELAYS
    if record.request.kind != Kind.DEPLOY or not digest or outcome.code not in delays:
        return None
    cause, delay = delays[outcome.code]
    steps = () if record.rollout is None else record.rollout.log  # they follow the cause, and the execution has them
    failure = outcome.detail.partition(f"; {steps[0]}")[0] if steps else outcome.detail
    reason = f"on {name}, {failure[:500]}: see {command_of(Verb.SHOW_EXECUTION, ref=record.id)}"
    if cause is HoldCause.NOT_PULLED:
        halt = None if record.rollout is None else record.rollout.halt
        reason = _pull_problem(name, halt.reason if halt is not None else untyped(outcome.detail))
    return Hold(service=name, cause=cause, digest=digest, reason=reason, at=at, until=at + delay)


def _pull_problem(service: str, failure: Reason) -> str:
    """Return the reason of a hold, with the registry's error. A failure without a code has only its text."""
    error = failure.args.get("error") or failure.args.get("text")
    return f"{service} could not pull it: {str(error)[:300]}"


def holds_of_history(history: History, labels: Mapping[str, str]) -> list[Hold]:
    """Return the holds that a service's releases call for. The newest release of each image decides.

    `labels` has the version labels of recent images. The plane's own failed deploys are in quarantine instead.
    """
    holds, seen = [], set[str]()
    for release in _tried(history):
        version = release.revision.version
        number = version_number(version, release.label or labels.get(version, ""))
        named = digest_in(version)
        for digest in (named,) if named else release.digests or (digest_in(release.pinned),):
            if (subject := digest or number) and subject not in seen:
                seen.add(subject)
                holds.append(_hold_of_release(history, release, digest, number))
    return list(filter(None, holds))


def _hold_of_release(history: History, release: Release, digest: str, number: str) -> Hold | None:
    name = history.service
    successor = next((each for each in reversed(history.effective) if each.number > release.number), None)
    at = release.at if successor is None else successor.at
    if _is_taken_back_by_person(release, successor):
        reason = f"{number or 'it'} was rolled back on {name}"
        return Hold(service=name, cause=HoldCause.ROLLED_BACK, digest=digest, version=number, reason=reason, at=at)
    if release.digests and not (release.cleared and release.is_deploy):  # by its tag, so its digest has no quarantine
        is_taken_back = successor is not None and (successor.is_rollback or not release.ready_at)
        if not (release.has_failed or is_taken_back):
            return None
        cause = HoldCause.FAILED if release.has_failed else HoldCause.ROLLED_BACK
        ending = "failed" if release.has_failed else "was taken back"
        reason = f"it {ending} on {name}, where it was released by its tag"
        return Hold(service=name, cause=cause, digest=digest, reason=reason, at=at)
    if release is not last_deploy(history) or release.cleared or not digest_in(release.revision.version):
        return None
    if release.failure is not None and release.cause is FailureCause.NOT_PULLED:
        return _not_pulled(history, release, release.failure.reason, release.failure.at)
    if is_replaced(history, release):
        return Hold(service=name, cause=HoldCause.REPLACED, digest=digest, reason=UNDONE_BY_TOOL, at=at)
    return None


def _is_taken_back_by_person(release: Release, successor: Release | None) -> bool:
    """Whether a person aborted the release or rolled it back.

    The rollback of a release that failed does not count, since its rebuild may be the fix.
    """
    if release.cause is FailureCause.ABORTED:
        return not release.cleared
    return successor is not None and successor.is_rollback and successor.undoes is None and not release.has_failed


def _not_pulled(history: History, release: Release, failure: Reason, at: Micros) -> Hold:
    """Return the hold after an orchestrator could not pull the image. A second failure waits for a person."""
    name, version = history.service, release.revision.version
    reason, until = _pull_problem(name, failure), None
    if sum(each.cause is release.cause for each in _deploys_of(history, version)) > 1:
        reason += f"; each try may stop its replicas, so fix that and then run {command_of(Verb.CHECK_UPDATES)}"
    else:
        until = at + PULL_AGAIN
    return Hold(service=name, cause=HoldCause.NOT_PULLED, digest=digest_in(version), reason=reason, at=at, until=until)


def is_replaced(history: History, deploy: Release) -> bool:
    """Whether the history shows that another tool has replaced this deploy on purpose."""
    current = history.current
    if current is None or current.action_seq is not None or current.number < deploy.number or deploy.runs:
        return False
    ended_by_itself = deploy.partial or deploy.failure is not None
    return not (ended_by_itself or may_be_stale_tag(history, deploy, current.revision.version))


def may_be_stale_tag(history: History, deploy: Release, running: str) -> bool:
    """Whether the service may have left the first deploy of an image only because its tag had not moved yet.

    Until an update has been ready, its tag names the old image on the engine, which any `compose up` returns to.
    """
    version = deploy.revision.version
    by_tag = not digest_in(running) and same_tag(running, version)
    return by_tag and not deploy.verified and len(_deploys_of(history, version)) == 1


def last_deploy(history: History) -> Release | None:
    """Return the plane's newest deploy that has changed a replica, failed or been recalled."""
    return next((each for each in _tried(history) if each.is_deploy and each.action_seq is not None), None)


def _deploys_of(history: History, version: str) -> Sequence[Release]:
    return [each for each in _tried(history) if each.is_deploy and each.revision.version == version]


def _tried(history: History) -> Sequence[Release]:
    return [each for each in history.releases if each.phase is not Phase.CANCELLED or each.failure or each.recalled]

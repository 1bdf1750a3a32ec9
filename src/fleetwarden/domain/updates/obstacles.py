"""What keeps one service from taking its new image, apart from policy and from other services. Pure."""

from collections.abc import Sequence

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionApproval, Source
from fleetwarden.domain.availability.allowance import keeps_crashing
from fleetwarden.domain.availability.judgement import has_failed
from fleetwarden.domain.availability.outages import OUTAGE_MIN
from fleetwarden.domain.fleet import ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.updates.attempts import Stage
from fleetwarden.domain.updates.holds import CHOSEN, Hold, held
from fleetwarden.domain.updates.model import Update, UpdateState
from fleetwarden.domain.updates.offers import Candidate
from fleetwarden.domain.updates.pins import pin_in_file

REPAIRS_FIRST: Micros = 300 * SECOND


def obstacle_of(member: Candidate, holds: Sequence[Hold], *, fix: bool) -> Update | None:
    """Return the member's state if it may not take its image now, or else None.

    `holds` are those that apply to the image. With `fix`, a member of its application needs a fix.
    """
    update, stage = member.update, member.attempt.stage
    if holds and (stage is Stage.NONE or (holds[0].cause in CHOSEN and stage is not Stage.IN_PROGRESS)):
        return held(update, holds[0])
    if stage is not Stage.NONE:
        return state_of_attempt(member)
    if update.state is not UpdateState.AVAILABLE:
        return update
    return _setting_against(member) or _condition_against(member, fix=fix)


def state_of_attempt(member: Candidate) -> Update:
    """Return the state of a member that has come some way with its image."""
    attempt, update = member.attempt, member.update
    if attempt.stage is Stage.IN_PROGRESS:
        return update.in_state(UpdateState.UPDATING, attempt.reason)
    if attempt.stage is Stage.APPROVAL:
        waiting = update.in_state(UpdateState.WAITING, attempt.reason, verb=Verb.GRANT, ref=attempt.approval)
        return replace(waiting, approval=attempt.approval)
    return update.in_state(UpdateState.HELD, attempt.reason, verb=Verb.DEPLOY_UPDATE)


def _setting_against(member: Candidate) -> Update | None:
    """Return the state that the user's labels or files give the update, or None if they let it go ahead."""
    follower, update = member.follower, member.update
    if follower.block.notify_only:
        reason = "; ".join(filter(None, ("it is set to notify only", update.reason)))
        return update.in_state(UpdateState.AVAILABLE, reason, verb=Verb.DEPLOY_UPDATE)
    if follower.block.held:
        return update.in_state(UpdateState.HELD, follower.block.held, verb=Verb.DEPLOY_UPDATE)
    if member.is_pinned:
        resume = f"to end the pin, remove it or run: {command_of(Verb.DEPLOY_UPDATE, member.name)}"
        reason = f"its image is pinned to a digest, by you or by an earlier plane; {resume}"
        return update.in_state(UpdateState.HELD, reason)
    if follower.observed.reading_files:
        return update.in_state(UpdateState.WAITING, "its Compose files are being read")
    named, variable = follower.observed.named_image, follower.observed.shell_variable
    reason = pin_in_file(named, follower.reference, update.available, member.history, variable)
    return update.in_state(UpdateState.HELD, reason) if reason else None


def _condition_against(member: Candidate, *, fix: bool) -> Update | None:
    """Return the state of an update that the service is in no condition to take, or None."""
    update = member.update
    if not member.is_running:
        return update.in_state(UpdateState.HELD, "it is not running")
    if reason := _earlier_change(member, fix=fix):
        return update.in_state(UpdateState.WAITING, f"an earlier change is not finished: {reason}")
    if member.follower.observed.status is not ServiceStatus.UP and not (fix or _is_down_for_good(member)):
        reason = f"{member.name} is not healthy, so a new image could not be judged"
        return update.in_state(UpdateState.HELD, reason, verb=Verb.DEPLOY_UPDATE)
    if others := [each for each in member.approvals if not _is_outdated(each)]:
        return update.in_state(UpdateState.WAITING, f"another deploy is requested ({others[0].id})")
    return None


def _is_outdated(approval: ActionApproval) -> bool:
    """Whether the approval is of an earlier update, and so is about to be withdrawn."""
    return approval.request.source == Source.FOLLOW and approval.status is ApprovalState.PENDING


def _earlier_change(member: Candidate, *, fix: bool) -> str:
    """Return the unfinished change that this update waits for, or "".

    A `fix` does not wait for the verdict on a rollback that has not helped, or on a member of the release that it
    fixes.
    """
    change, watched = member.change, member.history.watched
    if not change.reason:
        return "it is rolling out" if member.follower.observed.rolling_out else ""
    is_needless = watched is not None and (watched.is_rollback or (watched.application and watched.ready_at))
    return "" if fix and is_needless and change.record is None else change.reason


def _is_down_for_good(member: Candidate) -> bool:
    """Whether the service is down and its repairs have had their time, so that a new image may be its fix."""
    observed, since = member.follower.observed, member.failing_since
    starts = any(each.protected and not keeps_crashing(each, observed.observed_at) for each in observed.instances)
    if since is None or observed.ready or starts or not has_failed(observed):
        return False
    return observed.observed_at > since + REPAIRS_FIRST


def needs_fix(member: Candidate) -> bool:
    """Whether the service runs an image that has failed, or has not recovered from one."""
    failed = member.follower.observed.version in member.follower.service.aside or member.runs_failed_image
    return failed or _is_unrecovered(member) or _fails_behind_job(member)


def _fails_behind_job(member: Candidate) -> bool:
    """Whether the service fails on data that the job of its last deploy, since undone, has changed."""
    if member.follower.observed.status is ServiceStatus.UP:
        return False
    last = next((each for each in member.history.effective if each.is_deploy), None)
    return last is not None and last.migrated and not (last.runs or last.is_copied)


def _is_unrecovered(member: Candidate) -> bool:
    """Whether a release was taken back, and the earlier revision does not start either."""
    history, observed = member.history, member.follower.observed
    if not history.unrecovered or observed.observed_at <= history.at:
        return False
    if any(each.yields_to_fix for each in observed.instances):
        return True
    starts = ((each.starting_since or 0, each.start_period_s) for each in observed.instances if each.protected)
    late = [observed.observed_at - since > max(OUTAGE_MIN, period_s * SECOND) for since, period_s in starts]
    return all(late) if late else has_failed(observed)

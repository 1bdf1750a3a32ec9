"""What the beginning and the verdict of a watch change in its service's history of releases. Pure."""

from collections.abc import Collection

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.releases.edits import added, moved, next_release, with_each, with_failures_closed, with_release
from fleetwarden.domain.releases.history import (
    Failure,
    FailureCause,
    History,
    Origin,
    Release,
)
from fleetwarden.domain.releases.progression import TEXT_MAX, rollback_attempt
from fleetwarden.domain.watches.watch import RECOVERY, DeployWatch, ProbeResult, WatchStatus, WatchVerdict

RESUMED_MAX = 3  # further watches of a release whose watch gave no verdict


def watch_began(history: History, watch: DeployWatch, replaced: DeployWatch | None) -> History:
    """Link a new watch to the release that it judges, and add that release if the history lacks it.

    `replaced` is the running watch that the new one takes the place of. A watch of a failed release's recovery is not
    linked: it only postpones the next recovery watch until its own deadline.
    """
    if not watch.changes_version:  # it watches the recovery of a failed release
        failed = history.released
        return history if failed is None else with_release(history, replace(failed, recheck_at=watch.deadline))
    revision = Revision(version=watch.version, definition=watch.definition)
    release = _judged_by(history, watch, replaced)
    if release is None:
        release = next_release(history, revision, Origin.DEPLOY, Phase.ROLLING, watch.started)
        release = replace(release, action_seq=watch.action_seq)
        history = with_failures_closed(added(with_each(history, lambda each: replace(each, runs=False)), release))
    for earlier in history.before(release):
        if earlier.phase is Phase.WATCHING and not earlier.runs and earlier.revision.matches(revision):
            history = with_release(history, moved(earlier, Phase.SUPERSEDED))
    is_repeated_watch = release.due and release.watch_seq is not None
    if is_repeated_watch:
        release = replace(release, resumed=release.resumed + 1)
    return with_release(history, moved(release, Phase.WATCHING, watch_seq=watch.seq, due=False))


def _judged_by(history: History, watch: DeployWatch, replaced: DeployWatch | None) -> Release | None:
    """Return the release that a new watch judges, or None if the history lacks that release.

    The first choice is the release of the watch's own action. The second is the release of the `replaced` watch, which
    the watch of a repair takes over. The last is a running release of the watched revision that lacks a verdict.
    """
    if history.rolling is not None and history.rolling.action_seq == watch.action_seq:
        return history.rolling
    takes_over = replaced is not None and replaced.version == watch.version and watch.action_seq
    inherited = history.of_watch(replaced.seq) if replaced is not None and takes_over else None
    if inherited is not None:
        return inherited
    revision = Revision(version=watch.version, definition=watch.definition)
    unjudged = (each for each in history.releases if each.runs and (each.due or each.phase is Phase.WATCHING))
    return next((each for each in unjudged if each.revision.matches(revision)), None)


def watch_ended(
    history: History, watch: DeployWatch, verdict: WatchVerdict, *, rolls_back: bool, keepable: Collection[int]
) -> History:
    """Record the verdict of a watch: its release has failed, has passed, or stays unverified.

    With `rolls_back`, a failed release gets a rollback, on which the watch's follow-up then decides. `keepable`
    has the numbers of the failed releases that may be kept.
    """
    if not watch.changes_version:
        return _service_watch_ended(history, watch, keepable)
    release, now = history.of_watch(watch.seq), watch.ended_at or 0
    if release is None or release.phase is not Phase.WATCHING:
        return history
    if watch.healthy and not (release.ready_at or watch.findings.partial):
        release = replace(release, ready_at=now)
    if not release.revision.version:  # a watch adopts the version that it finds
        release = replace(release, revision=replace(release.revision, version=watch.version))
    if watch.status is WatchStatus.FAILED:
        reason = (watch.failure or untyped(watch.reason)).shortened(TEXT_MAX)
        failure = Failure(cause=_failure_cause(release, watch, verdict), at=now, reason=reason)
        rollback = rollback_attempt(history, release, now) if rolls_back else None
        failed = moved(release, Phase.FAILED, failure=failure, rollback=rollback, alert=verdict.alert)
        return replace(with_release(history, failed), unrecovered=True)
    passed_without_version = watch.status is WatchStatus.SUCCESS and not (watch.version or watch.findings.partial)
    if watch.proven or passed_without_version:
        return _after_success(history, moved(release, Phase.PASSED, alert=""))
    if watch.status is WatchStatus.REPLACED:  # the later watch gives the verdict
        return with_release(history, release)
    due = verdict.repeatable and release.resumed < RESUMED_MAX
    # The target of a rollback has worked before, so the alert is not blamed on it.
    alert = "" if release.origin is Origin.ROLLBACK else verdict.alert or release.alert
    return with_release(history, moved(release, Phase.UNVERIFIED, due=due, alert=alert))


def _failure_cause(release: Release, watch: DeployWatch, verdict: WatchVerdict) -> FailureCause:
    """Return why the release has failed its watch. An update is not blamed for an outage that had begun before it."""
    fails_check = any(each.problem and not each.shared for each in watch.findings.checks.values())
    cause = verdict.cause or (FailureCause.CHECK if fails_check else FailureCause.UNHEALTHY)
    made_no_difference = cause is FailureCause.UNHEALTHY and not (release.ready_at or release.migrated)
    halted_on_changed_data = cause is FailureCause.HALTED and bool(release.unrestored)
    if release.in_outage and (made_no_difference or halted_on_changed_data):
        return FailureCause.ALREADY_DOWN
    return cause


def _service_watch_ended(history: History, watch: DeployWatch, keepable: Collection[int]) -> History:
    """Record the verdict of a watch that judged no new release, as after a start, a repair or a recovery."""
    if watch.proven:
        return _passed_again(history, watch, keepable)
    history = _seen_ready(history, watch)
    if watch.status is not WatchStatus.FAILED:
        return history
    return with_each(history, lambda each: replace(each, relapsed=True) if each.phase is Phase.FAILED else each)


def _seen_ready(history: History, watch: DeployWatch) -> History:
    """Record that the watch of a start has seen the service fully ready.

    That makes the started revision a rollback target, even though the revision has not passed a whole watch.
    """
    healthy = (each for each in watch.probes if each.sight is ProbeResult.HEALTHY and each.version == watch.version)
    ready_at = next((each.at for each in healthy), None)
    if ready_at is None or watch.kind != Kind.START or not watch.version:
        return history
    revision = Revision(version=watch.version, definition=watch.definition)
    if not history.releases:
        history = added(history, next_release(history, revision, Origin.FOUND, Phase.UNVERIFIED, ready_at))
    release = history.of_revision(revision)
    if release is None or release.ready_at or release.failure:
        return history
    return with_release(history, replace(release, ready_at=ready_at))


def _passed_again(history: History, watch: DeployWatch, keepable: Collection[int]) -> History:
    """Record that the whole service has passed a watch that judged no new release.

    An unverified running release passes, and a failed one is kept if the watch shows that it has recovered. A revision
    without a release gets one. During a rollout, only a recovery counts.
    """
    now, revision = watch.ended_at or 0, Revision(version=watch.version, definition=watch.definition)
    release = next((each for each in history.releases if each.runs and each.revision.matches(revision)), None)
    recovered = watch.kind == RECOVERY and release is not None and release.number in keepable
    if history.rolling is not None and not recovered:
        return history
    if release is None:
        history = with_failures_closed(with_each(history, lambda each: replace(each, runs=False)))
        release = next_release(history, revision, Origin.FOUND, Phase.UNVERIFIED, now)
        history = added(history, release)
    release = replace(release, ready_at=release.ready_at or now)
    if release.phase is Phase.UNVERIFIED:
        return _after_success(history, moved(release, Phase.PASSED, due=False, alert=""))
    # The usable probes must cover half of the watch's window, since the plane may have been down for a part of it.
    attended = 2 * watch.usable * watch.poll >= watch.deadline - watch.settled
    if release.number in keepable and attended and not watch.findings.crashes:
        return _after_success(history, moved(release, Phase.KEPT, alert=""))
    return with_release(history, release)


def _after_success(history: History, release: Release) -> History:
    """Store a release that has passed, and supersede the earlier ones that still await a verdict."""
    for earlier in history.before(release):
        if earlier.phase is Phase.WATCHING:
            history = with_release(history, moved(earlier, Phase.SUPERSEDED, runs=False))
    return with_release(history, release)

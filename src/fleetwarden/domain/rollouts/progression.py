"""The events in the life of a release. Each is a pure function from a service's history to the next one."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, OutboxRecord, Outcome, Revision, Source
from fleetwarden.domain.fleet import ObservedService, Presence, ServiceStatus
from fleetwarden.domain.identifiers import JsonValue, Micros, digest
from fleetwarden.domain.images import parse_reference, same_tag
from fleetwarden.domain.lifecycles import RELEASE, Phase
from fleetwarden.domain.records import Record
from fleetwarden.domain.rollout_state import Rollout
from fleetwarden.domain.rollouts import revisions, versions
from fleetwarden.domain.rollouts.applications import application_of
from fleetwarden.domain.rollouts.releases import (
    AHEAD,
    Failure,
    FailureCause,
    History,
    Origin,
    Release,
    Rollback,
    running_revisions,
)
from fleetwarden.domain.rollouts.watch import RECOVERY, DeployWatch, Sight, WatchStatus, WatchVerdict

__all__ = [
    "ATTEMPTS_MAX",
    "Running",
    "action_began",
    "action_ended",
    "is_behind_job",
    "left_alone",
    "observed",
    "quarantine_cleared",
    "recalled",
    "reopened",
    "reprieved",
    "rollback_accepted",
    "rollback_decided",
    "rollback_lost",
    "rollback_rejected",
    "watch_began",
    "watch_ended",
]

KEPT_MAX = 100  # besides those that run, and the last that can be restored
TEXT_MAX = 400
ATTEMPTS_MAX = 3  # of a rollback that has no effect
RESUMED_MAX = 3
WITHHELD_MAX = 20


class Running(Record):
    """The revisions that a service runs. `healthy`: every replica is ready."""

    revisions: tuple[Revision, ...]
    healthy: bool = False
    reverted: bool = False  # by its platform
    snapshots: tuple[str, ...] | None = None  # see `ObservedService`
    labels: Mapping[str, str] = {}  # of their images, by definition
    digests: tuple[str, ...] = ()  # of a followed image, if all replicas run it

    @property
    def complete(self) -> bool:
        return self.healthy and len(self.revisions) == 1

    @classmethod
    def of(cls, seen: ObservedService) -> Running:
        """Without revisions if the observation does not show them."""
        known = seen.presence is Presence.STARTED and seen.status is not ServiceStatus.UNKNOWN and seen.total
        running = running_revisions(seen) if known and not (versions.unclear(seen) or seen.rollout_paused) else ()
        healthy = seen.status is ServiceStatus.UP and not seen.rolling_out
        labels = {each.definition: each.version_label for each in seen.instances if each.version_label}
        return cls(
            revisions=tuple(running),
            healthy=healthy,
            reverted=bool(seen.reverted),
            snapshots=seen.snapshots,
            labels=labels,
            digests=seen.image.digests if seen.image and len(running) == 1 else (),
        )

    @classmethod
    def in_evidence(cls, facts: Mapping[str, JsonValue]) -> Running:
        running = [each.revision for each in revisions.known_from(facts) if each.replicas]
        healthy = facts.get("status") == ServiceStatus.UP and not (facts.get("template") and len(running) > 1)
        if facts.get("template") or (facts.get("version") and not running):
            running = [Revision(version=facts.get("version", ""), definition=facts.get("template", ""))]
        return cls(revisions=tuple(running), healthy=healthy)


def action_began(history: History, record: OutboxRecord, now: Micros, others: Collection[History] = ()) -> History:
    """Commit 1 of a deploy, a rollback or the release of an edit. Its evidence is an observation too.

    `others` are the histories of the services that were released with its current release.
    """
    request, facts = record.request, record.request.evidence.facts
    history = observed(history, Running.in_evidence(facts), now, external=False)
    if (left := history.current) is not None and left.application and left.is_deploy:
        parts = (each for other in others for each in other.releases if each.application == left.application)
        failed_elsewhere = any(each.is_deploy and each.has_failed for each in parts)
        history = _with(history, replace(left, failed_elsewhere=failed_elsewhere))
    revision, current = request.revision or Revision(), history.current
    if current is not None and request.kind == Kind.DEPLOY and facts.get(revisions.DIGEST):
        reference = parse_reference(current.revision.version)
        if reference is not None and not reference.digest and same_tag(current.revision.version, revision.version):
            history = _with(history, replace(current, pinned=reference.pinned(reference.tag, facts[revisions.DIGEST])))
    if current is not None and request.kind == Kind.RESTART and not (current.ready_at or current.failure):
        history = _with(history, replace(current, ready_at=now))  # an edit that a repair tries may always be undone
    if current is not None and request.kind == Kind.ROLLBACK and current.phase is Phase.WATCHING:
        history = _with(history, replace(current, recalled=True))
    origins = {Kind.ROLLBACK.value: Origin.ROLLBACK, Kind.RESTART.value: Origin.EDIT}
    origin = origins.get(request.kind, Origin.FOLLOW if request.source == Source.FOLLOW else Origin.DEPLOY)
    failed = history.of_rollback(request.key) if request.kind == Kind.ROLLBACK else None
    if failed is not None and (target := history.of_revision(revision)) and target.phase is Phase.WATCHING:
        origin = target.origin  # it has no verdict yet, so it is judged like a release
    elif origin is Origin.ROLLBACK and history.is_candidate(revision):
        origin = Origin.DEPLOY
    release = replace(_next(history, revision, origin, Phase.ROLLING, now), action_seq=record.seq)
    if (application := application_of(request)) is not None and (own := application.member(request.target)):
        release = replace(
            release, application=application.id, members=application.names, follows=own.after + own.behind
        )
    unexplained = not (facts.get("ready") or history.unrecovered or (current is not None and current.has_failed))
    release = replace(release, in_outage=request.source == Source.FOLLOW and unexplained)
    release = replace(release, catches_up=tuple(facts.get(AHEAD, ())))
    return _added(history, replace(release, undoes=None if failed is None else failed.number))


def action_ended(
    history: History, record: OutboxRecord, outcome: Outcome | None, now: Micros, *, watched: bool
) -> History:
    """Without an outcome, its call did not begin. If it is `watched`, its watch begins in the same transaction."""
    if (release := history.rolling) is None or release.action_seq != record.seq:
        return history
    reverted = record.rollout is not None and record.rollout.replacing and not (outcome and outcome.ok)
    behind_job = record.rollout is not None and bool(record.rollout.jobs) and not (outcome and outcome.ok)
    history = replace(history, at=now, unrecovered=history.unrecovered or reverted or behind_job or release.is_rollback)
    if release.is_deploy and (reverted or watched) and record.rollout is not None and not record.rollout.replaced:
        history = _each(history, _displaced)
    if outcome is None or not (watched or outcome.code == "partial"):
        if outcome is not None and reverted and release.in_outage:  # repeating it would only disturb its application
            failure = Failure(cause=FailureCause.ALREADY_DOWN, at=now, text=outcome.detail[:TEXT_MAX])
            release = replace(release, failure=failure)
        return _with(history, _moved(release, Phase.CANCELLED, runs=False, at=now))
    definition = str(outcome.evidence.get(revisions.DEFINITION, release.revision.definition))
    release = replace(
        release, revision=replace(release.revision, definition=definition), at=now, partial=not outcome.ok
    )
    release = replace(release, unrestored=str(outcome.evidence.get(versions.UNRESTORED, ""))[:TEXT_MAX])
    if (rollout := record.rollout) is not None:
        snapshot = str(rollout.evidence.get(versions.SNAPSHOT, ""))
        release = replace(release, migrated=bool(rollout.jobs), stopped_at=rollout.stopped_at, snapshot=snapshot)
        release = replace(release, undone=not (outcome.ok or rollout.has_served), uncovered=rollout.uncovered)
        if not outcome.ok and is_behind_job(rollout):
            release = replace(release, unrestored=versions.DATA_STAYS)
    if not watched:
        release = _moved(release, Phase.UNVERIFIED, due=True)
    if record.request.kind == Kind.ROLLBACK:
        history = replace(history, withheld=_withheld(history, release))
    elif release.origin is not Origin.EDIT and (outcome.ok or outcome.code == "partial"):
        history = replace(history, withheld=())
    if outcome.ok:
        history = _each(history, lambda other: replace(other, runs=False, due=False))
    history = _with(history, release)
    return replace(_closed(history), unconfirmed=release.number)


def is_behind_job(halted: Rollout) -> bool:
    """Whether it has left every old replica on data that one of its jobs may have changed."""
    restored = halted.stopped_at and not (halted.uncovered or halted.resumed)
    return bool(halted.jobs) and not (halted.replaced or restored)


def _displaced(release: Release) -> Release:
    rollback = release.rollback if release.phase is Phase.FAILED and release.runs else None
    return (
        replace(release, rollback_due=True) if rollback and not (rollback.action_seq or rollback.refusal) else release
    )


def _withheld(history: History, rollback: Release) -> tuple[str, ...]:
    """A person's rollback withholds all that it leaves, and an automatic one only what has failed."""
    failed = (each for each in history.releases if each.has_failed or each.cause is FailureCause.NOT_PULLED)
    left = (each for each in (history.releases if rollback.undoes is None else failed) if each.runs)
    names = dict.fromkeys((*(each.revision.version for each in left), *history.withheld))
    return tuple(name for name in names if name != rollback.revision.version)[:WITHHELD_MAX]


def observed(history: History, running: Running, at: Micros, *, external: bool) -> History:
    """No action is open. With `external`, other tools can release the service too."""
    if not running.revisions or at < history.at:
        return history
    after = _each(history, lambda each: _moved(each, Phase.CANCELLED, runs=False) if each is history.rolling else each)
    own, owners = after.numbered(history.unconfirmed), set[int]()
    skipped = own is not None and len(running.revisions) > 1 and any(map(own.revision.matches, running.revisions))
    for revision in running.revisions:
        known = (each for each in after.releases if each.runs and each.number not in owners)
        same = sorted(known, key=lambda each: each.revision != revision)
        owner = next((each for each in same if each.revision.matches(revision)), None)
        is_own = own is not None and own.revision.version == revision.version
        if owner is None and own is not None and is_own and own.number not in owners and not own.partial:
            owner = own  # the platform has completed its definition
        if owner is None and (running.reverted or skipped or not external):
            owner = _returned(after, revision, owners, any_phase=running.reverted or skipped)
        if owner is None:
            released = external and revision.definition and history.at and not (is_own or running.reverted)
            if released and not any(each.due and each.at == at for each in after.releases):  # one is enough to watch
                owner = replace(_next(after, revision, Origin.EXTERNAL, Phase.UNVERIFIED, at), due=True)
            else:
                owner = _next(after, revision, Origin.FOUND, Phase.UNVERIFIED, at)
            after = _added(after, owner)
        since = 0 if owner.failure is None else owner.failure.at
        ready = running.healthy if owner.origin is Origin.ROLLBACK else running.complete  # that one has proved itself
        ready_at = at if ready and (owner.ready_at or 0) <= since else owner.ready_at
        completed = revision if revision.definition else owner.revision
        if owner.origin in (Origin.EXTERNAL, Origin.DEPLOY) and not owner.is_rollback:
            owner = replace(owner, digests=running.digests or owner.digests)
        label = "" if owner.action_seq else running.labels.get(revision.definition, owner.label)
        after = _with(after, replace(owner, revision=completed, runs=True, ready_at=ready_at, label=label))
        owners.add(owner.number)
    after = _closed(_each(after, lambda each: each if each.number in owners else replace(each, runs=False)))
    if (stored := running.snapshots) is not None:
        after = _each(after, lambda each: replace(each, snapshot_removed=each.snapshot not in ("", *stored)))
    after = replace(after, unconfirmed=None, unrecovered=after.unrecovered and not running.healthy)
    return history if after == history else replace(after, at=at)


def _returned(history: History, revision: Revision, taken: Collection[int], *, any_phase: bool) -> Release | None:
    """The earlier release that runs again without a new one, as after a start or the platform's own rollback.

    Its replicas may also have been stopped or paused while a rollout replaced the others.
    """
    known = history.of_revision(revision)
    return known if known is not None and known.number not in taken and (any_phase or known.has_failed) else None


def watch_began(history: History, watch: DeployWatch, replaced: DeployWatch | None) -> History:
    """Link a watch to the release that it judges. One that a program has started reports a release."""
    revision = Revision(version=watch.version, definition=watch.definition)
    if not watch.changes_version:
        failed = history.released
        return history if failed is None else _with(history, replace(failed, recheck_at=watch.deadline))
    release = history.rolling if history.rolling and history.rolling.action_seq == watch.action_seq else None
    if release is None and replaced is not None and replaced.version == watch.version and watch.action_seq:
        release = history.of_watch(replaced.seq)
    if release is None:
        unjudged = (each for each in history.releases if each.runs and (each.due or each.phase is Phase.WATCHING))
        release = next((each for each in unjudged if each.revision.matches(revision)), None)
    if release is None:
        release = _next(history, revision, Origin.DEPLOY, Phase.ROLLING, watch.started)
        history = _each(history, lambda each: replace(each, runs=False))
        history = _closed(_added(history, release := replace(release, action_seq=watch.action_seq)))
    number, resumed = release.number, release.resumed + (release.due and release.watch_seq is not None)

    def outdated(other: Release) -> Release:
        again = other.number < number and other.phase is Phase.WATCHING and other.revision.matches(revision)
        return _moved(other, Phase.SUPERSEDED) if again and not other.runs else other

    release = _moved(release, Phase.WATCHING, watch_seq=watch.seq, due=False, resumed=resumed)
    return _with(_each(history, outdated), release)


def watch_ended(history: History, watch: DeployWatch, verdict: WatchVerdict, *, rolls_back: bool) -> History:
    now = watch.ended_at or 0
    if not watch.changes_version:
        history = history if watch.proven else _seen_ready(history, watch)
        if watch.status is WatchStatus.FAILED:
            return _each(history, lambda each: replace(each, relapsed=True) if each.phase is Phase.FAILED else each)
        return _passed_again(history, watch) if watch.proven else history
    if (release := history.of_watch(watch.seq)) is None or release.phase is not Phase.WATCHING:
        return history
    if watch.healthy and not (release.ready_at or watch.findings.partial):
        release = replace(release, ready_at=now)
    if not release.revision.version:  # a watch adopts the version that it finds
        release = replace(release, revision=replace(release.revision, version=watch.version))
    if watch.status is WatchStatus.FAILED:
        failing = any(each.problem and not each.shared for each in watch.findings.checks.values())
        cause = verdict.cause or (FailureCause.CHECK if failing else FailureCause.UNHEALTHY)
        unproven = cause is FailureCause.UNHEALTHY and not (release.ready_at or release.migrated)
        if release.in_outage and (unproven or (cause is FailureCause.HALTED and release.unrestored)):
            cause = FailureCause.ALREADY_DOWN
        failure = Failure(cause=cause, at=now, text=watch.reason[:TEXT_MAX])
        rollback = Rollback(key=_key(watch, 0)) if rolls_back else None
        failed = _moved(release, Phase.FAILED, failure=failure, rollback=rollback)
        return replace(_with(history, failed), unrecovered=True)
    if watch.proven or (watch.status is WatchStatus.SUCCESS and not (watch.version or watch.findings.partial)):
        return _after_success(history, _moved(release, Phase.PASSED, verified=True))
    if watch.status is WatchStatus.REPLACED:
        return _with(history, release)
    due = verdict.repeatable and release.resumed < RESUMED_MAX
    return _with(history, _moved(release, Phase.UNVERIFIED, due=due))


def _seen_ready(history: History, watch: DeployWatch) -> History:
    """A start that was fully ready is a rollback target, although its watch has not passed."""
    ready_at = next(
        (each.at for each in watch.probes if each.sight is Sight.HEALTHY and each.version == watch.version), None
    )
    if ready_at is None or watch.kind != Kind.START or not watch.version:
        return history
    revision = Revision(version=watch.version, definition=watch.definition)
    if not history.releases:
        history = _added(history, _next(history, revision, Origin.FOUND, Phase.UNVERIFIED, ready_at))
    release = history.of_revision(revision)
    if release is None or release.ready_at or release.failure:
        return history
    return _with(history, replace(release, ready_at=ready_at))


def _passed_again(history: History, watch: DeployWatch) -> History:
    """A watch of the whole service after a start, a repair or a recovery verifies what runs."""
    now, revision = watch.ended_at or 0, Revision(version=watch.version, definition=watch.definition)
    release = next((each for each in history.releases if each.runs and each.revision.matches(revision)), None)
    if history.rolling is not None and not (watch.kind == RECOVERY and release is not None and release.may_be_kept):
        return history
    if release is None:
        history = _closed(_each(history, lambda each: replace(each, runs=False)))
        history = _added(history, release := _next(history, revision, Origin.FOUND, Phase.UNVERIFIED, now))
    release = replace(release, ready_at=release.ready_at or now)
    if release.phase is Phase.UNVERIFIED:
        return _after_success(history, _moved(release, Phase.PASSED, verified=True, due=False))
    attended = 2 * watch.usable * watch.poll >= watch.deadline - watch.settled  # no plane may have run
    if release.may_be_kept and attended and not watch.findings.crashes:
        return _after_success(history, _moved(release, Phase.KEPT, verified=not watch.findings.unchecked))
    return _with(history, release)


def _after_success(history: History, release: Release) -> History:
    def superseded(other: Release) -> Release:
        waits = other.number < release.number and other.phase is Phase.WATCHING
        return _moved(other, Phase.SUPERSEDED, runs=False) if waits else other

    return _with(_each(history, superseded), release)


def reopened(history: History, release: Release) -> History:
    """It gets another verdict."""
    phase = release.phase if release.phase is Phase.WATCHING else Phase.UNVERIFIED
    return _with(history, _moved(release, phase, due=True, verified=False, failure=None, rollback=None))


def left_alone(history: History, release: Release) -> History:
    """Its recovery no longer keeps it, which would split its application."""
    return _with(history, replace(release, left_alone=True))


def reprieved(history: History, release: Release) -> History:
    return _with(history, replace(release, reprieved=True))


def recalled(history: History) -> History:
    """A person's rollback is about to end its rollout."""
    return history if history.rolling is None else _with(history, replace(history.rolling, recalled=True))


def rollback_decided(history: History, decision: Rollback) -> History:
    if (release := history.of_rollback(decision.key)) is None or release.rollback is None:
        return history
    rollback = replace(decision, attempt=release.rollback.attempt, decided=True, refusal=decision.refusal[:TEXT_MAX])
    return _with(history, replace(release, rollback=rollback))


def rollback_lost(history: History, watch: DeployWatch) -> History:
    """The attempt had no effect, so the next one gets another key."""
    if (release := history.of_watch(watch.seq)) is None or release.rollback is None:
        return history
    attempt = release.rollback.attempt + 1
    rollback = Rollback(key=_key(watch, attempt), attempt=attempt)
    return _with(history, replace(release, rollback=rollback, rollback_due=False))


def rollback_accepted(history: History) -> History:
    """A person has dealt with the part that a rollback could not restore, or with a split of its application."""
    return _each(history, lambda each: replace(each, unrestored="", split_accepted=each.runs))


def rollback_rejected(history: History) -> History:
    return _each(
        history, lambda each: replace(each, rejected=True, recheck_at=0) if each.phase is Phase.FAILED else each
    )


def quarantine_cleared(history: History, cleared: Collection[Revision]) -> History:
    def forgiven(release: Release) -> Release:
        named = release.failure is not None and any(map(release.revision.matches, cleared))
        return replace(release, cleared=True, recheck_at=0) if named else release

    return _each(history, forgiven)


def _key(watch: DeployWatch, attempt: int) -> str:
    named = ["deploy_watch", watch.service, watch.seq, watch.started]
    return digest([*named, attempt] if attempt else named).removeprefix("sha256:")


def _closed(history: History) -> History:
    """End the failed releases that no longer run. One whose rollback is still to be decided may have left a mixture."""
    current = history.current
    mixed = sum(each.runs for each in history.releases) > 1

    def closed(release: Release) -> Release:
        if release.phase is not Phase.FAILED or release.runs or current is None:
            return release
        if current.number < release.number and mixed and release.rollback is not None:
            return release
        back = current.number < release.number or current.is_rollback
        return _moved(release, Phase.ROLLED_BACK if back else Phase.SUPERSEDED)

    return _each(history, closed)


def _moved(release: Release, to: Phase, **changes: object) -> Release:
    return replace(release, phase=to if to is release.phase else RELEASE.advance(release.phase, to), **changes)


def _next(history: History, revision: Revision, origin: Origin, phase: Phase, at: Micros) -> Release:
    number = history.releases[0].number + 1 if history.releases else 1
    return Release(number=number, revision=revision, origin=origin, phase=phase, at=at, runs=True)


def _added(history: History, release: Release) -> History:
    last_good = next((each for each in history.candidates() if not (each.has_failed or each.runs)), None)
    newer, older = history.releases[: KEPT_MAX - 1], history.releases[KEPT_MAX - 1 :]
    return replace(history, releases=(release, *newer, *(each for each in older if each.runs or each is last_good)))


def _with(history: History, release: Release) -> History:
    return _each(history, lambda each: release if each.number == release.number else each)


def _each(history: History, change: Callable[[Release], Release]) -> History:
    return replace(history, releases=tuple(map(change, history.releases)))

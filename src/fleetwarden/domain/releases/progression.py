"""The events in the life of a release. Each is a pure function from a service's history to the next one.

`watches.progression` has the events that watches cause.
"""

from collections.abc import Collection, Mapping

import msgspec
from msgspec.structs import replace

from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord, Outcome, Revision, Source
from fleetwarden.domain.fleet import ObservedService, Presence, ServiceStatus
from fleetwarden.domain.identifiers import JsonValue, Micros, digest
from fleetwarden.domain.images import digest_in, parse_reference, same_tag
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.protection.record import Protection
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases import data_outcomes, revisions, versions
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.edits import added, moved, next_release, with_each, with_failures_closed, with_release
from fleetwarden.domain.releases.history import (
    Failure,
    FailureCause,
    History,
    Origin,
    Release,
    Rollback,
    running_revisions,
)

TEXT_MAX = 400
ATTEMPTS_MAX = 3  # of a rollback that has no effect
WITHHELD_MAX = 20


class Running(Record):
    """What an observation shows of a service's revisions. With `healthy`, every replica is ready."""

    revisions: tuple[Revision, ...]
    healthy: bool = False
    reverted: bool = False  # by its platform
    snapshots: tuple[str, ...] | None = None  # see `ObservedService`
    labels: Mapping[str, str] = {}  # of their images, by definition
    digests: tuple[str, ...] = ()  # of a followed image, if all replicas run it
    tool: str = ""  # see `ObservedService.released_by`

    @property
    def complete(self) -> bool:
        """Whether every replica is ready on one revision."""
        return self.healthy and len(self.revisions) == 1

    @classmethod
    def of(cls, seen: ObservedService) -> Running:
        """Return what runs according to an observation. `revisions` is empty if the observation does not show them."""
        known = seen.presence is Presence.STARTED and seen.status is not ServiceStatus.UNKNOWN and seen.total > 0
        in_flux = versions.unclear(seen) or seen.rollout_paused
        running = running_revisions(seen) if known and not in_flux else ()
        healthy = seen.status is ServiceStatus.UP and not seen.rolling_out
        labels = {each.definition: each.version_label for each in seen.instances if each.version_label}
        return cls(
            revisions=tuple(running),
            healthy=healthy,
            reverted=bool(seen.reverted),
            snapshots=seen.snapshots,
            labels=labels,
            digests=seen.image.digests if seen.image and len(running) == 1 else (),
            tool=seen.released_by,
        )

    @classmethod
    def in_evidence(cls, facts: Mapping[str, JsonValue]) -> Running:
        """Return what was running when a request was made, according to the facts in its evidence."""
        running = [each.revision for each in revisions.known_from(facts) if each.replicas]
        has_template = bool(facts.get("template"))  # the platform makes all new replicas from one definition
        is_rolling_out = has_template and len(running) > 1
        healthy = facts.get("status") == ServiceStatus.UP and not is_rolling_out
        if has_template or (facts.get("version") and not running):
            running = [Revision(version=facts.get("version", ""), definition=facts.get("template", ""))]
        return cls(revisions=tuple(running), healthy=healthy)


def action_began(history: History, record: OutboxRecord, now: Micros, *, failed_elsewhere: bool = False) -> History:
    """Add the release that a deploy, a rollback or the restart for an edit begins.

    This is part of the transaction that fences the action. With `failed_elsewhere`, the current release has failed on
    another member of its application.
    """
    request, facts = record.request, record.request.evidence.facts
    history = observed(history, Running.in_evidence(facts), now, external=False)
    current = history.current
    if current is not None:
        left = replace(current, failed_elsewhere=failed_elsewhere)
        history = with_release(history, _about_to_be_left(left, request, now))
    failed = history.of_rollback(request.key) if request.kind == Kind.ROLLBACK else None
    application = application_of(request)
    down_for_release = history.unrecovered or (current is not None and current.has_failed)
    down_for_other_cause = not (facts.get("ready") or down_for_release)
    release = replace(
        next_release(history, request.revision or Revision(), _origin(history, request, failed), Phase.ROLLING, now),
        action_seq=record.seq,
        undoes=None if failed is None else failed.number,
        in_outage=request.source == Source.FOLLOW and down_for_other_cause,
        application="" if application is None else application.id,
        protection=msgspec.convert(facts.get(versions.PROTECTION), Protection | None),
    )
    return added(history, release)


def _about_to_be_left(current: Release, request: ActionRequest, now: Micros) -> Release:
    """Return the running release with what a later rollback has to know, before the request replaces it."""
    if request.kind == Kind.DEPLOY:
        return replace(current, pinned=_pinned_before(current, request) or current.pinned)
    if request.kind == Kind.RESTART and not (current.ready_at or current.failure):
        # Only a release that was ready is a rollback target, and an edit that a repair tries must be reversible.
        return replace(current, ready_at=now)
    if request.kind == Kind.ROLLBACK and current.phase is Phase.WATCHING:
        return replace(current, recalled=True)
    return current


def _pinned_before(current: Release, deploy: ActionRequest) -> str:
    """Return the running tag with its digest if the deploy brings another image of that tag, or else "".

    After that deploy, the tag names the new image, so a rollback needs the digest to find the old image.
    """
    running_digest = deploy.evidence.facts.get(revisions.DIGEST)
    reference = parse_reference(current.revision.version)
    if not running_digest or reference is None or reference.digest or deploy.revision is None:
        return ""
    if not same_tag(current.revision.version, deploy.revision.version):
        return ""
    return reference.pinned(reference.tag, running_digest)


def _origin(history: History, request: ActionRequest, failed: Release | None) -> Origin:
    """Return the origin of the request's release. `failed` is the release that the request rolls back automatically."""
    if request.kind == Kind.RESTART:
        return Origin.EDIT
    if request.kind != Kind.ROLLBACK:
        return Origin.FOLLOW if request.source == Source.FOLLOW else Origin.DEPLOY
    revision = request.revision or Revision()
    target = history.of_revision(revision)
    if failed is not None and target is not None and target.phase is Phase.WATCHING:
        return target.origin  # the target has no verdict yet, so it is judged like a release
    return Origin.DEPLOY if history.is_candidate(revision) else Origin.ROLLBACK


def action_ended(
    history: History, record: OutboxRecord, outcome: Outcome | None, now: Micros, *, watched: bool
) -> History:
    """End the rollout of the action's release, as part of the transaction that settles the action.

    `outcome` is None if the action's call did not begin. With `watched`, a watch begins in the same transaction.
    Without a watch, the release is cancelled, unless its rollout has ended halfway.
    """
    release, rollout = history.rolling, record.rollout
    if release is None or release.action_seq != record.seq:
        return history
    halted = rollout if outcome is None or not outcome.ok else None
    reverted = halted is not None and halted.replacing  # it halted after its first replacement had begun
    disturbed = reverted or (halted is not None and bool(halted.jobs)) or release.is_rollback
    history = replace(history, at=now, unrecovered=history.unrecovered or disturbed)
    replaced_none = rollout is not None and not rollout.replaced
    if release.is_deploy and replaced_none and (reverted or watched):
        history = with_each(
            history, _with_rollback_displaced
        )  # a failed release that this deploy was to fix still runs
    if outcome is None or not (watched or outcome.code == "partial"):
        if outcome is not None and reverted and release.in_outage:
            # Record a failure, since repeating this update would only disturb its application.
            reason = halted.halt.reason if halted and halted.halt else untyped(outcome.detail)
            failure = Failure(cause=FailureCause.ALREADY_DOWN, at=now, reason=reason.shortened(TEXT_MAX))
            release = replace(release, failure=failure)
        release = data_outcomes.of_cancelled(release, rollout)
        return with_release(history, moved(release, Phase.CANCELLED, runs=False, at=now))
    release = _with_outcome(release, outcome, now)
    if record.request.kind == Kind.ROLLBACK:
        release = data_outcomes.of_rollback(history, release, record.request, rollout)
    else:
        release = data_outcomes.of_deploy(release, rollout, has_halted=not outcome.ok)
    if not watched:
        release = moved(release, Phase.UNVERIFIED, due=True)
    if record.request.kind == Kind.ROLLBACK:
        history = replace(history, withheld=_withheld(history, release))
    elif release.origin is not Origin.EDIT and (outcome.ok or outcome.code == "partial"):
        history = replace(history, withheld=())
    if outcome.ok:
        history = with_each(history, lambda other: replace(other, runs=False, due=False))
    history = with_release(history, release)
    return replace(with_failures_closed(history), unconfirmed=release.number)


def _with_outcome(release: Release, outcome: Outcome, now: Micros) -> Release:
    """Return the release with what its action has done to the replicas."""
    definition = str(outcome.evidence.get(revisions.DEFINITION, release.revision.definition))
    return replace(
        release,
        revision=replace(release.revision, definition=definition),
        at=now,
        partial=not outcome.ok,
        unrestored=str(outcome.evidence.get(versions.UNRESTORED, ""))[:TEXT_MAX],
    )


def _with_rollback_displaced(release: Release) -> Release:
    """Record that a deploy took the place of this release's rollback, and then replaced no replica.

    The failed release still runs, so the flag `displaced` has its rollback proposed again. Any other release is
    returned unchanged, as is one whose rollback already has an action or was refused.
    """
    rollback = release.rollback
    if release.phase is not Phase.FAILED or not release.runs or rollback is None:
        return release
    if rollback.action_seq or rollback.refusal:
        return release
    return replace(release, rollback=replace(rollback, displaced=True))


def _withheld(history: History, rollback: Release) -> tuple[str, ...]:
    """Return the versions that no controller may deploy again after this rollback, newest first.

    A person's rollback adds every version that was running. An automatic rollback adds only the versions that have
    failed or could not be pulled. The version that the rollback restores is no longer withheld.
    """
    left = [each for each in history.releases if each.runs]
    is_automatic = rollback.undoes is not None
    if is_automatic:
        left = [each for each in left if each.has_failed or each.cause is FailureCause.NOT_PULLED]
        left = [each for each in left if not each.unjudged]
    names = dict.fromkeys((*(each.revision.version for each in left), *history.withheld))
    return tuple(name for name in names if name != rollback.revision.version)[:WITHHELD_MAX]


def observed(history: History, running: Running, at: Micros, *, external: bool) -> History:
    """Record which releases run, from an observation made while no action is open.

    With `external`, other tools can release the service too, so an unknown revision counts as their release.
    """
    if not running.revisions or at < history.at:
        return history
    after = history
    if history.rolling is not None:  # its action has ended without a record of that
        after = with_release(history, moved(history.rolling, Phase.CANCELLED, runs=False))
    unconfirmed = after.numbered(history.unconfirmed)
    owners: set[int] = set()  # the numbers of the releases that the running revisions belong to
    for revision in running.revisions:
        owner = _known_owner(after, revision, running, unconfirmed, owners, external=external)
        if owner is None:
            is_own = unconfirmed is not None and unconfirmed.revision.version == revision.version
            by_other_tool = external and not (is_own or running.reverted)
            owner = _new_owner(after, revision, at, external=by_other_tool)
            owner = replace(owner, tool=running.tool) if by_other_tool else owner
            after = added(after, owner)
        after = with_release(after, _seen_running(owner, revision, running, at))
        owners.add(owner.number)
    after = with_failures_closed(
        with_each(after, lambda each: each if each.number in owners else replace(each, runs=False))
    )
    if running.snapshots is not None:
        not_removed = ("", *running.snapshots)  # "" is the id of a release that made no snapshot
        after = with_each(after, lambda each: replace(each, snapshot_removed=each.snapshot not in not_removed))
    after = replace(after, unconfirmed=None, unrecovered=after.unrecovered and not running.healthy)
    return history if after == history else replace(after, at=at)


def found_dormant(history: History, seen: ObservedService) -> History:
    """Begin an empty history with the template of a workload that is scaled to zero.

    A later template then counts as a release, and has a revision to go back to.
    """
    if history.releases or seen.total or not seen.template or seen.presence is not Presence.STARTED:
        return history
    [revision] = running_revisions(seen)
    release = replace(next_release(history, revision, Origin.FOUND, Phase.UNVERIFIED, seen.observed_at), dormant=True)
    return replace(added(history, release), at=seen.observed_at)


def _known_owner(
    history: History,
    revision: Revision,
    running: Running,
    unconfirmed: Release | None,
    taken: Collection[int],
    *,
    external: bool,
) -> Release | None:
    """Return the recorded release that a running revision belongs to, or None if the revision is a new release.

    `unconfirmed` is the plane's own release that no observation has shown yet. `taken` releases own other revisions.
    """
    free = (each for each in history.releases if each.runs and each.number not in taken)
    for release in sorted(free, key=lambda each: each.revision != revision):  # an exact match first
        if release.revision.matches(revision):
            return release
    skipped = False  # whether the plane's rollout has left out a replica, such as one that was stopped or paused
    if unconfirmed is not None:
        is_free = unconfirmed.number not in taken and not unconfirmed.partial
        if is_free and unconfirmed.revision.version == revision.version:
            return unconfirmed  # the platform has completed its definition
        skipped = len(running.revisions) > 1 and any(map(unconfirmed.revision.matches, running.revisions))
    earlier = history.of_revision(revision)
    if earlier is None or earlier.number in taken:
        return None
    if running.reverted or skipped:
        return earlier
    # Where no other tool releases the service, only a start can have brought a failed revision back.
    return earlier if earlier.has_failed and not external else None


def _new_owner(history: History, revision: Revision, at: Micros, *, external: bool) -> Release:
    """Return a new release for a running revision that belongs to no recorded release.

    With `external`, the revision counts as another tool's release, which is due for a watch. It only counts as found if
    its definition is unknown, if this is the service's first observation, or if the observation has already added a
    release to watch.
    """
    is_first_observation = not history.at
    has_one_to_watch = any(each.due and each.at == at for each in history.releases)
    if external and revision.definition and not (is_first_observation or has_one_to_watch):
        return replace(next_release(history, revision, Origin.EXTERNAL, Phase.UNVERIFIED, at), due=True)
    return next_release(history, revision, Origin.FOUND, Phase.UNVERIFIED, at)


def _seen_running(release: Release, revision: Revision, running: Running, at: Micros) -> Release:
    """Record that the release runs, when it became ready, and how the observation identifies its image."""
    # A release is ready once it is healthy and the only revision. A rollback's target has proved itself before.
    ready = running.healthy if release.origin is Origin.ROLLBACK else running.complete
    failed_at = 0 if release.failure is None else release.failure.at
    was_ready_since_failure = (release.ready_at or 0) > failed_at  # or at all, if the release has not failed
    if ready and not was_ready_since_failure:
        release = replace(release, ready_at=at)
    if running.digests and release.origin in (Origin.EXTERNAL, Origin.DEPLOY) and not release.is_rollback:
        release = replace(release, digests=running.digests)
    deployed_by_tag = bool(release.action_seq) and not digest_in(release.revision.version)  # the tag may move
    label = "" if deployed_by_tag else running.labels.get(revision.definition, release.label)
    return replace(
        release, revision=revision if revision.definition else release.revision, runs=True, dormant=False, label=label
    )


def reopened(history: History, release: Release) -> History:
    """Withdraw the verdict on a release, with its failure and rollback, so that the release is watched again."""
    phase = release.phase if release.phase is Phase.WATCHING else Phase.UNVERIFIED
    return with_release(history, moved(release, phase, due=True, failure=None, rollback=None))


def recalled(history: History) -> History:
    """Record that a person's rollback is about to end the rollout in progress."""
    return history if history.rolling is None else with_release(history, replace(history.rolling, recalled=True))


def called_back(history: History, number: int, reason: str, now: Micros) -> History:
    """Fail a release because its application is rolled back, not by a watch, and give it a rollback."""
    release = history.numbered(number)
    assert release is not None
    failed = moved(
        release,
        Phase.FAILED,
        failure=Failure(cause=FailureCause.TOGETHER, at=now, reason=untyped(reason)),
        rollback=rollback_attempt(history, release, now),
        watch_seq=None,
        due=False,
        alert="",
    )
    return replace(with_release(history, failed), unrecovered=True)


def rollback_attempt(history: History, release: Release, failed_at: Micros, attempt: int = 0) -> Rollback:
    """Return an undecided attempt at the release's rollback, with an idempotency key of its own."""
    key = digest(["rollback", history.service, release.number, failed_at, attempt])
    return Rollback(key=key.removeprefix("sha256:"), attempt=attempt)


def rollback_lost(history: History, number: int) -> History:
    """Begin the next attempt at the rollback of the release with this number, since the last one had no effect."""
    release = history.numbered(number)
    if release is None or release.rollback is None or release.failure is None:
        return history
    rollback = rollback_attempt(history, release, release.failure.at, release.rollback.attempt + 1)
    return with_release(history, replace(release, rollback=rollback))


def rollback_began(history: History, number: int, rollback: Rollback) -> History:
    """Record the rollback that a playbook has begun for the release with this number."""
    return with_each(history, lambda each: replace(each, rollback=rollback) if each.number == number else each)


def rollback_decided(history: History, decision: Rollback) -> History:
    """Record the result of an attempt at a rollback: its action, its pending approval or its refusal."""
    release = history.of_rollback(decision.key)
    if release is None or release.rollback is None:
        return history
    rollback = replace(
        decision,
        attempt=release.rollback.attempt,
        displaced=release.rollback.displaced,
        decided=True,
        refusal=decision.refusal[:TEXT_MAX],
    )
    return with_release(history, replace(release, rollback=rollback))


def rollback_accepted(history: History) -> History:
    """Record that a person has dealt with what a rollback could not restore, or with a split of the application."""
    return with_each(history, lambda each: replace(each, unrestored="", split_accepted=each.runs))


def rollback_rejected(history: History) -> History:
    """Record that a person has rejected the rollback of each failed release.

    The person wants to keep the release, so `recheck_at` is reset, and a watch of its recovery may begin at once.
    """
    return with_each(
        history, lambda each: replace(each, rejected=True, recheck_at=0) if each.phase is Phase.FAILED else each
    )


def quarantine_cleared(history: History, cleared: Collection[Revision]) -> History:
    """Record that a person has cleared the quarantine of these revisions, in each of their failed releases.

    The person wants to keep such a release, so `recheck_at` is reset, and a watch of its recovery may begin at once.
    """

    def forgiven(release: Release) -> Release:
        is_cleared = release.failure is not None and any(map(release.revision.matches, cleared))
        return replace(release, cleared=True, recheck_at=0) if is_cleared else release

    return with_each(history, forgiven)

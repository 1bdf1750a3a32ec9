"""Decide in one transaction the state of each follower, and which new images to propose.

The services that are offered one digest take it one first, and the rest after its watch has passed. That one is chosen
among those that policy allows by itself, so that an approval is requested only if no other can try the image.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.controllers.admission.gate import precheck
from fleetwarden.controllers.reconciler.backoff import ProposalFilter
from fleetwarden.controllers.state.image_verdicts import quarantined_digests
from fleetwarden.controllers.updates.history import Attempt, Stage, attempt_of, change_in_progress, release_of_tag
from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, Source, Verdict
from fleetwarden.domain.availability.judgement import has_failed
from fleetwarden.domain.availability.outages import OUTAGE_MIN
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import DesiredState, Presence, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.lifecycles import OPEN_RECORDS, ApprovalState
from fleetwarden.domain.rollouts.releases import Origin
from fleetwarden.domain.rollouts.watch import Quarantine
from fleetwarden.domain.updates.candidates import Follower, compared, same_image
from fleetwarden.domain.updates.model import Image, Repository, Update, UpdateState

__all__ = ["UpdatePlanner"]

CONCURRENT_MAX = 4  # updates that roll out at once, since many starts on one host would fail each other's checks
_TIMED = (Cause.WINDOW, Cause.LIMIT, Cause.RATE, Cause.BACKOFF)  # waited out, since an update is not urgent
_PASSING = (*_TIMED, Cause.BUSY, Cause.STALE, Cause.UNVERIFIED, Cause.DEPENDENCY, Cause.BREAKER)
_RETRIED = {
    Stage.NOT_PULLED: UpdateState.ERROR,
    Stage.NOT_BACKED_UP: UpdateState.HELD,
    Stage.POSTPONED: UpdateState.WAITING,
}


@dataclass(slots=True)
class _Member:
    follower: Follower
    update: Update
    attempt: Attempt = field(default_factory=Attempt)
    request: ActionRequest | None = None
    automatic: bool = False

    @property
    def name(self) -> str:
        return self.follower.service.name

    def set(self, state: UpdateState, reason: str, *, until: Micros | None = None, command: str = "") -> None:
        self.update = replace(self.update, state=state, reason=reason, until=until, command=command)

    def stop_at(self, attempt: Attempt) -> None:
        if attempt.stage in _RETRIED:
            self.set(_RETRIED[attempt.stage], attempt.reason, until=attempt.until, command="fleetwarden updates check")
        else:
            self.set(UpdateState.HELD, attempt.reason, until=attempt.until, command=self.by_hand)

    @property
    def by_hand(self) -> str:
        return f"fleetwarden deploy {self.name} {self.update.available} --reason …"


class UpdatePlanner:
    """`request_of` builds a follower's request. `unready` says why a service has to wait for the plane, or None.

    `refused` has, by service, the state and reason after its actuator has lately refused an update.
    """

    def __init__(
        self,
        context: PolicyContext,
        deferrals: ProposalFilter,
        request_of: Callable[[Follower, Update], ActionRequest],
        unready: Callable[[str], str | None],
        refused: Mapping[str, tuple[UpdateState, str]],
        requested_at: Micros,
    ) -> None:
        self._context, self._tx, self._deferrals = context, context.tx, deferrals
        self._request_of, self._unready, self._refused = request_of, unready, refused
        self._requested_at = requested_at
        self._fleet = context.configuration.fleet
        self._quarantines = quarantined_digests(self._tx)
        self._open = self._tx.releases.open()
        self._free = CONCURRENT_MAX - len(self._rolling_out())
        self._chosen: dict[str, ActionRequest] = {}

    def _rolling_out(self) -> set[str]:
        """An orchestrator goes on after the action has ended."""
        records = self._tx.outbox.in_state(*OPEN_RECORDS)
        requests = (each.request for each in records if not (each.rollout and each.rollout.unapproved))
        watched = ((name, each.watched) for name, each in self._open.items())
        unready = (name for name, each in watched if each and each.origin is Origin.FOLLOW and each.ready_at is None)
        return {*unready, *(each.target for each in requests if each.source == Source.FOLLOW)}

    def plan(
        self, followers: Sequence[Follower], repositories: Mapping[str, Repository], before: Mapping[str, Update]
    ) -> tuple[list[Update], list[ActionRequest]]:
        members, now = [], self._tx.now()
        cohorts: dict[str, list[_Member]] = defaultdict(list)
        running: dict[str, list[_Member]] = defaultdict(list)
        for follower in followers:
            repository = repositories.get(follower.reference.repository)
            update, image = compared(follower, repository, now)
            members.append(member := _Member(follower, update))
            if repository is not None and image is not None:
                if (failure := self._failure(image, follower, repository)) is None:
                    cohorts[image.digest].append(member)
                else:
                    self._failed(member, failure)
                continue
            for digest in follower.image.digests:
                running[digest].append(member)
            known = before.get(member.name)
            same = known is not None and replace(known, verified=(), announced="") == update
            settled = same and not self._quarantined(follower)
            if known is not None and settled and known.verified == follower.image.digests:
                member.update = known
            elif not (settled and follower.reference.digest):
                self._after_update(member)
        for digest, cohort in cohorts.items():
            self._cohort(digest, cohort, running.get(digest, ()))
        return [each.update for each in members], list(self._chosen.values())

    def _failure(self, image: Image, follower: Follower, repository: Repository) -> Quarantine | None:
        same = (row for digest, row in self._quarantines.items() if same_image(image, [digest], follower, repository))
        return next(same, None)

    def _failed(self, member: _Member, row: Quarantine) -> None:
        command = f"fleetwarden quarantine clear {row.service} --reason …"
        member.set(UpdateState.FAILED, f"it failed on {row.service}: {row.reason[:200]}", command=command)

    def _after_update(self, member: _Member) -> None:
        """A service that runs the newest image may still be watched, or wait for its rollback."""
        follower = member.follower
        if (row := self._quarantined(follower)) is not None:
            reason = f"it runs an image that has failed on {row.service}: {row.reason[:200]}"
            member.set(UpdateState.FAILED, reason, command=f"fleetwarden explain {member.name}")
        elif not follower.reference.digest:
            if (release := release_of_tag(self._tx.releases.of(member.name), follower)) and release.verified:
                member.update = replace(member.update, verified=follower.image.digests)
        elif member.update.state is not UpdateState.ERROR:
            version, reason = change_in_progress(self._tx, member.name)
            if digest_in(version) == follower.reference.digest:
                member.set(UpdateState.UPDATING, reason)

    def _quarantined(self, follower: Follower) -> Quarantine | None:
        return next(filter(None, map(self._quarantines.get, follower.image.digests)), None)

    def _cohort(self, digest: str, cohort: Sequence[_Member], running: Collection[_Member]) -> None:
        for member in (*cohort, *running):
            member.attempt = attempt_of(self._tx, member.follower, {digest}, self._requested_at)
        for member in cohort:
            if member.attempt.stage is Stage.APPROVAL and self._is_allowed_now(member):
                member.attempt = Attempt()  # the gate withdraws the approval
        first = {member.attempt.stage: member for member in reversed((*cohort, *running))}
        ready = [member for member in cohort if self._is_open(member)]
        trial = None if Stage.PASSED in first else first.get(Stage.IN_PROGRESS) or first.get(Stage.APPROVAL)
        objection = None if Stage.PASSED in first else first.get(Stage.DECLINED) or first.get(Stage.EXPIRED)
        objection = objection or (None if Stage.PASSED in first else next(filter(None, map(first.get, _RETRIED)), None))
        if trial is None and objection is not None:
            for member in ready:
                member.stop_at(objection.attempt)
            return
        if trial is None:
            ready = [member for member in ready if self._is_permitted(member)]
            ready.sort(key=self._rank)
        for member in ready:
            if trial is not None:
                member.set(UpdateState.WAITING, f"{trial.name} takes it first")
            elif self._choose(member) and Stage.PASSED not in first:
                trial = member

    def _is_allowed_now(self, member: _Member) -> bool:
        """Whether the cause of its approval has gone, as after an edit of the policy."""
        return precheck(self._context, self._request_of(member.follower, member.update))[1] is None

    def _needs_fix(self, member: _Member) -> bool:
        """Whether it runs an image that has failed, or has not recovered from one."""
        follower = member.follower
        failed = follower.observed.version in follower.service.aside or self._quarantined(follower) is not None
        return failed or self._is_unrecovered(member)

    def _is_unrecovered(self, member: _Member) -> bool:
        """Whether a release was taken back, and the earlier revision does not start either."""
        history, observed = self._open.get(member.name), member.follower.observed
        if history is None or not history.unrecovered or observed.observed_at <= history.at:
            return False
        starts = ((each.starting_since or 0, each.start_period_s) for each in observed.instances if each.protected)
        late = [observed.observed_at - since > max(OUTAGE_MIN, period_s * SECOND) for since, period_s in starts]
        return all(late) if late else has_failed(observed)

    def _earlier_change(self, member: _Member) -> str:
        """A fix does not wait for the verdict on a rollback that has not helped."""
        reason = change_in_progress(self._tx, member.name)[1]
        if reason and self._is_unrecovered(member) and (watched := self._open[member.name].watched):
            acting = self._tx.outbox.rollout_of(member.name) or self._tx.outbox.open_of(member.name)
            if watched.is_rollback and acting is None:
                return ""
        return reason or "it is rolling out" * member.follower.observed.rolling_out

    def _rank(self, member: _Member) -> tuple[object, ...]:
        """One with a backup goes first, since the others may share its data.

        The risk is otherwise least where no service depends on it, and other replicas serve while one is replaced.
        """
        follower, dependants = member.follower, self._fleet.index.dependants.get(member.name, ())
        priority = follower.service.rollout.before is None, not member.automatic, not self._needs_fix(member)
        return *priority, len(dependants), follower.observed.total < 2, member.name

    def _is_open(self, member: _Member) -> bool:
        """Whether nothing in the service's own state holds the image. Otherwise its state says what does."""
        attempt, service, observed = member.attempt, member.follower.service, member.follower.observed
        if attempt.stage is Stage.IN_PROGRESS:
            member.set(UpdateState.UPDATING, attempt.reason)
        elif attempt.stage is Stage.APPROVAL:
            member.set(UpdateState.WAITING, attempt.reason, command=f"fleetwarden approvals grant {attempt.approval}")
            member.update = replace(member.update, approval=attempt.approval)
        elif attempt.stage is not Stage.NONE:
            member.stop_at(attempt)
        elif member.update.state is not UpdateState.AVAILABLE:
            return False
        elif self._is_pinned(member.follower):
            reason = "its image is pinned to a digest: remove that, or set follow on the service itself"
            member.set(UpdateState.HELD, reason)
        elif observed.presence is not Presence.STARTED or service.desired is DesiredState.STOPPED or not observed.total:
            member.set(UpdateState.HELD, "it is not running")
        elif reason := self._earlier_change(member):
            member.set(UpdateState.WAITING, f"an earlier change is not finished: {reason}")
        elif observed.status is not ServiceStatus.UP and not self._needs_fix(member):
            reason = "it is not healthy, so a new image could not be judged"
            member.set(UpdateState.HELD, reason, command=member.by_hand)
        elif other := [each for each in self._tx.approvals.open_of(member.name, Kind.DEPLOY) if not _outdated(each)]:
            member.set(UpdateState.WAITING, f"another deploy is requested ({other[0].id})")
        else:
            return True
        return False

    def _is_pinned(self, follower: Follower) -> bool:
        """A digest that no action of the plane has set is the user's choice, which a whole selector does not undo."""
        if not (follower.block.of_selector and follower.reference.digest):
            return False
        running, releases = follower.observed.version, self._tx.releases.of(follower.service.name).effective
        return not any(
            each.pinned == running or (each.is_deploy and each.revision.version == running) for each in releases
        )

    def _is_permitted(self, member: _Member) -> bool:
        """Whether policy would allow the update or ask for approval. Nothing is written for one that it would deny."""
        service, request = member.follower.service, self._request_of(member.follower, member.update)
        if request.dry_run or service.mode != "live":
            reason = f"its mode is {service.mode}" if service.mode != "live" else "FLEET_ACTUATOR leaves it out"
            member.set(
                UpdateState.AVAILABLE, f"{reason}, so it is not deployed; {member.update.reason}".removesuffix("; ")
            )
            return False
        if member.name in self._refused:
            member.set(*self._refused[member.name])
            return False
        if (trouble := self._unready(member.name)) is not None:
            member.set(UpdateState.WAITING, trouble)
            return False
        deferral = self._deferrals.one(self._tx, request, self._fleet.services, {})
        subject, block = precheck(self._context, request)
        asks = subject.ruling is not None and subject.ruling.verdict is Verdict.QUEUE_APPROVAL
        if deferral is not None and deferral.block is not None:
            block = deferral.block
        elif block is None or (asks and not (block.cause in _TIMED and block.until)):
            member.request, member.automatic = request, block is None
            return True
        self._blocked(member, block)
        return False

    def _blocked(self, member: _Member, block: Block) -> None:
        if block.cause in _PASSING:
            reasons = {Cause.WINDOW: "it is outside the maintenance window", Cause.LIMIT: "the blast radius is used up"}
            reason = reasons.get(block.cause, block.reason.removeprefix("denied, "))
            member.set(UpdateState.WAITING, reason, until=block.until)
        else:
            member.set(UpdateState.HELD, block.reason, command=block.command)

    def _choose(self, member: _Member) -> bool:
        assert member.request is not None
        service = member.follower.service
        related = (*service.depends_on, *self._fleet.index.dependants.get(member.name, ()))
        busy = next((name for name in related if name in self._chosen or change_in_progress(self._tx, name)[1]), None)
        if busy is not None:  # either would fail the watch of the other
            member.set(UpdateState.WAITING, f"{busy} is being changed, and one depends on the other")
        elif member.automatic and self._free <= 0:
            member.set(UpdateState.WAITING, f"{CONCURRENT_MAX} other updates are rolling out")
        else:
            self._free -= member.automatic
            self._chosen[member.name] = member.request
            member.set(UpdateState.WAITING, "it is being proposed")
        return member.name in self._chosen


def _outdated(approval: ActionApproval) -> bool:
    """Whether it is for an earlier image, or no longer required, and so is about to be withdrawn."""
    return approval.request.source == Source.FOLLOW and approval.status is ApprovalState.PENDING

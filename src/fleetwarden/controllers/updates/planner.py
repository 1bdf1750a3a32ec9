"""Decide in one transaction the state of each follower, and which new images to propose.

The applications that are offered one digest take it one first, and the rest after its watch has passed. That one is
chosen among those that policy allows by itself, so that an approval is requested only if no other can try the image.
A service that moves with no other is an application of its own.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property

from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.controllers.admission.gate import precheck
from fleetwarden.controllers.admission.preconditions import Subject, dependencies_ready
from fleetwarden.controllers.reconciler.backoff import ProposalFilter
from fleetwarden.controllers.state import applications
from fleetwarden.controllers.state.image_verdicts import quarantined_digests
from fleetwarden.controllers.state.update_choices import all_choices
from fleetwarden.controllers.updates.candidate import RETRIED, Candidate
from fleetwarden.controllers.updates.first_host import FirstHost
from fleetwarden.controllers.updates.grouping import (
    application_for,
    grouped,
    waits_for_set,
    with_ahead,
    with_approve_label,
    with_jobs,
    with_unfollowed,
)
from fleetwarden.controllers.updates.history import Attempt, Stage, attempt_of, change_in_progress, release_of_tag
from fleetwarden.domain import rollout_state
from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, Source, Verdict
from fleetwarden.domain.availability.allowance import keeps_crashing
from fleetwarden.domain.availability.judgement import has_failed
from fleetwarden.domain.availability.outages import OUTAGE_MIN
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.fleet import DesiredState, ObservedService, Presence, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.incidents.model import Fault
from fleetwarden.domain.lifecycles import OPEN_RECORDS, ApprovalState, Phase
from fleetwarden.domain.reconciliation.planner import identity, undecidable
from fleetwarden.domain.redaction import split_output
from fleetwarden.domain.rollouts.applications import Application, Member, application_of, with_application
from fleetwarden.domain.rollouts.releases import Origin
from fleetwarden.domain.rollouts.watch import Quarantine
from fleetwarden.domain.updates.candidates import Follower, compared, same_image
from fleetwarden.domain.updates.choices import Choices, held_by_choice, rolled_back_number
from fleetwarden.domain.updates.model import Choice, Image, Repository, Update, UpdateState
from fleetwarden.domain.updates.pins import pin_in_file

__all__ = ["UpdatePlanner"]

CONCURRENT_MAX = 4  # updates that roll out at once, since many starts on one host would fail each other's checks
GATHERING: Micros = 30 * SECOND  # for the members of an application to begin
REPAIRS_FIRST: Micros = 300 * SECOND
_TIMED = (Cause.WINDOW, Cause.LIMIT, Cause.RATE, Cause.BACKOFF)  # waited out, since an update is not urgent
_PASSING = (*_TIMED, Cause.BUSY, Cause.STALE, Cause.UNVERIFIED, Cause.DEPENDENCY, Cause.BREAKER)


class UpdatePlanner:
    """Plans one pass over the services that follow a registry.

    `request_of` builds a follower's request. `unready` returns why a service has to wait for the plane, or None.
    `refused` has, by service, the state and reason after its actuator has lately refused an update. `dependencies` has
    the recent observations of the services that followers depend on.
    """

    def __init__(
        self,
        context: PolicyContext,
        deferrals: ProposalFilter,
        request_of: Callable[[Follower, Update], ActionRequest],
        unready: Callable[[str], str | None],
        refused: Mapping[str, tuple[UpdateState, str]],
        requested_at: Micros,
        dependencies: Mapping[str, ObservedService],
        first_host: FirstHost,
    ) -> None:
        self._context, self._tx, self._deferrals = context, context.tx, deferrals
        self._request_of, self._unready, self._refused = request_of, unready, refused
        self._requested_at, self._dependencies = requested_at, dependencies
        self._first_host = first_host
        self._fleet = context.configuration.fleet
        self._quarantines = quarantined_digests(self._tx)
        self._choices = all_choices(self._tx)
        self._open = self._tx.releases.open()
        self._free = CONCURRENT_MAX - len(self._rolling_out())
        self._chosen: dict[str, ActionRequest] = {}
        self._members: dict[str, Candidate] = {}
        self._by_digest: dict[str, list[Candidate]] = defaultdict(list)  # those that are offered it
        self._running: dict[str, list[Candidate]] = defaultdict(list)
        self._gathering = ""  # a member that is about to join the release of its application

    def _rolling_out(self) -> set[str]:
        """Return the updates that are rolling out, also on an orchestrator. An application counts once."""
        records = self._tx.outbox.in_state(*OPEN_RECORDS)
        requests = (each.request for each in records if not (each.rollout and each.rollout.awaits_approval))
        own = ((each.target, application_of(each)) for each in requests if each.source == Source.FOLLOW)
        watched = ((name, each.watched) for name, each in self._open.items())
        unready = (
            each.application or name
            for name, each in watched
            if each and each.origin is Origin.FOLLOW and each.ready_at is None
        )
        return {*unready, *(name if application is None else application.id for name, application in own)}

    def plan(
        self, followers: Sequence[Follower], repositories: Mapping[str, Repository], before: Mapping[str, Update]
    ) -> tuple[list[Update], list[ActionRequest]]:
        """Return the state of each follower, and the requests to propose now. `before` has the stored states."""
        now, offered = self._tx.now(), []
        for follower in followers:
            repository = repositories.get(follower.reference.repository)
            update, image = compared(follower, repository, now)
            self._members[follower.service.name] = member = Candidate(follower, update, repository)
            if repository is not None and image is not None:
                if (failure := self._failure(image, follower, repository)) is None:
                    offered.append(member)
                    self._by_digest[image.digest].append(member)
                else:
                    self._failed(member, failure)
                continue
            for digest in follower.image.digests:
                self._running[digest].append(member)
            known = before.get(member.name)
            same = known is not None and replace(known, verified=(), announced="", labels={}) == update
            settled = same and not self._quarantined(follower)
            if known is not None and settled and known.verified == follower.image.digests:
                member.update = known
            elif not (settled and follower.reference.digest):
                self._after_update(member)
        for digest, cohort in self._by_digest.items():
            for member in (*cohort, *self._running.get(digest, ())):
                member.attempt = attempt_of(self._tx, member.follower, {digest}, self._checked_for(member))
        for member in offered:
            self._decline_rolled_back(member, before.get(member.name))
        joining = self._join_running_releases()
        moving = [each for each in offered if each.name not in joining]
        ready = [each for each in grouped(moving, self._members.values(), self._stays_behind) if self._may_go(each)]
        for application in sorted(ready, key=self._rank):
            if not self._waits_for_others(application):
                self._choose(application)
        return [each.update for each in self._members.values()], list(self._chosen.values())

    def _checked_for(self, member: Candidate) -> Micros:
        """Return when a check was requested, or 0 until its poll has answered: a held image may have a successor."""
        polled = member.repository
        awaited = polled is not None and polled.checked_at < self._requested_at and not polled.throttled
        return 0 if awaited else self._requested_at

    def _decline_rolled_back(self, member: Candidate, known: Update | None) -> None:
        """Decline the offered image if a person has rolled its version back, also if it has been rebuilt since."""
        if member.attempt.stage not in (Stage.NONE, Stage.DECLINED):
            return
        history = self._tx.releases.of(member.name)
        if number := rolled_back_number(member.update, history, {} if known is None else known.labels):
            member.attempt = Attempt(stage=Stage.DECLINED, reason=f"{number} was rolled back on {member.name}")
            member.update = replace(member.update, choice=Choice.ROLLED_BACK)

    def _failure(self, image: Image, follower: Follower, repository: Repository) -> Quarantine | None:
        """Return the quarantine of this image on any service, or None."""
        same = (row for digest, row in self._quarantines.items() if same_image(image, [digest], follower, repository))
        return next(same, None)

    def _failed(self, member: Candidate, row: Quarantine) -> None:
        command = f"fleetwarden quarantine clear {row.service} --reason …"
        member.set(
            UpdateState.FAILED, f"it failed on {row.service}: {split_output(row.reason)[0][:200]}", command=command
        )

    def _after_update(self, member: Candidate) -> None:
        """Set the state of a service that runs the newest image, which may still be watched or have failed."""
        follower = member.follower
        if (row := self._quarantined(follower)) is not None:
            where = "" if row.service == member.name else f" on {row.service}"
            reason = f"it runs an image that has failed{where}: {split_output(row.reason)[0][:200]}"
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

    def _join_running_releases(self) -> set[str]:
        """Propose the members of applications whose first member has begun. Return all that have yet to begin."""
        parts = (each.rolling or each.watched for each in self._open.values())
        running = {each.application: each for each in parts if each and each.application and not each.is_rollback}
        joining = set()
        for release in running.values():
            record = applications.record_of(self._tx, release)
            if record is None or (application := application_of(record.request)) is None:
                continue
            begun = applications.parts_of(self._tx, application.id, application.names)
            for part in (each for each in application.members if each.name in self._members and each.name not in begun):
                others = applications.others(self._tx, replace(record.request, target=part.name))
                if not (others.failed or others.recalled or others.cancelled):
                    joining.add(part.name)
                    hold = None if part.stepped else others.holds.get(rollout_state.Stage.REPLACE)
                    self._join(application, part, "" if hold is None else hold.text)
                    fresh = self._tx.now() < release.at + GATHERING
                    if fresh and part.stepped and not self._gathering:
                        self._gathering = part.name
        return joining

    def _join(self, application: Application, part: Member, waiting: str) -> None:
        """Propose one member's part of a running release, unless it is under way or `waiting` says why it waits."""
        member = self._members[part.name]
        member.update = replace(member.update, available=part.version)
        if member.attempt.stage in (Stage.IN_PROGRESS, Stage.APPROVAL):
            self._is_open(member)
        elif waiting:
            member.set(UpdateState.WAITING, waiting)
        elif self._is_permitted(member, application):
            self._propose([member])

    def _stays_behind(self, member: Candidate) -> bool:
        """Whether the service is left out of its group's update, by its own settings or by a `verified_on` rule."""
        follower, request = member.follower, self._request_of(member.follower, member.update)
        if request.dry_run or follower.service.mode != "live" or follower.observed.job:
            return True
        if follower.block.notify_only or self._is_pinned(follower) or not _is_running(follower):
            others_need_its_copy = follower.service.rollout.before or follower.service.rollout.declared_paths
            return not others_need_its_copy
        block = precheck(self._context, request)[1]
        return block is not None and block.cause is Cause.UNVERIFIED

    def _may_go(self, members: list[Candidate]) -> bool:
        """Whether nothing holds any of these members. Sorts them, so that the first is the one to propose."""
        application = application_for(members, self._fleet, self._request(members[0], None).key)
        members.sort(key=lambda each: 0 if application is None else application.names.index(each.name))
        first, fix = members[0], any(map(self._needs_fix, members))
        for member in members:
            member.group = tuple(members)
            member.update = replace(
                member.update, moves_with=tuple(each.name for each in members if each is not member)
            )
            if ahead := self._ahead_of(member):
                member.urgency = f"{ahead[0]} runs it already"
            elif fix:
                member.urgency = "it may be the fix of a failed release"
        if (
            first.attempt.stage is Stage.APPROVAL
            and precheck(self._context, self._request(first, application))[1] is None
        ):
            first.attempt = Attempt()  # its cause has gone, as after an edit of the policy, so the gate withdraws it
        held = [each for each in members if self._is_held_by_choice(each) or not self._is_open(each, fix=fix)]
        if not held and (
            waits_for_set(self._tx, self._fleet, members, self._members) or self._waits_for_others(members)
        ):
            return False
        held = held or [each for each in members if not self._is_permitted(each)]
        if not held and application is not None and not self._is_permitted(first, application):
            held = [first]
        for member in (each for each in members if held and each not in held):
            state = UpdateState.WAITING if held[0].update.state is UpdateState.UPDATING else held[0].update.state
            reason, its = f"it moves with {held[0].name}: {held[0].update.reason}", held[0].update
            if its.approval and self._is_left_out(member, its.approval):
                reason = f"it follows the update of {held[0].name}, whose approval {its.approval} does not include it"
                member.set(state, reason)
                continue
            member.set(state, reason, until=its.until, command=its.command)
            member.update = replace(member.update, approval=its.approval, choice=its.choice)
        return not held

    def _is_held_by_choice(self, member: Candidate) -> bool:
        """Whether a person has skipped the member's image or paused its updates. If so, set its state."""
        held = held_by_choice(member.update, self._choices.get(member.name, Choices()))
        if held is None or member.attempt.stage is Stage.IN_PROGRESS:
            return False
        member.update = held
        return True

    def _is_left_out(self, member: Candidate, approval: str) -> bool:
        """Whether this approval of the member's group was requested before the member was offered the image."""
        opened = (each for other in member.group for each in self._tx.approvals.open_of(other.name, Kind.DEPLOY))
        if (request := next((each.request for each in opened if each.id == approval), None)) is None:
            return False
        application = application_of(request)
        return member.name not in (application.names if application else (request.target,))

    def _request(self, member: Candidate, application: Application | None) -> ActionRequest:
        request = with_jobs(self._request_of(member.follower, member.update), member)
        ahead = [name for name in self._ahead_of(member) if not self._members[name].follower.observed.job]
        request = with_ahead(with_unfollowed(request, member, self._followed), ahead)
        request = with_approve_label(request, member)
        return request if application is None else with_application(request, application)

    def _ahead_of(self, member: Candidate) -> list[str]:
        """Return the services that the member moves with, and that run its new image already."""
        return [each.name for each in self._running.get(member.digest, ()) if member.moves_with(each)]

    def _waits_for_others(self, members: Sequence[Candidate]) -> bool:
        """Whether another application takes an image of these members first, or has objected to that image."""
        for member in members:
            runs = self._running.get(member.digest, ())
            if ahead := self._ahead_of(member):  # it only catches up with those
                if (failed := next(filter(self._has_failed_release, ahead), None)) is None:
                    continue
                for each in members:
                    each.set(UpdateState.WAITING, f"it moves with {failed}, whose release has failed")
                return True
            others = [each for each in (*self._by_digest[member.digest], *runs) if each not in members]
            first = {each.attempt.stage: each for each in reversed(others)}
            if Stage.PASSED in first:
                continue
            if reason := self._behind_first_host(member):
                for each in members:
                    each.set(UpdateState.WAITING, reason)
                return True
            chosen = next((each for each in others if each.chosen), None)
            trial = chosen or first.get(Stage.IN_PROGRESS) or first.get(Stage.APPROVAL)
            objection = next(filter(None, map(first.get, (Stage.DECLINED, Stage.EXPIRED, *RETRIED))), None)
            for each in members:
                if trial is not None:
                    each.set(UpdateState.WAITING, f"{trial.name} takes it first")
                elif objection is not None:
                    each.stop_at(objection.attempt)
            if trial or objection:
                return True
        return False

    def _behind_first_host(self, member: Candidate) -> str:
        """Return why the member waits for the host that takes images first, or "". A needed fix does not wait."""
        offered = self._by_digest[member.digest]
        running = (each for each in offered if _is_running(each.follower) and not self._is_pinned(each.follower))
        reason = self._first_host.wait(member, running, self._choices)
        return "" if reason and self._needs_fix(member) else reason

    def _has_failed_release(self, name: str) -> bool:
        """Whether the service's release has failed, or has halted and is still being undone."""
        if (record := self._tx.outbox.rollout_of(name)) and record.rollout and record.rollout.halt:
            return True
        release = self._open[name].current if name in self._open else None
        return release is not None and release.phase is Phase.FAILED and not release.accepted

    def _needs_fix(self, member: Candidate) -> bool:
        """Whether the service runs an image that has failed, or has not recovered from one."""
        follower = member.follower
        failed = follower.observed.version in follower.service.aside or self._quarantined(follower) is not None
        return failed or self._is_unrecovered(member) or self._fails_behind_job(member)

    def _fails_behind_job(self, member: Candidate) -> bool:
        """Whether the service fails on data that the job of its last deploy, since undone, has changed."""
        if member.follower.observed.status is ServiceStatus.UP:
            return False
        last = next((each for each in self._tx.releases.of(member.name).effective if each.is_deploy), None)
        return last is not None and last.migrated and not (last.runs or last.is_copied)

    def _is_unrecovered(self, member: Candidate) -> bool:
        """Whether a release was taken back, and the earlier revision does not start either."""
        history, observed = self._open.get(member.name), member.follower.observed
        if history is None or not history.unrecovered or observed.observed_at <= history.at:
            return False
        if any(each.yields_to_fix for each in observed.instances):
            return True
        starts = ((each.starting_since or 0, each.start_period_s) for each in observed.instances if each.protected)
        late = [observed.observed_at - since > max(OUTAGE_MIN, period_s * SECOND) for since, period_s in starts]
        return all(late) if late else has_failed(observed)

    def _earlier_change(self, member: Candidate, *, fix: bool) -> str:
        """Return the unfinished change that this update waits for, or "".

        A `fix` does not wait for the verdict on a rollback that has not helped, or on a member of the release that it
        fixes.
        """
        reason = change_in_progress(self._tx, member.name)[1]
        if reason and fix and member.name in self._open and (watched := self._open[member.name].watched):
            acting = self._tx.outbox.rollout_of(member.name) or self._tx.outbox.open_of(member.name)
            if (watched.is_rollback or (watched.application and watched.ready_at)) and acting is None:
                return ""
        if not reason and member.follower.observed.rolling_out:
            return "it is rolling out"
        return reason

    def _is_down_for_good(self, member: Candidate) -> bool:
        """Whether the service is down and its repairs have had their time, so that a new image may be its fix."""
        observed, fault = member.follower.observed, self._faults.get(member.name)
        starts = any(each.protected and not keeps_crashing(each, observed.observed_at) for each in observed.instances)
        if fault is None or fault.waits_for or observed.ready or starts or not has_failed(observed):
            return False
        return observed.observed_at > fault.since + REPAIRS_FIRST

    @cached_property
    def _followed(self) -> set[str]:
        """Return the selectors of the workloads that take updates."""
        services = (self._fleet.services[name] for name in self._fleet.index.followers)
        return {str(identity(each).get("selector")) for each in services if each.follow and not each.follow.notify_only}

    @cached_property
    def _faults(self) -> Mapping[str, Fault]:
        return self._tx.faults.all()

    def _rank(self, members: Sequence[Candidate]) -> tuple[object, ...]:
        """Return the key that orders applications for an image: the safest one to try it comes first.

        One with a backup goes first, since the others may share its data. The risk is otherwise least where no service
        depends on the application, and other replicas serve while one is replaced.
        """
        followers, fix = [each.follower for each in members], any(map(self._needs_fix, members))
        backs_up = any(each.service.rollout.before for each in followers)
        down = not fix and any(each.observed.status is not ServiceStatus.UP for each in followers)
        dependants = sum(len(self._fleet.index.dependants.get(each.name, ())) for each in members)
        single = any(each.observed.total < 2 for each in followers)
        return not backs_up, not members[0].automatic, not fix, down, dependants, single, members[0].name

    def _is_open(self, member: Candidate, *, fix: bool = False) -> bool:
        """Whether the member's own state lets it take the image. If not, set its state. With `fix`, a fix is needed."""
        attempt, observed = member.attempt, member.follower.observed
        if attempt.stage is Stage.IN_PROGRESS:
            member.set(UpdateState.UPDATING, attempt.reason)
        elif attempt.stage is Stage.APPROVAL:
            member.set(UpdateState.WAITING, attempt.reason, command=f"fleetwarden approvals grant {attempt.approval}")
            member.update = replace(member.update, approval=attempt.approval)
        elif attempt.stage is not Stage.NONE:
            member.stop_at(attempt)
        elif member.update.state is not UpdateState.AVAILABLE:
            return False
        elif member.follower.block.notify_only:
            reason = f"it is set to notify only; {member.update.reason}".removesuffix("; ")
            member.set(UpdateState.AVAILABLE, reason, command=member.by_hand)
        elif member.follower.block.held:
            member.set(UpdateState.HELD, member.follower.block.held, command=member.by_hand)
        elif pin := self._pin(member.follower):
            member.set(*pin)
        elif not _is_running(member.follower):
            member.set(UpdateState.HELD, "it is not running")
        elif reason := self._earlier_change(member, fix=fix):
            member.set(UpdateState.WAITING, f"an earlier change is not finished: {reason}")
        elif observed.status is not ServiceStatus.UP and not (fix or self._is_down_for_good(member)):
            reason = f"{member.name} is not healthy, so a new image could not be judged"
            member.set(UpdateState.HELD, reason, command=member.by_hand)
        elif other := [each for each in self._tx.approvals.open_of(member.name, Kind.DEPLOY) if not _outdated(each)]:
            member.set(UpdateState.WAITING, f"another deploy is requested ({other[0].id})")
        else:
            return True
        return False

    def _pin(self, follower: Follower) -> tuple[UpdateState, str] | None:
        """Return the state and reason of an update that a person's choice of image holds, or may hold. Else None."""
        if self._is_pinned(follower):
            resume = f"to end the pin, remove it or run: fleetwarden updates deploy {follower.service.name}"
            return UpdateState.HELD, f"its image is pinned to a digest, by you or by an earlier plane; {resume}"
        if follower.observed.reading_files:
            return UpdateState.WAITING, "its Compose files are being read"
        history = self._tx.releases.of(follower.service.name)
        reason = pin_in_file(follower.observed.named_image, follower.reference, history)
        return (UpdateState.HELD, reason) if reason else None

    def _is_pinned(self, follower: Follower) -> bool:
        """Whether the user has pinned the image to a digest. A selector's `follow` does not undo that choice."""
        if not (follower.block.of_selector and follower.reference.digest):
            return False
        running, releases = follower.observed.version, self._tx.releases.of(follower.service.name).effective
        return not any(
            each.pinned == running or (each.is_deploy and each.revision.version == running) for each in releases
        )

    def _is_permitted(self, member: Candidate, application: Application | None = None) -> bool:
        """Whether policy would allow the update or ask for approval. If not, set the member's state."""
        service, request = member.follower.service, self._request(member, application)
        if request.dry_run or service.mode != "live":
            reason = f"its mode is {service.mode}" if service.mode != "live" else "FLEET_ACTUATOR leaves it out"
            member.set(
                UpdateState.AVAILABLE, f"{reason}, so it is not deployed; {member.update.reason}".removesuffix("; ")
            )
            return False
        if member.name in self._refused:
            member.set(*self._refused[member.name])
            return False
        if trouble := self._unready(member.name) or undecidable(request, member.follower.observed):
            member.set(UpdateState.WAITING, trouble)
            return False
        if (block := self._unmet_dependency(member, request)) is not None:
            self._blocked(member, block)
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

    def _unmet_dependency(self, member: Candidate, request: ActionRequest) -> Block | None:
        """Return the block of a dependency that is not ready, behind which the action would only expire. Else None."""
        own = {each.name for each in member.group}
        seen = {
            name: self._dependencies[name] for name in member.follower.service.depends_on if name in self._dependencies
        }
        others = {name: each for name, each in seen.items() if name not in own}
        return dependencies_ready(self._context, Subject(request, dependencies=others)) if others else None

    def _blocked(self, member: Candidate, block: Block) -> None:
        """Set the member's state: waiting if the block ends by itself, and else held."""
        if block.cause in _PASSING:
            reasons = {Cause.WINDOW: "it is outside the maintenance window", Cause.LIMIT: "the blast radius is used up"}
            reason = reasons.get(block.cause, block.text)
            member.set(UpdateState.WAITING, reason, until=block.until)
            if member.urgency and block.until and block.cause in (Cause.RATE, Cause.WINDOW, Cause.LIMIT):
                member.hold_urgently(break_glass=block.cause is Cause.RATE)
        else:
            member.set(UpdateState.HELD, block.text, command=block.command)

    def _choose(self, members: Sequence[Candidate]) -> None:
        """Propose these members, unless a related service is being changed or too many updates are rolling out."""
        names, index = [each.name for each in members], self._fleet.index
        related = (
            name
            for each in members
            for name in (*each.follower.service.depends_on, *index.dependants.get(each.name, ()))
        )
        chosen = {each.name for each in self._members.values() if each.chosen}
        busy = (name for name in related if name not in names and (name in chosen or self._is_changed(name, members)))
        if (name := next(busy, None)) is not None:  # either would fail the watch of the other
            reason = f"{name} is being changed, and one depends on the other"
        elif members[0].automatic and self._free <= 0:
            reason = f"{CONCURRENT_MAX} other updates are rolling out"
        elif members[0].automatic and self._gathering:  # it must not use up the blast radius that was left for them
            reason = f"the update of {self._gathering} is about to begin"
        else:
            if members[0].automatic:
                self._free -= 1
                self._gathering = names[1] if len(names) > 1 else ""
            self._propose(members)
            return
        for member in members:
            member.set(UpdateState.WAITING, reason)

    def _is_changed(self, name: str, members: Sequence[Candidate]) -> bool:
        """Whether the named service is being changed. A watch does not count if these members only catch up with it."""
        other = self._members.get(name)
        ahead = other in self._running.get(members[0].digest, ()) and other is not None and members[0].moves_with(other)
        return bool(change_in_progress(self._tx, name)[1]) and not (ahead and self._tx.outbox.rollout_of(name) is None)

    def _propose(self, members: Sequence[Candidate]) -> None:
        assert members[0].request is not None
        self._chosen[members[0].name] = members[0].request
        for member in members:
            member.chosen = True
            member.set(UpdateState.WAITING, "it is being proposed")


def _is_running(follower: Follower) -> bool:
    started = follower.observed.presence is Presence.STARTED and follower.observed.total
    return bool(started) and follower.service.desired is not DesiredState.STOPPED


def _outdated(approval: ActionApproval) -> bool:
    """Whether the approval is of an earlier update, and so is about to be withdrawn."""
    return approval.request.source == Source.FOLLOW and approval.status is ApprovalState.PENDING

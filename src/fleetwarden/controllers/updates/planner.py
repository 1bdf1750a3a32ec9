"""Plan the updates in one read transaction: group the offers, ask policy, and let `domain.updates.plan` decide."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from dataclasses import replace as with_fields

from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.controllers.admission.gate import precheck
from fleetwarden.controllers.admission.preconditions import Subject, dependencies_ready
from fleetwarden.controllers.reconciler.backoff import ProposalFilter
from fleetwarden.controllers.state.update_holds import holds_by_service
from fleetwarden.domain.actions import ActionRequest, Verdict
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.busy import waits
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.reconciliation.impact import with_note
from fleetwarden.domain.reconciliation.planner import undecidable
from fleetwarden.domain.releases.applications import with_application
from fleetwarden.domain.sentences import listed
from fleetwarden.domain.updates.attempts import Attempt, Stage
from fleetwarden.domain.updates.candidates import Follower
from fleetwarden.domain.updates.grouping import ApplicationUpdate, Permission, grouped, wait_of_set
from fleetwarden.domain.updates.model import Update, UpdateState
from fleetwarden.domain.updates.offers import Candidate, Offers
from fleetwarden.domain.updates.plan import TIMED, Begin, contenders, plan
from fleetwarden.domain.updates.requests import asking_for_gaps, completed, requiring_approval

_Refusal = Block | tuple[UpdateState, str]


@dataclass(frozen=True)
class UpdatePlanner:
    """Plans one pass over the services that follow a registry.

    `request_of` builds a follower's request. `unready` returns why a service has to wait for the plane, or None.
    `refused` has, by service, the state and reason after its actuator has lately refused an update. `dependencies` has
    the recent observations of the services that followers depend on.
    """

    context: PolicyContext
    offers: Offers
    deferrals: ProposalFilter
    request_of: Callable[[Follower, Update], ActionRequest]
    new_key: Callable[[], str]
    unready: Callable[[str], str | None]
    refused: Mapping[str, tuple[UpdateState, str]]
    dependencies: Mapping[str, ObservedService]
    work_waits: dict[str, tuple[ActionRequest, Block]]  # gets those that the plan finds, by service

    def plan(self, joining: Sequence[ApplicationUpdate]) -> tuple[list[Update], list[ActionRequest]]:
        """Return the state of each follower, and the requests to propose now."""
        offers, tx = self.offers, self.context.tx
        groups = grouped(offers, {each.names[0] for each in joining}, self._stays_behind, self.new_key)
        if needless := [each.members[0] for each in groups if self._is_approval_needless(each)]:
            # The gate withdraws such an approval when the update is proposed again.
            fresh = {each.name: replace(each, attempt=Attempt()) for each in needless}
            offers = with_fields(offers, candidates={**offers.candidates, **fresh})
            groups = [replace(each, members=tuple(offers.candidates[name] for name in each.names)) for each in groups]
        applications, holds, now = [*joining, *groups], holds_by_service(tx) if groups else {}, tx.now()
        permissions = {each.names[0]: self._permission(each) for each in contenders(applications, offers, holds, now)}
        applications = [replace(each, permission=permissions.get(each.names[0])) for each in applications]
        decisions = plan(applications, offers, holds, now)
        states = {name: each.update for name, each in offers.candidates.items()}
        states |= {state.service: state for each in decisions for state in each.states}
        begun = (each.application.names[0] for each in decisions if isinstance(each, Begin))
        return list(states.values()), [permissions[name].request for name in begun]

    def on_request(self, name: str) -> ActionRequest:
        """Return the request that begins the update of this service's application at once, whatever holds it.

        If the service is pinned to a digest, the request also ends the pins of the other members.
        """
        own = self.offers.candidates[name]

        def stays_behind(member: Candidate) -> bool:
            is_pinned = member.is_pinned and not own.is_pinned
            return self._is_left_out(member, is_idle=is_pinned or not member.is_running)

        groups = grouped(self.offers, (), stays_behind, self.new_key)
        application = next((each for each in groups if name in each.names), ApplicationUpdate(members=(own,)))
        request = self._first_request(application, is_automatic=False)
        offered = self.offers.candidates.values()
        behind = [each.name for each in offered if each.name not in application.names and _belongs_to(each, own)]
        if behind:
            request = with_note(request, f"it leaves {listed(behind)} on the old version")
        wait = wait_of_set(application, self.offers)
        return request if wait is None else requiring_approval(request, wait.reason)

    def _stays_behind(self, member: Candidate) -> bool:
        is_idle = member.follower.block.notify_only or member.is_pinned or not member.is_running
        return self._is_left_out(member, is_idle=is_idle)

    def _is_left_out(self, member: Candidate, *, is_idle: bool) -> bool:
        """Whether the service is left out of its group's update, by its own settings or by a `verified_on` rule."""
        follower, request = member.follower, self.request_of(member.follower, member.update)
        if request.dry_run or follower.service.mode != "live" or follower.observed.job:
            return True
        if is_idle:
            others_need_its_copy = follower.service.rollout.before or follower.service.rollout.declared_paths
            return not others_need_its_copy
        block = precheck(self.context, request)[1]
        return block is not None and block.cause is Cause.UNVERIFIED

    def _is_approval_needless(self, application: ApplicationUpdate) -> bool:
        """Whether the cause of the application's pending approval has gone, as after an edit of the policy."""
        is_pending = application.members[0].attempt.stage is Stage.APPROVAL and not application.waits_for
        return is_pending and precheck(self.context, self._first_request(application))[1] is None

    def _request(self, member: Candidate, application: ApplicationUpdate) -> ActionRequest:
        """Build a member's request, with its protection as corrected by the last update's examination."""
        follower = member.follower
        if follower.observed.protection is not None:
            follower = replace(follower, observed=replace(follower.observed, protection=member.protection))
        return completed(self.request_of(follower, member.update), member, application, self.offers)

    def _first_request(self, application: ApplicationUpdate, *, is_automatic: bool = True) -> ActionRequest:
        """Build the request for an application's first member.

        A manual update needs no approval for data that gets no snapshot, because its preview names that data.
        """
        request = self._request(application.members[0], application)
        if is_automatic:
            request = asking_for_gaps(request, application)
        return request if application.release is None else with_application(request, application.release)

    def _permission(self, application: ApplicationUpdate) -> Permission:
        """Ask for each member by itself, and then for the first member under the rules of all."""
        members, request = application.members, self._first_request(application)
        answers = {
            each.name: self._answer(each, self._request(each, application), application)
            for each in (members if len(members) > 1 else ())
        }
        refusals = {name: each for name, each in answers.items() if not isinstance(each, Verdict)}
        if refusals:
            return Permission(request=request, refusals=refusals)
        answer = self._answer(members[0], request, application)
        if isinstance(answer, Verdict):
            return Permission(request=request, automatic=answer is Verdict.ALLOW)
        return Permission(request=request, refusals={members[0].name: answer})

    def _answer(self, member: Candidate, request: ActionRequest, application: ApplicationUpdate) -> Verdict | _Refusal:
        """Return ALLOW or QUEUE_APPROVAL if the request may go to the gate, or else what stops it."""
        service = member.follower.service
        if request.dry_run or service.mode != "live":
            reason = f"its mode is {service.mode}" if service.mode != "live" else "FLEET_ACTUATOR leaves it out"
            return UpdateState.AVAILABLE, "; ".join(
                filter(None, (f"{reason}, so it is not deployed", member.update.reason))
            )
        if member.name in self.refused:
            return self.refused[member.name]
        if trouble := self.unready(member.name) or undecidable(request, member.follower.observed):
            return UpdateState.WAITING, trouble
        needed = (name for name in service.depends_on if name in self.dependencies and name not in application.names)
        others = {name: self.dependencies[name] for name in needed}
        if others and (block := dependencies_ready(self.context, Subject(request, dependencies=others))) is not None:
            return block  # the action would only expire behind it
        deferral = self.deferrals.one(self.context.tx, request, self.offers.fleet.services, {})
        if deferral is not None and deferral.block is not None:
            return deferral.block
        subject, block = precheck(self.context, request)
        if block is None or (waits.is_wait(block) and application.joins is not None):  # its rollout waits instead
            return Verdict.ALLOW
        if waits.is_wait(block):
            self.work_waits[member.name] = request, block
        asks = subject.ruling is not None and subject.ruling.verdict is Verdict.QUEUE_APPROVAL
        return Verdict.QUEUE_APPROVAL if asks and not (block.cause in TIMED and block.until) else block


def _belongs_to(other: Candidate, member: Candidate) -> bool:
    """Whether `other` is a service, and no job, that is offered an image together with this member."""
    if not other.update.available or other.follower.observed.job or not member.moves_with(other):
        return False
    return other.digest == member.digest or bool(other.follower.block.set and member.follower.block.set)

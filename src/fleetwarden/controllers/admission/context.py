"""The policy context: the inputs of every decision in one transaction, and the only way to evaluate policy.

It takes the lock, checks the lease and reads the effective configuration itself, so no caller can decide on other
inputs. It must not outlive its transaction.
"""

from collections.abc import Iterable, Sequence
from enum import Enum, auto
from functools import cached_property

import msgspec

from fleetwarden.controllers.admission.budget_cache import NOT_NUMBERED, BudgetCache, ExcludingUses, WithUses
from fleetwarden.controllers.admission.callers import account_of_approval
from fleetwarden.controllers.admission.change import Change, change_of, is_first_start, removed_twin
from fleetwarden.controllers.admission.read_ahead import ReadAhead
from fleetwarden.controllers.observation.circuit_breaker import read_storms
from fleetwarden.controllers.observation.group_health import shortfall
from fleetwarden.controllers.state.application_reports import covering_approval
from fleetwarden.controllers.state.authors import authors_of
from fleetwarden.controllers.state.capacity import CapacityCache, unit_refusal
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.image_verdicts import unverified
from fleetwarden.controllers.state.versions import failed_revisions
from fleetwarden.domain.actions import (
    ACTUATED_KINDS,
    BY_APPROVER,
    ActionApproval,
    ActionRequest,
    Kind,
    LeaseFence,
    Needed,
    Source,
    Tier,
    Verdict,
    stands_for_intent,
)
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND, rfc3339
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.policy import engine as policies
from fleetwarden.domain.policy import freezes
from fleetwarden.domain.policy.approvers import counted, needed_for, progress
from fleetwarden.domain.policy.authors import with_authors_ruling
from fleetwarden.domain.policy.budgets import ACCOUNT, BudgetLedger, Use
from fleetwarden.domain.policy.circuit_breaker import Storms
from fleetwarden.domain.policy.commands import Command, decide_command
from fleetwarden.domain.policy.difference import IMPLIED_KIND, IMPLIES, Exemption, ImpliedRequest, strictest
from fleetwarden.domain.policy.document import (
    account_of,
    deciding_rule,
    pending_limit,
    verification_rules,
)
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.policy.explain import Considered, explain
from fleetwarden.domain.policy.parser import read_override
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.domain.reconciliation.ownership import not_ours
from fleetwarden.domain.releases.applications import application_of, request_of_member
from fleetwarden.domain.releases.revisions import AS_BEFORE
from fleetwarden.domain.releases.risks import risk_of
from fleetwarden.domain.releases.versions import ROLLOUTS
from fleetwarden.domain.sentences import prose
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import Freeze, Tx

BROKEN_GLASS = frozenset({"window"})  # waived along with freezes; the engine passes rate limits
FREEZES_NAMED = 3  # in a denial; `freeze status` names all


class Lock(Enum):
    """How a transaction takes the admission lock. One that only predicts a decision takes none."""

    NONE = auto()
    SHARED = auto()
    EXCLUSIVE = auto()


class PolicyInputs:
    """Opens policy contexts. Make one just before a transaction, since it looks for the FREEZE file."""

    def __init__(self, source: ConfigurationSource) -> None:
        self._source = source
        self._freeze_file = source.freeze_file()

    def open(
        self,
        tx: Tx,
        targets: Sequence[str],
        *,
        keys: Iterable[str] = (),
        lock: Lock = Lock.NONE,
        fence: LeaseFence | None = None,
    ) -> PolicyContext:
        """The context for requests on `targets`, with these idempotency `keys`. Raises Fenced."""
        if lock is not Lock.NONE:
            tx.lock_admission(exclusive=lock is Lock.EXCLUSIVE)
        if fence is not None:
            tx.leases.check(fence)
        configuration = effective_configuration(tx, self._source.current(), targets)  # after the lock: the latest rules
        return PolicyContext(tx, configuration, self._freeze_file, ReadAhead(tx, targets, keys))


class PolicyContext:
    """One transaction's effective configuration, freezes, overrides, budgets and capacity."""

    def __init__(self, tx: Tx, configuration: Configuration, freeze_file: str, ahead: ReadAhead) -> None:
        self.tx = tx
        self.configuration = configuration
        self.ahead = ahead
        self.budgets = BudgetCache(tx, ahead.targets)
        self.room = CapacityCache(tx, configuration.fleet)
        self._freeze_file = freeze_file

    def evaluate(
        self, request: ActionRequest, *, approval: ActionApproval | None = None, exclude: int | None = None
    ) -> Ruling:
        """Return only the ruling from `decide`, without the completed request."""
        return self.decide(request, approval=approval, exclude=exclude)[1]

    def unapproved(self, request: ActionRequest, *, exclude: int | None = None) -> Ruling:
        """Return the request's ruling without any approval, not even that of its application."""
        return self._decide(request, None, exclude)[1]

    def decide(
        self, request: ActionRequest, *, approval: ActionApproval | None = None, exclude: int | None = None
    ) -> tuple[ActionRequest, Ruling]:
        """Name the request's revision and author, and evaluate policy for each of its kinds, then the scaling contract.

        `approval` waives the checks that it was requested for, if its votes satisfy the approvers in force.
        `exclude` is the decision being checked again, whose own use of a budget does not count. A ruling that does not
        allow the request has its `block`. A member of an application has the approval of the one that went first.
        """
        granted = approval is not None and approval.status is ApprovalState.GRANTED
        if approval is None and request.application:
            granted = (approval := covering_approval(self.tx, request)) is not None
        request, ruling = self._decide(request, approval, exclude)
        if approval is None or not granted or ruling.verdict is Verdict.DENY:
            return request, ruling
        unwaived = self._decide(request, None, exclude)[1]
        needed = self.quorum(approval, unwaived)
        valid = counted(approval, needed, self_approval=self.configuration.policy.options.allow_self_approval)
        if (votes := progress(needed, [vote.teams for vote in valid])).met:
            return request, ruling
        reason = f"{approval.id} has {votes.given} of the {votes.required} valid votes that it needs now"
        return request, msgspec.structs.replace(
            unwaived,
            verdict=Verdict.QUEUE_APPROVAL,
            code="tier",
            reason=reason,
            queued_by=unwaived.queued_by or approval.waives,
            block=Block(cause=Cause.APPROVAL, reason=reason, service=request.target, kind=request.kind),
        )

    def forbidden_by_rule(self, request: ActionRequest) -> bool:
        """Whether a rule forbids the request, regardless of budgets, freezes and the policy's defaults."""
        try:
            rule = deciding_rule(self.configuration.policy, self._override_rules, request)
        except Misconfigured:  # no step begins then
            return False
        return rule is not None and rule.tier is Tier.FORBIDDEN

    def is_frozen(self, request: ActionRequest) -> bool:
        """Whether a freeze in the store covers the request."""
        return bool(self._freezes_of(request.kind, request))

    def account(self, request: ActionRequest) -> str:
        """The caller whose own budgets the request belongs to, or "" for the shared ones."""
        try:
            overrides = self._override_rules if request.is_manual else ()
        except Misconfigured:  # every request is denied then
            overrides = ()
        return account_of(self.configuration.policy, overrides, request)

    def decide_command(self, command: Command, request: ActionRequest, *, by_admin: bool) -> Ruling:
        """See `commands.decide_command`.

        An unreadable override raises Misconfigured only for a caller with own rules, since a freeze must still work.
        """
        try:
            overrides = self._override_rules
        except Misconfigured:  # no action runs then
            if self.account(request):
                raise
            overrides = ()
        policy = self.configuration.policy

        def decide(action: ActionRequest) -> Ruling:
            if command.destroys:
                return self._generic_rollback_ruling(action)
            usual = policies.Situation()
            return policies.decide(policy, overrides, action, self.budgets, usual, self.tx.now())

        return decide_command(policy, overrides, command, request, decide, by_admin=by_admin)

    def _generic_rollback_ruling(self, request: ActionRequest) -> Ruling:
        """Return the ruling that a rollback would get now, regardless of its target version."""
        service = self.configuration.last_good_fleet.services.get(request.target)
        irreversible = "" if service is None else change_of(self.tx, request, service).irreversible
        return self._own_kind_ruling(Change(request=request, irreversible=irreversible), frozenset(), None, 0)

    def matching_rules(self, request: ActionRequest) -> Sequence[Considered]:
        """Return each rule that matches the request, with why it wins or loses.

        The result is empty if an unreadable override denies everything.
        """
        try:
            overrides, situation = self._override_rules, self._situation(request)
        except Misconfigured:
            return ()
        return explain(self.configuration.policy, overrides, request, self.budgets, situation, self.tx.now()).considered

    def quorum(self, approval: ActionApproval, unwaived: Ruling) -> Needed:
        """Return the approvers that the approval needs now, given the ruling without the approval.

        If that ruling does not require approval, the approvers stay unchanged.
        """
        if unwaived.verdict is not Verdict.QUEUE_APPROVAL:
            return approval.needed
        service = self.configuration.last_good_fleet.services.get(approval.request.target)
        return needed_for(unwaived.approvers, "" if service is None else service.owner)

    def _decide(
        self, request: ActionRequest, approval: ActionApproval | None, exclude: int | None
    ) -> tuple[ActionRequest, Ruling]:
        service = self.configuration.last_good_fleet.services.get(request.target)
        change = Change(request=request)
        if service is not None and request.kind in ACTUATED_KINDS:
            change = change_of(self.tx, request, service)
        request = change.request
        if service is not None and (reason := not_ours(service, request.kind)) is not None:
            return request, self._refuse(request, Cause.OTHER_WRITER, "structure", reason, "one writer of a count")
        if change.quarantine:
            return request, self._refuse(request, Cause.QUARANTINE, "structure", change.quarantine, "quarantine")
        try:
            ruling = self._strictest_ruling(change, approval, exclude)
            if service is not None:
                request, ruling = self._apply_author_rules(change, ruling, approval, exclude)
        except Misconfigured as error:
            reason = f"a stored policy override cannot be read: {error}"
            return request, self._refuse(request, Cause.POLICY_ERROR, "error", reason, "internal error")
        if request.application and request.kind == Kind.DEPLOY and exclude is None:  # later, each answers for itself
            ruling = self._apply_member_rulings(ruling, request, frozenset(approval.waives if approval else ()))
        if ruling.verdict is not Verdict.DENY and not stands_for_intent(request):  # an intent can wait for its window
            total = request.evidence.facts.get("total")
            fleet = self.configuration.last_good_fleet
            if refused := unit_refusal(self.tx, fleet, request, current=total if type(total) is int else 0):
                return request, self._refuse(request, Cause.CONTRACT, refused.code, refused.reason, "scaling contract")
        return request, ruling if ruling.allows else msgspec.structs.replace(
            ruling, block=self._complete_block(request, ruling)
        )

    def _strictest_ruling(self, change: Change, approval: ActionApproval | None, exclude: int | None) -> Ruling:
        """The strictest ruling on the request's own kind and its implied ones. Raises Misconfigured."""
        request = change.request
        pending = self._pending(request, [request, *(effect.request for effect in change.effects)])
        ruling = self._own_kind_ruling(change, frozenset(approval.waives if approval else ()), exclude, pending)
        if change.effects and ruling.verdict is not Verdict.DENY:
            return self._apply_implied_rulings(ruling, change, approval, pending)
        return ruling

    def _apply_author_rules(
        self, change: Change, ruling: Ruling, approval: ActionApproval | None, exclude: int | None
    ) -> tuple[ActionRequest, Ruling]:
        """If a person's command caused the change, name them as its requester and apply their rules too."""
        request = change.request
        authors = authors_of(self.tx, request, [effect.request for effect in change.effects])
        if (requester := next(filter(None, authors), None)) is None:
            return request, ruling
        main_author, *effect_authors = authors
        as_proposed = msgspec.structs.replace(
            change,
            request=main_author.own(request) if main_author else request,
            effects=tuple(
                msgspec.structs.replace(effect, request=author.own(effect.request)) if author else effect
                for effect, author in zip(change.effects, effect_authors, strict=True)
            ),
        )
        theirs = self._strictest_ruling(as_proposed, approval, exclude)
        if not theirs.allows:
            theirs = theirs.explained(after=f" (it follows from a command of {requester.person})")
        return requester.named_in(request), with_authors_ruling(ruling, theirs)

    def _pending(self, request: ActionRequest, kinds: Sequence[ActionRequest]) -> int:
        """Count the caller's pending approvals where a limit applies.

        A request whose kind and target have an open approval adds none, so a lowered limit never voids one.
        """
        account, tx = self.account(request), self.tx
        if not account or not any(
            pending_limit(self.configuration.policy, self._override_rules, each) for each in kinds
        ):
            return 0
        for approval in self.ahead.open_approvals(request.target) or ():
            same_slot = approval.request.kind == request.kind and approval.status is ApprovalState.PENDING
            if same_slot or approval.digest == request.digest():
                return 0
        return sum(
            account in (approval.request.requested_by, approval.request.token)
            and account_of_approval(tx, approval) == account
            for approval in tx.approvals.in_state(ApprovalState.PENDING)
        )

    def _apply_member_rulings(self, ruling: Ruling, request: ActionRequest, granted: frozenset[str]) -> Ruling:
        """Add the other members' rulings to that of an application's first member.

        The first member goes ahead only if all members may.
        """
        application, services = application_of(request), self.configuration.last_good_fleet.services
        if application is None or application.names[0] != request.target:
            return ruling
        uses = [Use(decision_seq=NOT_NUMBERED, target=name, at=self.tx.now()) for name in application.names]
        alike: list[str] = []  # the members that require approval for the same reason
        for count, member in enumerate(application.members):
            if count and member.name in services:
                other = request_of_member(request, member, services[member.name])
                other = other.with_fact(BY_APPROVER, BY_APPROVER in request.evidence.facts)
                its = self._own_kind_ruling(
                    Change(request=other), granted, None, 0, WithUses(self.budgets, uses[:count])
                )
                if its.block is not None and its.code == "blast" and count >= its.numbers["blast"]["max"]:
                    its = msgspec.structs.replace(its, block=msgspec.structs.replace(its.block, until=None))
                both = strictest(
                    ruling, its, ImpliedRequest(request=other, description=f"it updates {member.name} too")
                )
                if both.reason != ruling.reason == its.reason:
                    alike.append(member.name)
                    both = msgspec.structs.replace(both, reason=ruling.reason)
                ruling = both
        return msgspec.structs.replace(
            ruling, reason=prose(f"it updates {', '.join(alike)} too" * bool(alike), ruling.reason)
        )

    def _own_kind_ruling(
        self,
        change: Change,
        granted: frozenset[str],
        exclude: int | None,
        pending: int,
        budgets: BudgetLedger | None = None,
    ) -> Ruling:
        request = change.request
        situation = msgspec.structs.replace(
            self._situation(request),
            irreversible=change.irreversible,
            unconfirmed=risk_of(request) if request.kind in ROLLOUTS or request.is_remedy else "",
            pending=pending,
            min_healthy=shortfall(self.tx, self.configuration.last_good_fleet, request),
            renamed=removed_twin(self.tx, request, self._removed)
            if exclude is None and is_first_start(request)
            else "",
        )
        budgets = budgets or self.budgets
        ruling = self._run_policy_engine(request, situation, budgets, granted, exclude)
        if self._only_asks_its_requester(request, ruling):
            as_update = msgspec.structs.replace(request, source=Source.FOLLOW)
            automatic = self._run_policy_engine(as_update, situation, budgets, frozenset({"window"}), exclude)
            ruling = automatic if automatic.allows else ruling
        if ruling.code == "rate" and request.kind == Kind.RESTART and request.revision is not None:
            budgets = self._without_failed_revisions(request)
            ruling = self._run_policy_engine(request, situation, budgets, granted, exclude)
        if granted and "blast" in ruling.queued_by and self._only_approvals_exceed(request, ruling):
            return self._run_policy_engine(request, situation, budgets, granted | {"blast"}, exclude)
        return ruling

    def _only_asks_its_requester(self, request: ActionRequest, ruling: Ruling) -> bool:
        """Whether this is a person's deploy of an update, whose approval that person could give alone."""
        if not request.evidence.facts.get(BY_APPROVER) or ruling.verdict is not Verdict.QUEUE_APPROVAL:
            return False
        if ruling.queued_by != ("tier",) or self.account(request):
            return False
        service = self.configuration.last_good_fleet.services.get(request.target)
        needed = needed_for(ruling.approvers, "" if service is None else service.owner)
        return self.configuration.policy.options.allow_self_approval and needed == Needed()

    def _apply_implied_rulings(
        self, ruling: Ruling, change: Change, approval: ActionApproval | None, pending: int
    ) -> Ruling:
        """Combine the ruling with those of the request's implied kinds, keeping the strictest.

        An approval covers only the kinds that the request implied when the approval was requested.
        """
        numbers = {} if approval is None else self.tx.decisions.get(approval.decision_seq).numbers
        approved = {*numbers.get(IMPLIES, ()), numbers.get(IMPLIED_KIND)}
        request, effects, judged = change.request, change.effects, []
        for effect in effects:
            other = effect.request
            waives = effect.waives
            waives |= frozenset(approval.waives if approval is not None and other.kind in approved else ())
            # The circuit breaker checks only the main kind.
            situation = msgspec.structs.replace(self._situation(other), storm="", pending=pending)
            implied = self._run_policy_engine(other, situation, self.budgets, waives, None)
            if waives and "blast" in implied.queued_by and approval and self._only_approvals_exceed(other, implied):
                implied = self._run_policy_engine(other, situation, self.budgets, waives | {"blast"}, None)
            ruling = strictest(ruling, implied, effect)
            judged += [] if effect.exemption is Exemption.EVERY_APPROVAL else [(other, implied)]
        held = ruling.verdict is Verdict.DENY and ruling.numbers.get(IMPLIED_KIND) in (Kind.DEPLOY, Kind.SCALE)
        if held and request.kind == Kind.START and request.is_manual and not request.params.get(AS_BEFORE):
            command = command_of(Verb.START_AS_BEFORE, request.target)
            ruling = ruling.explained(after=f"; to start it as it last ran: {command}")
        kinds = [str(effect.request.kind) for effect in effects]
        return msgspec.structs.replace(ruling, implied=tuple(judged), numbers={**ruling.numbers, IMPLIES: kinds})

    def _run_policy_engine(
        self,
        request: ActionRequest,
        situation: policies.Situation,
        budgets: BudgetLedger,
        waives: frozenset[str],
        exclude: int | None,
    ) -> Ruling:
        return policies.decide(
            self.configuration.policy,
            self._override_rules,
            request,
            budgets,
            situation,
            self.tx.now(),
            waives=waives | BROKEN_GLASS if request.break_glass else waives,
            exclude_decision=exclude,
            targets_at_most=None if exclude is None else self.budgets.targets_at_most,
        )

    def _without_failed_revisions(self, request: ActionRequest) -> BudgetLedger:
        """Return the budgets without the restarts that were spent on another revision, which failed."""
        failed = [
            each
            for each in failed_revisions(self.tx, request.target)
            if request.revision and not each.matches(request.revision)
        ]

        def of_failed(use: Use) -> bool:
            revision = self.tx.decisions.get(use.decision_seq).request.revision if use.decision_seq else None
            return revision is not None and any(revision.matches(each) for each in failed)

        return ExcludingUses(self.budgets, of_failed) if failed else self.budgets

    @cached_property
    def _removed(self) -> set[str]:
        """The services that were started once, and are no longer in the registry."""
        fleet = self.configuration.last_good_fleet
        return {name for name in self.tx.allocations.all() if name not in fleet.services} - set(fleet.rejected)

    def _only_approvals_exceed(self, request: ActionRequest, ruling: Ruling) -> bool:
        """Whether the blast radius holds without the approved targets: a series of approvals needs no second round."""
        tx, blast = self.tx, ruling.numbers["blast"]
        accounts = blast.get("accounts")
        budgets = self.budgets.of_accounts(accounts and tuple(accounts)) if "accounts" in blast else self.budgets
        wave = budgets.targets(request.kind, tx.now() - blast["window_s"] * SECOND, dry_run=request.dry_run)
        others = wave.newest(request.target, blast["targets"])
        automatic = sum(
            not use.decision_seq or tx.decisions.get(use.decision_seq).approval_seq is None for use in others
        )
        return bool(automatic < blast["max"])

    def _refuse(self, request: ActionRequest, cause: Cause, code: str, reason: str, rule: str) -> Ruling:
        block = Block(cause=cause, reason=reason, service=request.target, kind=request.kind)
        ruling, account = policies.refuse(self.configuration.policy, code, reason, rule=rule), self.account(request)
        return msgspec.structs.replace(ruling, block=block, numbers={ACCOUNT: account} if account else {})

    def _complete_block(self, request: ActionRequest, ruling: Ruling) -> Block:
        """Complete the engine's block with the freeze that causes it, which only the store knows."""
        assert ruling.block is not None
        block = msgspec.structs.replace(
            ruling.block,
            reason=ruling.block.reason if ruling.verdict is Verdict.DENY else ruling.reason,
            service=request.target,
            kind=ruling.numbers.get(IMPLIED_KIND, request.kind),
        )
        if block.cause is not Cause.FREEZE:
            return block
        if self._freeze_file:
            return msgspec.structs.replace(block, cause=Cause.FREEZE_FILE, ref=self._freeze_file)
        active = self._freezes_of(block.kind, request)
        if {epoch.freeze_seq for epoch in self.tx.epochs.holding()} & {freeze.seq for freeze in active}:
            return msgspec.structs.replace(block, cause=Cause.RESTORED)
        # Ids come first, since the command for a scope fails while others' freezes of that scope remain.
        active.sort(key=lambda each: each.owner == "admin")
        commands = dict.fromkeys(freezes.lift_command(each.seq, each.owner, each.scope, each.value) for each in active)
        return msgspec.structs.replace(block, ref=" && ".join(commands))

    @cached_property
    def _override_rules(self) -> Sequence[Rule]:
        """The active policy overrides. Raises Misconfigured if one is invalid."""
        stored = [
            read_override(override.id, override.rule, active=override.active) for override in self.tx.overrides.all()
        ]
        return [rule for rule in stored if rule is not None]

    @cached_property
    def _freezes(self) -> Sequence[Freeze]:
        return self.tx.freezes.active()

    def _freezes_of(self, kind: str, request: ActionRequest) -> list[Freeze]:
        return [
            freeze
            for freeze in self._freezes
            if freezes.covers(freeze.scope, freeze.value, kind=kind, target=request.target, group=request.group)
        ]

    def _situation(self, request: ActionRequest) -> policies.Situation:
        """The freezes and the circuit breaker that apply to the request. Break-glass passes them."""
        if request.break_glass:
            return policies.Situation()
        active = self._freezes_of(request.kind, request)
        descriptions = tuple(_frozen_by(freeze) for freeze in active[:FREEZES_NAMED])
        if len(active) > FREEZES_NAMED:
            descriptions = (*descriptions, f"and {len(active) - FREEZES_NAMED} more freezes")
        return policies.Situation(
            freezes=descriptions,
            freeze_file=self._freeze_file,
            storm=self._storm(request),
            unverified=self._unverified_reason(request) if request.kind == Kind.DEPLOY else "",
        )

    def _unverified_reason(self, request: ActionRequest) -> str:
        """Return why a deploy fails the first unmet `verified_on` of the rules that apply, or ""."""
        policy, services = self.configuration.policy, self.configuration.last_good_fleet.services
        version = str(request.params.get("version") or request.params.get("image") or "")
        service = services.get(request.target) or Service(name=request.target)
        for rule in verification_rules(policy, self._override_rules, request):
            required = rule.verified_on
            if required and (reason := unverified(self.tx, required, service, version, services.values())):
                return f"{reason} ({rule.where})"
        return ""

    @cached_property
    def _storms(self) -> Storms | None:
        try:
            return read_storms(self.tx)
        except msgspec.ValidationError:
            return None

    def _storm(self, request: ActionRequest) -> str:
        """Return why an open circuit breaker denies this request, or "". Manual requests and starts are exempt."""
        if request.is_manual or request.kind not in ACTUATED_KINDS or request.kind == Kind.START:
            return ""
        if request.kind == Kind.ROLLBACK:  # a watch only returns to a stable revision
            return ""
        if self._storms is None:
            return "the stored circuit breaker state cannot be read"
        service = self.configuration.last_good_fleet.services.get(request.target)
        breaker = self._storms.for_group(request.group, None if service is None else service.host)
        if breaker is None or (request.kind == Kind.RESTART and request.target in self._storms.root_causes):
            return ""
        return f"a storm since {rfc3339(breaker.since)}: {breaker.unhealthy} of {breaker.total} services are unhealthy"


def _frozen_by(freeze: Freeze) -> str:
    scope = "" if freeze.scope == "all" else f" ({freezes.describe_freeze(freeze.scope, freeze.value)})"
    until = "" if freeze.until is None else f", until {rfc3339(freeze.until)}"
    return f"frozen by {freeze.owner}{scope}" + (f": {freeze.reason}" if freeze.reason else "") + until

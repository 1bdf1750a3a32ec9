"""The policy engine, which gives the verdict on every action.

`decide` is a pure function of the policy, overrides, request, budgets, freezes and time. Its checks run in a fixed
order: structure, freeze, tier, verified, rate, storm, min_healthy, blast, window, pending. The first denial ends
evaluation. Otherwise the request is queued if any check requires approval, and all such checks are recorded so that a
grant waives exactly those. It fails closed: an internal error is a denial, never an exception.
It never guesses a limit.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from fleetwarden.domain.actions import OBSERVING_KINDS, ActionRequest, Tier, Verdict
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, moment, rfc3339
from fleetwarden.domain.policy import budgets, validation
from fleetwarden.domain.policy.approvers import Approvers, combined, each_of, plain
from fleetwarden.domain.policy.budgets import (
    ACCOUNT,
    AccountLedger,
    Accounts,
    BlastRadius,
    BlastUse,
    BudgetLedger,
    RateLimit,
    RateUse,
)
from fleetwarden.domain.policy.document import (
    Policy,
    account_of,
    caller_approvers,
    caller_rules,
    deciding_rule,
    general_rule,
    pending_limit,
)
from fleetwarden.domain.policy.inputs import Rows
from fleetwarden.domain.policy.rules import STRICTNESS, Defaults, Rule
from fleetwarden.domain.records import Record
from fleetwarden.domain.specs.windows import MaintenanceWindow
from fleetwarden.domain.wall_time import to_wall

AUTO, AUTO_NOTIFY, APPROVAL_REQUIRED, FORBIDDEN = Tier
ALLOW, ALLOW_NOTIFY, QUEUE_APPROVAL, DENY = Verdict
BUILT_IN = "built in"
PENDING = "pending"  # the code of a denial because of pending approvals
UNCONFIRMED = "an unconfirmed change requires approval"  # rule name recorded for a risk
DEFAULTS = "defaults"  # rule name recorded when no rule matched


class Situation(Record, gc=False):
    """Runtime conditions outside the policy and ledger, as messages. Empty means that the condition is absent.

    `freeze_file` is the path of an existing FREEZE file. `storm` and `unverified` deny, while `min_healthy`,
    `irreversible`, `renamed` and `unconfirmed` require approval.
    """

    freezes: tuple[str, ...] = ()
    freeze_file: str = ""
    storm: str = ""
    min_healthy: str = ""
    irreversible: str = ""
    renamed: str = ""
    unconfirmed: str = ""
    unverified: str = ""  # the version does not meet the `verified_on` of a rule that applies
    pending: int = 0  # the caller's other pending approvals


class Ruling(Record, gc=False):
    """A policy verdict with its reason, rule and figures.

    `code` is the deciding check, or `ok`. `queued_by` lists the checks that require approval, which a grant waives.
    `notify` requests a notification when the action runs.
    """

    verdict: Verdict
    code: str
    reason: str
    rule: str
    rule_source: str
    policy_digest: str
    numbers: Mapping[str, JsonValue] = {}
    queued_by: tuple[str, ...] = ()
    notify: bool = False
    approvers: Approvers | None = None  # of a queued request; None: the owning team
    implied: tuple[tuple[ActionRequest, Ruling], ...] = ()  # the other kinds that it was evaluated under
    block: Block | None = None  # unless it allows the request
    rate: RateUse | None = None  # of its tightest rate limit

    @property
    def allows(self) -> bool:
        return self.verdict in (ALLOW, ALLOW_NOTIFY)

    @property
    def permanent(self) -> bool:
        """Whether this is a denial that waiting does not end."""
        return self.verdict is DENY and self.code in ("structure", "tier")

    def explained(self, before: str = "", after: str = "") -> Ruling:
        """Return the ruling with these words around its reason, and around that of its block."""
        block = self.block and replace(self.block, reason=f"{before}{self.block.reason}{after}")
        return replace(self, reason=f"{before}{self.reason}{after}", block=block)


def decide(
    policy: Policy,
    overrides: Sequence[Rule],
    request: ActionRequest,
    ledger: BudgetLedger,
    situation: Situation,
    now: Micros,
    *,
    waives: frozenset[str] = frozenset(),
    exclude_decision: int | None = None,
    targets_at_most: Callable[[ActionRequest, Micros], int] | None = None,
) -> Ruling:
    """Decide one request. Never raises.

    `waives` names the checks covered by a grant; a denial cannot be waived. `exclude_decision` excludes a rechecked
    decision's own budget use. `targets_at_most` gives a cheap upper bound on recent targets, for callers that need no
    figures: if the bound is within a blast radius, that limit is neither counted nor reported. The verdict is the same.
    """
    try:
        walk = _Walk(policy, overrides, request, ledger, situation, now, exclude_decision, targets_at_most)
        return _run_checks(walk, waives)
    except Exception as error:  # noqa: BLE001 - fail closed: any error becomes a denial
        message = f"{type(error).__name__}: {error}"
        denial = refuse(policy, "error", f"policy evaluation failed: {message}")
        return replace(denial, reason=f"denied, because {denial.reason}; see the log, then retry")


class Limit(NamedTuple):
    """A rate limit or blast radius, and whose actions it counts: 0 a caller's, 1 the shared ones too, 2 everyone's."""

    most: int
    window_s: int
    scope: int


class Constraints(NamedTuple):
    """The requirements of the rules that bind a request, whatever the time and budgets. `where` is their source."""

    where: str
    tier: Tier
    rate_limits: tuple[Limit, ...]
    blast_radii: tuple[Limit, ...]
    windows: tuple[MaintenanceWindow, ...]
    approvers: Approvers | None
    max_pending: int | None


def constraints_of(policy: Policy, request: ActionRequest) -> Constraints:
    """Return what `decide` would check the request against, without any override."""
    return _Walk(policy, (), request, Rows(()), Situation(), 0, None, None).constraints()


def refuse(policy: Policy, code: str, reason: str, *, rule: str = "internal error") -> Ruling:
    """Build a denial for a cause outside the checks, such as unreadable overrides. `rule` labels it."""
    return Ruling(
        verdict=DENY,
        block=Block(cause=Cause.POLICY_ERROR, reason=reason, service=""),
        code=code,
        reason=reason,
        rule=rule,
        rule_source=BUILT_IN,
        policy_digest=policy.digest,
    )


class _Bound:
    """A rule (None for the defaults) that applies to a request, with missing limits taken from the defaults.

    A caller's rule takes them, and its approvers, from the `general` rule first.
    """

    __slots__ = (
        "approvers",
        "blast",
        "blast_where",
        "final",
        "per_caller",
        "rate",
        "rate_where",
        "tier",
        "where",
        "window",
        "window_where",
        "words",
    )

    def __init__(self, rule: Rule | None, defaults: Defaults, *, observing: bool, general: Rule | None = None) -> None:
        if rule is not None:
            self.tier, self.words, self.where = rule.tier, rule.words, rule.where
            self.rate, self.blast, self.window = rule.rate_limit, rule.blast_radius, rule.window
        else:
            self.tier, self.words, self.where = defaults.tier, DEFAULTS, defaults.source_of("tier")
            self.rate, self.blast, self.window = None, None, None
        self.rate_where = self.blast_where = self.window_where = self.where
        self.approvers = None if rule is None else rule.approvers
        self.final, self.per_caller = (False, False) if rule is None else (rule.final, rule.per_caller)
        if self.per_caller and general is not None:
            self.approvers = self.approvers or general.approvers
            if self.rate is None:
                self.rate, self.rate_where = general.rate_limit, general.where
            if self.blast is None:
                self.blast, self.blast_where = general.blast_radius, general.where
            if self.window is None:
                self.window, self.window_where = general.window, general.where
        if observing:  # read-only kinds do not inherit default limits
            return
        if self.rate is None:
            self.rate, self.rate_where = defaults.rate_limit, defaults.source_of("rate_limit")
        if self.blast is None:
            self.blast, self.blast_where = defaults.blast_radius, defaults.source_of("blast_radius")
        if self.window is None:
            self.window, self.window_where = defaults.window, defaults.where


class _Answer(NamedTuple):
    """A check's objection: either a denial or a requirement for approval."""

    denies: bool
    reason: str
    rule: str
    where: str
    cause: Cause | None = None
    until: Micros | None = None
    retry: str = ""  # when a denied request may be repeated

    @property
    def sentence(self) -> str:
        """The reason of the ruling, which also gives the verdict of a denial."""
        if not self.denies or self.cause is Cause.FORBIDDEN:
            return self.reason
        return f"denied, {self.reason}; retry {self.retry}" if self.retry else f"denied, {self.reason}"


class _Walk:
    """State of one evaluation. Each check method returns an objection, or None to pass."""

    __slots__ = (
        "account",
        "bounds",
        "decider",
        "exclude",
        "ledger",
        "now",
        "numbers",
        "observing",
        "overrides",
        "policy",
        "rate",
        "request",
        "situation",
        "targets_at_most",
        "tier",
    )

    def __init__(
        self,
        policy: Policy,
        overrides: Sequence[Rule],
        request: ActionRequest,
        ledger: BudgetLedger,
        situation: Situation,
        now: Micros,
        exclude: int | None,
        targets_at_most: Callable[[ActionRequest, Micros], int] | None,
    ) -> None:
        self.policy, self.overrides, self.request, self.ledger = policy, overrides, request, ledger
        self.situation, self.now, self.exclude = situation, now, exclude
        self.targets_at_most = targets_at_most
        self.account = account_of(policy, overrides, request)
        self.rate: RateUse | None = None
        self.numbers: dict[str, JsonValue] = {ACCOUNT: self.account} if self.account else {}
        # Set by the structure and tier checks, and read only by later ones.
        self.observing: bool
        self.bounds: tuple[_Bound, ...]
        self.decider: _Bound
        self.tier: Tier

    def check_structure(self) -> _Answer | None:
        problem = validation.check(self.request)
        if problem is not None:
            return _Answer(True, f"the request is malformed: {problem}", "structural check", BUILT_IN, Cause.MALFORMED)
        if why := self.request.evidence.facts.get(validation.FUTILE):
            return _Answer(True, f"it would change nothing: {why}", "structural check", BUILT_IN, Cause.MALFORMED)
        self.observing = self.request.kind in OBSERVING_KINDS
        return None

    def check_freeze(self) -> _Answer | None:
        frozen = list(self.situation.freezes)
        if self.situation.freeze_file:
            frozen.append(f"the file {self.situation.freeze_file} exists")
        if not frozen or self.observing:
            return None
        self.numbers["freeze"] = frozen
        return _Answer(True, "; ".join(frozen), "freeze", "freeze", Cause.FREEZE, retry="once that is lifted")

    def check_tier(self) -> _Answer | None:
        """Find the applicable rules and take the strictest tier."""
        self._select_binding_rules()
        rule_text, where = self.decider.words, self.decider.where
        if self.tier is FORBIDDEN:
            remedy = "the rule is final" if self.decider.final else "only another rule allows it"
            reason = f"denied by {where}: {self._describe_request()} is forbidden; {remedy}"
            return _Answer(True, reason, rule_text, where, Cause.FORBIDDEN)
        if self.tier is APPROVAL_REQUIRED:
            by = f"no rule matches, and by the {where}" if rule_text == DEFAULTS else f"by {where}"
            return _Answer(False, f"{by} it requires approval", rule_text, where, Cause.APPROVAL)
        if validation.is_irreversible(self.request) or self.situation.irreversible:
            self.tier = APPROVAL_REQUIRED
            marked = f" ({self.situation.irreversible})" if self.situation.irreversible else ""
            reason = f"{self._describe_request()} cannot be undone{marked}, so it always requires approval"
            return _Answer(False, reason, "irreversible actions require approval", BUILT_IN, Cause.APPROVAL)
        if self.situation.renamed:
            self.tier = APPROVAL_REQUIRED
            reason = f"{self.situation.renamed}, so this start requires approval: both might run"
            return _Answer(False, reason, "a renamed service requires approval", BUILT_IN, Cause.APPROVAL)
        if self.situation.unconfirmed:
            self.tier = APPROVAL_REQUIRED
            reason = f"it always requires approval: {self.situation.unconfirmed}"
            return _Answer(False, reason, UNCONFIRMED, BUILT_IN, Cause.APPROVAL)
        return None

    def _describe_request(self) -> str:
        return f"{self.request.kind} on {self.request.target}"

    def _select_binding_rules(self) -> None:
        defaults, observing = self.policy.defaults, self.observing
        rule = deciding_rule(self.policy, self.overrides, self.request)
        general = general_rule(self.policy, self.overrides, self.request) if self.account else None
        winner = _Bound(rule, defaults, observing=observing, general=general)
        self.bounds, self.decider = (winner,), winner
        if winner.per_caller:
            own = caller_rules(self.policy, self.overrides, self.request).rules
            others = [each for each in own if each is not rule and not each.final]
            self.bounds += tuple(_Bound(each, defaults, observing=observing, general=general) for each in others)
            if general in self.overrides and rule not in self.overrides:  # what it sets itself, without the defaults
                self.bounds += (_Bound(general, defaults, observing=True),)
        if self.policy.finals or self.overrides:
            finals = [final for final in self.policy.finals.matching(self.request) if final is not rule]
            finals += [
                override
                for override in self.overrides
                if override.final and override is not rule and override.matches(self.request)
            ]
            if finals:
                self.bounds += tuple(_Bound(final, defaults, observing=observing, general=general) for final in finals)
                self.decider = max(self.bounds, key=lambda bound: STRICTNESS[bound.tier])  # first wins a tie
                self.numbers["final"] = [f"{final.where}: {final.words}" for final in finals]
        self.tier = self.decider.tier

    def approvers(self) -> Approvers | None:
        own = caller_approvers(self.policy, self.overrides, self.request) if self.account else None
        if own is None and not any(bound.per_caller and bound.final for bound in self.bounds):
            others = [bound.approvers for bound in self.bounds if bound is not self.decider]
            return combined(self.decider.approvers, others)
        return each_of([own, *(bound.approvers for bound in self.bounds if bound.final or own is None)])

    def constraints(self) -> Constraints:
        self.observing = self.request.kind in OBSERVING_KINDS
        self._select_binding_rules()
        counts_everyone = bool(self.policy.caller_selections)  # otherwise all actions are shared ones
        scopes = [(each, 0 if each.per_caller else 1 + (each.final and counts_everyone)) for each in self.bounds]
        limiting = pending_limit(self.policy, self.overrides, self.request) if self.account else None
        return Constraints(
            where=self.decider.where,
            tier=self.tier,
            rate_limits=tuple(Limit(each.rate.max, each.rate.window_s, scope) for each, scope in scopes if each.rate),
            blast_radii=tuple(
                Limit(each.blast.max_targets, each.blast.window_s, scope) for each, scope in scopes if each.blast
            ),
            windows=tuple(each.window for each in self.bounds if each.window),
            approvers=self.approvers(),
            max_pending=None if limiting is None else limiting.max_pending,
        )

    def _accounts(self, bound: _Bound) -> Accounts:
        """Return the accounts whose uses a limit counts for a caller with its own budgets, or None for all.

        Other requests count only the shared uses.
        """
        if bound.per_caller:
            return (self.account,)
        return None if bound.final else ("", self.account)

    def _ledger(self, bound: _Bound) -> BudgetLedger:
        if self.account and isinstance(self.ledger, AccountLedger):
            return self.ledger.of_accounts(self._accounts(bound))
        return self.ledger

    def check_verified(self) -> _Answer | None:
        if not self.situation.unverified:
            return None
        decider = self.decider
        return _Answer(True, self.situation.unverified, decider.words, decider.where, Cause.UNVERIFIED)

    def check_rate(self) -> _Answer | None:
        use: RateUse | None = None
        bound = self.decider
        for candidate in self.bounds:
            found = self._rate_use(candidate.rate, self._ledger(candidate)) if candidate.rate is not None else None
            if found is not None and (use is None or found.tightness < use.tightness):
                use, bound = found, candidate
        if use is None:
            return None
        self.rate, self.numbers["rate"] = use, use.numbers(bound.rate_where)
        if not use.full:
            return None
        limit = use.limit
        if limit.max == 0:
            reason = f"no {self._describe_request()} is allowed at any time (max 0, {bound.rate_where})"
            return _Answer(True, reason, bound.words, bound.where, Cause.RATE_ZERO)
        if self.request.break_glass:
            self.numbers["rate"]["break_glass"] = True
            return None
        whose = f" for {self.account}" if bound.per_caller else ""
        reason = (
            f"{self.request.kind} {self.request.target} was allowed {use.used} times{whose} in the last "
            f"{limit.window_s} s, the limit is {limit.max} ({bound.rate_where}); the next slot opens "
            f"{_at(use.next_slot_at)}"
        )
        return _Answer(True, reason, bound.words, bound.where, Cause.RATE, use.next_slot_at)

    def _rate_use(self, limit: RateLimit, ledger: BudgetLedger) -> RateUse:
        request = self.request
        return budgets.rate(
            limit,
            ledger,
            self.now,
            kind=request.kind,
            target=request.target,
            dry_run=request.dry_run,
            exclude_decision=self.exclude,
        )

    def check_storm(self) -> _Answer | None:
        if not self.situation.storm or self.observing:
            return None
        return _Answer(True, self.situation.storm, "storm breaker", BUILT_IN, Cause.BREAKER)

    def check_min_healthy(self) -> _Answer | None:
        if not self.situation.min_healthy or self.observing:
            return None
        return _Answer(False, self.situation.min_healthy, "min_healthy", BUILT_IN, Cause.LIMIT)

    def check_blast(self) -> _Answer | None:
        use: BlastUse | None = None
        bound = self.decider
        for candidate in self.bounds:
            found = self._blast_use(candidate.blast, self._ledger(candidate)) if candidate.blast is not None else None
            if found is not None and (use is None or found.tightness < use.tightness):
                use, bound = found, candidate
        if use is None:
            return None
        self.numbers["blast"] = use.numbers(bound.blast_where)
        if self.account:
            accounts = self._accounts(bound)
            self.numbers["blast"]["accounts"] = accounts and list(accounts)
        if not use.exceeded:
            return None
        limit = use.limit
        opens = (
            (f"; allowed automatically {_at(use.next_slot_at)} at the earliest") if use.next_slot_at is not None else ""
        )
        reason = (
            f"{self.request.kind} would have reached {use.targets} targets within {limit.window_s} s, the limit is "
            f"{limit.max_targets} ({bound.blast_where}): approval is required{opens}"
        )
        return _Answer(False, reason, bound.words, bound.where, Cause.LIMIT, use.next_slot_at)

    def _blast_use(self, limit: BlastRadius, ledger: BudgetLedger) -> BlastUse | None:
        request, at_most = self.request, self.targets_at_most
        if at_most is not None and at_most(request, self.now - limit.window_s * SECOND) < limit.max_targets:
            return None
        return budgets.blast(limit, ledger, self.now, kind=request.kind, target=request.target, dry_run=request.dry_run)

    def check_window(self) -> _Answer | None:
        if self.tier is APPROVAL_REQUIRED:
            return None  # approved actions ignore windows
        window: MaintenanceWindow | None = None
        bound, is_open = self.decider, True
        for candidate in self.bounds:
            if candidate.window is not None and is_open:  # the first closed one is named, else the last open one
                window, bound, is_open = candidate.window, candidate, candidate.window.is_open(self.now)
        if window is None:
            return None
        opens = None if is_open else window.opens_at(self.now)
        self.numbers["window"] = {
            "hours": window.hours,
            "zone": window.zone_name,
            "open": is_open,
            "opens_at": rfc3339(opens),
            "source": bound.window_where,
        }
        if is_open:
            return None
        reason = (
            f"outside the maintenance window {window.words()} ({bound.window_where}): approval is required; it opens "
            f"{_at(opens)}"
        )
        return _Answer(False, reason, bound.words, bound.where, Cause.WINDOW, opens)

    def check_pending(self) -> _Answer | None:
        """Deny the request if its caller has reached `max_pending` approvals.

        This check runs last, and only for a request that would be queued.
        """
        rule = pending_limit(self.policy, self.overrides, self.request) if self.account else None
        if rule is None or rule.max_pending is None:
            return None
        pending = self.situation.pending
        self.numbers[PENDING] = {"used": pending, "max": rule.max_pending, "source": rule.where}
        if pending < rule.max_pending or self.request.break_glass:
            return None
        limit = f"the limit is {rule.max_pending} ({rule.where})"
        reason = f"it requires approval and {self.account} has {pending} pending, {limit}"
        retry = "once one of them is approved or rejected"
        return _Answer(True, reason, rule.words, rule.where, Cause.PENDING_LIMIT, retry=retry)

    def allowed(self, waived: Sequence[str]) -> _Answer:
        """Build the result when every check passed or was waived."""
        decider = self.decider
        by = f"the {decider.where}" if decider.words == DEFAULTS else f"{decider.where}: {decider.words}"
        reason = f"allowed, an approval satisfies {', '.join(waived)}" if waived else f"allowed by {by}"
        return _Answer(False, reason, decider.words, decider.where)


# Order matters: the first denial ends evaluation; otherwise the first check that requires approval queues the request.
_CHECKS: tuple[tuple[str, Callable[[_Walk], _Answer | None]], ...] = (
    ("structure", _Walk.check_structure),
    ("freeze", _Walk.check_freeze),
    ("tier", _Walk.check_tier),
    ("verified", _Walk.check_verified),
    ("rate", _Walk.check_rate),
    ("storm", _Walk.check_storm),
    ("min_healthy", _Walk.check_min_healthy),
    ("blast", _Walk.check_blast),
    ("window", _Walk.check_window),
)


def _run_checks(walk: _Walk, waives: frozenset[str]) -> Ruling:
    needs_approval: list[tuple[str, _Answer]] = []
    waived: list[str] = []
    for code, check in _CHECKS:
        objection = check(walk)
        if objection is None:
            continue
        if objection.denies:
            return _build_ruling(walk, DENY, code, objection)
        if code in waives:
            waived.append(code)
        else:
            needs_approval.append((code, objection))
    if needs_approval:
        if (full := walk.check_pending()) is not None:
            return _build_ruling(walk, DENY, PENDING, full)
        code, objection = needs_approval[0]
        approvers = walk.approvers()
        if approvers is not None:
            walk.numbers["approvers"] = plain(approvers)
        return _build_ruling(
            walk,
            QUEUE_APPROVAL,
            code,
            objection,
            queued_by=tuple(code for code, _ in needs_approval),
            approvers=approvers,
        )
    notify = walk.tier is AUTO_NOTIFY
    verdict = ALLOW_NOTIFY if notify else ALLOW
    return _build_ruling(walk, verdict, "ok", walk.allowed(waived), notify=notify)


def _build_ruling(
    walk: _Walk,
    verdict: Verdict,
    code: str,
    answer: _Answer,
    *,
    queued_by: tuple[str, ...] = (),
    notify: bool = False,
    approvers: Approvers | None = None,
) -> Ruling:
    request, cause = walk.request, answer.cause
    return Ruling(
        block=None
        if cause is None
        else Block(cause=cause, reason=answer.reason, service=request.target, kind=request.kind, until=answer.until),
        verdict=verdict,
        code=code,
        reason=answer.sentence,
        rule=answer.rule,
        rule_source=answer.where,
        policy_digest=walk.policy.digest,
        numbers=walk.numbers,
        rate=walk.rate,
        queued_by=queued_by,
        notify=notify,
        approvers=approvers,
    )


def _at(at: Micros | None) -> str:
    return "never" if at is None else moment(to_wall(at)).strftime("%Y-%m-%d %H:%M:%S UTC")

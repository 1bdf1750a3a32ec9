"""Decides recorded requests again under a candidate policy, with budgets as the candidate would have used them.

Memory depends on the number of targets and the size of the limits, not on the length of the ledger.
"""

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice, takewhile

import msgspec

from fleetwarden.domain.actions import ActionDecision, ActionRequest, Evidence, Kind, Verdict
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.policy.authors import author_named_in, with_authors_ruling
from fleetwarden.domain.policy.budgets import SHARED, Accounts, Use
from fleetwarden.domain.policy.difference import (
    IMPLIED_KIND,
    IMPLIES,
    ImpliedRequest,
    State,
    effects,
    restated,
    strictest,
)
from fleetwarden.domain.policy.document import Policy, account_of
from fleetwarden.domain.policy.engine import BUILT_IN, Ruling, Situation, decide
from fleetwarden.domain.policy.inputs import STAND_INS, micros_of, request_of

_BY_STRICTNESS = (Verdict.ALLOW, Verdict.ALLOW_NOTIFY, Verdict.QUEUE_APPROVAL, Verdict.DENY)
_POLICY_CODES = frozenset({"ok", "tier", "rate", "blast", "window", "min_healthy"})


def change_of(recorded: str, ruling: Ruling | None) -> str:
    """Return loosened, tightened, unchanged or skipped."""
    if ruling is None:
        return "skipped"
    step = _BY_STRICTNESS.index(ruling.verdict) - _BY_STRICTNESS.index(Verdict(recorded))
    return "loosened" if step < 0 else "tightened" if step else "unchanged"


_Uses = defaultdict[tuple[str, bool], dict[str, dict[str, deque[Use]]]]  # by account, then by time of last use


class _Budgets:
    """A `BudgetLedger` that keeps the newest `depth` uses of each account, kind and target."""

    def __init__(self, depth: int, accounts: Accounts = SHARED, uses: _Uses | None = None) -> None:
        self._depth, self._accounts = depth, accounts
        self._uses: _Uses = defaultdict(dict) if uses is None else uses

    def of_accounts(self, accounts: Accounts) -> _Budgets:
        return _Budgets(self._depth, accounts, self._uses)

    def add(self, request: ActionRequest, account: str, at: Micros) -> None:
        targets = self._uses[request.kind, request.dry_run].setdefault(account, {})
        targets[request.target] = uses = targets.pop(request.target, None) or deque(maxlen=self._depth)
        uses.appendleft(Use(decision_seq=0, target=request.target, at=at))

    def uses(self, kind: str, target: str, since: Micros, *, dry_run: bool, limit: int) -> Sequence[Use]:
        return _after(since, [islice(each.get(target, ()), limit) for each in self._counted(kind, dry_run)])[:limit]

    def targets(self, kind: str, since: Micros, *, dry_run: bool) -> Sequence[Use]:
        newest: dict[str, Use] = {}
        for use in _after(since, [(uses[0] for uses in reversed(of.values())) for of in self._counted(kind, dry_run)]):
            newest.setdefault(use.target, use)
        return list(newest.values())

    def _counted(self, kind: str, dry_run: bool) -> list[dict[str, deque[Use]]]:
        known = self._uses[kind, dry_run]
        return [known[name] for name in (known if self._accounts is None else self._accounts) if name in known]


def _after(since: Micros, newest_first: Sequence[Iterable[Use]]) -> list[Use]:
    found = [use for uses in newest_first for use in takewhile(lambda use: use.at > since, uses)]
    return sorted(found, key=lambda use: -use.at) if len(newest_first) > 1 else found


class Replay:
    """Takes decisions as the API returns them, oldest first."""

    def __init__(self, policy: Policy) -> None:
        limits = (policy.defaults.rate_limit, *(rule.rate_limit for rule in policy.rules))
        self._policy = policy
        self._budgets = _Budgets(1 + max(limit.max for limit in limits if limit))
        self._charged: set[tuple[str, str]] = set()  # the latest request needs no further slot when it is granted

    def decide(self, recorded: Mapping[str, JsonValue]) -> Ruling | None:
        """Decide a recorded request again under the candidate policy.

        Return None if the file does not decide the request: grants, freezes, stored overrides.
        """
        request = msgspec.structs.replace(
            request_of(recorded, {}),
            evidence=Evidence(facts=recorded["evidence"]),
            break_glass=bool(recorded.get("break_glass")),
        )
        decision = ActionDecision(
            seq=0,
            at=micros_of(recorded["at"]),
            request=request,
            request_digest="",
            verdict=Verdict(recorded["verdict"]),
            code=recorded["code"],
            reason=recorded["reason"],
            rule="",
            rule_source=recorded["rule_source"],
            policy_digest="",
            numbers=recorded["numbers"],
            approval_seq=None if recorded["approval_id"] is None else 0,
        )
        return self.decide_stored(decision)

    def decide_stored(self, recorded: ActionDecision) -> Ruling | None:
        """Like `decide`, for a decision as the store returns it."""
        request, at, code = recorded.request, recorded.at, recorded.code
        key, allowed = (request.kind, request.target), recorded.verdict in (Verdict.ALLOW, Verdict.ALLOW_NOTIFY)
        author = author_named_in(request)
        as_proposed = request if author is None else author.own(request)
        account = account_of(self._policy, (), as_proposed)
        granted = code == "grant" or (allowed and recorded.approval_seq is not None)
        if granted or code not in _POLICY_CODES or recorded.rule_source.startswith("override:"):
            if allowed and not (granted and key in self._charged):
                self._budgets.add(request, account, at)
            return None
        irreversible = request.irreversible or (code, recorded.rule_source) == ("tier", BUILT_IN)
        situation = Situation(
            min_healthy=recorded.reason if code == "min_healthy" else "",
            irreversible="as recorded" if irreversible else "",
        )
        ruling = self._decide_with_effects(request, recorded, situation)
        if author is not None:
            ruling = with_authors_ruling(ruling, self._decide_with_effects(as_proposed, recorded, situation))
        if ruling.allows:
            self._budgets.add(request, account, at)
        (self._charged.discard if ruling.verdict is Verdict.QUEUE_APPROVAL else self._charged.add)(key)
        return ruling

    def _decide_with_effects(self, request: ActionRequest, recorded: ActionDecision, situation: Situation) -> Ruling:
        waives = frozenset({"window"} if request.break_glass else ())
        ruling = decide(self._policy, (), request, self._budgets, situation, recorded.at, waives=waives)
        for effect in _effects(request, recorded.numbers):
            waived = waives | effect.waives
            implied = decide(self._policy, (), effect.request, self._budgets, Situation(), recorded.at, waives=waived)
            ruling = strictest(ruling, implied, effect)
        return ruling


def _effects(request: ActionRequest, numbers: Mapping[str, JsonValue]) -> Iterator[ImpliedRequest]:
    """The effects that follow from the request's counts, and the others that were recorded with its decision."""
    kinds = dict.fromkeys(filter(None, [*numbers.get(IMPLIES, ()), numbers.get(IMPLIED_KIND)]))
    total, count = request.evidence.facts.get("total"), request.params.get("replicas")
    if request.kind == Kind.SCALE:
        after = State(running=count != 0, count=count)
        yield from effects(request, State(running=total != 0, count=total), after)
        return
    for kind in kinds:
        implied = restated(request, Kind(kind), STAND_INS.get(kind, {}))
        yield ImpliedRequest(request=implied, description="as recorded")

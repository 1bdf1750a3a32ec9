"""The track record of each kind of request, accumulated from the ledger in one pass.

Memory depends on the number of services and callers, not on the length of the ledger.
"""

from collections import OrderedDict, defaultdict, deque
from dataclasses import dataclass, field
from typing import NamedTuple

from fleetwarden.domain.actions import ACTUATED_KINDS, ActionDecision, ActionRequest, Kind, Source, Verdict
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.policy.budgets import CHARGED
from fleetwarden.domain.policy.difference import IMPLIED_KIND, IMPLIES
from fleetwarden.domain.policy.engine import BUILT_IN
from fleetwarden.domain.policy.rules import OLD_SECRET
from fleetwarden.domain.policy.validation import is_irreversible
from fleetwarden.domain.records import Record

WINDOW_S = 3600  # of the observed rates, and within which an action counts as reversed
_WINDOW: Micros = WINDOW_S * SECOND
_INCIDENT_GAP: Micros = 2 * _WINDOW  # a rate limit can put a whole window between two repairs of one crash loop


class DecisionResult(Record, gc=False):
    """A decision with what came of it. The states are those of its approval, action and watch, or "" for none."""

    decision: ActionDecision
    approval: str = ""
    approved_at: Micros | None = None  # of the last vote in favour
    action: str = ""
    watch: str = ""

    @property
    def rejected(self) -> bool:
        return self.approval == "rejected"


class Selection(NamedTuple):
    """The selectors of a request. `caller` is the token's name, or the person if none was recorded."""

    kind: str
    target: str
    source: str
    direction: str
    group: str
    substrate: str
    caller: str


@dataclass(slots=True)
class Outcomes:
    """Counts of actions by result.

    `failed` counts actions that failed, failed their watch or were reversed. Actions that are neither healthy nor
    failed have no known result.
    """

    count: int = 0
    healthy: int = 0
    failed: int = 0


@dataclass(slots=True)
class Tally:
    """The requests of one selection. `request` is the latest."""

    request: ActionRequest
    approved: Outcomes
    automatic: Outcomes
    queued: int = 0
    waited: Micros = 0


@dataclass(slots=True)
class _Change:
    """An action, counted in `outcomes`. `result` may turn to failed when a later action reverses it."""

    request: ActionRequest
    at: Micros
    outcomes: Outcomes
    result: str = ""  # "healthy", "failed" or "" for unknown
    failed_repairs: list[Outcomes] = field(default_factory=list)  # since a deploy that seemed healthy

    def mark_failed(self) -> None:
        """Count this action as failed, and stop counting the repair failures that it caused."""
        if self.result == "healthy":
            self.outcomes.healthy -= 1
        if self.result != "failed":
            self.outcomes.failed += 1
        self.result = "failed"
        while self.failed_repairs:
            self.failed_repairs.pop().failed -= 1


class TrackRecord:
    """Takes decisions oldest first. Dry runs and external kinds are no evidence, but every rejection counts."""

    def __init__(self) -> None:
        self.tallies: dict[Selection, Tally] = {}
        self.rejected: defaultdict[tuple[str, str], int] = defaultdict(int)  # by kind and target, as are the next two
        self.irreversible: set[tuple[str, str]] = set()
        self.peak_rate: defaultdict[tuple[str, str], int] = defaultdict(int)
        self.peak_targets: defaultdict[str, int] = defaultdict(int)  # by kind
        self._recent: defaultdict[tuple[str, str], deque[Micros]] = defaultdict(deque)
        self._waves: defaultdict[str, OrderedDict[str, Micros]] = defaultdict(OrderedDict)
        self._failed_repair_at: dict[str, Micros] = {}  # of the latest automatic one, by target
        self._deploys: dict[str, _Change] = {}  # the latest by target, as is the next
        self._counts: dict[str, _Change] = {}

    def add(self, result: DecisionResult) -> None:
        decision, request = result.decision, result.decision.request
        if request.kind not in ACTUATED_KINDS or decision.verdict is Verdict.DENY or decision.code == CHARGED:
            return
        queued = decision.verdict is Verdict.QUEUE_APPROVAL
        if not queued and decision.approval_seq is not None:  # a grant, which is counted with its request
            return
        if result.rejected:
            implied = (*decision.numbers.get(IMPLIES, ()), decision.numbers.get(IMPLIED_KIND))
            for kind in {request.kind, *filter(None, implied)}:
                self.rejected[kind, request.target] += 1
        if request.irreversible or is_irreversible(request) or (decision.code, decision.rule_source) == _BUILT_IN_TIER:
            self.irreversible.add((request.kind, request.target))
        if request.dry_run or request.break_glass:
            return
        tally = self._update_tally(request)
        tally.queued += queued
        if not queued and result.action != "abandoned":
            self._count_outcome(result, tally.automatic)
        elif result.approved_at is not None and result.approval in ("granted", "closed"):
            tally.waited += max(0, result.approved_at - decision.at)
            self._count_outcome(result, tally.approved)

    def _update_tally(self, request: ActionRequest) -> Tally:
        caller = (request.token.removesuffix(OLD_SECRET) or request.requested_by) if request.is_manual else ""
        key = Selection(
            request.kind, request.target, request.source, request.direction, request.group, request.substrate, caller
        )
        if (tally := self.tallies.get(key)) is None:
            tally = self.tallies[key] = Tally(request, Outcomes(), Outcomes())
        tally.request = request
        return tally

    def _count_outcome(self, result: DecisionResult, outcomes: Outcomes) -> None:
        request, at = result.decision.request, result.decision.at
        outcomes.count += 1
        if result.action in ("", "abandoned"):
            return
        self._note_rates(request, at)
        change = _Change(request, result.approved_at or at, outcomes)
        is_repair = request.kind == Kind.RESTART or (request.kind == Kind.START and not request.is_manual)
        latest = self._deploys if is_repair or request.kind in (Kind.DEPLOY, Kind.ROLLBACK) else self._counts
        earlier = latest.get(request.target)
        if earlier is not None and at - earlier.at >= _WINDOW:
            earlier = None
        if earlier is not None and _reverses(request, earlier.request):
            earlier.mark_failed()
        deploy = earlier if is_repair and earlier is not None and earlier.request.kind == Kind.DEPLOY else None
        if "failed" in (result.action, result.watch):
            counts = (
                not is_repair or result.decision.verdict is Verdict.QUEUE_APPROVAL or self._begins_incident(request, at)
            )
            if counts:
                change.mark_failed()
            if deploy is not None:
                deploy.failed_repairs += [outcomes] * counts
                if deploy.result != "healthy":  # the repair's watch took the place of the deploy's
                    deploy.mark_failed()
        elif result.action == "succeeded" and result.watch in ("", "success"):
            outcomes.healthy += 1
            change.result = "healthy"
        if not is_repair:
            latest[request.target] = change

    def _begins_incident(self, request: ActionRequest, at: Micros) -> bool:
        """Record a failed automatic repair. Those that follow each other closely are evidence of one fault."""
        previous, self._failed_repair_at[request.target] = self._failed_repair_at.get(request.target), at
        return previous is None or at - previous > _INCIDENT_GAP

    def _note_rates(self, request: ActionRequest, at: Micros) -> None:
        key = (request.kind, request.target)
        recent, wave = self._recent[key], self._waves[request.kind]
        recent.append(at)
        while recent[0] <= at - _WINDOW:
            recent.popleft()
        wave[request.target] = at
        wave.move_to_end(request.target)
        while next(iter(wave.values())) <= at - _WINDOW:
            wave.popitem(last=False)
        self.peak_rate[key] = max(self.peak_rate[key], len(recent))
        self.peak_targets[request.kind] = max(self.peak_targets[request.kind], len(wave))


_BUILT_IN_TIER = ("tier", BUILT_IN)  # an approval that no rule can waive


def _reverses(later: ActionRequest, earlier: ActionRequest) -> bool:
    """Whether `later` undoes `earlier`.

    A rollback reverses a deploy. Another person or a watch reverses a count by moving it the other way.
    """
    if later.kind == Kind.ROLLBACK:
        return earlier.kind == Kind.DEPLOY
    corrects = later.source == Source.DEPLOY_WATCH or (later.is_manual and later.asked_by != earlier.asked_by)
    return corrects and {later.direction, earlier.direction} == {"up", "down"}

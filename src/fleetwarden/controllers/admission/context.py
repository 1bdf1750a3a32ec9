"""The policy context: the inputs of every decision in one transaction, and the only way to evaluate policy.

It takes the lock, checks the lease and reads the effective configuration itself, so no caller can decide on other
inputs. It must not outlive its transaction.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum, auto
from functools import cached_property

import msgspec

from fleetwarden.controllers.admission.budget_cache import BudgetCache
from fleetwarden.controllers.admission.read_ahead import ReadAhead
from fleetwarden.controllers.observation.circuit_breaker import read_storms
from fleetwarden.controllers.observation.group_health import shortfall
from fleetwarden.controllers.state import quarantine
from fleetwarden.controllers.state.capacity import CapacityCache, unit_refusal
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.versions import HISTORY_MAX
from fleetwarden.domain.actions import (
    ACTUATED_KINDS,
    ActionApproval,
    ActionRequest,
    Kind,
    LeaseFence,
    Verdict,
    stands_for_intent,
)
from fleetwarden.domain.blocks import Block, Cause
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND, rfc3339
from fleetwarden.domain.policy import engine as policies
from fleetwarden.domain.policy import freezes
from fleetwarden.domain.policy.circuit_breaker import Storms
from fleetwarden.domain.policy.effects import IMPLIED_KIND, Effect, effects_of, strictest
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.policy.rules import Rule, best
from fleetwarden.domain.reconciliation.ownership import not_ours
from fleetwarden.domain.rollouts import versions
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import Freeze, Tx

__all__ = ["Lock", "PolicyContext", "PolicyInputs"]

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
        """Evaluate policy for the request and every kind that it implies, then the scaling contract.

        `approval` waives the checks that it was requested for. `exclude` is the decision being checked again, whose own
        use of a budget does not count. A ruling that does not allow the request has its `block`.
        """
        declared = self.configuration.last_good_fleet.services.get(request.target)
        if declared is not None and (reason := not_ours(declared, request.kind)) is not None:
            return self._refuse(request, Cause.OTHER_WRITER, "structure", reason, "one writer of a count")
        if reason := quarantine.refused(self.tx, request, declared):
            return self._refuse(request, Cause.QUARANTINE, "structure", reason, "quarantine")
        try:
            rules = self._rules
        except Misconfigured as error:
            reason = f"a stored policy override cannot be read: {error}"
            return self._refuse(request, Cause.POLICY_ERROR, "error", reason, "internal error")
        ruling = self._decide(request, declared, rules, frozenset(approval.waives if approval else ()), exclude)
        if ruling.verdict is not Verdict.DENY and not stands_for_intent(request):  # an intent can wait for its window
            total = request.evidence.facts.get("total")
            fleet = self.configuration.last_good_fleet
            if refused := unit_refusal(self.tx, fleet, request, current=total if type(total) is int else 0):
                return self._refuse(request, Cause.CONTRACT, refused.code, refused.reason, "scaling contract")
        return ruling if ruling.allows else msgspec.structs.replace(ruling, block=self._block(request, ruling))

    def _decide(
        self,
        request: ActionRequest,
        declared: Service | None,
        rules: Sequence[Rule],
        granted: frozenset[str],
        exclude: int | None,
    ) -> Ruling:
        tx, configuration = self.tx, self.configuration
        situation = self._situation(request)
        if marked := versions.irreversible(request, configuration.fleet.services.get(request.target)):
            situation = msgspec.structs.replace(situation, irreversible=marked)
        if too_few := shortfall(tx, configuration.last_good_fleet, request):
            situation = msgspec.structs.replace(situation, min_healthy=too_few)
        waives = granted | BROKEN_GLASS if request.break_glass else granted
        ruling = policies.decide(
            configuration.policy,
            rules,
            request,
            self.budgets,
            situation,
            tx.now(),
            waives=waives,
            exclude_decision=exclude,
            targets_at_most=None if exclude is None else self.budgets.targets_at_most,
        )
        if granted and "blast" in ruling.queued_by and self._only_approvals_exceed(request, ruling):
            return self._decide(request, declared, rules, granted | {"blast"}, exclude)
        for effect in () if declared is None or ruling.verdict is Verdict.DENY else self._effects(request, declared):
            other = effect.request
            if not effect.explicit_only or best(rules, other) or configuration.policy.index.best(other):
                frozen = msgspec.structs.replace(self._situation(other), storm="")  # the breaker checks the main kind
                implied = policies.decide(
                    configuration.policy, rules, other, self.budgets, frozen, tx.now(), waives=waives
                )
                ruling = msgspec.structs.replace(
                    strictest(ruling, implied, effect), implied=(*ruling.implied, (other, implied))
                )
        return ruling

    def _only_approvals_exceed(self, request: ActionRequest, ruling: Ruling) -> bool:
        """Whether the blast radius holds without the approved targets: a series of approvals needs no second round."""
        tx, blast = self.tx, ruling.numbers["blast"]
        wave = self.budgets.targets(request.kind, tx.now() - blast["window_s"] * SECOND, dry_run=request.dry_run)
        others = wave.newest(request.target, blast["targets"])
        automatic = sum(
            not use.decision_seq or tx.decisions.get(use.decision_seq).approval_seq is None for use in others
        )
        return bool(automatic < blast["max"])

    def _effects(self, request: ActionRequest, service: Service) -> Iterator[Effect]:
        def past_versions() -> set[str]:
            history = self.tx.versions.of_service(service.name, HISTORY_MAX)
            return {version.strip() for entry in history for version in (entry.version, *entry.before.split(","))}

        return effects_of(
            request,
            service,
            last_count=lambda: self.tx.allocations.all([service.name]).get(service.name),
            past_versions=past_versions,
        )

    def _refuse(self, request: ActionRequest, cause: Cause, code: str, reason: str, rule: str) -> Ruling:
        block = Block(cause=cause, reason=reason, service=request.target, kind=request.kind)
        return msgspec.structs.replace(policies.refuse(self.configuration.policy, code, reason, rule=rule), block=block)

    def _block(self, request: ActionRequest, ruling: Ruling) -> Block:
        """Complete the engine's block with the freeze that causes it, which only the store knows."""
        assert ruling.block is not None
        block = msgspec.structs.replace(
            ruling.block,
            reason=ruling.reason,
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
        scopes = dict.fromkeys(f" --{each.scope} {shlex.quote(each.value)}" if each.value else "" for each in active)
        return msgspec.structs.replace(block, ref=" && ".join(f"fleetwarden freeze off{scope}" for scope in scopes))

    @cached_property
    def _rules(self) -> Sequence[Rule]:
        """The active policy overrides. Raises Misconfigured if one is invalid."""
        stored = [
            policies.read_override(override.id, override.rule, active=override.active)
            for override in self.tx.overrides.all()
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
        return policies.Situation(freezes=descriptions, freeze_file=self._freeze_file, storm=self._storm(request))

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
        breaker = self._storms.for_group(request.group)
        if breaker is None:
            return ""
        return f"a storm since {rfc3339(breaker.since)}: {breaker.sick} of {breaker.total} services are unhealthy"


def _frozen_by(freeze: Freeze) -> str:
    scope = "" if freeze.scope == "all" else f" ({freezes.describe_freeze(freeze.scope, freeze.value)})"
    until = "" if freeze.until is None else f", until {rfc3339(freeze.until)}"
    return f"frozen by {freeze.owner}{scope}" + (f": {freeze.reason}" if freeze.reason else "") + until

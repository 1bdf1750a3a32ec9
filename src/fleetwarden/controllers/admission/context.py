"""Per-transaction cache of policy inputs: freezes, overrides and budgets.

A batch is decided under the admission lock, so these change only through the batch's own decisions, which are added to
the cache. It must not outlive its transaction.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

import msgspec

from fleetwarden.controllers.observation.circuit_breaker import read_storms
from fleetwarden.domain.actions import ACTUATED_KINDS, ActionRequest, Kind, Verdict
from fleetwarden.domain.identifiers import Micros, rfc3339
from fleetwarden.domain.policy import engine as policies
from fleetwarden.domain.policy import freezes
from fleetwarden.domain.policy.budgets import Use, Wave
from fleetwarden.domain.policy.circuit_breaker import Storms
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.ports.stores import DecisionDraft, Freeze, Tx

__all__ = ["PolicyContext"]

NOT_NUMBERED = 0  # placeholder for a decision of this transaction that has no number yet
FREEZES_TOLD = 3  # named in a denial; `freeze status` names all
_USES = frozenset({Verdict.ALLOW, Verdict.ALLOW_NOTIFY})


class PolicyContext:
    """Implements `domain.policy.budgets.BudgetLedger` for one transaction.

    `targets` are those it will be queried for.
    """

    def __init__(self, tx: Tx, freeze_file: str, targets: Sequence[str] = ()) -> None:
        self._tx = tx
        self._freeze_file = freeze_file
        self._asked = frozenset(targets)
        self._uses: dict[tuple[str, Micros, bool, int], dict[str, list[Use]]] = {}
        self._waves: dict[tuple[str, Micros, bool], Wave] = {}
        self._at_most: dict[tuple[str, Micros, bool], int] = {}

    @cached_property
    def rules(self) -> Sequence[Rule]:
        """The active overrides. Raises Misconfigured if one is invalid."""
        stored = [
            policies.read_override(override.id, override.rule, active=override.active)
            for override in self._tx.overrides.all()
        ]
        return [rule for rule in stored if rule is not None]

    @cached_property
    def _freezes(self) -> Sequence[Freeze]:
        return self._tx.freezes.active()

    def situation(self, request: ActionRequest) -> policies.Situation:
        """Return the runtime conditions for this request, including freezes and the FREEZE file.

        Empty for break-glass.
        """
        if request.break_glass:
            return policies.Situation()
        active = [
            freeze
            for freeze in self._freezes
            if freezes.covers(freeze.scope, freeze.value, kind=request.kind, target=request.target, group=request.group)
        ]
        descriptions = tuple(_frozen_by(freeze) for freeze in active[:FREEZES_TOLD])
        if len(active) > FREEZES_TOLD:
            descriptions = (*descriptions, f"and {len(active) - FREEZES_TOLD} more freezes")
        return policies.Situation(freezes=descriptions, freeze_file=self._freeze_file, storm=self._storm(request))

    @cached_property
    def _storms(self) -> Storms | None:
        try:
            return read_storms(self._tx)
        except msgspec.ValidationError:
            return None

    def _storm(self, request: ActionRequest) -> str:
        """Return why an open circuit breaker denies this request, or "". Manual requests and starts are exempt."""
        if request.is_manual or request.kind not in ACTUATED_KINDS or request.kind == Kind.START:
            return ""
        if request.kind == Kind.ROLLBACK:  # a watch only returns to a verified version
            return ""
        if self._storms is None:
            return "the stored circuit breaker state cannot be read"
        breaker = self._storms.for_group(request.group)
        if breaker is None:
            return ""
        return f"a storm since {rfc3339(breaker.since)}: {breaker.sick} of {breaker.total} services are unhealthy"

    def uses(self, kind: str, target: str, since: Micros, *, dry_run: bool, limit: int) -> Sequence[Use]:
        if target not in self._asked:
            return self._tx.decisions.uses(kind, target, since, dry_run=dry_run, limit=limit)
        key = (kind, since, dry_run, limit)
        if (known := self._uses.get(key)) is None:
            found = self._tx.decisions.uses_of_each(kind, sorted(self._asked), since, dry_run=dry_run, limit=limit)
            known = self._uses[key] = {name: list(uses) for name, uses in found.items()}
        return known.get(target, ())

    def targets(self, kind: str, since: Micros, *, dry_run: bool) -> Wave:
        key = (kind, since, dry_run)
        if (wave := self._waves.get(key)) is None:
            found = self._tx.decisions.targets(kind, since, dry_run=dry_run)
            wave = self._waves[key] = found if isinstance(found, Wave) else Wave(found)
        return wave

    def targets_at_most(self, request: ActionRequest, since: Micros) -> int:
        """An upper bound of the targets in the request's wave."""
        key = (request.kind, since, request.dry_run)
        if key not in self._at_most:
            self._at_most[key] = self._tx.decisions.targets_at_most(request.kind, since, dry_run=request.dry_run)
        return self._at_most[key]

    def forget_uses(self) -> None:
        """Drop cached budget uses after a decision retook its slot. The upper bound already includes it."""
        self._uses.clear()
        self._waves.clear()

    def note(self, decision: DecisionDraft) -> None:
        """Count a decision of this transaction. An abandoned authorisation may stay counted briefly."""
        request = decision.request
        if decision.verdict not in _USES or decision.approval_seq is not None:
            return
        self._at_most = {key: count + 1 for key, count in self._at_most.items()}
        use = Use(decision_seq=NOT_NUMBERED, target=request.target, at=self._tx.now())
        for (kind, _, dry_run, limit), known in self._uses.items():
            if (kind, dry_run) == (request.kind, request.dry_run):
                known[request.target] = [use, *known.get(request.target, ())][:limit]
        for (kind, _, dry_run), wave in self._waves.items():
            if (kind, dry_run) == (request.kind, request.dry_run):
                wave.add(use)


def _frozen_by(freeze: Freeze) -> str:
    scope = "" if freeze.scope == "all" else f" ({freezes.describe_freeze(freeze.scope, freeze.value)})"
    until = "" if freeze.until is None else f", until {rfc3339(freeze.until)}"
    return f"frozen by {freeze.owner}{scope}" + (f": {freeze.reason}" if freeze.reason else "") + until

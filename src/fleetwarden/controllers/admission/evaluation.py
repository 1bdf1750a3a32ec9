"""Evaluate policy for a request and every kind that it implies.

Admission, grants, intents, commit 1, `explain` and `plan` all call `evaluate_policy`, so they cannot disagree.
"""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from fleetwarden.controllers.admission.context import PolicyContext
from fleetwarden.controllers.observation.group_health import shortfall
from fleetwarden.controllers.state import quarantine
from fleetwarden.controllers.state.capacity import unit_refusal
from fleetwarden.controllers.state.versions import HISTORY_MAX
from fleetwarden.domain.actions import (
    ActionRequest,
    Verdict,
    stands_for_intent,
)
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.policy import engine as policies
from fleetwarden.domain.policy.effects import Effect, effects_of, strictest
from fleetwarden.domain.policy.rules import best
from fleetwarden.domain.reconciliation.ownership import not_ours
from fleetwarden.domain.rollouts import versions
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Tx

__all__ = ["evaluate_policy"]

BROKEN_GLASS = frozenset({"window"})  # waived along with freezes; tiers and limits still apply


def evaluate_policy(
    tx: Tx,
    configuration: Configuration,
    freeze_file: str,
    request: ActionRequest,
    *,
    waives: frozenset[str] = frozenset(),
    exclude_decision: int | None = None,
    standing: PolicyContext | None = None,
) -> policies.Ruling:
    """Evaluate policy with this transaction's budgets, overrides and freezes, then apply the scaling contract.

    Pass `standing` to share those inputs between requests in one transaction.
    """
    declared = configuration.last_good_fleet.services.get(request.target)
    if declared is not None and (reason := not_ours(declared, request.kind)) is not None:
        return policies.refuse(configuration.policy, "structure", reason, rule="one writer of a count")
    if reason := quarantine.refused(tx, request, declared):
        return policies.refuse(configuration.policy, "structure", reason, rule="quarantine")
    standing = standing or PolicyContext(tx, freeze_file)
    situation = standing.situation(request)
    if marked := versions.irreversible(request, configuration.fleet.services.get(request.target)):
        situation = msgspec.structs.replace(situation, irreversible=marked)
    if too_few := shortfall(tx, configuration.last_good_fleet, request):
        situation = msgspec.structs.replace(situation, min_healthy=too_few)
    granted = bool(waives)
    if request.break_glass:
        waives |= BROKEN_GLASS
    try:
        rules = standing.rules
    except Misconfigured as error:
        return policies.refuse(configuration.policy, "error", f"a stored policy override cannot be read: {error}")
    ruling = policies.decide(
        configuration.policy,
        rules,
        request,
        standing,
        situation,
        tx.now(),
        waives=waives,
        exclude_decision=exclude_decision,
        targets_at_most=None if exclude_decision is None else standing.targets_at_most,
    )
    if granted and "blast" in ruling.queued_by and _only_approvals_exceed(tx, request, ruling, standing):
        return evaluate_policy(
            tx, configuration, freeze_file, request, waives=waives | {"blast"}, exclude_decision=exclude_decision
        )
    for effect in () if declared is None or ruling.verdict is Verdict.DENY else _effects(tx, request, declared):
        other = effect.request
        if not effect.explicit_only or best(rules, other) or configuration.policy.index.best(other):
            freezes = msgspec.structs.replace(standing.situation(other), storm="")  # the breaker checks the main kind
            implied = policies.decide(configuration.policy, rules, other, standing, freezes, tx.now(), waives=waives)
            ruling = msgspec.structs.replace(
                strictest(ruling, implied, effect), implied=(*ruling.implied, (other, implied))
            )
    if ruling.verdict is Verdict.DENY or stands_for_intent(request):
        return ruling  # intents check the contract themselves, and can wait for its window
    total = request.evidence.facts.get("total")
    current = total if type(total) is int else 0
    refused = unit_refusal(tx, configuration.last_good_fleet, request, current=current)
    if refused is None:
        return ruling
    return policies.refuse(configuration.policy, refused.code, refused.reason, rule="scaling contract")


def _only_approvals_exceed(tx: Tx, request: ActionRequest, ruling: policies.Ruling, context: PolicyContext) -> bool:
    """Whether the blast radius holds without the approved targets: a series of approvals needs no second round."""
    blast = ruling.numbers["blast"]
    wave = context.targets(request.kind, tx.now() - blast["window_s"] * SECOND, dry_run=request.dry_run)
    others = wave.newest(request.target, blast["targets"])
    automatic = sum(not use.decision_seq or tx.decisions.get(use.decision_seq).approval_seq is None for use in others)
    return bool(automatic < blast["max"])


def _effects(tx: Tx, request: ActionRequest, service: Service) -> Iterator[Effect]:
    def past_versions() -> set[str]:
        history = tx.versions.of_service(service.name, HISTORY_MAX)
        return {version.strip() for entry in history for version in (entry.version, *entry.before.split(","))}

    return effects_of(
        request,
        service,
        last_count=lambda: tx.allocations.all([service.name]).get(service.name),
        past_versions=past_versions,
    )

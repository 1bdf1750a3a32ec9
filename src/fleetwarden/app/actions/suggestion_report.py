"""Builds the report of `policy suggest`: one pass over the ledger for evidence, then a replay of the patched policy."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import PurePath
from typing import cast

import msgspec

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.app.responses.suggestions import PatchEffect, PolicyFinding, PolicyReplay, SuggestionReport
from fleetwarden.domain.actions import Verdict
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import rfc3339
from fleetwarden.domain.policy import patch
from fleetwarden.domain.policy.document import SHIPPED, SHIPPED_TEXT, Policy
from fleetwarden.domain.policy.parser import read_override, read_policy
from fleetwarden.domain.policy.replay import Replay, change_of
from fleetwarden.domain.policy.suggestions import APPROVALS_MIN, Finding, suggest
from fleetwarden.domain.policy.track_record import DecisionResult, TrackRecord
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Page, Store
from fleetwarden.wording.labels import counted
from fleetwarden.wording.times import spelled

PAGE = 500
EVIDENCE_SHARE = 0.3  # of the progress; the replay takes longer
_REJECTED = " The policy file has errors, so this is about the policy in force: run fleetwarden policy check."


def suggestion_report(
    store: Store, configuration: Configuration, progress: Callable[[float], None]
) -> SuggestionReport:
    """Analyse the ledger as it is now, in short read transactions. `progress` gets 0 to 1, and may raise to stop.

    Raises StoreUnavailable, or Misconfigured if a stored override is invalid or the file cannot be patched.
    """
    now, newest, stored = store.read(lambda tx: (tx.now(), tx.decisions.list(Page(limit=1)), tx.overrides.all()))
    last, policy = newest[0].seq if newest else 0, configuration.policy
    overrides = [rule for each in stored if (rule := read_override(each.id, each.rule, active=each.active))]
    record, decisions = TrackRecord(), 0
    for result in _iter_decision_results(store, last, lambda share: progress(share * EVIDENCE_SHARE)):
        record.add(result)
        decisions += 1
    tokens = [(each.name, each.person) for each in store.read(lambda tx: tx.tokens.all()) if each.revoked_at is None]
    findings = suggest(record, policy, overrides, configuration.last_good_fleet.services, tokens)
    source = next((text for text in configuration.texts if text.kind == "policy" and text.name != SHIPPED.source), None)
    name, before = (PurePath(source.name).name, source.body) if source else ("policy.yml", None)
    diff = replay = effect = None
    while any(finding.rule for finding in findings):  # each further round has fewer rules
        after, candidate = _patch_policy(name, before or SHIPPED_TEXT, findings)
        results = _iter_decision_results(
            store, last, lambda share: progress(EVIDENCE_SHARE + share * (1 - EVIDENCE_SHARE))
        )
        counts, difference, unsafe = _replay_candidate(policy, candidate, results)
        checked = [_without_rule(finding) if _allows(finding, unsafe) else finding for finding in findings]
        if checked == findings:
            diff, replay, effect = patch.unified_diff(name, before, after), counts, difference
            break
        findings = checked
    return {
        "at": rfc3339(now),
        "policy_digest": policy.digest,
        "decisions": decisions,
        "summary": _summary(findings, decisions, replay, effect) + (_REJECTED if configuration.policy_problems else ""),
        "findings": [_serialise_finding(finding) for finding in findings],
        "patch": diff,
        "replay": replay,
        "effect": effect,
    }


def _iter_decision_results(store: Store, last: int, progress: Callable[[float], None]) -> Iterator[DecisionResult]:
    after = 0

    def page() -> Sequence[DecisionResult]:
        return store.read(lambda tx: tx.decisions.results(after, last, limit=PAGE))

    while results := page():
        yield from results
        after = results[-1].decision.seq
        progress(after / last)


def _patch_policy(name: str, text: str, findings: Sequence[Finding]) -> tuple[str, Policy]:
    """Add the suggested rules to the policy text, and return the new text and its policy.

    Raises Misconfigured unless the result differs from the present policy by exactly those rules.
    """
    rules = [(_describe_evidence(finding), finding.rule) for finding in findings if finding.rule]
    tree = parse(text, name)
    present, after = read_policy(tree, text_digest=""), patch.with_rules(text, tree, rules)
    problem = Misconfigured(f"rules cannot be added to {name}", hint="write rules: as a plain list, without an alias")
    try:
        candidate = read_policy(parse(after, name), text_digest="")
    except Misconfigured as error:
        raise problem from error
    expected = sorted(rule.words for rule in (*present.rules, *(rule for _, rule in rules)))
    if sorted(rule.words for rule in candidate.rules) != expected:
        raise problem
    return after, candidate


def _replay_candidate(
    present: Policy, candidate: Policy, results: Iterable[DecisionResult]
) -> tuple[PolicyReplay, PatchEffect, set[str]]:
    """Replay past decisions under the candidate policy.

    Returns the counts, the patch's share of them, and the targets of rejected requests that are now allowed.
    """
    baseline, replay, unsafe = Replay(present), Replay(candidate), set()
    counts = dict.fromkeys(PolicyReplay.__annotations__, 0)
    effect = PatchEffect(approvals_removed=0, tightened=0, rejected_allowed=0)
    for result in results:
        decision = result.decision
        before, ruling = baseline.decide_stored(decision), replay.decide_stored(decision)
        counts[change_of(decision.verdict, ruling)] += 1
        effect["tightened"] += before is not None and change_of(before.verdict, ruling) == "tightened"
        counts["approvals"] += decision.verdict is Verdict.QUEUE_APPROVAL
        if decision.verdict is Verdict.QUEUE_APPROVAL and ruling is not None and ruling.allows:
            by_patch = before is None or not before.allows
            counts["approvals_removed"] += 1
            effect["approvals_removed"] += by_patch
            if result.rejected:
                counts["rejected_allowed"] += 1
                effect["rejected_allowed"] += by_patch
                unsafe.add(decision.request.target)
    return cast("PolicyReplay", counts), effect, unsafe


def _allows(finding: Finding, targets: set[str]) -> bool:
    rule = finding.rule
    return rule is not None and finding.change == "loosen" and any(map(rule.target_glob.matches, targets))


def _without_rule(finding: Finding) -> Finding:
    reason = "in the replay, a request that a person rejected for this service was allowed"
    return msgspec.structs.replace(finding, change="keep", rule=None, reason=reason)


def _describe_evidence(finding: Finding) -> str:
    selection = finding.selection
    noun = {"up": "scale-up", "down": "scale-down"}[selection.direction] if selection.kind == "scale_service" else ""
    actions = f"{counted(finding.count, noun or selection.kind.removesuffix('_service'))} of {selection.target}"
    failed = f"{finding.failed:,} failed or reversed"
    if finding.change == "tighten":
        return f"{actions} ran automatically; {finding.healthy:,} ended healthy, {failed}"
    answers = f"{actions} approved and {finding.rejected or 'none'} rejected"
    results = f"{finding.healthy:,} ended healthy" + (f", {failed}" if finding.failed else "")
    return f"{answers}; {results}; waited {spelled(finding.waited_s)} in all" if finding.count else answers


def _serialise_finding(finding: Finding) -> PolicyFinding:
    selection = finding.selection
    return {
        "change": finding.change,
        "kind": selection.kind,
        "target": selection.target,
        "targets": list(finding.targets),
        "source": selection.source,
        "caller": selection.caller or None,
        "direction": selection.direction or None,
        "rule": None if finding.rule is None else patch.rule_text(finding.rule),
        "reason": finding.reason or None,
        "evidence": _describe_evidence(finding),
        "count": finding.count,
        "rejected": finding.rejected,
        "healthy": finding.healthy,
        "failed": finding.failed,
        "waited_s": finding.waited_s,
    }


def _summary(
    findings: Sequence[Finding], decisions: int, replay: PolicyReplay | None, effect: PatchEffect | None
) -> str:
    ledger = counted(decisions, "decision")
    if replay is None and findings:
        return f"No rule is suggested from {ledger}."
    if replay is None or effect is None:
        return f"Too little evidence in {ledger}: a rule needs {APPROVALS_MIN} approved actions that ended healthy."
    rules = counted(sum(finding.rule is not None for finding in findings), "rule")
    already = replay["rejected_allowed"] - effect["rejected_allowed"]
    return (
        f"{rules} suggested from {ledger}. In a replay, the patch removes {effect['approvals_removed']:,} of "
        f"{counted(replay['approvals'], 'approval')}, tightens {counted(effect['tightened'], 'decision')} and allows "
        f"{counted(effect['rejected_allowed'], 'rejected request')}."
    ) + (f" The policy in force already allows {already:,}: see fleetwarden policy replay." if already else "")

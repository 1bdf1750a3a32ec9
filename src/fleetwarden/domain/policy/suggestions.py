"""Derives narrow rules from a track record: automation where people always approved, approval where actions failed.

A rule pins every selector of its evidence, and keeps the conditions of the rule that it outranks.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Literal

from fleetwarden.domain.actions import Kind, Tier
from fleetwarden.domain.globs import escape_name
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.oidc import SIGN_IN_PREFIX
from fleetwarden.domain.policy.approvers import Approvers
from fleetwarden.domain.policy.budgets import BlastRadius, RateLimit
from fleetwarden.domain.policy.document import Policy, caller_approvers, caller_rules, deciding_rule, general_rule
from fleetwarden.domain.policy.rules import STRICTNESS, Rule
from fleetwarden.domain.policy.track_record import WINDOW_S, Outcomes, Selection, TrackRecord
from fleetwarden.domain.records import Record

APPROVALS_MIN = 10  # approved actions that ended healthy, behind one rule
FAILED_SHARE_MAX = 0.05  # of the approved actions with a known result
FAILURES_MIN = 3  # automatic actions that failed, before tightening
FAILED_SHARE_MIN = 0.25
RATE_HEADROOM = 2  # a full rate limit denies, so it leaves room above the observed peak
Change = Literal["loosen", "tighten", "keep"]
_ORDER = ("tighten", "loosen", "keep")


class Finding(Record):
    """The conclusion about some requests. `rule` is None if the policy should stay as it is, for `reason`."""

    change: Change
    selection: Selection  # its target may be a glob
    targets: tuple[str, ...]
    rule: Rule | None = None
    reason: str = ""
    count: int  # approved actions, or automatic ones where it tightens
    rejected: int
    healthy: int
    failed: int
    waited_s: int


def suggest(
    record: TrackRecord,
    policy: Policy,
    overrides: Sequence[Rule],
    services: Iterable[str],
    tokens: Iterable[tuple[str, str]] = (),
) -> list[Finding]:
    """Return the findings: tighten, loosen, keep, each with the most evidence first.

    Only the registry's `services` get rules. `tokens` are the valid tokens' names, each with its person.
    """
    advisor = _Advisor(record, policy, overrides, frozenset(services), tokens)
    return sorted(advisor.findings(), key=lambda each: (_ORDER.index(each.change), -each.count, each.selection))


class _Advisor:
    def __init__(
        self,
        record: TrackRecord,
        policy: Policy,
        overrides: Sequence[Rule],
        services: frozenset[str],
        tokens: Iterable[tuple[str, str]],
    ) -> None:
        self._record, self._policy, self._overrides, self._services = record, policy, overrides, services
        self._by_substrate = any(rule.substrate for rule in policy.rules)
        self._tokens_of: defaultdict[str, set[str]] = defaultdict(set)
        for token, person in (
            *tokens,
            *((key.caller, each.request.requested_by) for key, each in record.tallies.items()),
        ):
            self._tokens_of[person].add(token)

    def findings(self) -> Iterator[Finding]:
        families: defaultdict[tuple[Selection, Rule | None], list[Selection]] = defaultdict(list)
        for key, tally in self._record.tallies.items():
            present = self._present(key)
            tier = self._policy.defaults.tier if present is None else present.tier
            if key.target not in self._services or (key.kind == Kind.SCALE and not key.direction):
                continue
            if tier in (Tier.AUTO, Tier.AUTO_NOTIFY):
                if self._failed_unattended(key):
                    yield self._tightened(key)
            elif tally.queued and (obstacle := self._obstacle_to_loosening(key, tier)):
                yield self._build_finding("keep", key, [key], reason=obstacle)
            elif tally.queued:
                prefix = key.target[: key.target.rfind("-") + 1]
                families[key._replace(target=prefix), present].append(key)
        for (family, _), keys in families.items():
            pooled = (
                self._consider_loosening(family._replace(target=f"{family.target}*"), keys)
                if self._pools(family, keys)
                else None
            )
            yield from [pooled] if pooled and pooled.rule else (self._consider_loosening(key, [key]) for key in keys)

    def _present(self, key: Selection) -> Rule | None:
        return deciding_rule(self._policy, self._overrides, self._record.tallies[key].request)

    def _binding_rules(self, key: Selection) -> list[Rule]:
        """Return the deciding rule, the caller's other rules, and the general rule that they inherit from."""
        request = self._record.tallies[key].request
        own = caller_rules(self._policy, self._overrides, request).rules
        return list(filter(None, (self._present(key), *own, general_rule(self._policy, (), request))))

    def _obstacle_to_loosening(self, key: Selection, tier: Tier) -> str:
        """Why no amount of approvals would loosen these requests, or ""."""
        tally, present = self._record.tallies[key], self._present(key)
        request, pair = tally.request, (key.kind, key.target)
        finals = [rule for rule in (*self._policy.finals.matching(request), *self._overrides) if rule.final]
        for rule in finals:
            if rule.matches(request) and STRICTNESS[rule.tier] >= STRICTNESS[Tier.APPROVAL_REQUIRED]:
                return f"the rule at {rule.where} is final"
        approvers = caller_approvers(self._policy, self._overrides, request)
        approvers = approvers or next(
            (rule.approvers for rule in self._binding_rules(key) if rule.approvers), Approvers()
        )
        quorum = sum(block.count for block in (approvers, *approvers.also))
        obstacles = (
            (tier is Tier.FORBIDDEN, "it is forbidden"),
            (present in self._overrides, "a runtime override decides it"),
            (pair in self._record.irreversible, "some of these always require approval, such as irreversible ones"),
            (quorum > 1, f"it needs {quorum} approvers"),
            (request.is_manual and key.kind == Kind.SCALE, "a rule cannot limit the count that is requested"),
            (pair in self._record.rejected, "a person rejected this action"),
            (_failed_share(tally.approved) > FAILED_SHARE_MAX, "too many failed or were reversed"),
            (self._failed_unattended(key), "it failed when it was automatic"),
        )
        return next((reason for applies, reason in obstacles if applies), "")

    def _failed_unattended(self, key: Selection) -> bool:
        automatic = self._record.tallies[key].automatic
        return automatic.failed >= FAILURES_MIN and _failed_share(automatic) >= FAILED_SHARE_MIN

    def _pools(self, family: Selection, keys: Sequence[Selection]) -> bool:
        """Whether one glob may stand for these: each service it matches qualifies, and it can lift no prohibition."""
        if not family.target or len(keys) < 2:
            return False
        qualified = {key.target for key in keys if self._record.tallies[key].approved.healthy}
        known = (*self._services, *(target for _, target in self._record.rejected))
        if any(name.startswith(family.target) and name not in qualified for name in known):
            return False
        return not any(
            rule.tier is Tier.FORBIDDEN and not rule.target_glob.exact and rule.kind_glob.matches(family.kind)
            for rule in self._policy.rules
        )

    def _consider_loosening(self, selection: Selection, keys: Sequence[Selection]) -> Finding:
        healthy = sum(self._record.tallies[key].approved.healthy for key in keys)
        if healthy < APPROVALS_MIN:
            reason = f"too little evidence: {healthy} of the {APPROVALS_MIN} healthy results that are needed"
            return self._build_finding("keep", selection, keys, reason=reason)
        rule = self._build_rule(selection, keys[0], Tier.AUTO_NOTIFY)
        rate = rule.rate_limit or self._policy.defaults.rate_limit
        if rate.window_s == WINDOW_S:
            peak = max(self._record.peak_rate[key.kind, key.target] for key in keys)
            rate = RateLimit(max=min(rate.max, RATE_HEADROOM * peak), window_s=WINDOW_S)
        observed = BlastRadius(max_targets=self._record.peak_targets[selection.kind], window_s=WINDOW_S)
        rule = replace(rule, rate_limit=rate, blast_radius=rule.blast_radius or observed)
        return self._propose_rule("loosen", selection, keys, rule)

    def _tightened(self, key: Selection) -> Finding:
        return self._propose_rule("tighten", key, [key], self._build_rule(key, key, Tier.APPROVAL_REQUIRED))

    def _propose_rule(self, change: Change, selection: Selection, keys: Sequence[Selection], rule: Rule) -> Finding:
        """Return a finding that proposes `rule`, or that says why the rule cannot be added."""
        caller = selection.caller
        others = self._tokens_of[caller] - {"", caller, f"{SIGN_IN_PREFIX}{caller}"} if caller else set()
        if others and change == "loosen":  # the token has its person's name, which a rule cannot tell apart
            reason = f"a rule for {caller} would also match that person's token {min(others)}"
            return self._build_finding("keep", selection, keys, reason=reason)
        present = self._present(keys[0])
        if caller and present is not None and present.team and self._outranking_rule(rule, keys):
            rule = replace(rule, team=present.team)  # an exception to a prohibition must name its team
        stronger = self._outranking_rule(rule, keys)
        if stronger is None:
            return self._build_finding(change, selection, keys, rule=rule)
        reason = f"no added rule outranks {stronger.where}: change its tier to {rule.tier.value}"
        return self._build_finding(change, selection, keys, reason=reason)

    def _outranking_rule(self, rule: Rule, keys: Sequence[Selection]) -> Rule | None:
        """Return a rule that would still decide one of these requests at another tier once `rule` is added."""
        patched = replace(self._policy, rules=(*self._policy.rules, rule))
        deciding = (deciding_rule(patched, self._overrides, self._record.tallies[key].request) for key in keys)
        return next((each for each in deciding if each is not None and each.tier is not rule.tier), None)

    def _build_rule(self, selection: Selection, example: Selection, tier: Tier) -> Rule:
        present, rules = self._present(example) or Rule(tier=tier), self._binding_rules(example)
        rates, blasts = (rule.rate_limit for rule in rules), (rule.blast_radius for rule in rules)
        windows = (rule.window for rule in rules if tier is not Tier.APPROVAL_REQUIRED)
        return Rule(
            kind=selection.kind,
            target=selection.target,
            group=selection.group,
            source=selection.source,
            substrate=selection.substrate if self._by_substrate else "",
            direction=selection.direction if selection.kind == Kind.SCALE or present.direction else "",
            caller=escape_name(selection.caller),
            tier=tier,
            rate_limit=next(filter(None, rates), None),
            blast_radius=next(filter(None, blasts), None),
            window=next(filter(None, windows), None),
            approvers=None if selection.caller else present.approvers,  # a caller keeps those of its other rules
            verified_on=present.verified_on if selection.kind == Kind.DEPLOY else None,
        )

    def _build_finding(
        self,
        change: Change,
        selection: Selection,
        keys: Sequence[Selection],
        *,
        rule: Rule | None = None,
        reason: str = "",
    ) -> Finding:
        tallies = [self._record.tallies[key] for key in keys]
        outcomes = [tally.automatic if change == "tighten" else tally.approved for tally in tallies]
        return Finding(
            change=change,
            selection=selection,
            targets=tuple(sorted(key.target for key in keys)),
            rule=rule,
            reason=reason,
            count=sum(each.count for each in outcomes),
            rejected=sum(self._record.rejected.get((key.kind, key.target), 0) for key in keys),
            healthy=sum(each.healthy for each in outcomes),
            failed=sum(each.failed for each in outcomes),
            waited_s=sum(tally.waited for tally in tallies) // SECOND,
        )


def _failed_share(outcomes: Outcomes) -> float:
    return outcomes.failed / max(1, outcomes.failed + outcomes.healthy)

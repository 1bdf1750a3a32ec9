"""Precedence, inheritance and budgets of rules per caller."""

import itertools
import random
import re
from importlib.resources import files

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.domain.actions import Tier
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.globs import Glob, escape_name
from fleetwarden.domain.policy.approvers import Approvers, describe_approvers, needed_for
from fleetwarden.domain.policy.engine import Situation, decide
from fleetwarden.domain.policy.explain import explain
from fleetwarden.domain.policy.inputs import Rows, micros_of, request_of
from fleetwarden.domain.policy.parser import read_override, read_policy

NOW = "2026-12-02T12:00:00Z"
ASKS = 'caller: bot, kind: "*", target: "*", tier: approval_required'
ACTS = 'caller: bot, kind: restart_service, target: "*", tier: auto'


def policy(*rules):
    return read_policy(parse("rules:\n" + "".join(f"- {{{rule}}}\n" for rule in rules), "p.yml"), text_digest="")


def ruling(rules, *, used_by=(), overrides=(), **fields):
    request = request_of({"kind": "restart_service", "target": "web", "caller": "bot", **fields}, {})
    row = {"kind": request.kind, "target": "web", "verdict": "allow", "at": NOW}
    ledger = Rows([{**row, "caller": name} for name in used_by])
    stored = [read_override(f"o{place}", rule, active=True) for place, rule in enumerate(overrides)]
    return decide(rules, stored, request, ledger, Situation(), micros_of(NOW))


@pytest.mark.parametrize(
    ("rules", "verdict"),
    [
        ((ASKS, "target: web, tier: auto"), "queue_approval"),
        ((ACTS, "target: web, tier: approval_required"), "queue_approval"),
        ((ACTS, "kind: restart_service, source: [api, operator], tier: forbidden"), "deny"),
        ((ACTS, "kind: restart_service, tier: approval_required"), "allow"),
        (("caller: bot, target: web, tier: auto", "target: web, tier: approval_required"), "allow"),
        ((ACTS, "target: '*', tier: approval_required, final: true"), "queue_approval"),
        ((ASKS, "target: web, tier: forbidden"), "deny"),
        ((ACTS, "target: '*', tier: forbidden"), "allow"),
        ((ACTS, "target: web, tier: auto, maintenance_window: '02:00-03:00'"), "queue_approval"),
        ((ACTS, "caller: '*', kind: restart_service, tier: forbidden"), "allow"),
    ],
)
def test_precedence(rules, verdict):
    assert ruling(policy(*rules)).verdict == verdict


@pytest.mark.parametrize(("rule", "tier"), [(ASKS, "auto"), (ACTS, "approval_required")])
def test_the_stricter_of_a_general_override_and_a_callers_rule_decides(rule, tier):
    assert ruling(policy(rule), overrides=[{"target": "web", "tier": tier}]).verdict == "queue_approval"


@pytest.mark.parametrize("token", ["bot", "bot.old"])
def test_a_token_keeps_its_stricter_rule_and_its_budget_beside_its_persons_rule(token):
    rules = policy(ASKS, "caller: ann, kind: restart_service, target: web, tier: auto")
    result = ruling(rules, requested_by="ann", token=token)
    assert (result.verdict, result.numbers["budget_of"]) == ("queue_approval", "bot")
    assert ruling(rules, requested_by="ann", token="laptop").verdict == "allow"


@pytest.mark.parametrize(
    ("broad", "narrow", "verdict"),
    [
        ("team: interns, tier: forbidden", ["team: ci"], "deny"),
        ("caller: bot, tier: forbidden", ["team: ci"], "deny"),
        ("caller: bot, tier: forbidden", ["caller: '*'"], "deny"),
        ("team: interns, tier: forbidden", ["team: '*'"], "deny"),
        ("team: interns, tier: forbidden", ["team: interns"], "allow"),
        ("team: interns, tier: forbidden", ["caller: bot"], "deny"),
        ("team: interns, tier: forbidden", ["caller: bot, team: interns"], "allow"),
        ("caller: bot, tier: forbidden", ["caller: 'b*'"], "deny"),
        ("caller: 'b*', tier: forbidden", ["caller: bot"], "allow"),
        ("caller: 'b*', tier: forbidden", ["team: ci"], "deny"),
        ("caller: bot, tier: approval_required", ["team: ci"], "queue_approval"),
        ("team: '*', kind: restart_service, tier: forbidden", ["team: ci"], "allow"),
        ("team: interns, tier: approval_required", ["caller: bot"], "allow"),
        ("team: interns, tier: approval_required", ["caller: '*'"], "queue_approval"),
        ("team: interns, tier: forbidden", ["team: ci, target: web", "team: interns"], "allow"),
        ("team: '*', tier: forbidden", ["team: ci"], "allow"),
        ("caller: '*', tier: forbidden", ["team: ci"], "allow"),
        ("team: interns, tier: approval_required", ["team: ci"], "allow"),
    ],
)
def test_which_narrow_rules_lift_a_broad_one(broad, narrow, verdict):
    rules = policy(broad, *(f"{selector}, kind: restart_service, tier: auto" for selector in narrow))
    assert ruling(rules, teams=["ci", "interns"]).verdict == verdict


def test_the_terms_of_an_exception_to_a_prohibition_bind_a_member_of_another_team():
    rules = ["team: interns, target: 'w*', tier: approval_required", "team: ci, target: web, tier: auto"]
    assert ruling(policy(*rules), teams=["ci", "interns"]).verdict == "allow"
    assert ruling(policy(*rules, "team: interns, tier: forbidden"), teams=["ci", "interns"]).verdict == "queue_approval"


@pytest.mark.parametrize(
    ("prohibited", "selector", "verdict"),
    [
        ("caller: ann", {"team": "ci"}, "deny"),
        ("team: interns", {"team": "ci"}, "deny"),
        ("caller: bot", {"caller": "ann"}, "deny"),
        ("caller: ann", {"caller": "ann"}, "allow"),
        ("team: interns", {"team": "interns"}, "allow"),
    ],
)
def test_an_override_lifts_only_the_prohibition_of_whom_it_names(prohibited, selector, verdict):
    rules, fields = policy(f"{prohibited}, target: web, tier: forbidden"), {"requested_by": "ann", "token": "bot"}
    assert ruling(rules, overrides=[{**selector, "tier": "auto"}], teams=["ci", "interns"], **fields).verdict == verdict


@pytest.mark.parametrize(
    "others",
    [
        ["team: ci, target: 'w*', tier: %s"],
        ["team: ci, kind: restart_service, target: web, tier: %s", "team: interns, tier: forbidden"],
    ],
)
@pytest.mark.parametrize(
    ("tier", "condition", "code"),
    [
        ("auto", "rate_limit: {max: 0, window_s: 1h}", "rate"),
        ("auto", "maintenance_window: '02:00-03:00'", "window"),
        ("approval_required", "approvers: {teams: [dba], count: 2}", "tier"),
    ],
)
def test_another_teams_rule_removes_no_condition(others, tier, condition, code):
    rules = [f"team: interns, target: 'w*', tier: {tier}, {condition}", *(each.replace("%s", tier) for each in others)]
    for order in (rules, rules[::-1]):
        result = ruling(policy(*order), teams=["ci", "interns"])
        assert result.code == code
        assert result.approvers == (Approvers(teams=("dba",), count=2) if code == "tier" else None)


DBA = "tier: approval_required, approvers: {teams: [dba], count: 2}"


@pytest.mark.parametrize(
    ("other", "quorums"),
    [
        (f"team: ops, {DBA}", [(2, "dba", "leads")]),
        (f"team: ops, final: true, {DBA}", [(2, "dba"), (1, "leads")]),
        (f"team: dev, target: '?*', {DBA}", [(2, "dba"), (1, "leads")]),
        (f"target: web, {DBA}", [(2, "dba"), (1, "leads")]),
        (f"target: '*', {DBA}", [(1, "leads")]),
        ("target: web, tier: approval_required", [(1, "leads"), (1, "owner")]),
        (f"caller: bot, {DBA}", [(2, "dba")]),
        (ASKS, [(1, "leads")]),
    ],
)
def test_whose_approvers_count_beside_a_teams(other, quorums):
    rules = policy("team: dev, tier: approval_required, approvers: {teams: [leads]}", other)
    needed = needed_for(ruling(rules, teams=["dev", "ops"]).approvers, "owner")
    assert [(part.count, *part.teams) for part in needed.parts] == quorums


def test_a_general_overrides_limit_and_quorum_bind_a_teams_rule():
    rules = policy(
        "team: dev, tier: approval_required, approvers: {teams: [leads]}, rate_limit: {max: 9, window_s: 1h}"
    )
    quorum, limit = {"approvers": {"teams": ["sec"]}}, {"rate_limit": {"max": 0, "window_s": 60}}
    held, denied = (
        ruling(rules, teams=["dev"], overrides=[{"kind": "*", "tier": "auto", **each}]) for each in (quorum, limit)
    )
    assert held.approvers == Approvers(teams=("leads",), also=(Approvers(teams=("sec",)),))
    assert (held.numbers["rate"]["max"], denied.code) == (9, "rate")


def test_a_teams_override_keeps_a_more_specific_quorum():
    override = {"team": "dev", "tier": "approval_required", "approvers": {"teams": ["leads"]}}
    result = ruling(policy(f"target: web, {DBA}"), teams=["dev"], overrides=[override])
    assert describe_approvers(result.approvers) == "2 approvers of team dba and 1 approver of team leads"


def test_neither_file_order_nor_a_further_team_changes_what_they_should_not():
    chance = random.Random(7)
    who = ["caller: ann", "caller: bot", "caller: 'a*'", "team: a", "team: b", "team: '*'", "caller: ann, team: a"]
    selections = [f"{each}, target: '{target}'" for each in who for target in ("*", "w*", "*b", "web")]
    conditions = ["", ", rate_limit: {max: 0, window_s: 1h}", ", approvers: {teams: [x, y], count: 2}"]
    for _ in range(150):
        rules = [
            f"{each}, tier: {chance.choice(list(Tier))}{chance.choice(conditions)}"
            for each in chance.sample(selections, 5)
        ]
        alone, both, reordered = (
            ruling(policy(*order), requested_by="ann", teams=teams)
            for order, teams in ((rules, ["a"]), (rules, ["a", "b"]), (rules[::-1], ["b", "a"]))
        )
        assert (both.verdict, both.approvers) == (reordered.verdict, reordered.approvers), rules
        if alone.permanent and "team *" not in alone.rule:
            assert both.permanent, rules


def test_explain_says_why_the_more_specific_team_rule_loses():
    request = request_of({"kind": "restart_service", "target": "web", "caller": "bot", "teams": ["ci", "interns"]}, {})
    rules = policy("team: ci, target: web, tier: auto", "team: interns, tier: forbidden")
    first, second, _ = explain(rules, (), request, Rows(()), Situation(), 0).considered
    assert (first.source, first.role) == ("p.yml:3", "decides")
    assert "it would need that rule's caller and team" in second.why


def test_approvers_are_inherited():
    assert ruling(policy(ASKS, "target: web, tier: approval_required, approvers: {count: 2}")).approvers.count == 2


@pytest.mark.parametrize(
    ("selector", "fields", "account"),
    [
        ("caller: 'ci:*'", {"requested_by": "ann", "token": "ci:deploy"}, "ci:deploy"),
        ("caller: ann", {"requested_by": "ann", "token": "laptop"}, "ann"),
        ("team: 'ops-*'", {"teams": ["dev", "ops-eu"]}, "bot"),
        ("team: ops", {}, None),
        ("caller: '*'", {"source": "reconciler"}, None),
    ],
)
def test_selectors_choose_the_budget(selector, fields, account):
    result = ruling(policy(f"{selector}, kind: restart_service, tier: auto"), **fields)
    assert (result.numbers.get("budget_of"), result.allows) == (account, account is not None)


@pytest.mark.parametrize(
    ("rules", "used"),
    [((ACTS,), 1), (("caller: bot, kind: noop, tier: auto",), 2), ((ACTS, "target: web, tier: auto, final: true"), 3)],
)
def test_whose_uses_count(rules, used):
    assert ruling(policy(*rules), used_by=("bot", "", "other")).numbers["rate"]["used"] == used


def test_explain_puts_the_callers_rule_first():
    request = request_of({"kind": "restart_service", "target": "web", "caller": "bot"}, {})
    found = explain(policy("target: web, tier: auto", ASKS), (), request, Rows(()), Situation(), 0).considered
    assert [(each.source, each.why) for each in found[:2]] == [
        ("p.yml:3", "the strictest rule for this caller that is not outranked"),
        ("p.yml:2", "a rule for this caller matches"),
    ]


def test_max_pending_needs_a_caller():
    with pytest.raises(Misconfigured, match="max_pending needs a caller or team"):
        policy("target: web, tier: auto, max_pending: 1")


@pytest.mark.parametrize(
    ("kind", "target", "verdict"),
    [
        ("restart", "staging-a", "allow_notify"),
        ("restart", "web", "queue_approval"),
        ("stop", "staging-a", "queue_approval"),
    ],
)
def test_the_starter_example_holds_with_every_other_example_enabled(kind, target, verdict):
    text = re.sub(r"# (- \{)", r"\1", files("fleetwarden").joinpath("data/starter/policy.yml").read_text())
    starter = read_policy(parse(text, "policy.yml"), text_digest="")
    assert ruling(starter, kind=f"{kind}_service", target=target, caller="assistant").verdict == verdict


@pytest.mark.parametrize(
    ("pattern", "name", "matches"),
    [
        ("renovate[bot]", "renovate[bot]", True),
        ("renovate[bot]", "renovateb", False),
        ("*[bot]", "renovate[bot]", True),
        ("*[bot]", "robert", False),
        ("renovate[[]bot]", "renovate[bot]", True),
        ("a[*]", "ab", False),
        ("agent-[0-9]", "agent-7", True),
        ("agent-[0-9a-f]*[bot]", "agent-c1[bot]", True),
        ("agent-[!0]", "agent-0", False),
        ("agent-[!0]", "agent-1", True),
    ],
)
def test_brackets_in_a_caller_are_text_except_around_a_range_or_negation(pattern, name, matches):
    rules = policy(f"caller: '{pattern}', tier: forbidden")
    assert (ruling(rules, caller=name).verdict == "deny") is matches
    assert not rules.warnings


@pytest.mark.parametrize("pattern", ["agent-[12]", "(alice|bob)", "{alice,bob}", "^alice", "ci:.*", "a\\.b"])
def test_a_caller_in_another_pattern_language_draws_a_warning(pattern):
    [warning] = policy(f"caller: '{pattern}', tier: forbidden").warnings
    assert "matches only itself" in warning.reason


def test_an_escaped_name_matches_only_itself():
    names = ["".join(parts) for parts in itertools.product(["[", "]", "!", "*", "?", "0-9", "a", ""], repeat=4)]
    for name in names:
        glob = Glob(escape_name(name), sets=False)
        assert [other for other in {name, *names[::40], "5", "b"} if glob.matches(other)] == [name]


def test_selectors_that_would_match_nobody_are_reported():
    assert "write a list" in policy("caller: 'bot-[12]', tier: forbidden").warnings[0].reason
    assert ruling(policy("team: 'dev[12]*', tier: forbidden"), teams=["dev1"]).verdict == "deny"
    with pytest.raises(Misconfigured) as error:
        policy("team: 'acme:sre', tier: forbidden")
    assert "can match no team" in error.value.problems[0].reason


@pytest.mark.parametrize("who", ["team: dev, ", ""])
@pytest.mark.parametrize(("tier", "held"), [("forbidden", "deny"), ("approval_required", "queue_approval")])
@pytest.mark.parametrize(
    ("services", "lifts"),
    [("target: '*'", False), ("target: 'w*'", False), ("group: core", True), ("target: web", True)],
)
def test_a_restriction_of_a_group_yields_only_to_a_rule_within_that_group(who, tier, held, services, lifts):
    rules = policy(f"{who}group: core, tier: {tier}", f"team: dev, kind: restart_service, {services}, tier: auto")
    assert ruling(rules, teams=["dev"], group="core").verdict == ("allow" if lifts else held)
    assert ruling(rules, teams=["dev"], group="shop").verdict != "deny"


@pytest.mark.parametrize("tier", ["forbidden", "approval_required"])
def test_a_window_that_a_caller_inherits_draws_no_warning(tier):
    window = f"kind: restart_service, tier: {tier}, maintenance_window: '02:00-03:00'"
    assert "no effect" in policy(window).warnings[0].reason
    assert not policy(window, ACTS).warnings
    assert ruling(policy(window, ACTS)).code == "window"


def test_explain_shows_a_rule_whose_quorum_binds():
    rules = policy(f"{ASKS}, approvers: {{teams: [leads]}}", "target: web, tier: auto, approvers: {teams: [dba]}")
    request = request_of({"kind": "restart_service", "target": "web", "caller": "bot"}, {})
    explained = explain(rules, (), request, Rows(()), Situation(), micros_of(NOW))
    assert [each.role for each in explained.considered] == ["decides", "binds", "outranked"]


@pytest.mark.parametrize("who", ["team: dev", "team: [dev, interns]", "caller: bob"])
@pytest.mark.parametrize(("services", "verdict"), [("target: '*'", "queue_approval"), ("group: prod", "allow")])
def test_a_teams_restriction_of_a_group_yields_only_to_a_rule_for_that_group(who, services, verdict):
    rules = policy(
        f"{who}, kind: restart_service, {services}, tier: auto", "team: interns, group: prod, tier: approval_required"
    )
    assert ruling(rules, caller="bob", teams=("dev", "interns"), group="prod").verdict == verdict

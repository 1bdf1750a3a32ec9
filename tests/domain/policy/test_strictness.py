"""The order of strictness, judged by what the engine decides for random requests."""

import dataclasses
import json
import random
from contextlib import suppress
from datetime import UTC, datetime
from itertools import combinations_with_replacement

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.domain.actions import ActionRequest, Verdict
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.globs import Glob, examples
from fleetwarden.domain.policy import approvers, strictness
from fleetwarden.domain.policy.document import Options, verification_rules
from fleetwarden.domain.policy.engine import Situation, decide
from fleetwarden.domain.policy.inputs import STAND_INS, Rows
from fleetwarden.domain.policy.parser import read_policy
from fleetwarden.domain.policy.rules import SELECTORS, Rule

HOUR = 3_600_000_000
NOW = 500_000 * HOUR
VERDICTS = (Verdict.ALLOW, Verdict.ALLOW_NOTIFY, Verdict.QUEUE_APPROVAL, Verdict.DENY)
VOTERS = [each for size in (1, 2) for each in combinations_with_replacement([("dba",), ("ops",), ("dev",)], size)]
KINDS = ["restart_service", "stop_service", "deploy_service"]
RULE_KEYS = {
    "kind": [*KINDS, "*_service"],
    "target": ["*", "web-*", "*-eu", "web-eu", "db"],
    "tier": ["auto", "auto_notify", "approval_required", "forbidden"],
    "group": ["prod"],
    "source": ["operator", "reconciler"],
    "caller": ["bot", "b*"],
    "team": ["dev"],
    "rate_limit": [{"max": most, "window_s": window} for most in (1, 2, 5) for window in (3600, 9000)],
    "blast_radius": [{"max_targets": most, "window_s": window} for most in (1, 2, 5) for window in (3600, 9000)],
    "maintenance_window": ["02:00-05:00", "22:00-12:00", {"hours": "00:00-20:00", "days": ["mon", "sat"]}],
    "approvers": [{"count": 2}, {"teams": ["dba"]}, {"teams": ["dba", "ops"], "count": 2}, {"teams": []}],
    "verified_on": [{"group": "staging"}, {"group": "test"}],
    "max_pending": [1, 3],
    "final": [True],
}
OPTION_KEYS = {"allow_self_approval": [True, False], "approval_expires_s": [600, 100_000]}


def policy_of(document):
    return read_policy(parse(json.dumps(document), "policy.yml"), text_digest="")


def a_rule(draw):
    always = ("kind", "target", "tier")
    return {key: draw.choice(values) for key, values in RULE_KEYS.items() if key in always or draw.random() < 0.2}


def edited(draw, document):
    rules, options = [dict(each) for each in document["rules"]], dict(document["options"])
    rule, key = draw.choice(rules), draw.choice(list(RULE_KEYS))
    match draw.randrange(8):
        case 0:
            rules.append(a_rule(draw))
        case 1:
            rules.remove(rule)
        case 2:
            name = draw.choice(list(OPTION_KEYS))
            options[name] = draw.choice(OPTION_KEYS[name])
        case 3:
            del rule[draw.choice(list(rule))]
        case _:
            rule[key] = draw.choice(RULE_KEYS[key])
    return {"version": 1, "rules": rules, "options": options}


def an_edit(draw):
    """Return two different valid policies."""
    while True:
        before = {"version": 1, "rules": [a_rule(draw) for _ in range(draw.randint(1, 4))], "options": {}}
        if (after := edited(draw, before)) != before:
            with suppress(Misconfigured):
                return policy_of(before), policy_of(after)


def a_case(draw):
    """Return a request with the ledger, situation and time of its decision."""
    kind, caller, now = draw.choice(KINDS), draw.choice(["bot", "bob", "ann"]), NOW + draw.randrange(168) * HOUR
    targets = ["web-eu", "web-us", "db-eu", "db", "mail"]
    request = ActionRequest(
        kind=kind,
        target=draw.choice(targets),
        params=STAND_INS.get(kind, {}),
        source=draw.choice(["operator", "operator", "reconciler"]),
        requested_by=caller,
        token=draw.choice([caller, "bot"]),
        teams=draw.choice([(), ("dev",)]),
        group=draw.choice(["", "prod"]),
        key="k",
    )
    uses = [
        {
            "kind": kind,
            "target": draw.choice([request.target, *targets]),
            "verdict": "allow",
            "at": datetime.fromtimestamp(at / 1e6, UTC),
        }
        | draw.choice([{}, {}, {"caller": "bot"}, {"caller": "bob"}])
        for at in (now - draw.randrange(3 * HOUR) for _ in range(draw.randrange(9)))
    ]
    return request, Rows(uses), Situation(pending=draw.randrange(4), irreversible=draw.choice(["", "", "yes"])), now


def is_easier(before, after, request, ledger, situation, now):
    old, new = (decide(policy, (), request, ledger, situation, now) for policy in (before, after))
    assert "error" not in (old.code, new.code)
    if new.verdict is Verdict.DENY:
        return False
    if VERDICTS.index(new.verdict) < VERDICTS.index(old.verdict):
        return True
    required, still_required = (
        {rule.verified_on for rule in verification_rules(each, (), request)} for each in (before, after)
    )
    if request.kind == "deploy_service" and required - still_required:
        return True
    if old.verdict is not Verdict.QUEUE_APPROVAL:
        return False
    lasts_longer = after.options.approval_expires_s > before.options.approval_expires_s
    if lasts_longer or after.options.allow_self_approval > before.options.allow_self_approval:
        return True
    return any(is_met(new, owner, voters) > is_met(old, owner, voters) for owner in ("", "ops") for voters in VOTERS)


def is_met(ruling, owner, voters):
    needed = approvers.needed_for(ruling.approvers, owner)
    return approvers.progress(needed, [each for each in voters if not approvers.vote_problem(needed, each)]).met


@pytest.mark.parametrize("edits", [40, pytest.param(1000, marks=pytest.mark.deep)])
def test_no_request_gets_an_easier_ruling_unless_a_loosening_is_found(edits):
    draw, passed = random.Random(edits), 0
    for _ in range(edits):
        before, after = an_edit(draw)
        if not strictness.loosenings(before, after, ["ops"]):
            passed += 1
            easier = [case for case in (a_case(draw) for _ in range(150)) if is_easier(before, after, *case)]
            assert not easier, (before.plain(), after.plain(), easier[0])
    print(f"{passed} of {edits} edits passed the check")
    assert edits // 5 < passed < edits


def test_every_key_of_a_rule_and_every_option_has_its_place_in_the_order():
    keys = {each.name for each in dataclasses.fields(Rule) if each.init} - {"kind", "target", "where", *SELECTORS}
    assert {"maintenance_window" if key == "window" else key for key in keys} <= strictness.ORDER.keys()
    assert set(Options.__struct_fields__) == strictness.OPTIONS.keys()


def test_there_is_an_example_for_each_overlap_of_patterns():
    globs = [Glob(each) for each in ("web-*", "*-eu", "web-[0-9]?", "db")]
    found = {tuple(glob.pattern for glob in globs if glob.matches(name)) for name in examples(globs, 1000)}
    assert found == {(), ("web-*",), ("*-eu",), ("web-*", "*-eu"), ("web-*", "web-[0-9]?"), ("db",)}

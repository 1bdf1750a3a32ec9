"""Warnings about rules that overlap on a fleet."""

import pytest

from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.policy.overlaps import overlap_warnings, override_warnings
from fleetwarden.domain.policy.parser import read_override
from tests.domain.policy.ledgers import policy_of

FLEET = Fleet(services={"db": Service(name="db", group="prod"), "web": Service(name="web", group="shop")})


def policy(*rules):
    return policy_of("rules:\n" + "".join(f"- {{{rule}}}\n" for rule in rules))


@pytest.mark.parametrize(
    ("restriction", "permission", "warns"),
    [
        ("group: prod", "target: '*'", True),
        ("group: prod", "target: 'd*'", True),
        ("group: prod", "target: db", False),
        ("group: prod", "group: prod", False),
        ("group: prod", "target: 'w*'", False),
        ("group: prod, final: true", "target: '*'", False),
    ],
)
def test_a_restriction_of_a_group_that_a_broader_rule_outranks(restriction, permission, warns):
    rules = policy(f"{restriction}, tier: forbidden", f"kind: stop_service, {permission}, tier: auto")
    found = [(each.line, each.reason.split(":")[0]) for each in overlap_warnings(rules, FLEET)]
    assert found == [(2, "this rule does not hold for stop_service on db")] * warns


@pytest.mark.parametrize(
    ("final", "permission", "warns"),
    [
        (False, "kind: '*', target: 'd*'", True),
        (False, "kind: '*', target: 'd*', team: dev", True),
        (False, "kind: '*_service', target: 'd*', caller: 'ci:*'", True),
        (False, "kind: stop_service, target: 'd*'", False),
        (False, "kind: '*_service', target: db", True),
        (False, "kind: stop_service, target: db", False),
        (False, "kind: '*', target: '*'", False),
        (True, "kind: '*', target: 'd*', team: dev", False),
    ],
)
def test_a_prohibition_that_loses_to_a_rule_for_any_kind(final, permission, warns):
    rules = policy(f"kind: stop_service, target: '*', tier: forbidden, final: {final}", f"{permission}, tier: auto")
    found = [(each.line, each.reason.split(":")[0]) for each in overlap_warnings(rules, FLEET)]
    assert found == [(2, "this rule does not hold for stop_service on db")] * warns


@pytest.mark.parametrize(("teams", "warns"), [("dba", True), ("dba, sec", False)])
def test_a_final_rule_that_shares_no_team_with_the_deciding_one(teams, warns):
    rules = policy(
        "group: prod, tier: approval_required, approvers: {teams: [sec]}, final: true",
        f"kind: stop_service, target: db, tier: approval_required, approvers: {{teams: [{teams}]}}",
    )
    found = [each.reason.split(":")[0] for each in overlap_warnings(rules, FLEET)]
    assert found == ["nobody can approve stop_service on db"] * warns


@pytest.mark.parametrize("caller", [{}, {"caller": "ci:*"}, {"team": "dev"}])
@pytest.mark.parametrize(("target", "final", "warns"), [("*", False, True), ("*", True, False), ("web", False, False)])
def test_an_override_that_lifts_a_prohibition(caller, target, final, warns):
    rules = policy(f"kind: stop_service, target: db, tier: forbidden, final: {str(final).lower()}")
    override = read_override("night", {"kind": "*", "target": target, "tier": "auto", **caller}, active=True)
    expected = "override:night makes stop_service on db auto, which policy.yml:2 forbids"
    assert override_warnings(rules, [override], FLEET) == [expected] * warns

"""Which rules a track record supports, and how they are added to a file."""

import subprocess

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.domain.actions import ActionDecision, ActionRequest, Tier, Verdict
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.policy import patch
from fleetwarden.domain.policy.parser import read_policy
from fleetwarden.domain.policy.rules import Rule
from fleetwarden.domain.policy.suggestions import suggest
from fleetwarden.domain.policy.track_record import DecisionResult, TrackRecord


def policy(text):
    return read_policy(parse(text, "policy.yml"), text_digest="")


def findings(events, rules="", services=(), tokens=(), step_s=1800):
    record = TrackRecord()
    for number, event in enumerate(events):
        fields = {"kind": "restart_service", "target": "web-1", "source": "reconciler", "requested_by": "", **event}
        approval, at = fields.pop("approval", "closed"), number * step_s * SECOND
        watch, action = fields.pop("watch", ""), fields.pop("action", "" if approval == "rejected" else "succeeded")
        decision = ActionDecision(
            **dict.fromkeys(("request_digest", "code", "reason", "rule", "rule_source", "policy_digest"), ""),
            seq=number,
            at=at,
            numbers=fields.pop("numbers", {}),
            verdict=Verdict.QUEUE_APPROVAL if approval else Verdict.ALLOW,
            request=ActionRequest(key="", **fields),
        )
        record.add(DecisionResult(decision=decision, approval=approval, approved_at=at, action=action, watch=watch))
    names = {key.target for key in record.tallies} | set(services)
    return suggest(record, policy(f"rules: [{rules}]"), (), names, tokens)


def test_a_rule_is_narrow_and_keeps_the_present_conditions():
    rules = "{kind: '*', tier: approval_required, approvers: {teams: [sre]}, rate_limit: {max: 9, window_s: 1h}}"
    [finding] = findings([{"group": "shop"}] * 10, rules)
    assert patch.rule_text(finding.rule) == (
        '{kind: restart_service, target: "web-1", group: "shop", source: reconciler, tier: auto_notify, '
        "rate_limit: {max: 4, window_s: 3600}, blast_radius: {max_targets: 1, window_s: 3600}, "
        'approvers: {teams: ["sre"], count: 1}}'
    )


@pytest.mark.parametrize(
    ("extra", "rules", "reason"),
    [
        ({"approval": "rejected", "source": "operator"}, "", "rejected"),
        (
            {"approval": "rejected", "kind": "start_service", "numbers": {"implies": ["restart_service"]}},
            "",
            "rejected",
        ),
        ({"irreversible": True}, "", "irreversible"),
        ({}, "{target: '*', tier: forbidden}", "forbidden"),
        ({}, "{target: '*', tier: approval_required, approvers: {count: 2}}", "needs 2 approvers"),
        ({}, "{target: '*', tier: approval_required, final: true}", "final"),
        ({}, "{kind: restart_service, target: web-1, source: reconciler, tier: approval_required}", "change its tier"),
    ],
)
def test_obstacles_outweigh_any_number_of_approvals(extra, rules, reason):
    found = findings([{}] * 50 + [extra], rules)
    assert not any(finding.rule for finding in found)
    assert reason in found[0].reason


def test_abandoned_actions_do_not_dilute_the_failures():
    events = [{"approval": "", "watch": "failed"}] * 3 + [{"approval": "", "action": "abandoned"}] * 30
    [finding] = findings(events, "{kind: restart_service, target: '*', tier: auto}", step_s=86_400)
    assert (finding.change, finding.count, finding.failed) == ("tighten", 3, 3)


def test_a_rule_under_a_teams_prohibition_names_the_team():
    rules = "{team: interns, tier: forbidden}, {team: interns, target: 'web-*', tier: approval_required}"
    [finding] = findings([{"source": "operator", "token": "bot", "teams": ("interns",)}] * 10, rules)
    assert (finding.rule.caller, finding.rule.team, finding.rule.target) == ("bot", "interns", "web-1")


def test_a_quorum_that_a_callers_rule_inherits_is_kept():
    rules = "{target: web-1, tier: approval_required, approvers: {count: 2}}, {caller: bot, tier: approval_required}"
    [finding] = findings([{"source": "operator", "requested_by": "ann", "token": "bot"}] * 10, rules)
    assert (finding.rule, finding.reason) == (None, "it needs 2 approvers")


@pytest.mark.parametrize(("source", "change"), [("operator", "keep"), ("autoscaler", "loosen")])
def test_scaling_is_loosened_only_where_the_count_is_bounded(source, change):
    event = {"kind": "scale_service", "direction": "up", "params": {"replicas": 2}, "source": source}
    assert [finding.change for finding in findings([event | {"requested_by": "ann"}] * 10)] == [change]


def test_a_callers_glob_is_not_suggested_where_an_exact_rule_would_outrank_it():
    rules = "{target: web-1, tier: approval_required}, {caller: bot, tier: approval_required}"
    manual = {"source": "operator", "requested_by": "ann", "token": "bot"}
    found = findings([manual, manual | {"target": "web-2"}] * 10, rules)
    assert [finding.rule.target for finding in found] == ["web-1", "web-2"]


@pytest.mark.parametrize(("watch", "rolled_back"), [("replaced", True), ("replaced", False), ("success", True)])
def test_a_bad_release_counts_against_deploys_and_not_against_its_repairs(watch, rolled_back):
    release = [{"kind": "deploy_service", "watch": watch}, {"approval": "", "watch": "failed"}]
    release += [{"kind": "rollback_service", "approval": ""}] * rolled_back
    rules = "{kind: [restart_service, rollback_service], target: '*', tier: auto}"
    [finding] = findings([{"kind": "deploy_service"}] * 12 + release * 3, rules, step_s=60)
    assert (finding.selection.kind, finding.change, finding.healthy, finding.failed) == (
        "deploy_service",
        "keep",
        12,
        3,
    )


@pytest.mark.parametrize(("step_s", "changes"), [(10, []), (3601, []), (86_400, ["tighten"])])
def test_the_repairs_of_one_crash_loop_count_once(step_s, changes):
    events, rules = [{"approval": "", "watch": "failed"}] * 9, "{kind: restart_service, target: '*', tier: auto}"
    assert [finding.change for finding in findings(events, rules, step_s=step_s)] == changes


def test_dry_runs_are_no_evidence():
    assert findings([{"dry_run": True}] * 50) == []


@pytest.mark.parametrize(
    ("rules", "services", "targets"),
    [("", (), ["web-*"]), ("", ["web-3"], []), ("{target: '*-db', tier: forbidden}", (), [])],
)
def test_a_glob_covers_only_services_with_evidence(rules, services, targets):
    found = findings([{}, {"target": "web-2"}] * 5, rules, services)
    assert [finding.rule.target for finding in found if finding.rule] == targets


def test_a_manual_request_earns_a_rule_for_its_token_alone():
    [finding] = findings([{"source": "operator", "requested_by": "ann", "token": "ci:*"}] * 10)
    assert finding.rule.caller == "ci:[*]"


def test_no_rule_for_a_person_loosens_their_assistant():
    events = [{"source": "operator", "requested_by": "ann", "token": "ann"}] * 10
    [finding] = findings(events, tokens=[("assistant", "ann")])
    assert (finding.rule, finding.reason) == (None, "a rule for ann would also match that person's token assistant")


def test_rolled_back_deploys_are_tightened():
    events = [{"kind": "deploy_service", "approval": ""}, {"kind": "rollback_service", "approval": ""}] * 3
    [finding] = findings(events, "{kind: '*', target: '*', tier: auto}")
    assert (finding.rule.kind, finding.rule.tier, finding.failed) == ("deploy_service", "approval_required", 3)


@pytest.mark.parametrize("tool", [["git", "apply"], ["patch", "-p1", "--binary"]], ids=["git", "patch"])
@pytest.mark.parametrize(
    "text",
    [
        "version: 1 # one",
        "rules: []  # none\n",
        "rules:\r\n- {kind: noop, tier: auto}\r\n\r\n# next\r\noptions: {}\r\n",
        "rules: # why\n    - kind: noop\n      tier: auto",
        '{"version": 1, "rules": [{"kind": "noop", "tier": "auto"}]}',
        '{"version": 1}',
    ],
)
def test_the_patch_applies_to_any_layout(tmp_path, tool, text):
    rule = Rule(kind="restart_service", target="1.10", tier=Tier.AUTO)
    after = patch.with_rules(text, parse(text, "policy.yml"), [("evidence", rule)])
    (tmp_path / "policy.yml").write_bytes(text.encode())
    subprocess.run(tool, input=patch.unified_diff("policy.yml", text, after).encode(), cwd=tmp_path, check=True)
    assert (tmp_path / "policy.yml").read_bytes() == after.encode()
    assert {each.words for each in policy(after).rules} == {each.words for each in (*policy(text).rules, rule)}
    assert after.count("#") == text.count("#") + 1

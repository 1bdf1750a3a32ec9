"""`policy explain` and `policy test`: which rule decides and why, and a policy held against what is expected of it."""

import json
import re
from pathlib import Path

import pytest

from tests.cli.conftest import Shell

HOW_TO = Path(__file__).parents[3] / "docs" / "how-to" / "test-a-policy.md"
POLICY = """\
version: 1
rules:
  - {kind: restart_service, target: "web-*", tier: auto, rate_limit: {max: 2, window_s: 1800},
     maintenance_window: "02:00-05:00"}
  - {kind: restart_service, target: "*", tier: forbidden}
  - {kind: "*", target: "web-1", group: web, tier: approval_required}
  - {kind: restart_service, target: "w*", tier: auto_notify, final: true}
"""
FLEET = """\
version: 1
groups: {web: {mode: live}}
services:
  - {name: web-1, group: web, process: {command: [sleep, "9"]}}
  - {name: web-2, process: {command: [sleep, "9"]}}
"""
CASES = """\
version: 1
now: 2026-12-02T03:00:00Z
cases:
  - name: a third restart within half an hour
    request: {kind: restart_service, target: web-2}
    ledger: [{ago_s: 60}, {ago_s: 120}]
    expect: {verdict: deny, code: rate, rule: "restart_service web-*"}
  - name: at night
    request: {kind: restart_service, target: web-2}
    ledger: [{ago_s: 60, target: other}, {ago_s: 60, verdict: deny}, {at: 2026-12-02T01:00:00Z}]
    expect: {verdict: allow_notify, source: "fleet/policy.yml:7"}
"""

FILES_ONLY = "Files only: a freeze or other live state is considered only where a case describes it.\n"


@pytest.fixture
def folder(shell: Shell) -> Path:
    made = shell.folder / "fleet"
    made.mkdir()
    (made / "policy.yml").write_text(POLICY)
    (made / "fleet.yml").write_text(FLEET)
    return made


def considered(shell: Shell, *words: str) -> list[dict]:
    ran = shell("policy", "explain", *words, "--at", "2026-12-02T03:00:00Z", "--json")
    assert ran.code == 0, ran.err
    found: list[dict] = json.loads(ran.out)["considered"]
    return found


def test_matching_rules_are_listed_with_the_deciding_one_first(shell: Shell, folder: Path) -> None:
    rules = considered(shell, "restart_service", "web-2")
    assert [(one["source"].rpartition("/")[2], one["role"], one["verdict"]) for one in rules] == [
        ("policy.yml:3", "decides", "allow"),
        ("policy.yml:7", "binds", "allow_notify"),
        ("policy.yml:5", "outranked", "deny"),
        ("shipped default", "outranked", "queue_approval"),
    ]
    assert rules[1]["why"] == "final, and stricter than the most specific rule, so it decides"
    assert rules[2]["why"] == "fewer literal characters in its target"
    assert rules[0]["compared"] == "looser"  # the final rule makes it tell people
    assert rules[2]["compared"] == "stricter"
    limits = rules[0]["limits"]
    assert limits["rate_limit"]["source"].endswith("policy.yml:3")
    assert limits["blast_radius"] == {"value": {"max_targets": 3, "window_s": 3600}, "source": "shipped default"}


def test_the_group_comes_from_the_fleet_unless_it_is_given(shell: Shell, folder: Path) -> None:
    assert considered(shell, "restart_service", "web-1")[0]["source"].endswith("policy.yml:6")
    assert considered(shell, "restart_service", "web-1", "--group", "db")[0]["source"].endswith("policy.yml:3")


def test_the_output_names_file_line_limits_and_other_rules(shell: Shell, folder: Path) -> None:
    ran = shell("policy", "explain", "restart_service", "web-2", "--at", "2026-12-02T12:00:00Z")
    assert ran.code == 0
    lines = ran.out.splitlines()
    assert lines[1].startswith("waits for approval: outside the maintenance window 02:00-05:00 UTC")
    assert any(re.match(r"1\. .*policy\.yml:3  restart_service web-\*, auto", line) for line in lines)
    assert "   rate_limit max 2, window_s 1800 (fleet/policy.yml:3)" in lines
    assert "   decides: the most specific rule in the policy file that matches" in lines
    assert any(line.startswith("   as the only rule: stricter, denied by fleet/policy.yml:5") for line in lines)
    assert lines[-1].startswith("No plane answers")


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["restart_service", "web-2", "--at", "noon"], "is not a valid time"),
        (["scale_service", "web-2", "--param", "replicas"], "is not K=V"),
        (["restart_service", "web-2", "--policy", "nowhere.yml"], "does not exist"),
    ],
)
def test_a_usage_error_exits_2(shell: Shell, folder: Path, words: list[str], said: str) -> None:
    ran = shell("policy", "explain", *words)
    assert (ran.code, said in ran.err) == (2, True)


def test_a_malformed_request_is_explained_as_denied(shell: Shell, folder: Path) -> None:
    ran = shell("policy", "explain", "scale_service", "web-2", "--param", "replicas=many")
    assert ran.code == 0
    assert "denied, the request is malformed: param 'replicas'" in ran.out


def test_an_invalid_policy_is_named_by_file_and_line(shell: Shell, folder: Path) -> None:
    (folder / "policy.yml").write_text("rules:\n  - {kind: x, tier: atuo}\n")
    (folder / "cases.yml").write_text(CASES)
    for words in (["explain", "x", "y"], ["test", "fleet/cases.yml"]):
        ran = shell("policy", *words)
        assert (ran.code, "policy.yml:2" in ran.err) == (2, True)


def test_cases_pass_or_are_named_with_their_line(shell: Shell, folder: Path) -> None:
    (folder / "cases.yml").write_text(CASES)
    ran = shell("policy", "test", "fleet/cases.yml")
    assert (ran.code, ran.out) == (0, f"{FILES_ONLY}2 cases passed, by fleet/policy.yml\n")
    (folder / "cases.yml").write_text(CASES.replace("code: rate", "code: blast"))
    ran = shell("policy", "test", "fleet/cases.yml")
    assert ran.code == 1
    assert ran.out.startswith(
        "fleet/cases.yml:4  a third restart within half an hour: expected code blast; got code rate"
    )
    told = json.loads(shell("policy", "test", "fleet/cases.yml", "--json").out)
    assert [one["line"] for one in told["failed"]] == [4]


@pytest.mark.parametrize(
    ("text", "line", "said"),
    [
        ("cases: []\n", 1, "at least one case"),
        ("casses: []\n", 1, "did you mean 'cases'?"),
        (CASES.replace("verdict: deny", "verdit: deny"), 7, "did you mean 'verdict'?"),
        (CASES.replace("verdict: deny", "verdict: denied"), 7, "verdict"),
        (CASES.replace('{verdict: deny, code: rate, rule: "restart_service web-*"}', "{}"), 7, "is empty"),
        (CASES.replace("now: 2026-12-02T03:00:00Z", "version: 1"), 2, "appears twice"),
        (CASES.replace("2026-12-02T03:00:00Z", "noon"), 2, "is not a valid time"),
        (CASES.replace("ago_s: 120", "ago: 120"), 6, "did you mean 'ago_s'?"),
        (CASES.replace("ago_s: 120", "ago_s: 120, at: 2026-12-02T03:00:00Z"), 6, "either at, or ago_s"),
        (CASES.replace("kind: restart_service, target: web-2", "kind: restart_service"), 5, "it has no target"),
        (CASES + "    overrides: [{kind: x, tier: auto}]\n", 12, "with an id"),
        (CASES + "    overrides: [{id: o, kind: x, tier: atuo}]\n", 12, "tier"),
    ],
    ids=str,
)
def test_a_bad_cases_file_is_2_with_the_line(shell: Shell, folder: Path, text: str, line: int, said: str) -> None:
    (folder / "cases.yml").write_text(text)
    ran = shell("policy", "test", "fleet/cases.yml")
    assert ran.code == 2
    assert [one for one in ran.err.splitlines() if f"cases.yml:{line} " in one and said in one], ran.err


def test_a_case_may_have_overrides_a_freeze_and_a_fleet_of_its_own(shell: Shell, folder: Path) -> None:
    (folder / "cases.yml").write_text("""\
now: 2026-12-02T03:00:00Z
fleet: {web-1: {group: other}}
cases:
  - request: {kind: restart_service, target: web-1}
    expect: {verdict: allow_notify}
  - request: {kind: restart_service, target: web-1}
    overrides: [{id: off, kind: "*", tier: forbidden}, {id: gone, kind: "*", tier: auto, active: false}]
    expect: {verdict: deny, source: "override:off"}
  - request: {kind: restart_service, target: web-1}
    freeze: a bad night
    expect: {verdict: deny, code: freeze}
""")
    ran = shell("policy", "test", "fleet/cases.yml")
    assert (ran.code, ran.out) == (0, f"{FILES_ONLY}3 cases passed, by fleet/policy.yml\n")


def test_the_example_of_the_page_is_true(shell: Shell) -> None:
    blocks = re.findall(r"^```yaml\n(# (\S+)\n.*?)^```", HOW_TO.read_text(), re.MULTILINE | re.DOTALL)
    assert [name for _, name in blocks] == ["policy.yml", "policy-cases.yml"]
    (shell.folder / "fleet").mkdir()
    for text, name in blocks:
        (shell.folder / "fleet" / name).write_text(text)
    ran = shell("policy", "test", "fleet/policy-cases.yml")
    assert (ran.code, ran.out) == (0, f"{FILES_ONLY}5 cases passed, by fleet/policy.yml\n")


def test_a_short_kind_is_explained_like_action_propose_expands_it(shell: Shell, folder: Path) -> None:
    assert considered(shell, "restart", "web-2") == considered(shell, "restart_service", "web-2")
    assert len(considered(shell, "restart", "web-2", "--own")) == 1


def test_a_request_with_a_typo_gets_a_warning(shell: Shell, folder: Path) -> None:
    told = shell("policy", "explain", "restart_servcie", "wbe-1").out
    assert "did you mean 'restart_service'?" in told
    assert "! 'wbe-1' is not in fleet.yml" in told
    assert "!" not in shell("policy", "explain", "restart", "web-1").out


def test_check_warns_of_a_prohibition_that_would_forbid_nothing(shell: Shell, folder: Path) -> None:
    rules = "{kind: stop, target: web-1, tier: forbidden}, {kind: stop_service, target: wbe-2, tier: forbidden}"
    (folder / "policy.yml").write_text(f"version: 1\nrules: [{rules}, {{kind: migrate, target: orders, tier: auto}}]\n")
    told = " ".join(shell("policy", "check").out.split())
    assert "did you mean 'stop_service'?" in told
    assert "did you mean 'web-2'?" in told
    assert "2 warnings" in told


@pytest.mark.parametrize(("source", "code"), [("policy.yml:7", 0), ("ops/fleet/policy.yml:7", 0), ("icy.yml:7", 1)])
def test_an_expected_source_holds_wherever_the_cases_are_run(
    shell: Shell, folder: Path, source: str, code: int
) -> None:
    (folder / "cases.yml").write_text(CASES.replace("fleet/policy.yml:7", source))
    assert shell("policy", "test", "fleet/cases.yml").code == code


def test_explain_and_test_know_the_caller(shell, tmp_path):
    policy, cases = tmp_path / "callers.yml", tmp_path / "cases.yml"
    policy.write_text("rules: [{team: bots, target: '*', tier: approval_required, max_pending: 2}]")
    ran = shell("policy", "explain", "restart", "web", "--policy", str(policy), "--caller", "bot", "--team", "bots")
    assert "the strictest rule for this caller that is not outranked" in ran.out
    request = "{kind: restart_service, target: web, caller: bot, teams: [bots]}"
    cases.write_text(
        f"now: 2026-12-02T03:00:00Z\ncases: [{{request: {request}, pending: 2, expect: {{code: pending}}}}]"
    )
    assert shell("policy", "test", str(cases), "--policy", str(policy)).code == 0


def test_explain_knows_the_teams_of_a_job(shell, folder):
    job = "{name: a, issuer: 'https://id.example.com', audience: c, claims: {sub: x}, roles: operator, teams: bots}"
    (folder / "sso.yml").write_text(f"version: 1\njobs: [{job}]")
    (folder / "policy.yml").write_text("rules: [{team: bots, tier: forbidden}]")
    ran = shell("policy", "explain", "restart", "web-2", "--caller", "ci:a", "--config", "fleet", "--json")
    explained = json.loads(ran.out)
    assert (explained["request"]["teams"], explained["warnings"]) == (["bots"], [])


@pytest.mark.parametrize(("expect", "warns"), [("verdict: deny", True), ("verdict: deny, code: structure", False)])
def test_a_case_that_is_denied_only_as_malformed_draws_a_warning(shell, folder, expect, warns):
    case = f"{{request: {{kind: deploy_service, target: web}}, expect: {{{expect}}}}}"
    (folder / "cases.yml").write_text(f"now: 2026-12-02T12:00:00Z\ncases: [{case}]\n")
    ran = shell("policy", "test", "fleet/cases.yml")
    assert (ran.code, "no rule was tested" in ran.out) == (0, warns)


@pytest.mark.parametrize(
    ("request_keys", "code", "output"),
    [
        ("kind: restart_service, caller: bot", 1, "got verdict allow"),
        ("kind: restart_service, teams: [bots]", 1, "got verdict allow"),
        ("kind: restart_service", 0, "a real caller would get allow"),
        ("kind: restart_service, caller: bot, source: api", 0, "a real caller would get allow"),
        ("kind: purge_cache, caller: bot", 0, "1 case passed"),
    ],
)
def test_a_prohibition_that_no_plane_applies_never_passes_silently(shell, folder, request_keys, code, output):
    (folder / "policy.yml").write_text("defaults: {tier: auto}\nrules: [{source: api, tier: forbidden}]")
    case = f"{{request: {{{request_keys}, target: web}}, expect: {{verdict: deny}}}}"
    (folder / "cases.yml").write_text(f"now: 2026-12-02T12:00:00Z\ncases: [{case}]\n")
    ran = shell("policy", "test", "fleet/cases.yml")
    assert (ran.code, output in " ".join(ran.out.split())) == (code, True)


@pytest.mark.parametrize(("kind", "warns"), [("*", True), ("deploy_service", True), ("purge_*", False)])
def test_a_rule_for_built_in_kinds_from_the_source_api_draws_a_warning(shell, folder, kind, warns):
    (folder / "policy.yml").write_text(f"rules: [{{kind: '{kind}', source: api, tier: forbidden}}]")
    ran = shell("policy", "check", "--config", "fleet")
    assert (ran.code, "matches only custom kinds" in " ".join(ran.out.split())) == (0, warns)


@pytest.mark.parametrize(
    ("general", "own", "why"),
    [
        ("target: 'web-*'", "target: '*eb-2*'", "it also covers other services than"),
        ("kind: '*_service'", "target: '*'", "it is less specific than"),
        ("target: '*', final: true", "target: web-2", "it cannot loosen the final rule at"),
    ],
)
def test_explain_says_why_the_rule_of_a_caller_does_not_loosen_another(shell, folder, general, own, why):
    rules = f"{{{general}, tier: forbidden}}, {{{own}, caller: bot, tier: auto}}"
    (folder / "policy.yml").write_text(f"rules: [{rules}]")
    text = " ".join(shell("policy", "explain", "restart", "web-2", "--caller", "bot").out.split())
    assert (why in text, text.count("decides"), "denied: denied" in text) == (True, 1, False), text


def test_the_manual_predicts_the_rules_per_caller(shell: Shell, folder: Path) -> None:
    page = (HOW_TO.parents[1] / "reference/policy-yml.md").read_text()
    general, rows = (
        re.search(r"Beside `(.*?)`", page)[1],
        re.findall(r"^\| `(\{caller.*)` \| (\w+)", page, re.MULTILINE),
    )
    (folder / "fleet.yml").write_text("{version: 1, groups: {prod: {}}, services: [{name: shop, group: prod}]}")
    verdicts = []
    for rule, _ in rows:
        (folder / "policy.yml").write_text(f"{{version: 1, rules: [{general}, {rule}]}}")
        ran = shell("policy", "explain", "restart", "shop", "--caller", "bot", "--json")
        verdicts.append(json.loads(ran.out)["verdict"])
    words = {"Approval": "queue_approval", "It": "allow", "Denied": "deny"}
    assert (verdicts, len(rows)) == ([words[result] for _, result in rows], 4)

"""`sso.yml` refuses what is unsafe, with the file and line."""

import re
import ssl
import subprocess
import textwrap

import pytest

from fleetwarden.adapters.system import SystemClock
from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.diagnostics.sso import examine_file, examine_issuers
from fleetwarden.app.logs import masked
from fleetwarden.app.settings import load_settings
from tests.identity_providers.mock import MockProvider, mock_provider
from tests.manual_parts import Part

SETTINGS = {"FLEET_PUBLIC_URL": "https://fleet.example.com", "FLEET_OIDC_CLIENT_SECRET": "s" * 32}
PROVIDER = "provider: {issuer: 'https://id.example.com', client_id: c%s}\ngroups: {sre: {roles: [approver]}}"
JOB = "jobs: [{name: a, issuer: 'https://id.example.com', audience: c, claims: %s, roles: [%s]}]"
GITHUB = JOB.replace("id.example.com", "token.actions.githubusercontent.com")


def errors(folder, text, settings=SETTINGS):
    (folder / "sso.yml").write_text(f"version: 1\n{text}")
    return [each.told for each in examine_file(load_settings(folder, settings)) if each.level != "ok"]


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ((PROVIDER % "").replace("https", "http"), "only on loopback"),
        (PROVIDER % ", person_claim: preferred_username", "could act as another person"),
        (PROVIDER % ", parameters: {redirect_uri: x}", "controlled by the plane"),
        (PROVIDER % ", group_claim: x", "did you mean 'groups_claim'"),
        (PROVIDER % ", ca_file: absent.pem", "is not a file"),
        (PROVIDER % "" + "\npeople: {a: {login: x}, b: {login: X}}", "already belongs to a"),
        ((PROVIDER % "").replace("approver", "admin:web"), "cannot be limited"),
        (PROVIDER % "" + "\n" + JOB % ("{sub: x}", "viewer"), "a person's ID token would match"),
        ("groups: {sre: {roles: [viewer]}}", "needs a provider"),
        ("provider: [1]", "must be a mapping"),
        (JOB % ("{}", "viewer"), "would match every token"),
        (JOB % ("{sub: [x, '*']}", "viewer"), "would match every token"),
        (GITHUB % ("{ref: refs/heads/main}", "viewer"), "anyone's repository"),
        (GITHUB % ("{sub: ['repo:acme/*', 'repo:acme*']}", "viewer"), "anyone's repository"),
        (PROVIDER % ", client_secret: x", "FLEET_OIDC_CLIENT_SECRET"),
        (PROVIDER % ", name: '${COMPANY}'", "not expanded"),
        (JOB % ("{sub: x}", "approver"), "only people vote"),
    ],
)
def test_an_unsafe_or_invalid_file_is_rejected(tmp_path, text, reason):
    assert any(reason in error and re.match(r"sso\.yml:\d", error) for error in errors(tmp_path, text))


def test_a_group_that_looks_like_a_pattern_is_reported(tmp_path):
    assert errors(tmp_path, (PROVIDER % "").replace("sre", "'*'")) == ["sso.yml: the group '*' is no pattern"]


@pytest.mark.parametrize(
    ("value", "warns"),
    [("refs/heads/(main|dev)", True), ("refs/heads/.*", True), ("v[0-9]*", False), ("v1.*", False), ("idp|7", False)],
)
def test_a_claim_that_looks_like_a_regular_expression_is_reported(tmp_path, value, warns):
    found = errors(tmp_path, JOB % (f"{{ref: '{value}'}}", "viewer"), {})
    assert [each.split(": ")[1] for each in found] == ["jobs.a.claims.ref"] * warns


def test_doctor_reports_the_names_that_match_nobody(fleet):
    fleet.token_of("assistant")
    fleet.configure(people={"bob": {"login": "bob@example.com"}})
    matching = ["caller: assistant", "caller: bob", "caller: 'sso:*'", "caller: Bob@example.com", "team: 'plat*'"]
    stray = ["caller: asistant", "caller: Bob", "caller: 'sso:bob@example.com'", "caller: 'ci:*'", "team: dbs"]
    fleet.write("policy.yml", "rules:\n" + "".join(f"- {{{each}, tier: forbidden}}\n" for each in matching + stray))
    fleet.plane.tick("configuration")
    findings = fleet.plane.diagnosis.examine(local_admin())["findings"]
    hints = {each["told"]: each["hint"] for each in findings if each["check"] == "callers"}
    assert hints.pop("sso.yml: the role approver:shop is for a group that no service is in")
    assert sorted(int(told.split(":")[1]) for told in hints) == [7, 8, 9, 10, 11]
    assert hints["policy.yml:7: caller 'asistant' matches no token, person or job"] == "did you mean 'assistant'?"


@pytest.mark.parametrize(("tier", "warns"), [("approval_required", True), ("forbidden", False)])
def test_an_override_that_lifts_a_prohibition_is_reported_when_written(fleet, tier, warns):
    fleet.write("policy.yml", "rules: [{kind: stop_service, tier: forbidden}]")
    fleet.plane.tick("configuration")
    written = fleet.plane.administration.put_override(local_admin(), "night", {"kind": "*", "tier": tier}, active=True)
    findings = fleet.plane.diagnosis.examine(local_admin())["findings"]
    lifted = [each["told"] for each in findings if "override:night" in each["told"]]
    assert len(lifted) == warns
    assert written.get("warnings", []) == lifted


@pytest.mark.parametrize("name", SETTINGS)
def test_a_provider_needs_its_settings(tmp_path, name):
    [error] = errors(tmp_path, PROVIDER % "", SETTINGS | {name: ""})
    assert name in error


@pytest.mark.deep
def test_doctor_reaches_a_provider_with_a_private_ca_only_through_ca_file(tmp_path):
    command = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1"
    subprocess.run(
        [*command.split(), "-keyout", "key", "-out", "ca.pem"], cwd=tmp_path, check=True, capture_output=True
    )
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "ca.pem", tmp_path / "key")
    with mock_provider(tls) as provider:
        for extra, message in (("", "set ca_file"), (", ca_file: ca.pem", "no known problem")):
            assert errors(tmp_path, (PROVIDER % extra).replace("https://id.example.com", provider.url)) == []
            [finding] = examine_issuers(SystemClock(), load_settings(tmp_path, SETTINGS))
            assert message in finding.told


def test_the_log_masks_an_oidc_token():
    assert masked("reason", f"got {MockProvider('issuer').sign(sub='job')} back") == "got *** back"


def test_the_examples_of_the_manual_are_valid(tmp_path):
    tasks = ("set-up-single-sign-on", "authenticate-ci-jobs-without-a-stored-secret")
    pages = "".join(Part(f"docs/how-to/single-sign-on.md#{task}").read_text() for task in tasks)
    blocks = [textwrap.dedent(block) for block in re.findall(r"```yaml\n(.*?) *```", pages, re.DOTALL)]
    assert len(blocks) == 3
    assert errors(tmp_path, "".join(blocks).removeprefix("version: 1\n")) == []


def test_doctor_reports_an_override_that_lifts_a_prohibition(fleet):
    fleet.write("policy.yml", "rules: [{kind: stop_service, target: web, tier: forbidden}]")
    fleet.plane.tick("configuration")
    fleet.plane.administration.put_override(local_admin(), "open", {"target": "*", "tier": "auto"}, active=True)
    told = [each["told"] for each in fleet.plane.diagnosis.examine(local_admin())["findings"]]
    assert "override:open makes stop_service on web auto, which policy.yml:1 forbids" in told


def test_the_preview_names_every_quorum(fleet):
    rules = [("team: platform, target: '*'", "leads"), ("target: web", "dba")]
    lines = (f"- {{{each}, tier: approval_required, approvers: {{teams: [{team}]}}}}\n" for each, team in rules)
    fleet.write("policy.yml", "rules:\n" + "".join(lines))
    fleet.plane.tick("configuration")
    page = fleet.sign_in("alice").open("/propose?kind=restart_service&target=web")
    assert "1 approver of team dba and 1 approver of team leads" in page

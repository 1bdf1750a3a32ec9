"""`notify check` on a terminal: what is wrong, where, and who would be told what."""

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from fleetwarden.app.diagnostics.doctor import examine_here
from fleetwarden.cli.application import application

GOOD = "targets: {oncall: {url_file: oncall.url}}\nroutes: [{group: web, severity: [critical, error], to: oncall}]\n"


def run(folder: Path, *words: str) -> tuple[int, str]:
    found = CliRunner().invoke(application(), ["notify", "check", str(folder), *words])
    return found.exit_code, found.output


def test_it_names_problems_with_their_lines_and_doubts(tmp_path: Path) -> None:
    assert run(tmp_path)[0] == 0
    (tmp_path / "notify.yml").write_text(GOOD)
    code, told = run(tmp_path)
    assert code == 0
    assert "notify.yml:1  target oncall: there is no file oncall.url" in told
    assert "1 target and 1 route can be used\n  critical or error of group web → oncall" in told
    (tmp_path / "oncall.url").write_text("json://127.0.0.1:1")
    assert json.loads(run(tmp_path, "--json")[1])["warnings"] == []
    (tmp_path / "notify.yml").write_text(GOOD + "route: []\n")
    code, told = run(tmp_path)
    assert (code, told.splitlines()[0]) == (2, "notify.yml:3  unknown key 'route' (did you mean 'routes'?)")


def test_doctor_names_the_same_and_no_address(tmp_path: Path) -> None:
    (tmp_path / "notify.yml").write_text("targets: {a: {url: 'json://u:CANARY1234@h'}}\nroutes: [{to: b}]\n")
    findings = examine_here(tmp_path, {"FLEET_DATA_DIR": str(tmp_path)}).findings
    [found] = [one for one in findings if one.check == "notify"]
    assert found.told == 'notify.yml:2  routes[0].to: "b" is not a target in this file'
    assert "CANARY1234" not in "".join(one.told for one in findings)


@pytest.mark.parametrize(
    ("target", "code", "text"),
    [
        ("url: 'http://127.0.0.1:1/CANARY'", 0, "1 target and 1 route can be used"),
        ("url: 'http://127.0.0.1:port/CANARY'", 2, "write it as https://HOST[:PORT]/PATH"),
        ("url: 'slak://CANARY/x'", 2, "is not a URL that apprise supports"),
        ("url: 'https://hooks.slack.com/CANARY'", 2, "is not a URL that apprise supports"),
        ("url: 'https://h.example/', secret: CANARY", 2, "openssl rand -base64 32"),
        ("url: 'json://h.example/', secret: CANARY", 2, "a secret only signs http(s):// webhooks"),
        ("url: 'https://h.example/', secret_file: none", 0, "there is no file none"),
        ("url: 'pagerduty://CANARY@a?dedup=x'", 0, "remove dedup from its URL"),
    ],
)
def test_urls_and_secrets_are_parsed_and_never_shown(tmp_path, target, code, text):
    (tmp_path / "notify.yml").write_text(f"targets: {{a: {{{target}}}}}\nroutes: [{{to: a}}]\n")
    exit_code, output = run(tmp_path)
    assert (exit_code, text in " ".join(output.split()), "CANARY" in output) == (code, True, False), output


def test_an_unknown_kind_is_an_error_with_a_suggestion(tmp_path):
    (tmp_path / "notify.yml").write_text("targets: {a: {plugin: p}}\nroutes: [{kind: [approvals], to: a}]\n")
    code, output = run(tmp_path)
    assert (code, "did you mean 'approval'" in " ".join(output.split())) == (2, True)

"""Other spellings of a configuration give the result of the plain one."""

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from fleetwarden.adapters.substrates.placeholders import escape, expand
from fleetwarden.app.offline import configuration_of
from fleetwarden.app.settings import load_settings
from fleetwarden.testing import FakeClock

PLAIN = """version: 1
services: [{name: web, scaling: {max: 3, signal: cpu, target: 1, cooldown_s: 5400},
  process: {command: [run, "a b", "1.10"], env: {A: "4", B: "false"}, stop_grace_s: 0.5}}]
"""
ENV = 'env: {A: "4", B: "false"}'


def load(folder, **files):
    for name, text in files.items():
        (folder / name.replace("_", ".")).write_text(text)
    return configuration_of(load_settings(folder, {}), FakeClock())


def web(folder):
    assert folder.current().fleet.problems == ()
    return msgspec.structs.replace(folder.current().fleet.services["web"], source="")


@pytest.mark.parametrize(
    "text",
    [
        "\ufeff" + PLAIN.replace("\n", "\r\n"),
        PLAIN.replace("version: 1", 'version: "1"'),
        PLAIN.replace("5400", "1h30m").replace("0.5", "500ms"),
        PLAIN.replace("max: 3", "max: 3, x-note: a") + "x-defaults: {a: b}",
        PLAIN.replace("[{name: web,", "{web: {").replace("}}]", "}}}"),
        PLAIN.replace('[run, "a b", "1.10"]', "run 'a b' 1.10"),
        PLAIN.replace('"', ""),
        PLAIN.replace(ENV, "env: [A=4, B=false]"),
        PLAIN.replace(ENV, "env_file: [web.env], pin_env_file: true, env: {A: 4}"),
    ],
)
def test_registry(tmp_path, text):
    expected = web(load(tmp_path, fleet_yml=PLAIN, web_env="\ufeffA=3\r\nB=false"))
    found = web(load(tmp_path, fleet_yml=text))
    assert found.with_spec(replace(found.process, env_file={}, pin_env_file=None)) == expected
    assert found.process.identity("1", None) == expected.process.identity("1", None)


def test_a_duration_in_a_users_own_mapping_stays_text(tmp_path):
    assert web(load(tmp_path, fleet_yml=PLAIN.replace(ENV, "env: {wait_s: 5m}"))).process.env == {"wait_s": "5m"}


def test_an_env_file_is_reloaded_and_its_absence_changes_nothing(tmp_path):
    folder = load(tmp_path, fleet_yml=PLAIN.replace(ENV, "env_file: web.env"), web_env="A=1")
    (tmp_path / "web.env").unlink()
    assert folder.refresh()
    assert folder.current().fleet.outdated
    assert folder.current().fleet.services["web"].process.variables == {"A": "1"}
    (tmp_path / "web.env").write_text("A=secret{x}")
    assert [folder.refresh(), folder.refresh()] == [True, False]
    assert expand(web(folder).process.variables["A"], {}) == "secret{x}"
    assert "secret" not in str(folder.current().texts)


@given(st.text("{}$a ", max_size=12))
def test_escaped_text_expands_to_itself(text):
    assert expand(escape(text), {}) == text


def test_a_hidden_yaml_file_does_not_take_over(tmp_path):
    rules = "rules: [{kind: [stop_service, scale_service], target: [db, web], tier: %s}]"
    folder = load(tmp_path, fleet_yaml=PLAIN, policy_yml=rules % "forbidden", policy_yaml=rules % "auto")
    assert web(folder).name == "web"
    assert "policy.yml takes precedence" in str(folder.current().fleet.warnings)
    (tmp_path / "policy.yml").unlink()
    folder.refresh()
    assert [(rule.target, rule.tier) for rule in folder.current().policy.rules] == [
        ("db", "forbidden"),
        ("web", "forbidden"),
    ] * 2


def test_settings(tmp_path):
    (tmp_path / ".env").write_text("\ufeffFLEET_RECONCILER_INTERVAL=5m\nFLEET_ACTUATOR=dry_run")
    settings = load_settings(tmp_path, {})
    assert (settings.fleet_reconciler_interval, settings.fleet_actuator) == (300, ("dryrun",))


@pytest.mark.parametrize("ending", ["\r\n", "\r"])
def test_line_endings_of_settings(tmp_path, ending):
    (tmp_path / ".env").write_bytes(f"# settings{ending}FLEET_RECONCILER_INTERVAL=7{ending}".encode())
    assert load_settings(tmp_path, {}).fleet_reconciler_interval == 7


@pytest.mark.parametrize(
    ("text", "line", "cause"),
    [(f"```yaml\n{PLAIN}```", 1, "code fence"), (PLAIN.replace("version: ", "version:\xa0"), 1, "no-break space")],
)
def test_damage_from_pasting_is_named(tmp_path, text, line, cause):
    [problem] = load(tmp_path, fleet_yml=text).current().fleet.problems
    assert (problem.line, cause in problem.reason) == (line, True)

"""`validate` checks every file and exits 2 on any error."""

import re
import sqlite3

import pytest

PROCESS = "services: [{name: web, process: {%s}}]"
SIGNAL_Q = """sources: {main: {url: 'http://127.0.0.1:9090'}}
signals: {q: {source: main, kind: queue, query: jobs, by: service, aggregation: fleet_total, unit: items}}"""


@pytest.fixture
def folder(shell):
    shell("init")
    return shell.folder / "fleet"


@pytest.mark.parametrize(
    ("name", "text", "code", "message"),
    [
        ("fleet.yml", "services: [", 2, "fleet.yml:1"),
        ("fleet.yml", "services: [{name: a, scaling: {max: 2}}]", 2, "is missing"),
        ("fleet.yml", PROCESS % "command: [run, {port}]", 2, '"{port}"'),
        ("fleet.yml", PROCESS % "command: run > log", 2, "needs a shell"),
        ("fleet.yml", PROCESS % "command: run, working_dir: a", 2, "'cwd'"),
        ("fleet.yml", PROCESS % "command: run, stop_grace_s: 1h", 2, "1h is out of range"),
        ("fleet.yml", PROCESS % "command: run, env: {A: '${B}'}", 0, "literally"),
        ("policy.yml", "rules: [{kind: stop_service, target: [], tier: forbidden}]", 2, "policy.yml:1"),
        ("policy.yml", "defaults: {tier: auto_notify}", 0, "no notification target"),
        ("signals.yml", "signals: {a: {source: Pushed}}", 2, "'Pushed' is not one of"),
        ("signals.yml", "sources: {a: {url: 'amqp://rabbit'}}", 0, "use the management API"),
        (".env", "FLEET_RECONCILER=maybe", 2, ".env:1"),
        *((f"{name}.yaml", "a: b", 2, f"{name}.yaml:1") for name in ("signals", "events", "notify", "playbooks")),
    ],
)
def test_findings(shell, folder, name, text, code, message):
    (folder / name).write_text(text)
    ran = shell("validate", str(folder))
    assert ran.code == code
    assert message in ran.out


def test_the_starters_example_can_be_uncommented(shell, folder):
    registry = folder / "fleet.yml"
    registry.write_text(re.sub("(?m)^  # ", "  ", registry.read_text()))
    assert "2 services" in shell("validate").out


STATEFUL = "kubernetes: {cluster: c, context: c, namespace: n, workload_kind: StatefulSet, name: db%s},"
ONE_A_MINUTE = "{scaleUp: {policies: [{type: Pods, value: 1, periodSeconds: 60}]}}"


@pytest.mark.parametrize(
    ("entry", "keys", "warning"),
    [
        ("", "min: 2, max: 40", "it needs 185 minutes to grow from 2 to 40 replicas"),
        ("", "max: 5", None),
        ("", "max: 40, scale_up_step: 100%", "it needs 25 minutes"),
        ("", "max: 40, scale_up_step: 40, stabilization_window_s: 1200", "it needs 20 minutes"),
        ("", f"max: 40, cooldown_s: 0, behavior: {ONE_A_MINUTE}", "it needs 38 minutes"),
        ("", "max: 4, behavior: {}", "set cooldown_s: 0 to scale as an HPA does"),
        ("", "max: 100000, behavior: {}, cooldown_s: 0", None),
        ("", "max: 40, cooldown_s: 0, behavior: {scaleUp: {selectPolicy: Disabled}}", None),
        ("process: {command: [rq, worker]},", "max: 2", "set process.stop_scope: main"),
        ("process: {command: [rq, worker], stop_scope: main},", "max: 2", None),
        (STATEFUL % "", "max: 2", "without kubernetes.quorum is never scaled down"),
        (STATEFUL % ", quorum: 0", "max: 2", None),
        (STATEFUL % "", "max: 40, controller_mode: hpa", None),
    ],
)
def test_scaling_advice(shell, folder, entry, keys, warning):
    (folder / "fleet.yml").write_text(
        f"version: 1\nservices: [{{name: a, {entry} scaling: {{signal: q, target: 1, {keys}}}}}]"
    )
    (folder / "signals.yml").write_text(SIGNAL_Q)
    ran = shell("validate")
    assert ran.code == 0
    assert (warning or "nothing is wrong") in " ".join(ran.out.split())


@pytest.mark.parametrize(("signal", "warned"), [("cpu", True), ("substrate_cpu", False)])
def test_a_source_that_takes_over_cpu_is_named(shell, folder, signal, warned):
    (folder / "fleet.yml").write_text(
        f"version: 1\nservices: [{{name: a, scaling: {{signal: {signal}, target: 50, max: 2}}}}]"
    )
    assert "nothing is wrong" in shell("validate").out
    (folder / "signals.yml").write_text("sources: {main: {url: 'http://127.0.0.1:9090'}}")
    assert ("cpu is read from the source main" in shell("validate").out) == warned


@pytest.mark.parametrize("command", ["doctor", "policy check"])
def test_a_prohibition_that_a_rule_for_one_service_lifts_is_named(shell, folder, command):
    (folder / "fleet.yml").write_text("version: 1\nservices: [{name: keepdb}]")
    ban, wide = (
        "{kind: stop_service, target: 'keep*', tier: forbidden}",
        "{kind: '*_service', target: keepdb, tier: auto}",
    )
    (folder / "policy.yml").write_text(f"version: 1\nrules: [{ban}, {wide}]")
    ran = shell("--config", str(folder), *command.split())
    assert "does not hold for stop_service on keepdb" in " ".join((ran.out + ran.err).split())


@pytest.mark.parametrize("mode", ["hold", "failover", "shed"])
def test_an_offline_mode_that_only_holds_is_named(shell, folder, mode):
    (folder / "fleet.yml").write_text(
        f"version: 1\nservices: [{{name: a}}]\npools: {{edge: {{capacity: 4, offline: {mode}}}}}"
    )
    ran = shell("validate")
    assert (ran.code, "does the same as hold" in " ".join(ran.out.split())) == (0, mode != "hold")


def test_an_old_sqlite_is_named(shell, folder, monkeypatch):
    monkeypatch.setattr(sqlite3, "sqlite_version_info", (3, 34, 1))
    assert "SQLite 3.37" in shell("--config", str(folder), "doctor").out
    assert shell("token", "create", "a", "--local", "--role", "admin").err.startswith("SQLite 3.37")


@pytest.mark.parametrize("name", ["fleet", "signals", "events"])
def test_an_error_is_reported_once(shell, folder, name):
    (folder / f"{name}.yml").write_text("a: [")
    ran = shell("validate", str(folder))
    assert (ran.out + ran.err).count(f"{name}.yml:1") == 1


def test_a_missing_env_file_does_not_hide_other_errors(shell, folder):
    (folder / "fleet.yml").write_text(PROCESS % "command: run, env_file: gone.env, environment: {}")
    report = shell("validate", str(folder)).out
    assert "gone.env" in report
    assert "'env'" in report


@pytest.mark.parametrize(("signal", "warned"), [("cpu", True), ("ram", True), ("q", False)])
def test_usage_signals_on_swarm_get_a_warning(shell, folder, signal, warned):
    entry = f"{{name: a, docker: {{swarm: a}}, scaling: {{signal: {signal}, target: 50, max: 2}}}}"
    (folder / "fleet.yml").write_text(f"version: 1\nservices: [{entry}]")
    if signal == "q":
        (folder / "signals.yml").write_text(SIGNAL_Q)
    ran = shell("validate")
    assert (ran.code, "runs on another node" in " ".join(ran.out.split())) == (0, warned)


def test_routes_that_page_nobody_get_a_warning(shell, folder):
    (folder / "fleet.yml").write_text("version: 1\nservices: [{name: a}]")
    routes = "targets: {a: {url: 'http://127.0.0.1:9/'}}\nroutes: [{severity: [info], to: [a]}]"
    (folder / "notify.yml").write_text(routes)
    assert "an outage pages nobody" in " ".join(shell("validate").out.split())

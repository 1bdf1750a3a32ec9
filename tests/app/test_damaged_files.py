"""Whatever happens to a configuration file, before a reload or a restart, services are repaired and outages page."""

import threading

import pytest

from fleetwarden.app.diagnostics.doctor import examine_files
from fleetwarden.app.monitoring import setup
from tests.acceptance.cli.world import AUTO
from tests.app.site import PASSES, site
from tests.webhook import webhook

pytestmark = pytest.mark.slow

__all__ = ["site", "webhook"]  # fixtures
EVERY_PASS = (*PASSES, "event_sources", "messages")
FILES = {  # the content, and a key with its misspelling
    "fleet.yml": ("version: 1\nservices: [{name: web, replicas: 2}, {name: db, replicas: 1}]", "replicas", "replicsa"),
    "desired-state.yml": ("version: 1\nservices: [{name: web, replicas: 2}]", "replicas", "replicsa"),
    "policy.yml": (AUTO + "  - {kind: restart_service, target: db, tier: forbidden}\n", "tier", "teir"),
    "notify.yml": ("targets: {phone: {url: 'URL/?key=CANARY'}}\nroutes: [{to: [phone]}]", "routes", "rotes"),
    "signals.yml": (
        "signals: {q: {source: pushed, kind: queue, aggregation: fleet_total, unit: items}}",
        "kind",
        "knd",
    ),
    "events.yml": ("version: 1\nsources: {am: {kind: alertmanager}}", "kind", "knd"),
    "playbooks.yml": (
        "version: 1\nplaybooks: [{name: a, on: [grafana], steps: [{notify: {text: x}}]}]",
        "steps",
        "stps",
    ),
    "sso.yml": ("version: 1", "version", "verison"),
}
DAMAGE = {
    "syntax": lambda path: path.write_text(path.read_text() + "\nx: ["),
    "typo": lambda path: path.write_text(path.read_text().replace(*FILES[path.name][1:])),
    "encoding": lambda path: path.write_text(path.read_text(), encoding="utf-16"),
    "emptied": lambda path: path.write_text(""),
    "deleted": lambda path: path.unlink(),
}
IN_CI = {
    ("fleet.yml", "typo"),
    ("desired-state.yml", "deleted"),
    ("notify.yml", "typo"),
    ("notify.yml", "emptied"),
    ("notify.yml", "deleted"),
}


def start(site, webhook):
    for name, (text, _, _) in FILES.items():
        site.write(name, text.replace("URL", webhook.url))
    site.restart()
    assert site.plane.fleet.warnings() == []


def pages(webhook):
    return [
        body["service"] for _, body in webhook.accepted if (body["kind"], body["severity"]) == ("incident", "critical")
    ]


@pytest.mark.parametrize("restart", [False, True], ids=["reload", "restart"])
@pytest.mark.parametrize(
    ("name", "damage"),
    [
        pytest.param(name, damage, marks=() if (name, damage) in IN_CI else pytest.mark.deep)
        for name in FILES
        for damage in DAMAGE
    ],
)
def test_a_damaged_file_stops_neither_repairs_nor_pages(site, webhook, name, damage, restart):
    start(site, webhook)
    DAMAGE[damage](site.folder / name)
    if restart:
        site.restart()
    site.run(70, step=10, passes=EVERY_PASS)
    site.substrate.crash("web", 0)
    site.substrate.crash("db", 0)
    site.run(120, step=10, passes=EVERY_PASS)
    assert (site.calls().count("restart"), pages(webhook)) == (1, ["db"])
    switched_off = damage == "deleted" and name in ("events.yml", "sso.yml")
    assert switched_off or any(name in str(body) for _, body in webhook.accepted)


def test_the_routes_are_kept_in_a_private_file_and_never_in_the_store(site, webhook):
    start(site, webhook)
    site.stop()
    (site.folder / "notify.yml").unlink()
    [copy] = [each for each in site.folder.rglob("*") if each.is_file() and b"CANARY" in each.read_bytes()]
    assert (copy.name, copy.stat().st_mode & 0o777) == ("notify.yml", 0o600)


def test_a_file_that_is_too_large_for_the_store_survives_a_restart(site):
    site.write("events.yml", FILES["events.yml"][0] + "\n# padding" * 40_000)
    site.restart()
    site.write("events.yml", "version: [")
    site.restart()
    assert list(site.plane.components.events.file.current().sources) == ["am"]


def test_each_invalid_entry_keeps_its_own_last_valid_version_across_restarts(site):
    def counts_after(entries):
        site.write("fleet.yml", f"version: 1\nservices: [{entries}]")
        site.restart()
        return {name: each.replicas for name, each in site.plane.configuration.current().fleet.services.items()}

    assert counts_after("{name: web, replicas: 2}, {name: db}") == {"web": 2, "db": 1}
    assert counts_after("{name: web, replicsa: 3}, {name: db, replicas: 4}") == {"web": 2, "db": 4}
    for _ in range(2):
        assert counts_after("{name: web, replicsa: 3}, {nmae: db}, {name: new, x: 1}") == {"web": 2, "db": 4}
    assert counts_after("{name: web, replicsa: 3, desired: stopped}, {name: db}") == {"db": 1}


@pytest.mark.parametrize("restart", [False, True], ids=["reload", "restart"])
def test_a_typo_in_a_working_address_leaves_that_address_in_force(site, webhook, restart):
    start(site, webhook)
    routes = site.folder / "notify.yml"
    routes.write_text(routes.read_text().replace("http://", "htp://"))
    if restart:
        site.restart()
    site.run(70, step=10, passes=EVERY_PASS)
    assert any("notify.yml is invalid" in str(body) for _, body in webhook.accepted)


def test_an_unreadable_env_file_at_a_restart_costs_only_its_own_service(site):
    site.write("app.env", "A=1")
    site.write(
        "fleet.yml", "version: 1\nservices: [{name: web}, {name: app, process: {command: [a], env_file: app.env}}]"
    )
    site.restart()
    (site.folder / "app.env").unlink()
    site.restart()
    fleet = site.plane.configuration.current().fleet
    assert (list(fleet.services), list(fleet.invalid)) == (["web"], ["app"])


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("targets: {a: {url: URL/}}\nroutes: [{to: [a]}]", ""),
        ("version: 1", ""),
        ("targets: {a: {url: URL/}}\nrotes: [{to: [a]}]", "no earlier valid content"),
        ("targets: {a: {url: URL/}}\nroutes: [{severity: [info], to: [a]}]", "no route"),
        ("targets: {a: {url: URL/}}\nroutes: [{group: defualt, to: [a]}]", "no route"),
        ("targets: {a: {url_file: gone.url}}\nroutes: [{to: [a]}]", "every target for pages fails: a"),
        ("targets: {a: {url: URL/failing}}\nroutes: [{to: [a]}]", "every target for pages fails: a"),
        ("targets: {a: {url: URL/failing}, b: {url: URL/}}\nroutes: [{to: [a, b]}]", ""),
    ],
)
def test_the_heartbeat_stops_if_nobody_can_be_paged(site, webhook, monkeypatch, text, cause):
    sent = threading.Event()
    monkeypatch.setattr(setup, "send_heartbeat", lambda *_: sent.set())
    webhook.failing.add("/failing")
    site.environment["FLEET_HEARTBEAT_URL"] = f"{webhook.url}/heartbeat"
    site.write("notify.yml", text.replace("URL", webhook.url))
    site.write("events.yml", "version: [")  # so that there is a message to deliver
    site.restart()
    site.run(60, step=10, passes=EVERY_PASS)
    site.plane.tick("outgoing_heartbeat")
    warnings = [each for each in site.plane.fleet.warnings() if "heartbeat has stopped" in each]
    assert (sent.is_set(), [cause in each for each in warnings]) == (not cause, [True] * bool(cause))


@pytest.mark.parametrize(
    ("signals", "fields", "problem"),
    [
        ("jobs_waiting", "scaling: {max: 3, signal: jobs_wating, target: 5}", "did you mean 'jobs_waiting'"),
        ("", "scaling: {max: 3, signal: jobs_waiting, target: 5}", "'jobs_waiting' is not defined"),
        ("", "watch: {checks: [{signal: errors, max: 1}]}", "'errors' is not defined"),
        ("jobs_waiting", "scaling: {max: 3, signal: jobs_waiting, target: 5}", None),
        ("", "scaling: {max: 3, signal: cpu, target: 50}", None),
    ],
)
def test_validate_finds_a_signal_that_nothing_defines(site, signals, fields, problem):
    site.write("signals.yml", signals and FILES["signals.yml"][0].replace("q:", f"{signals}:"))
    site.declare(f", {fields}")
    errors = [each.told for each in examine_files(site.folder, site.environment).findings if each.level == "error"]
    assert [problem in each for each in errors] == [True] * bool(problem)

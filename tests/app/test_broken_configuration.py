"""A broken or missing file neither loosens the policy nor shrinks a service, also across a restart of the plane."""

import msgspec
import pytest

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.storage.operations import Storage
from fleetwarden.domain.errors import Misconfigured
from tests.acceptance.cli.world import AUTO
from tests.app.site import site

pytestmark = pytest.mark.slow

__all__ = ["site"]

FORBID_STOP = AUTO + "  - {kind: stop_service, target: web, tier: forbidden}\n"
TYPO = "  - {kind: noop, target: x, teir: auto}\n"
SCALING = ", scaling: {min: 2, max: 9, signal: q, target: 10, scale_up_step: 9%s}"


def test_the_last_good_policy_survives_a_typo_and_a_restart_even_if_it_never_decided_anything(site):
    site.restart()
    site.write("policy.yml", FORBID_STOP)
    site.run()
    site.write("policy.yml", FORBID_STOP + TYPO)
    site.restart()
    answer = site.plane.proposing.propose(local_admin(), kind="stop_service", target="web", params={}, reason="test")
    assert (answer["decision"], site.notifications("policy")) == ("deny", ["error"])
    site.write("policy.yml", AUTO)
    site.declare(", desired: stopped")
    assert site.run() == 0


def test_a_first_start_with_an_invalid_policy_is_refused_and_releases_the_store(site):
    site.write("policy.yml", FORBID_STOP + TYPO)
    with pytest.raises(Misconfigured) as refusal:
        site.restart()
    assert "teir" in str(refusal.value.problems)
    site.write("policy.yml", FORBID_STOP)
    assert site.restart() == 2


@pytest.mark.parametrize("name", ["fleet.yml", "desired-state.yml"])
def test_a_broken_registry_is_notified_once_and_healing_goes_on_across_a_restart(site, name):
    site.write("desired-state.yml", "version: 1\nservices: [{name: web, replicas: 4}]")
    site.restart()
    site.write(name, "services: [")
    site.run()
    site.write("policy.yml", FORBID_STOP)
    assert (site.run(), site.notifications("registry")) == (4, ["error"])
    site.substrate.crash("web", 0)
    assert (site.restart(), site.calls()) == (4, ["start", "restart"])


@pytest.mark.parametrize("name", ["fleet.yml", "desired-state.yml", "policy.yml"])
def test_a_file_that_is_missing_at_a_restart_stays_in_force(site, name):
    site.write("desired-state.yml", "version: 1\nservices: [{name: web, replicas: 4}]")
    site.write("policy.yml", FORBID_STOP)
    site.restart()
    (site.folder / name).unlink()
    assert (site.restart(), site.propose("stop")["decision"]) == (4, "deny")
    assert any(name in warning for warning in site.plane.fleet.warnings())


OPTIONAL_FILES = {
    "playbooks.yml": (
        "playbooks: [{name: hands-off, on: [alertmanager], steps: [{notify: {text: down}}]}]",
        lambda plane: [entry.name for entry in plane.components.playbooks.entries()],
    ),
    "signals.yml": (
        "signals: {cpu: {source: pushed, kind: queue, aggregation: fleet_total, unit: items}}",
        lambda plane: plane.autoscaling.sources.declared("web", "cpu"),
    ),
    "events.yml": ("sources: {am: {kind: alertmanager}}", lambda plane: plane.components.events.file.current().sources),
}


@pytest.mark.parametrize(
    ("name", "missing"), [*((name, False) for name in OPTIONAL_FILES), ("playbooks.yml", True), ("signals.yml", True)]
)
def test_an_optional_file_survives_a_typo_or_a_short_absence_and_a_restart(site, name, missing):
    text, in_force = OPTIONAL_FILES[name]
    site.write(name, f"version: 1\n{text}")
    site.restart()
    before = in_force(site.plane)
    assert before
    site.stop()
    (site.folder / name).unlink() if missing else site.write(name, "version: [")
    site.restart()
    assert (in_force(site.plane), site.notifications(name)) == (before, ["error"])


def test_an_optional_file_that_was_removed_for_good_does_not_come_back(site, monkeypatch):
    text, in_force = OPTIONAL_FILES["playbooks.yml"]
    site.write("playbooks.yml", f"version: 1\n{text}")
    site.restart()
    monkeypatch.setattr(site.plane.components.playbooks.file, "grace_s", 0)
    (site.folder / "playbooks.yml").unlink()
    site.run()
    site.restart()
    assert (in_force(site.plane), site.notifications("playbooks.yml")) == ([], [])


@pytest.mark.parametrize(("restart", "cooldown"), [(False, 90), (True, 90), (False, 0)])
def test_the_count_of_a_removed_block_is_held_for_one_cooldown_or_a_minute(site, restart, cooldown):
    block = SCALING % f", cooldown_s: {cooldown}"
    site.declare(block)
    site.signals.set("web", "q", 50)
    site.restart()
    for fields in ("", block, ""):
        site.declare(fields)
        assert (site.restart() if restart else site.run()) == 5
    assert site.run(max(cooldown, 60) - 20) == 5
    assert (site.run(20), site.calls()) == (2, ["start", "scale", "scale"])


@pytest.mark.parametrize(("fields", "count"), [("", 8), (", scaling: null", 2)])
def test_the_count_of_a_removed_external_block_is_held_unless_null_is_written(site, fields, count):
    site.substrate.boot("web", 8)
    site.declare(SCALING % ", controller_mode: hpa")
    site.restart()
    site.declare(fields)
    site.run()
    site.clock.advance(86_400)
    assert site.restart() == count


def test_an_older_copy_of_the_database_starts_frozen(site):
    database = site.folder / "fleetwarden.db"
    site.restart()
    site.stop()
    older = database.read_bytes()
    site.restart()
    assert site.propose("restart")["decision"] == "allow"
    site.run()
    site.stop()
    database.write_bytes(older)
    site.restart()
    site.restart()
    assert (site.propose("restart")["decision"], site.notifications("store")) == ("deny", ["critical"])
    site.plane.epochs.release(local_admin(), reason="checked")
    assert site.propose("restart")["decision"] == "allow"
    site.stop()
    database.unlink()
    site.restart()
    assert site.notifications("store") == []


def test_a_restore_keeps_spent_budgets_and_starts_cooldowns(site):
    site.write(
        "policy.yml",
        AUTO + "  - {kind: restart_service, target: web, tier: auto, rate_limit: {max: 1, window_s: 3600}}",
    )
    site.declare(SCALING % ", cooldown_s: 60")
    site.restart()
    storage = Storage(site.settings, site.clock)
    storage.back_up(site.folder / "backup")
    site.run()
    assert site.propose("restart")["decision"] == "allow"
    site.run()
    site.stop()
    storage.restore(site.folder / "backup", replace=True)
    site.restart()
    site.plane.epochs.release(local_admin(), reason="checked")
    site.signals.set("web", "q", 50)
    assert (site.propose("restart")["decision"], site.run()) == ("deny", 2)
    assert site.run(60) == 5


def test_a_missing_override_file_applies_for_a_minute_each_time(site):
    site.restart()
    for _ in range(2):
        site.write("desired-state.yml", "version: 1\nservices: [{name: web, replicas: 4}]")
        site.run()
        (site.folder / "desired-state.yml").unlink()
        assert site.run(50) == 4
        assert any("is missing" in warning for warning in site.plane.fleet.warnings())
    assert site.run(20) == 2


def test_a_scaling_typo_and_a_restart_keep_the_autoscaled_count(site):
    site.declare(SCALING % "")
    site.signals.set("web", "q", 50)
    assert site.restart() == 5
    site.declare(SCALING % ", cooldwn_s: 5")
    assert (site.restart(), site.notifications("registry")) == (5, ["error"])


@pytest.mark.parametrize(
    ("mode", "valid"), [("external_hpa", True), ("keda", True), ("hpa, cooldwn_s: 5", False), ("hpaa", False)]
)
def test_a_block_that_names_another_writer_never_resets_the_count(site, mode, valid):
    site.substrate.boot("web", 8)
    site.declare(SCALING % f", controller_mode: {mode}")
    site.signals.set("web", "q", 90)
    assert site.restart() == 8
    assert (site.plane.configuration.current().fleet.services["web"].scaling is not None) is valid


@pytest.mark.parametrize(("ready", "count"), [(False, 2), (True, 5)])
def test_injected_health_can_block_autoscaling_alone(site, ready, count):
    site.restart()
    health = msgspec.structs.replace(site.plane.supervision.evidence(), autoscaling_ready=ready)
    site.declare(SCALING % "")
    site.signals.set("web", "q", 50)
    assert site.restart(health=lambda: health) == count

"""The plane's alerts about its store and disk, as a webhook receives them."""

import os
import signal
import threading
from types import SimpleNamespace

import pytest

from fleetwarden.adapters import disk
from fleetwarden.adapters.substrates.process.log_reserve import TAIL_BYTES, keep_reserve
from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.diagnostics.doctor import examine_here
from tests.acceptance.cli.world import eventually
from tests.app.site import PASSES, site
from tests.postgresql import cluster
from tests.small_disk import fill, small_disk
from tests.webhook import webhook

__all__ = ["site", "small_disk", "webhook"]  # fixtures
STORE, DISK = "plane:store:", "plane:disk:"
CHECKS = ("store_probe", "store_alert", "disk_alert")


def start(site, webhook, routes="{to: [a, b]}"):
    targets = f'{{a: {{url: "{webhook.url}/"}}, b: {{url: "{webhook.url}/b"}}}}'
    site.write("notify.yml", f"targets: {targets}\nroutes: [{routes}]")
    site.substrate.boot("web", 2)
    site.restart()


def run(site, seconds, passes=CHECKS):
    return site.run(seconds, step=5, passes=passes)


def read_only(site, seconds):
    site.plane.store._connection.execute("PRAGMA query_only = ON")
    run(site, seconds)
    site.plane.store._connection.execute("PRAGMA query_only = OFF")


def test_blips_page_nobody_and_a_flapping_store_pages_once(site, webhook):
    start(site, webhook)
    for _ in range(3):
        read_only(site, 25)
        run(site, 10)
    assert webhook.states(STORE) == []
    for _ in range(6):
        read_only(site, 20)
        run(site, 5)
    assert webhook.states(STORE) == ["critical"]
    run(site, 10)
    read_only(site, 60)
    assert webhook.states(STORE) == ["critical", "resolved", "critical"]


def test_a_damaged_table_pages_although_the_store_takes_writes(site, webhook):
    start(site, webhook)
    site.plane.store._connection.execute("ALTER TABLE incidents RENAME TO damaged")
    run(site, 60, PASSES + CHECKS)
    assert (webhook.states("plane:passes:"), webhook.states(STORE)) == (["critical"], [])
    site.plane.store._connection.execute("ALTER TABLE damaged RENAME TO incidents")
    assert "keeps failing" in site.plane.fleet.status(local_admin())["stale"]
    run(site, 60, PASSES + CHECKS)
    assert webhook.states("plane:passes:") == ["critical", "resolved"]


def test_the_blocks_reserved_for_root_count_towards_the_reserve_of_a_plane_that_is_root(tmp_path, monkeypatch):
    monkeypatch.setattr(disk.shutil, "disk_usage", lambda _: SimpleNamespace(total=100 << 30, used=95 << 30, free=0))
    for user, deficit in ((0, 0), (1000, disk.RESERVE_BYTES)):
        monkeypatch.setattr(os, "geteuid", lambda user=user: user)
        assert disk.disk_space(tmp_path).reserve_deficit == deficit


def test_a_failed_target_is_retried_and_a_restarted_plane_resolves_once(site, webhook):
    start(site, webhook)
    webhook.failing = {"/"}
    read_only(site, 60)
    assert (webhook.states(STORE), webhook.states(STORE, "/b")) == ([], ["critical"])
    webhook.failing = set()
    read_only(site, 60)
    for _ in range(2):
        site.restart()
        run(site, 15)
    assert webhook.states(STORE) == webhook.states(STORE, "/b") == ["critical", "resolved"]


def test_the_page_takes_the_routes_of_incidents(site, webhook):
    site.write("fleet.yml", "version: 1\ngroups: {shop: {}}\nservices: [{name: web, replicas: 2, group: shop}]")
    start(site, webhook, "{group: shop, kind: [incident], to: [a]}, {kind: [approval], to: [b]}")
    read_only(site, 60)
    assert (webhook.states(STORE), webhook.states(STORE, "/b")) == (["critical"], [])


@pytest.mark.slow
def test_a_filling_disk_warns_then_pages_and_marks_the_status(small_disk, site, webhook):
    site.environment["FLEET_DATA_DIR"] = str(small_disk)
    start(site, webhook)
    (filler := small_disk / "filler").write_bytes(bytes(25 << 20))
    run(site, 10)
    assert (webhook.states(DISK), webhook.states(STORE)) == (["warning"], [])
    fill(filler)
    site.declare(replicas=3)
    assert run(site, 60, PASSES + CHECKS) == 2
    [page] = webhook.messages(STORE)
    status = site.plane.fleet.status(local_admin())
    assert "disk is full" in page["cause"]
    assert "disk is full" in status["stale"]
    assert status["services"][0]["reason"].startswith("stale")
    assert "store: the store is not writable" in site.plane.diagnosis.readiness()[1]
    filler.unlink()
    assert run(site, 310, PASSES + CHECKS) == 3
    assert (webhook.states(DISK), webhook.states(STORE)) == (["warning", "resolved"], ["critical", "resolved"])
    assert site.plane.fleet.status(local_admin())["stale"] is None


def test_service_logs_give_way_only_as_far_as_the_reserve_needs(small_disk):
    (logs := small_disk / "logs").mkdir()
    for age, name in enumerate(("web-0.log", "web-0.log.1", "web-0.log.2", "notes.txt")):
        (logs / name).write_bytes(bytes(5 << 20 if name.endswith("2") else 1 << 20))
        os.utime(logs / name, (0, 100 - age))
    for backups in (["web-0.log.1"], []):
        fill(logs / "loud-0.log")
        keep_reserve(logs)
        keep_reserve(logs)
        assert [path.name for path in logs.glob("*.log.*")] == backups
    assert 0 < (logs / "loud-0.log").stat().st_size <= TAIL_BYTES
    assert (logs / "web-0.log").stat().st_size == (logs / "notes.txt").stat().st_size == 1 << 20


@pytest.mark.needs("postgresql")
def test_a_stopped_and_a_hanging_postgresql_each_page_once(site, webhook):
    with cluster() as server:
        database = server.database()
        site.environment["FLEET_STORE_URL"] = server.url(database)
        start(site, webhook)
        server.stop(signal.SIGINT)
        run(site, 60, PASSES + CHECKS)
        assert webhook.states(STORE) == ["critical"]
        server.start_again()
        run(site, 15)
        frozen = [*server.backends(database), server.pid]
        probe = threading.Thread(target=site.plane.tick, args=("store_probe",))
        try:
            for pid in frozen:
                os.kill(pid, signal.SIGSTOP)
            probe.start()
            eventually(lambda: run(site, 5, ["store_alert"]) and len(webhook.states(STORE)) == 3)
        finally:
            for pid in frozen:
                os.kill(pid, signal.SIGCONT)
        probe.join()
        run(site, 15)
        site.stop()
    assert webhook.states(STORE) == ["critical", "resolved"] * 2
    assert "no response" in webhook.messages(STORE)[2]["cause"]


def test_doctor_advises_a_heartbeat_until_one_is_set(site, webhook):
    for setting, level in (({}, "warning"), ({"FLEET_HEARTBEAT_URL": webhook.url}, "ok")):
        findings = examine_here(site.folder, site.environment | setting).findings
        assert [finding.level for finding in findings if finding.check == "heartbeat"] == [level]

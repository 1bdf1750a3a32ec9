"""A step of the wall clock changes no delay, budget or order, on either store. Windows follow the new time."""

import uuid
from datetime import UTC, datetime

import pytest

from fleetwarden.adapters.substrates.docker.workloads.container import micros
from fleetwarden.adapters.system import SystemClock
from fleetwarden.app.diagnostics.checks import examine_store
from fleetwarden.domain.identifiers import SECOND, rfc3339
from fleetwarden.ports.stores import Page
from fleetwarden.ports.system import Boot
from fleetwarden.store.factory import open_store
from fleetwarden.testing import FakeSubstrate
from tests.acceptance.crash.databases import PostgresqlDatabase, SqliteDatabase
from tests.app.site import PASSES, Site

HOUR = 3600
EITHER_WAY = pytest.mark.parametrize("step_s", [-3 * HOUR, 3 * HOUR])


class Host(SystemClock):
    """The clocks of a machine that runs both the plane and its database."""

    def __init__(self, database):
        self.database, self._wall_s, self._uptime_s, self._boot = database, 0, 0, "first"

    def now(self):
        return super().now() + round(self._wall_s * SECOND)

    def monotonic(self):
        return super().monotonic() + self._uptime_s

    def boot(self):
        return Boot(self._boot)

    def step(self, seconds):
        self._wall_s += seconds
        self.database.advance(seconds)

    def advance(self, seconds):
        self._uptime_s += seconds
        self.step(seconds)

    def reboot(self):
        self._boot = uuid.uuid4().hex


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=pytest.mark.needs("postgresql"))])
def host(request, tmp_path):
    if request.param == "sqlite":
        return Host(SqliteDatabase(tmp_path / "fleet.db"))
    cluster = request.getfixturevalue("postgresql")
    return Host(PostgresqlDatabase(cluster.url(cluster.empty_database()), []))


@pytest.fixture
def site(host, tmp_path):
    made = Site(tmp_path)
    made.clock, made.substrate = host, FakeSubstrate(host)
    made.environment |= {"FLEET_STORE_URL": host.database.url, "FLEET_RECONCILER_INTERVAL": "2"}
    yield made
    made.stop()


def now(store):
    return store.read(lambda tx: tx.now()) / SECOND


def about(seconds):
    return pytest.approx(seconds, abs=120)


def policy(rule):
    return f"version: 1\ndefaults: {{tier: auto, rate_limit: {{max: 50, window_s: 600}}}}\nrules: [{rule}]"


@EITHER_WAY
@pytest.mark.parametrize("stopped", [False, True])
def test_repairs_go_on_after_a_step_and_no_budget_reopens(site, host, step_s, stopped):
    rule = "{kind: restart_service, target: web, tier: auto, rate_limit: {max: 2, window_s: 7200}}"
    site.write("policy.yml", policy(rule))
    site.restart()

    def restarts_after_a_crash():
        site.substrate.crash("web", 0)
        site.run(20)
        site.run(900, step=300)
        return site.calls().count("restart")

    assert restarts_after_a_crash() == 1
    if stopped:
        site.stop()
    host.step(step_s)
    if stopped:
        site.restart()
    assert restarts_after_a_crash() == 2
    assert restarts_after_a_crash() == 2


@EITHER_WAY
def test_a_freeze_keeps_its_length(site, host, step_s):
    site.restart()
    store = site.plane.store
    store.transact("freeze", lambda tx: tx.freezes.add(owner="a", reason="test", until=tx.now() + HOUR * SECOND))
    host.step(step_s)
    host.advance(HOUR - 300)
    assert store.read(lambda tx: tx.freezes.active())
    host.advance(301)
    assert not store.read(lambda tx: tx.freezes.active())


@pytest.mark.parametrize("reboot", [False, True])
def test_windows_and_records_follow_a_corrected_clock(site, host, reboot):
    hour = datetime.now(UTC).hour
    window = f"{(hour + 2) % 24:02}:30-{(hour + 5) % 24:02}:00"
    site.write(
        "policy.yml", policy(f"{{kind: deploy_service, target: web, tier: auto, maintenance_window: '{window}'}}")
    )
    site.declare(", version: '1'")
    host.step(3 * HOUR)
    site.restart()
    site.stop()
    host.step(-3 * HOUR)
    if reboot:
        host.reboot()
    site.declare(", version: '2'")
    site.restart()
    [approval] = site.pending()
    assert "deploy" not in site.calls()
    assert datetime.fromisoformat(rfc3339(approval.created_at)).timestamp() == about(host.now() / SECOND)

    host.advance(3 * HOUR)
    site.declare(", version: '3'")
    site.run(30)
    assert "deploy" in site.calls()


@pytest.mark.parametrize(("step_s", "words"), [(-HOUR, "set back by 1 h"), (HOUR, "set forward by 1 h")])
def test_status_doctor_and_one_message_name_a_step(site, host, step_s, words):
    site.restart()
    host.step(step_s)
    for _ in range(2):
        site.run(passes=(*PASSES, "store_probe"))
        site.restart()
    notices = site.plane.store.read(lambda tx: tx.journal.list(Page(kind="notice", limit=500)))
    assert sum(words in each.summary for each in notices) == 1
    assert words in str(site.plane.components.monitoring.warnings())
    findings = [each for each in examine_store(site.plane.store, host) if each.check == "clock"]
    assert [(each.level, words in each.told) for each in findings] == [("ok", False), ("warning", True)]
    host.advance(24 * HOUR)
    now(site.plane.store)
    assert site.plane.components.monitoring.warnings() == []


def test_a_start_time_stays_in_the_past_when_the_clock_repeats_it(site, host):
    site.restart()
    stamp, started_at = datetime.fromtimestamp(host.now() / SECOND, UTC).isoformat(), now(site.plane.store)
    host.advance(600)
    host.step(-HOUR)
    site.run()
    assert micros(stamp) / SECOND == about(started_at)
    site.run(passes=("store_probe",))
    site.stop()
    host.advance(2 * HOUR)
    site.restart()
    assert micros(stamp) / SECOND == about(started_at)
    fresh = datetime.fromtimestamp(host.now() / SECOND, UTC).isoformat()
    assert micros(fresh) / SECOND == about(now(site.plane.store))


@EITHER_WAY
def test_autoscaling_goes_on_with_samples_that_the_new_clock_dates(site, host, step_s):
    site.declare(", scaling: {min: 2, max: 6, signal: jobs, target: 10, scale_up_step: 4}")
    site.restart()
    host.step(step_s)
    for _ in range(5):
        site.signals.set("web", "jobs", 40, observed_at=host.now())
        replicas = site.run()
    assert replicas == 4


def test_downtime_across_a_reboot_counts(site, host):
    site.restart()
    before = now(site.plane.store)
    site.stop()
    host.step(5 * HOUR)
    host.reboot()
    site.restart()
    assert now(site.plane.store) == about(before + 5 * HOUR)
    assert site.plane.store.time.steps == ()


@pytest.mark.needs("postgresql")
@pytest.mark.parametrize("host", ["postgresql"], indirect=True)
class TestSeveralPlanes:
    @pytest.fixture
    def stores(self, host):
        opened = [open_store(host.database.url, clock) for clock in (host, Host(None))]
        yield opened
        for store in opened:
            store.close()

    @EITHER_WAY
    def test_they_share_one_record_of_a_step(self, host, stores, step_s):
        before = now(stores[0])
        host.step(step_s)
        assert [now(store) for store in stores] == [about(before)] * 2
        assert stores[0].time.steps == stores[1].time.steps
        assert len(stores[0].time.steps) == 1

    def test_a_plane_whose_machine_was_paused_sets_nobody_back(self, host, stores):
        active, paused = stores
        before = now(paused)
        host.advance(HOUR)
        active.transact("probe", lambda tx: tx.facts.put("probe", 1))
        assert [now(paused), now(active)] == [about(before + HOUR)] * 2
        assert paused.time.steps == ()

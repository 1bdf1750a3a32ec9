"""Retention under the demo's configuration: the store levels off, the archive verifies, and nothing needed is lost."""

import gzip
import shutil
import sqlite3
import subprocess
import sys
import time
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
import sqlalchemy as sa

from fleetwarden import ledger_verifier
from fleetwarden.adapters.files.archive import ArchiveFolder
from fleetwarden.app.auth.identity import local_admin
from fleetwarden.app.bootstrap import Plane
from fleetwarden.app.settings import load_settings
from fleetwarden.app.storage.operations import Storage
from fleetwarden.controllers.maintenance.retention import DAY, RetentionController
from fleetwarden.controllers.state import versions
from fleetwarden.controllers.state.config_snapshots import file_fact, last_good_registries
from fleetwarden.domain.errors import Conflict
from fleetwarden.domain.signals.attestation import SentSample
from fleetwarden.domain.signals.model import Aggregation, SignalKind
from fleetwarden.ports.stores import Page
from fleetwarden.store import schema
from fleetwarden.store.backup.postgresql import load
from fleetwarden.store.repositories.audit.retention import HISTORY_KEPT
from fleetwarden.store.sql.statements import Statement
from fleetwarden.testing import FakeClock, FakeIds, FakeSignals, FakeSubstrate
from tests.conftest import DEPTH
from tests.controllers.scaling import Scaling, scaled

pytestmark = pytest.mark.slow

DEMO = Path(__file__).parents[3] / "examples" / "01-quickstart"
DAY_S = 86_400


class Demo:
    """The demo's files over a simulated substrate and clock."""

    def __init__(self, folder, policy="", clock=None, **environment):
        self.config, self.data = folder / "config", folder / "data"
        shutil.copytree(DEMO, self.config, dirs_exist_ok=True)
        self.data.mkdir(exist_ok=True)
        file = self.config / "policy.yml"
        file.write_text(file.read_text().replace("rules:\n", f"rules:\n{policy}", 1))
        self.environment = {"FLEET_DATA_DIR": str(self.data), "FLEET_RETENTION_DAYS": "7", **environment}
        self.clock, self.signals = clock or FakeClock(), FakeSignals(unit="jobs")
        self.substrate = FakeSubstrate(self.clock, "process")
        self.plane = Plane(
            load_settings(self.config, self.environment),
            actuators={"process": self.substrate},
            observers=[self.substrate],
            signals=self.signals,
            clock=self.clock,
            ids=FakeIds(),
        )
        if "FLEET_STORE_URL" not in environment:
            self.run(load=10)

    def close(self):
        self.plane.stop()

    def run(self, load, steps=3, step_s=110):
        self.signals.set("worker", "jobs_waiting", load)
        for _ in range(steps):
            self.clock.advance(step_s)
            for name in ("fleet_reconciler", "fleet_autoscaler", "worker", "fleet_reconciler", "action_executor"):
                self.tick(name)
            for name in ("deploy_watch", "ledger_sealer"):
                self.tick(name)

    def tick(self, name):
        result = self.plane.tick(name)
        assert not self.plane.loop.states[name].error
        return result

    def days(self, count, bursts=1):
        """Each burst has a crash, a scale-up and a scale-down."""
        for _ in range(count):
            end = self.clock.monotonic() + DAY_S
            for _ in range(bursts):
                self.substrate.crash("clumsy", 0)
                self.run(load=200)
                self.run(load=10)
            self.clock.advance(max(0, end - self.clock.monotonic()))
            self.tick("expiry")
            self.tick("retention")

    def propose(self, kind, target, **options):
        options = {"params": {}, "reason": "test", **options}
        return self.plane.proposing.propose(local_admin(), kind=kind, target=target, **options)

    def deploy(self, version):
        registry = self.config / "fleet.yml"
        registry.write_text(registry.read_text().replace('version: "1.0"', f'version: "{version}"', 1))
        self.clock.advance(10)
        self.tick("configuration")
        self.run(load=10)
        [approval] = self.read(lambda tx: tx.approvals.open_of("web"))
        self.plane.approving.answer(local_admin(), approval.id, decision="approved", reason="test")
        self.run(load=10, steps=6)

    def read(self, query):
        return self.plane.store.read(query)

    def rows(self):
        counts = {name: sa.select(sa.func.count()).select_from(table) for name, table in schema.METADATA.tables.items()}
        return self.read(lambda tx: {name: tx._session.row(Statement(count))[0] for name, count in counts.items()})

    def export(self):
        cursor = None
        while True:
            page = self.plane.ledger.page(local_admin(), cursor)
            yield from page["items"]
            if (cursor := page["next"]) is None:
                return

    def verify(self, **options):
        key_file = self.data / "ledger.key"
        key = key_file.read_bytes().strip() if key_file.exists() else None
        verifier = ledger_verifier.Verifier(key, **{"archive": self.data / "archive", **options})
        for item in self.export():
            verifier.take(item)
        return verifier.end()


@pytest.fixture
def archived(tmp_path):
    with closing(Demo(tmp_path)) as demo:
        demo.days(2)
        demo.clock.advance(7 * DAY_S)
        demo.days(1)
        yield demo


def test_the_store_levels_off_and_the_archive_verifies(tmp_path):
    days, bursts = (45, 24) if DEPTH == "full" else (10, 1)
    with closing(Demo(tmp_path)) as demo:
        demo.deploy("1.1")
        demo.days(days, bursts)
        halfway = demo.rows()
        demo.days(days, bursts)

        grown = {table: (halfway[table], count) for table, count in demo.rows().items() if count > halfway[table] + 5}
        assert grown.keys() <= ({"captures"} if days < 30 else set())  # those are kept for 30 days
        assert sum(effect.what == "landed" for effect in demo.substrate.log) >= 2 * days * bursts * 2
        report = demo.verify()
        assert (report.told, report.unchecked) == ([], 0)
        assert report.archived > report.sealed / 2


@pytest.mark.needs("postgresql")
def test_postgresql_deletes_the_same_rows_as_sqlite(tmp_path, postgresql):
    url = postgresql.url(postgresql.database())
    past = FakeClock(int(time.time() - 60 * DAY_S) * 1_000_000)
    with closing(Demo(tmp_path / "sqlite", clock=past)) as demo:
        demo.deploy("1.1")
        demo.days(4)
        before = demo.rows()
        load(demo.data / "fleetwarden.db", url, replace=True)
        past.advance(56 * DAY_S)
        demo.tick("retention")
        after = demo.rows()
    with closing(Demo(tmp_path / "postgresql", FLEET_STORE_URL=url)) as demo:
        demo.tick("retention")
        shrunk = {table: count for table, count in after.items() if count < before[table]}
        assert {"decisions", "outbox", "executions", "intents", "ledger", "seals"} <= shrunk.keys()
        assert shrunk.items() <= demo.rows().items()
        assert demo.verify().told == []


def test_nothing_is_deleted_unless_retention_is_set(tmp_path):
    with closing(Demo(tmp_path, FLEET_RETENTION_DAYS="")) as demo:
        assert "retention" not in demo.plane.loop.states


def test_a_budget_longer_than_the_retention_still_counts(tmp_path):
    rule = "  - {kind: restart_service, target: web, tier: auto, rate_limit: {max: 2, window_s: 2592000}}\n"
    with closing(Demo(tmp_path, rule)) as demo:
        for _ in range(2):
            demo.propose("restart_service", "web")
            demo.run(load=10)
        demo.clock.advance(20 * DAY_S)
        demo.days(1)
        demo.propose("restart_service", "web")
        assert demo.read(lambda tx: tx.decisions.latest("restart_service", "web")).code == "rate"


def test_an_idempotency_key_and_a_rollback_outlive_the_retention(tmp_path):
    assert versions.HISTORY_MAX <= HISTORY_KEPT
    with closing(Demo(tmp_path)) as demo:
        for key in ("once", None, None, None):
            demo.propose("restart_service", "load", key=key)
            demo.run(load=10)
        demo.deploy("1.1")
        history = demo.read(lambda tx: tx.releases.of("web"))
        demo.days(1)
        demo.clock.advance(30 * DAY_S)
        demo.days(1)

        restarts = demo.read(lambda tx: tx.decisions.list(Page(target="load", kind="restart_service")))
        assert len(restarts) == 2  # the one with a key, and the latest
        calls = len(demo.substrate.log)
        demo.propose("restart_service", "load", key="once")
        demo.tick("action_executor")
        assert len(demo.substrate.log) == calls
        assert [each.revision.version for each in history.releases if each.verified] == ["1.1", "1.0"]
        assert demo.read(lambda tx: tx.releases.of("web")) == history
        for service in ("web", "worker", "load", "clumsy"):
            assert demo.plane.explaining.explain(local_admin(), service)
        assert demo.verify().told == []


def test_an_unwritable_archive_deletes_no_ledger_row(tmp_path):
    (tmp_path / "file").touch()
    with closing(Demo(tmp_path, FLEET_ARCHIVE_DIR=str(tmp_path / "file"))) as demo:
        demo.days(2)
        before = demo.rows()
        demo.clock.advance(30 * DAY_S)
        demo.plane.tick("retention")
        assert "cannot be written" in demo.plane.loop.states["retention"].error
        assert demo.rows() == before


def test_a_missing_archive_is_a_fault_unless_it_is_skipped(archived):
    min((archived.data / "archive").iterdir()).unlink()
    [fault] = archived.verify().told
    assert "No such file" in fault
    skipped = archived.verify(without_archive=True)
    assert (skipped.told, skipped.unchecked) == ([], skipped.archived)


def test_a_changed_archive_is_detected(archived):
    [file] = (archived.data / "archive").iterdir()
    file.write_bytes(gzip.compress(gzip.decompress(file.read_bytes()).replace(b'"clumsy"', b'"nimble"', 1)))
    report = archived.verify()
    assert "was changed" in report.told[0]
    assert file.name in "\n".join(report.words())


DAMAGE = {
    "truncated": lambda content: content[: len(content) // 2],
    "without its checksum": lambda content: content[:-4],
    "empty": lambda _: b"",
    "not compressed": gzip.decompress,
    "without its last seal": lambda content: without(content, -1),
    "without a row": lambda content: without(content, 2),
    "without its header": lambda content: without(content, 0),
}


def without(content, number):
    lines = gzip.decompress(content).splitlines(keepends=True)
    del lines[number]
    return gzip.compress(b"".join(lines))


def test_any_damage_to_any_archive_file_is_a_fault(archived):
    archived.clock.advance(8 * DAY_S)
    archived.tick("retention")
    files = sorted((archived.data / "archive").iterdir())
    assert len(files) == 2
    for file in files:
        content = file.read_bytes()
        for name, damage in DAMAGE.items():
            file.write_bytes(damage(content))
            report = archived.verify()
            assert not report.sound, name
            assert name == "without its last seal" or file.name in "\n".join(report.words()), name
        file.write_bytes(content)
    assert archived.verify().told == []


def test_the_partial_file_of_a_crash_is_removed(archived):
    leftover = archived.data / "archive" / ".ledger-000000000001-0123456789ab.jsonl.gz.7"
    leftover.touch()
    archived.clock.advance(8 * DAY_S)
    archived.tick("retention")
    assert not leftover.exists()


@pytest.mark.parametrize("database", ["sqlite", pytest.param("postgresql", marks=pytest.mark.needs("postgresql"))])
def test_a_pruned_store_is_backed_up_and_restored_with_its_archive(tmp_path, request, database):
    clock = FakeClock(int(time.time() - 60 * DAY_S) * 1_000_000)
    with closing(Demo(tmp_path, clock=clock)) as demo:
        demo.propose("restart_service", "load", key="once")
        for pause_days in (9, 0):
            demo.days(2)
            clock.advance(pause_days * DAY_S)
        Storage(demo.plane.settings, clock).back_up(tmp_path / "backup")
        archived_then = demo.verify().archived
        clock.advance(9 * DAY_S)
        demo.days(1)  # the archive moves past the backup
        assert demo.verify().archived > archived_then > 0
    environment = {"FLEET_STORE_URL": f"sqlite:///{demo.data / 'fleetwarden.db'}"}
    if database == "postgresql":
        server = request.getfixturevalue("postgresql")
        environment = {"FLEET_STORE_URL": server.url(server.database())}
    Storage(load_settings(demo.config, demo.environment | environment), clock).restore(
        tmp_path / "backup", replace=True
    )
    with closing(Demo(tmp_path, clock=clock, **environment)) as restored:
        report = restored.verify()
        assert (report.told, report.archived) == ([], archived_then)
        restored.tick("ledger_sealer")
        restored.tick("retention")
        report = restored.verify()
        assert (report.told, report.archived > archived_then) == ([], True)
        decisions = restored.rows()["decisions"]
        assert restored.propose("restart_service", "load", key="once")
        assert restored.rows()["decisions"] == decisions


def prune_all(bench, folder):
    """Prune as if everything stored so far were older than the retention."""
    controller = RetentionController(bench.store, bench.files, ArchiveFolder(folder), bench.wakes, kept=DAY)
    bench.clock.advance(1)
    bench.store.transact("seal", lambda tx: tx.ledger.seal(1000))
    before = bench.store.read(lambda tx: tx.now()) + DAY
    controller._cutoff = lambda _: before
    controller.run(None)


def test_ended_tokens_freezes_and_stale_samples_are_deleted(bench, tmp_path):
    def fill(tx):
        for name, person, role in [
            ("revoked", "ci", "operator"),
            ("admin", "ci", "admin"),
            ("live", "ci", "viewer"),
            ("only", "Kim", "viewer"),
            ("newest", "ci", "viewer"),
        ]:
            tx.tokens.add(name=name, secret_digest=name, roles=(role,), person=person)
        for name in ("revoked", "admin", "only"):
            tx.tokens.revoke(name)
        for reason, until in (("expired", tx.now() + 1), ("standing", None), ("newest", None)):
            tx.freezes.add(owner="test", reason=reason, until=until)
        for source, days in (("ended", 0), ("running", 2)):
            fields = {"kind": SignalKind.QUEUE, "value": 1, "aggregation": Aggregation.FLEET_TOTAL, "unit": "jobs"}
            tx.pushed.put(SentSample(source=source, service="web", sampled_at=tx.now() + days * DAY, **fields))

    bench.store.transact("fill", fill)
    bench.clock.advance(1)
    bench.store.transact("notify", lambda tx: [tx.freezes.record_expiry(freeze.seq) for freeze in tx.freezes.ended()])
    prune_all(bench, tmp_path)
    tokens, freezes, samples = bench.store.read(
        lambda tx: (tx.tokens.all(), tx.freezes.list(Page()), tx.pushed.page(["web"], None, 9))
    )
    assert [token.name for token in tokens] == ["admin", "live", "only", "newest"]
    assert [freeze.reason for freeze in freezes] == ["newest", "standing"]
    assert [sample.source for sample in samples] == ["running"]


def test_only_replaced_registry_texts_are_deleted(bench, tmp_path):
    digests = {}
    for body in ("replaced", "reverted to", "cited", "newest"):
        for kind in ("registry", "policy"):
            bench.clock.advance(1)
            keep = partial(lambda tx, **text: tx.texts.keep(**text), kind=kind, name=kind, body=f"{kind} {body}")
            digests[f"{kind} {body}"] = bench.store.transact("keep", keep)

    def refer(tx):
        tx.facts.put(file_fact("registry", "fleet.yml"), [digests["registry reverted to"]])
        detail = {"kind": "registry", "digest": digests["registry cited"]}
        tx.journal.write(topic="configuration", actor="plane", subject="registry", summary="in force", detail=detail)

    bench.store.transact("refer", refer)
    prune_all(bench, tmp_path)
    deleted = bench.store.read(lambda tx: [body for body, digest in digests.items() if tx.texts.get(digest) is None])
    assert deleted == ["registry replaced"]
    assert bench.store.read(lambda tx: last_good_registries(tx, "fleet.yml")) == [["registry reverted to"]]


def test_the_base_of_a_kept_text_is_not_deleted(bench, tmp_path):
    bodies, digests = ["".join(f"line {number}\n" for number in range(1000 + more)) for more in range(3)], []
    for body in bodies:
        bench.clock.advance(1)
        keep = partial(lambda tx, **text: tx.texts.keep(**text), kind="registry", name="fleet.yml", body=body)
        digests.append(bench.store.transact("keep", keep))
    prune_all(bench, tmp_path)
    kept = bench.store.read(lambda tx: [tx.texts.get(digest) for digest in digests])
    assert [text and text.body for text in kept] == [bodies[0], None, bodies[2]]


def test_a_kept_decision_keeps_the_abandoned_record_that_it_links(bench, tmp_path):
    world = Scaling(bench, scaled(cooldown_s=0))
    for value in (30, 40):
        world.load(value)
        world.tick()
        bench.look()
        bench.store.transact("lapse", lambda tx: tx.outbox.abandon(tx.outbox.open_of("web").seq, "expired"))
        bench.look()
        bench.act()
    assert world.count() == 4
    prune_all(bench, tmp_path)
    decisions = bench.decisions()
    assert len(decisions) == 2
    assert all(bench.store.read(lambda tx: [tx.outbox.get(decision.action_seq) for decision in decisions]))


@pytest.mark.parametrize("with_digest", [False, True])
def test_a_change_to_an_archived_row_that_stays_in_the_store_is_detected(archived, with_digest):
    item = next(item for item in archived.export() if item["type"] == "retained" and item["kind"] == "decisions")
    digest = ledger_verifier.digest({"row": {**item["row"], "reason": "forged"}, "table": "decisions"})
    with closing(sqlite3.connect(archived.data / "fleetwarden.db")) as database, database:
        database.execute("UPDATE decisions SET reason = 'forged' WHERE seq = ?", [item["ref"]])
        if with_digest:
            database.execute("UPDATE ledger SET digest = ? WHERE position = ?", [digest, item["position"]])
    [fault] = archived.verify().told
    assert ("differs from the archive" if with_digest else "was changed") in fault


def test_an_export_that_retention_overtakes_asks_for_another_run(archived):
    export = archived.export()
    next(item for item in export if item["type"] == "archive")
    archived.clock.advance(30 * DAY_S)
    archived.tick("retention")
    with pytest.raises(Conflict, match="archived while"):
        list(export)


def test_both_verifiers_read_the_archive(archived, monkeypatch):
    archived.close()
    database = ["--sqlite", str(archived.data / "fleetwarden.db")]
    assert ledger_verifier.main(database) == 1
    assert ledger_verifier.main([*database, "--without-archive"]) == 0
    assert ledger_verifier.main([*database, "--archive", str(archived.data / "archive")]) == 0
    monkeypatch.setenv("FLEET_DATA_DIR", str(archived.data))
    command = [sys.executable, "-m", "fleetwarden", "--config", archived.config, "ledger", "verify"]
    assert "rows are archived\n" in subprocess.run(command, capture_output=True, text=True, check=True).stdout

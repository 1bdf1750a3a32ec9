"""An application's own PostgreSQL is copied and restored with it, and a shared one is never stopped."""

import json
import signal
from itertools import accumulate
from pathlib import Path

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_applications import SELF_APPROVAL
from tests.acceptance.containers.test_revisions import finished
from tests.acceptance.containers.test_updates import check, manage, registry  # noqa: F401 (a fixture)
from tests.docker_rig import IMAGE
from tests.live.recovery.waiting import wait_for
from tests.registries import SERVES

# ruff: noqa: F811 - the fixture above
pytestmark = [
    pytest.mark.needs("docker"),
    pytest.mark.needs("registry"),
    pytest.mark.needs("postgresql"),
]
BIN = max(Path("/usr/lib/postgresql").glob("*/bin"), default="")
OF_HOST = [f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64", "/etc/passwd")]
SERVER = f"""export PGDATA=/data/pg
test -d $$PGDATA || {{ {BIN}/initdb -A trust -U shop --no-sync; echo 'host all all all trust' >>$$PGDATA/pg_hba.conf; }}
exec {BIN}/postgres -h '*' -k ''"""
SQL = f"{BIN}/psql -h $DB_HOST -U shop -d postgres -v ON_ERROR_STOP=1 -Atc"
OLD = f"until {SQL} 'select 1'; do sleep 0.2; done; "
OLD += f"{SQL} 'create table if not exists notes(text int); select text from notes' || exit 4; {SERVES}"
MIGRATES = f"{SQL} 'alter table notes rename text to body; delete from notes where body > 20'"


class Shop:
    def __init__(self, world, rig, images, folder):
        self.world, self.rig, self.images, self.folder = world, rig, images, folder

    def up(self, *, worker=False, job=None, db=(), web=(), mounts=(), old=OLD, **others):
        settings = dict(web)
        (self.folder / "db").mkdir()
        (self.folder / "db").chmod(0o777)
        self.images.push("shop", "latest", "1", old)
        ready = {"test": ["CMD", f"{BIN}/pg_isready", "-h", "127.0.0.1"], "interval": "1s", "retries": 60}
        server = {"image": IMAGE, "user": "65534", "command": ["sh", "-c", SERVER], "stop_signal": "SIGINT"}
        server |= {"volumes": [*OF_HOST, f"{self.folder}/db:/data"], "healthcheck": ready, "restart": "always"}
        web = {"image": self.images.shop, "volumes": [*OF_HOST, *mounts], "environment": {"DB_HOST": "db"}}
        web |= {"restart": "always"}
        web |= {"depends_on": {"db": {"condition": "service_healthy"}}, "labels": {"fleetwarden.follow": "digest"}}
        web |= settings
        services = {"db": server | dict(db), "web": web, **others}
        if job:
            services["migrate"] = job | {"depends_on": dict(web["depends_on"])}
            web["depends_on"]["migrate"] = {"condition": "service_completed_successfully"}
            web["labels"]["fleetwarden.rollout.jobs"] = "run"
        if worker:
            services["worker"] = web | {"command": ["sh", "-c", SERVES.replace("$", "$$")]}
        (self.folder / "compose.yml").write_text(json.dumps({"services": services}))
        self.rig.docker("compose", "-p", "shop", "-f", str(self.folder / "compose.yml"), "up", "-d", "--wait")
        eventually(lambda: self.rig.answers("shop-web-1"))
        self.sql("insert into notes select generate_series(1, 50)")
        manage(self.world, hooks=bool(job), watch={"window_s": 8, "poll_s": 1, "grace_s": 1})

    def sql(self, statement):
        return self.rig.docker("exec", "-e", "DB_HOST=127.0.0.1", "shop-db-1", "sh", "-c", f"{SQL} '{statement}'")

    def update(self, command, count=1):
        self.images.push("shop", "latest", "2", command)
        check(self.world)
        return self.ended("deploy", count)

    def update_after_question(self, command):
        """Agree to a release that fails, and return the question."""
        self.images.push("shop", "latest", "2", command)
        check(self.world)
        [asked] = wait_for(
            lambda: self.world.ask("/approvals?state=pending")["items"], lambda: self.world.run("updates").out
        )
        assert self.rig.version("shop-web-1") == "1"
        assert self.world.run("approvals", "grant", asked["id"]).code == 0
        wait_for(lambda: "failed, went back" in self.world.run("updates").out, lambda: self.world.run("updates").out)
        return asked["reason"]

    def ended(self, kind, count=1):
        wait_for(lambda: len(finished(self.world, f"{kind}_service")) >= count, lambda: str(self.world.ask("/actions")))
        return finished(self.world, f"{kind}_service")

    def assert_serves_every_row(self):
        eventually(lambda: self.rig.answers("shop-web-1"))
        assert self.sql("select count(text) from notes") == "50"
        assert self.rig.inspect(".HostConfig.RestartPolicy.Name", "shop-db-1") == ["always"]


@pytest.fixture
def shop(world, rig, registry, tmp_path):
    return Shop(world, rig, registry, tmp_path)


@pytest.mark.parametrize("worker", [pytest.param(False, marks=pytest.mark.deep), True])
def test_a_failed_migration_of_its_own_database_is_undone_unasked(world, shop, worker):
    shop.up(worker=worker, db={"ports": ["127.0.0.1::5432"]})
    assert shop.update(f"{MIGRATES}; exit 3", 1 + worker) == ["failed"] * (1 + worker)
    shop.assert_serves_every_row()
    assert world.ask("/approvals")["items"] == []
    assert [each for each in ("had no copy", "its dependency") if each in str(world.ask("/actions"))] == []
    assert world.ask("/quarantines")["items"]
    eventually(lambda: "failed, undone" in world.run("updates").out)
    assert [each for each in world.ask("/executions")["items"] if each["target"] == "shop-db"] == []


@pytest.mark.deep
def test_a_pruned_job_is_known_to_use_the_database_that_it_depends_on(world, rig, shop):
    migrates = f"DB_HOST=$(echo d)b; test $VERSION = 1 || {{ {MIGRATES}; exit 3; }}".replace("$", "$$")
    job = {"image": shop.images.shop, "volumes": OF_HOST, "command": ["sh", "-c", migrates]}
    shop.up(job=job)
    rig.docker("container", "prune", "--force")
    assert shop.update(SERVES) == ["failed"]
    shop.assert_serves_every_row()
    [deploy] = world.ask("/actions")["items"]
    assert ("its job migrate" in deploy["detail"], "had no copy" in deploy["detail"]) == (True, False), deploy


@pytest.mark.deep
def test_a_rollback_after_the_watch_brings_the_database_back(world, rig, shop):
    shop.up(worker=True)
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    assert shop.update(f"{MIGRATES}; {SERVES}", 2) == ["succeeded"] * 2
    wait_for(lambda: len(world.ask("/watches?state=success")["items"]) == 2, lambda: world.run("status").out)
    assert (shop.sql("select count(body) from notes"), world.ask("/incidents")["items"]) == ("20", [])
    world.run("rollback", "shop-web", "--with-data", "--reason", "it is wrong")
    for approval in world.ask("/approvals")["items"]:
        assert world.run("approvals", "grant", approval["id"]).code == 0
    assert shop.ended("rollback", 2) == ["succeeded"] * 2
    shop.assert_serves_every_row()


NEIGHBOUR = {"image": IMAGE, "volumes": OF_HOST, "depends_on": {}}
CONNECTS = f"until {BIN}/psql -h $$(echo d)b -U shop -d postgres -c 'select pg_sleep(999)'; do sleep 0.3; done"
CONNECTED = f"until {BIN}/psql -h $$(echo d)b -U shop -d postgres -c 'create table t()'; do sleep 1; done; sleep 999"
SHARED = {
    "a connection": ({"other": NEIGHBOUR | {"command": ["sh", "-c", CONNECTS]}}, "shop-other-1 uses it"),
    "an earlier connection": ({"other": NEIGHBOUR | {"command": ["sh", "-c", CONNECTED]}}, "shop-other-1 uses it"),
    "a setting": ({"other": NEIGHBOUR | {"environment": {"URL": "postgres://shop@db/x"}}}, "shop-other-1 uses it"),
    "a second database": ({}, "several databases"),
    "a rule": ({}, "a rule"),
}


@pytest.mark.parametrize(
    "sign", [each if each == "an earlier connection" else pytest.param(each, marks=pytest.mark.deep) for each in SHARED]
)
def test_a_database_with_a_sign_of_another_user_is_left_alone(world, rig, shop, sign):
    services, words = SHARED[sign]
    shop.up(mounts=["/files"], **services)
    if sign == "a connection":
        eventually(lambda: shop.sql("select count(client_addr) from pg_stat_activity") == "2")
    if sign == "an earlier connection":
        eventually(lambda: "CREATE TABLE" in rig.docker("logs", "shop-other-1"))
    if sign == "a second database":
        shop.sql("create database other template postgres")
    if sign == "a rule":
        rules = [{"kind": "stop_service", "target": "shop-db", "tier": "forbidden"}]
        world.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": "auto"}, "rules": rules}))
        eventually(lambda: "forbidden" in world.run("policy", "explain", "stop_service", "shop-db").out)
    started = rig.started("shop-db-1")
    assert words in shop.update_after_question(f"{SQL} 'insert into notes values (51)'; exit 3")
    assert rig.started("shop-db-1") == started
    assert (rig.started("shop-db-1"), shop.sql("select max(text) from notes")) == (started, "51")
    deploy = world.ask("/actions")["items"][0]
    assert (words in deploy["detail"], deploy["detail"].count("db had no copy")) == (True, 1), deploy["detail"]


@pytest.mark.deep
def test_an_old_version_that_no_longer_listens_is_not_called_up(world, rig, shop):
    waits = f"until {SQL} 'select text from notes'; do sleep 1; done; {SERVES}"
    old = f"{SQL} 'create table if not exists notes(text int)'; {waits}"
    shop.up(mounts=["/files"], old=old, **SHARED["a setting"][0])
    shop.update_after_question(f"{MIGRATES}; exit 3")
    wait_for(lambda: "may have changed, 0 of 1 ready" in world.run("status").out, lambda: world.run("status").out)
    assert [each["resolved_at"] for each in world.ask("/incidents")["items"]] == [None]
    shop.sql("alter table notes rename body to text")
    world.wait_until_up("shop-web")


@pytest.mark.deep
def test_a_failed_migration_of_a_shared_database_stays_quarantined_after_a_repair(world, rig, shop):
    shop.up(mounts=["/files"], **SHARED["a setting"][0])
    shop.update_after_question(f"{MIGRATES}; exit 3")
    wait_for(lambda: "fails too" in str(world.ask("/incidents")), lambda: world.run("status").out)
    shop.sql("alter table notes rename body to text")
    eventually(lambda: rig.answers("shop-web-1"))
    world.wait_until_up("shop-web")
    check(world)
    [update] = world.ask("/updates")["items"]
    assert (update["state"], len(world.ask("/quarantines")["items"])) == ("failed", 1), update


@pytest.mark.deep
def test_a_database_that_other_hosts_can_reach_is_copied_and_restored_by_a_person(world, shop):
    shop.up(db={"ports": ["5432"]}, web={"restart": "no"})  # whose crash must not pass for the end of a job
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    shop.images.push("shop", "latest", "2", f"{MIGRATES}; exit 3")
    check(world)
    [approval] = wait_for(lambda: world.ask("/approvals?state=pending")["items"], lambda: world.run("status").out)
    assert shop.sql("select count(body) from notes") == "20"
    assert world.run("approvals", "grant", approval["id"]).code == 0
    assert shop.ended("rollback") == ["succeeded"]
    shop.assert_serves_every_row()


@pytest.mark.deep
def test_a_restore_that_a_newer_server_rejects_is_put_back(world, rig, shop):
    database = shop.images.shop.replace("shop", "db")
    shop.images.push("db", "latest", "1")
    formats = "test $$VERSION = 1 || test -e /data/upgraded || exit 5"
    shop.up(db={"image": database, "command": ["sh", "-c", f"{formats}; {SERVER}"]})
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    assert shop.update(f"{MIGRATES}; {SERVES}") == ["succeeded"]
    wait_for(lambda: world.ask("/watches?state=success")["items"], lambda: world.run("status").out)
    (shop.folder / "db/upgraded").touch()
    shop.images.push("db", "latest", "2")
    rig.docker(
        "compose", "-p", "shop", "-f", str(shop.folder / "compose.yml"), "up", "-d", "--wait", "--pull=always", "db"
    )
    assert "db is copied" in world.run("snapshots", "list", "shop-web").out  # which looks at the engine again
    world.run("rollback", "shop-web", "--with-data", "--reason", "it is wrong")
    [approval] = world.ask("/approvals?state=pending")["items"]
    assert "db now has another image" in approval["reason"]
    assert world.run("approvals", "grant", approval["id"]).code == 0
    assert shop.ended("rollback") == ["failed"]
    eventually(lambda: rig.answers("shop-web-1", "2"))
    assert (shop.sql("select count(body) from notes"), rig.version("shop-web-1")) == ("20", "2")
    assert "the newer data was put back" in str(world.ask("/actions"))


@pytest.mark.deep
def test_a_plane_that_is_killed_while_the_database_is_stopped_starts_it_again(world, rig, shop):
    shop.up()
    shop.images.push("shop", "latest", "2", SERVES)
    check(world)
    eventually(lambda: rig.inspect(".State.Status", "shop-db-1") == ["exited"])
    world.planes[-1].ends(signal.SIGKILL)
    world.up()
    assert shop.ended("deploy") == ["succeeded"]
    assert (shop.sql("select count(text) from notes"), rig.version("shop-web-1")) == ("50", "2")


@pytest.mark.deep
def test_a_stopped_member_does_not_make_the_database_shared(world, rig, shop):
    shop.up(worker=True)
    rig.docker("stop", "shop-worker-1")
    eventually(lambda: world.ask("/services/shop-worker")["observed"]["ready"] == 0)
    assert shop.update(f"{MIGRATES}; exit 3") == ["failed"]
    shop.assert_serves_every_row()


@pytest.mark.deep
def test_a_restore_that_cannot_work_is_refused_and_calls_no_member_back(world, rig, shop):
    shop.up(worker=True)
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    assert shop.update(SERVES, 2) == ["succeeded"] * 2
    wait_for(lambda: len(world.ask("/watches?state=success")["items"]) == 2, lambda: world.run("status").out)

    def roll_back(name, data):
        ran = world.run("rollback", name, data, "--reason", "it is wrong")
        for approval in world.ask("/approvals?state=pending")["items"]:
            assert world.run("approvals", "grant", approval["id"]).code == 0
        return ran.err

    rig.docker("run", "--detach", "--name=other", "--network=shop_default", "--env=DB_HOST=db", IMAGE)
    roll_back("shop-web", "--with-data")
    assert (shop.ended("rollback"), world.ask("/watches?state=failed")["items"]) == (["failed"], [])
    rig.docker("rm", "--force", "other")
    rig.docker("stop", "shop-worker-1")
    assert "shop-worker is stopped" in roll_back("shop-web", "--with-data")
    rig.docker("start", "shop-worker-1")
    roll_back("shop-web", "--keep-data")
    assert "succeeded" in shop.ended("rollback", 2)
    assert "has gone back without it" in roll_back("shop-worker", "--with-data")


@pytest.fixture
def events(rig, tmp_path):
    with rig.recording_starts_and_exits(tmp_path / "events"):
        yield tmp_path / "events"


def running_servers(events):
    """How many containers of the service db ran after each of their starts and exits."""
    recorded = map(json.loads, events.read_text().splitlines())
    own = [each for each in recorded if each["Actor"]["Attributes"].get("com.docker.compose.service") == "db"]
    return list(accumulate(1 if each["Action"] == "start" else -1 for each in own))


@pytest.mark.parametrize("rounds", [1, pytest.param(20, marks=pytest.mark.deep)])
def test_an_application_and_its_database_that_update_at_once_never_run_two_servers(world, rig, shop, events, rounds):
    database = shop.images.shop.replace("shop", "db")
    shop.images.push("db", "latest", "1")
    shop.up(db={"image": database, "labels": {"fleetwarden.follow": "digest"}}, web={"depends_on": {}})
    for number in range(1, rounds + 1):
        version = str(number + 1)
        shop.images.push("db", "latest", version)
        shop.images.push("shop", "latest", version, f"until {SQL} 'select 1'; do sleep 0.2; done; {SERVES}")
        check(world)
        assert shop.ended("deploy", 2 * number) == ["succeeded"] * (2 * number)
        assert rig.version("shop-web-1") == version
        assert rig.docker("exec", "shop-db-1", "sh", "-c", "echo $VERSION") == version
        wait_for(lambda: not world.ask("/watches?state=running")["items"], lambda: world.run("status").out)
        assert set(running_servers(events)) == {0, 1}
    assert shop.sql("select count(text) from notes") == "50"

"""The shipped program copies an application's files before an update, and restores them with its version."""

import json
import signal

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_applications import SELF_APPROVAL
from tests.acceptance.containers.test_revisions import finished
from tests.acceptance.containers.test_updates import (
    await_states,
    check,
    manage,
    registry,  # noqa: F401 (a fixture)
)
from tests.docker_proxy import proxy_to
from tests.docker_rig import HEALTH_TIMINGS, IMAGE, PODMAN, not_on_podman
from tests.live.recovery.waiting import wait_for
from tests.registries import SERVES

pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry"), pytest.mark.deep]
OLD = f"test ! -e /data/converted || exit 4; {SERVES}"
CONVERTS = "echo new >/data/db/rows; touch /data/converted; chmod 700 /data/db"
FILES = "cd /data; find . | sort | xargs stat -c '%n %u:%g %a %F'; cat db/rows"
AWAITS_GO = "test $$VERSION = 1 || { until test -e /data/go; do sleep 0.2; done; }"
HOST_PYTHON = [f"{path}:{path}:ro" for path in ("/usr", "/lib", "/lib64")]
# It never closes the database, so its rows stay in the write-ahead log.
SQLITE = """/usr/bin/python3 -c "import os, sqlite3, sys
db = sqlite3.connect('/data/notes.db', isolation_level=None)
print([db.execute(each).fetchall() for each in sys.argv[1:]][-1], flush=True)
os._exit(0)" """
HEALTH = {"test": "wget -qO- http://127.0.0.1:8080/", **HEALTH_TIMINGS}


class Notes:
    def __init__(self, world, rig, images, file):
        self.world, self.rig, self.images, self.file = world, rig, images, file

    def up(
        self,
        snapshot=("/data",),
        *,
        worker=False,
        command=OLD,
        mounts=(),
        network=False,
        job="",
        declared=(),
        volumes=(),
        health=(),
        grace="1s",
        restart="always",
    ):
        self.images.push("shop", "latest", "1", command)
        service = {"image": self.images.shop, "network_mode": "none", "restart": restart}
        service |= {"stop_grace_period": grace} if grace else {}
        service |= {"volumes": volumes or ["data:/data", *mounts], "labels": {"fleetwarden.follow": "digest"}}
        labels = service["labels"] | ({"fleetwarden.rollout": json.dumps({"snapshot": snapshot})} if snapshot else {})
        services = {"web": service | {"labels": labels, "healthcheck": HEALTH | dict(health)}} | (
            {"worker": service | (worker if isinstance(worker, dict) else {})} if worker else {}
        )
        if job:
            services["migrate"] = service | {"restart": "no", "labels": {}, "command": ["sh", "-c", job]}
            services["web"] |= {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
            services["web"]["labels"]["fleetwarden.rollout"] = json.dumps({"snapshot": snapshot, "jobs": "run"})
        if job and worker:
            services["worker"] = service | {"labels": service["labels"] | {"fleetwarden.rollout.jobs": "run"}}
        if network:  # the first address becomes free
            services = {name: each | {"depends_on": ["first"]} for name, each in services.items()}
            services |= {"first": {"image": IMAGE}, "proxy": {"image": IMAGE, "depends_on": ["web"]}}
            services = {
                name: {key: each[key] for key in each if key != "network_mode"} for name, each in services.items()
            }
        self.file.write_text(json.dumps({"services": services, "volumes": {"data": {}}}))
        self.rig.docker("compose", "-p", "shop", "-f", str(self.file), "up", "-d", "--wait")
        self.on_data("cd /data; mkdir db; seq 3 >db/rows; ln -s db/rows .link; chown -R 70:71 . db; chmod 2750 . db")
        manage(self.world, hooks=True, watch={"window_s": 15, "poll_s": 1, "grace_s": 1}, services=declared)
        return self.on_data(FILES)

    def on_data(self, script, volume="shop_data"):
        return self.rig.docker("run", "--rm", "--network=none", f"--volume={volume}:/data", IMAGE, "sh", "-c", script)

    def read(self, script):
        """A container that could write would hold a snapshot or a restore."""
        return self.rig.docker(
            "run", "--rm", "--network=none", "--volume=shop_data:/data:ro", IMAGE, "sh", "-c", script
        )

    def push(self, command, version="2"):
        self.images.push("shop", "latest", version, command)
        check(self.world)

    def ended(self, kind, count=1):
        wait_for(lambda: len(finished(self.world, f"{kind}_service")) >= count, lambda: str(self.world.ask("/actions")))
        return finished(self.world, f"{kind}_service")

    def copies(self):
        return self.world.ask("/services/shop-web/snapshots")["items"]

    def running(self):
        names = self.rig.names()
        assert set(self.rig.inspect(".HostConfig.RestartPolicy.Name", *names)) == {"always"}
        return {name: self.rig.version(name) for name in names}


@pytest.fixture
def notes(world, rig, registry, tmp_path):  # noqa: F811
    return Notes(world, rig, registry, tmp_path / "compose.yml")


@pytest.mark.parametrize("worker", [False, True])
def test_a_release_that_converts_its_files_and_crashes_is_undone_unattended(world, notes, worker):
    before = notes.up(worker=worker)
    notes.push(f"{CONVERTS}; exit 3")
    assert set(notes.ended("deploy", 1 + worker)) == {"failed"}
    assert (notes.on_data(FILES), world.ask("/approvals")["items"]) == (before, [])
    assert notes.running() == dict.fromkeys(["shop-web-1", *["shop-worker-1"] * worker], "1")
    replaced, _ = notes.copies()
    assert (replaced["replaced"], notes.on_data("cat /data/1/db/rows", replaced["volume"])) == (True, "new")
    assert world.run("snapshots", "remove", "shop-web", replaced["id"]).code == 0
    assert [each["replaced"] for each in notes.copies()] == [False]


@not_on_podman("assigns addresses in turn")
def test_replicas_that_stop_for_a_snapshot_keep_their_addresses(world, rig, notes):
    def addresses():
        return rig.inspect(".NetworkSettings.Networks.shop_default.IPAddress", "shop-web-1", "shop-worker-1")

    notes.up(worker=True, network=True)
    rig.docker("rm", "--force", "shop-first-1")
    before = addresses()
    notes.push("exit 3")
    assert (notes.ended("deploy", 2), addresses()) == (["failed"] * 2, before)
    notes.images.push("shop", "latest", "3")
    eventually(lambda: check(world) and finished(world, "deploy_service").count("succeeded") == 2)
    assert addresses() == before


@pytest.mark.parametrize("approved", [False, True])
def test_a_restore_takes_the_job_back_and_keeps_it_for_the_next_release(world, rig, notes, approved):
    before = notes.up(job="test $$VERSION = 1 || touch /data/converted-$$VERSION")
    notes.file.unlink()
    notes.push(f"test ! -e /data/fault || exit 3; {SERVES}" if approved else "exit 3")
    assert notes.ended("deploy") == ["succeeded" if approved else "failed"]
    if approved:
        notes.on_data("touch /data/fault")
        rig.crash("shop-web-1")
        [approval] = wait_for(lambda: world.ask("/approvals")["items"], lambda: world.run("status").out)
        assert world.run("approvals", "grant", approval["id"]).code == 0
        assert notes.ended("rollback") == ["succeeded"]
    assert rig.names() == ["shop-migrate-1", "shop-web-1"]
    assert rig.inspect(".State.Status", "shop-migrate-1") == ["created"]
    if approved:  # as `docker compose restart` would
        rig.docker("start", "--attach", "shop-migrate-1")
    assert notes.on_data(FILES) == before
    notes.images.push("shop", "latest", "3")
    wait_for(lambda: check(world) and finished(world, "deploy_service")[1:], lambda: world.run("updates").out)
    assert (rig.version("shop-web-1"), notes.read("ls /data").split()) == ("3", ["converted-3", "db"])


def test_writes_of_an_old_replica_that_somebody_has_started_are_not_set_aside(world, rig, notes):
    notes.up(job=f"{AWAITS_GO}; test $$VERSION = 1")
    notes.push(SERVES)
    eventually(lambda: rig.docker("ps", "--quiet", "--filter=name=shop-migrate"))
    rig.docker("start", "shop-web-1")
    rig.docker("exec", "shop-web-1", "sh", "-c", "echo 4 >>/data/db/rows; touch /data/go")
    assert (notes.ended("deploy"), notes.on_data("tail -1 /data/db/rows")) == (["failed"], "4")
    assert "shop-web-1 was started after the copy" in str(world.ask("/actions"))


def with_held_restores(rig, **rollout):
    """The entry of shop-web, whose restores end once their volume has the file `go`."""
    hold = 'for task; do :; done; test "$task" != restore || until ls /fleetwarden/store/*/go; do sleep 0.2; done'
    install = f"""printf '%s\\n' '#!/bin/sh' '/usr/local/bin/python3 "$@" || exit' '{hold}' >/bin/python3"""
    steps = (f"FROM {rig.helper_image()}", f"COPY --from={IMAGE} /bin /bin", "ENV PATH=/bin")
    image = rig.build("localhost/held-copier", "\n".join((*steps, f"RUN {install}; chmod +x /bin/python3")))
    entry = {"name": "shop-web", "docker": {"compose": {"project": "shop", "service": "web"}}, "follow": "digest"}
    return entry | {"rollout": {"snapshot": {"paths": ["/data"], "image": image}, **rollout}}


@pytest.mark.parametrize("aborted", ["shop-web", "shop-worker"])
def test_an_abort_during_a_restore_is_refused(world, rig, notes, aborted):
    before = notes.up(worker=True, declared=[with_held_restores(rig)])
    notes.push(f"test ! -e /data/fault || exit 3; {CONVERTS}; {SERVES}")
    assert notes.ended("deploy", 2) == ["succeeded"] * 2
    notes.on_data("touch /data/fault")
    rig.crash("shop-web-1")
    [approval] = wait_for(lambda: world.ask("/approvals")["items"], lambda: world.run("status").out)
    assert world.run("approvals", "grant", approval["id"]).code == 0
    eventually(lambda: rig.docker("ps", "--quiet", "--filter=name=fleetwarden-restore"))
    eventually(lambda: not world.ask(f"/services/{aborted}/rollout")["commands"])
    assert "cannot be aborted" in world.run("rollout", "abort", aborted).err
    notes.on_data("touch /data/go", notes.copies()[0]["volume"])
    assert notes.ended("rollback", 2) == ["succeeded"] * 2
    assert (notes.on_data(FILES), set(notes.running().values())) == (before, {"1"})
    eventually(lambda: rig.inspect(".State.Health.Status", "shop-web-1") == ["healthy"])


def test_a_restore_is_repeated_if_a_replica_starts_meanwhile_despite_its_lock(world, rig, notes):
    before = notes.up(declared=[with_held_restores(rig)])
    notes.push(f"{CONVERTS}; exit 3")
    eventually(lambda: rig.docker("ps", "--quiet", "--filter=name=fleetwarden-restore"))
    notes.on_data("echo stray >/data/stray")
    if not PODMAN:
        rig.docker("network", "disconnect", "--force", "locked-by-fleetwarden-while-it-is-replaced", "shop-web-1")
    rig.docker("start", "shop-web-1")
    notes.on_data("touch /data/go", aside := notes.copies()[0]["volume"])
    assert (notes.ended("deploy"), notes.on_data(FILES), notes.running()) == (["failed"], before, {"shop-web-1": "1"})
    assert notes.on_data("cat /data/1/db/rows /data/repeat-1.1/stray", aside).split() == ["new", "stray"]
    assert "shop-web-1 ran during the restore" in str(world.ask("/actions"))
    assert notes.copies()[0]["unique_writes"]


def test_a_release_whose_revert_is_refused_does_not_start_on_the_restored_data(world, rig, notes):
    with proxy_to(rig) as proxy:
        world.env["DOCKER_HOST"], faults = proxy.address, iter(["deny"])
        before = notes.up()
        proxy.fault = lambda _, path: next(faults, None) if "/rename?name=shop-web-1_fleetwarden-new" in path else None
        notes.push(f"{CONVERTS}; exit 3")
        assert (notes.ended("deploy"), list(faults)) == (["failed"], [])
        assert notes.on_data(FILES) == before
        assert notes.running() == {"shop-web-1": "1"}
        eventually(lambda: rig.answers("shop-web-1"))


def test_a_refused_stop_before_the_restore_is_retried(world, rig, notes):
    with proxy_to(rig) as proxy:
        world.env["DOCKER_HOST"], faults = proxy.address, iter(["deny"])
        before = notes.up()

        def after_the_revert(_, path):
            removed = any(
                method == "DELETE" and "v=1" in each and "force" not in each for method, each in proxy.requests
            )
            return next(faults, None) if removed and path.endswith("/update") else None

        proxy.fault = after_the_revert
        notes.push(f"{CONVERTS}; exit 3")
        assert (notes.ended("deploy"), list(faults)) == (["failed"], [])
        assert "stop before its restore has failed" in str(world.ask("/journal?kind=notice"))
        assert (notes.on_data(FILES), notes.running()) == (before, {"shop-web-1": "1"})
        eventually(lambda: rig.answers("shop-web-1"))


def test_a_refused_removal_of_a_failed_job_is_retried(world, rig, notes):
    with proxy_to(rig) as proxy:
        world.env["DOCKER_HOST"], faults = proxy.address, iter(["deny"] * 2)
        before = notes.up(job=f"test $$VERSION = 1 || {{ {CONVERTS}; exit 3; }}")

        def deny_removal(method, path):
            is_of_job = method == "DELETE" and "/containers/" in path and "v=1" not in path
            return next(faults, None) if is_of_job else None

        proxy.fault = deny_removal
        notes.push(SERVES)
        assert (notes.ended("deploy"), list(faults)) == (["failed"], [])
        rig.docker("compose", "-p", "shop", "-f", str(notes.file), "restart")
        eventually(lambda: rig.answers("shop-web-1"))
        assert notes.on_data(FILES) == before
        assert rig.docker("ps", "--all", "--format={{.Names}}", "--filter=name=migrate") == "shop-migrate-1"


def test_refused_removals_in_an_undo_leave_nothing_that_migrates_again(world, rig, notes):
    with proxy_to(rig) as proxy:
        world.env["DOCKER_HOST"] = proxy.address
        before = notes.up(job=f"test $$VERSION = 1 || {{ {CONVERTS}; }}")

        def deny(method, path):
            replaces = any("/rename?name=shop-web-1" in each for _, each in proxy.requests)
            return "deny" if replaces and method == "DELETE" and "/containers/" in path else None

        proxy.fault = deny
        notes.push("exit 3")
        eventually(lambda: "A step has failed, and is retried" in str(world.ask("/journal?kind=notice")))
        job = "shop-migrate-1_fleetwarden-old"
        networks = rig.docker("inspect", "--format={{json .NetworkSettings.Networks}}", job)
        assert ("locked-by-fleetwarden" in networks) is not PODMAN  # which has no start lock
        proxy.fault = lambda *_: None
        assert notes.ended("deploy") == ["failed"]
        assert rig.docker("ps", "--all", "--quiet", "--filter=name=_fleetwarden-") == ""
        assert rig.docker("inspect", "--format={{.HostConfig.RestartPolicy.Name}}", "shop-web-1") == "always"
        rig.docker("compose", "-p", "shop", "-f", str(notes.file), "restart")
        eventually(lambda: rig.answers("shop-web-1"))
        assert notes.on_data(FILES) == before


def test_a_prune_of_the_stopped_replicas_pages_with_the_state_of_the_data(world, rig, notes):
    notes.up(job=AWAITS_GO)
    notes.push(SERVES)
    eventually(lambda: rig.docker("ps", "--quiet", "--filter=name=shop-migrate"))
    rig.docker("container", "prune", "--force")
    notes.ended("deploy")
    [page] = [each for each in world.ask("/journal?kind=notice")["items"] if each["severity"] == "critical"]
    assert "its data may be migrated" in page["summary"]


def test_nested_bind_mounts_are_restored(notes, tmp_path):
    (tmp_path / "files/inner").mkdir(parents=True)
    (tmp_path / "files/inner/rows").write_text("old")
    notes.up(["/files", "/files/inner"], mounts=[f"{tmp_path}/{each}:/{each}" for each in ("files", "files/inner")])
    notes.push("echo new >/files/inner/rows; exit 3")
    assert (notes.ended("deploy"), (tmp_path / "files/inner/rows").read_text()) == (["failed"], "old")


def test_a_converted_sqlite_file_comes_back_with_every_row(world, rig, notes):
    table = "'pragma journal_mode=wal' 'create table if not exists notes(text)' 'select text from notes'"
    notes.up(command=f"{SQLITE} {table} || exit 4; {SERVES}", mounts=HOST_PYTHON)
    inserts = " ".join(f"'insert into notes values ({number})'" for number in range(200))
    rig.docker("exec", "shop-web-1", "sh", "-c", f"{SQLITE} {inserts}; test -s /data/notes.db-wal")
    notes.push(f"{SQLITE} 'alter table notes rename text to body' 'delete from notes where body > 9' vacuum; exit 3")
    assert notes.ended("deploy") == ["failed"]
    eventually(lambda: rig.answers("shop-web-1"))
    rows = rig.docker("exec", "shop-web-1", "sh", "-c", f"{SQLITE} 'select count(text) from notes'")
    assert (rows, world.ask("/approvals")["items"]) == ("[(200,)]", [])


def test_nothing_starts_while_a_full_disk_holds_the_restore(world, rig, notes):
    with rig.small_disk(32) as resize:
        before = notes.up()
        notes.push(f"{CONVERTS}; cat /dev/zero >>/data/large; exit 3")
        wait_for(lambda: "no space left" in str(world.ask("/incidents")).lower(), lambda: str(world.ask("/actions")))
        assert not rig.docker("ps", "--quiet", "--filter=name=shop-web")
        assert notes.on_data("cat /data/1/db/rows", notes.copies()[-1]["volume"]).split() == ["1", "2", "3"]
        resize(128)
        assert notes.ended("deploy") == ["failed"]
        assert (notes.on_data(FILES), notes.running()) == (before, {"shop-web-1": "1"})


def test_an_older_snapshot_can_be_removed_to_make_room_for_a_restore(world, rig, notes):
    with rig.small_disk(128):
        notes.up()
        notes.on_data("head -c 30m /dev/zero >/data/old")
        notes.push(SERVES)
        assert notes.ended("deploy") == ["succeeded"]
        [older] = notes.copies()
        left_behind = (f"--name=fleetwarden-copy-{older['id']}", f"--volume={older['volume']}:/to", "--network=none")
        rig.docker("run", *left_behind, IMAGE, "true")
        notes.on_data("rm /data/old")
        notes.push("test -e /data/large || head -c 60m /dev/zero >/data/large; exit 3", "3")
        wait_for(lambda: "no space left" in str(world.ask("/incidents")).lower(), lambda: str(world.ask("/actions")))
        for each in (each for each in notes.copies() if each != older):
            assert "needs this snapshot" in world.run("snapshots", "remove", "shop-web", each["id"]).err
        eventually(lambda: int(notes.read("df -Pm /data").split()[-3]) > 30)  # a partial copy does not stay
        assert world.run("snapshots", "remove", "shop-web", older["id"]).code == 0
        assert (sorted(notes.ended("deploy", 2)), notes.running()) == (["failed", "succeeded"], {"shop-web-1": "2"})


def test_a_person_ends_a_restore_that_keeps_failing(world, rig, notes):
    with rig.small_disk(32):
        notes.up()
        notes.push("cat /dev/zero >>/data/large; exit 3")
        wait_for(lambda: "rollout accept shop-web" in str(world.ask("/journal?kind=notice")), rig.names)
        eventually(lambda: world.run("rollout", "accept", "shop-web").code == 0)
        assert (notes.ended("deploy"), notes.running()) == (["failed"], {"shop-web-1": "1"})
        assert "its restore was ended by" in str(world.ask("/actions"))


def test_a_release_that_has_served_goes_back_with_its_data_after_one_approval(world, rig, notes):
    before = notes.up(worker=True)
    notes.push(f"test ! -e /data/fault || exit 3; {CONVERTS}; {SERVES}")
    assert notes.ended("deploy", 2) == ["succeeded"] * 2
    notes.on_data("touch /data/fault")
    rig.crash("shop-web-1")
    [approval] = wait_for(lambda: world.ask("/approvals")["items"], lambda: world.run("status").out)
    assert "sets aside every write since" in str(approval)
    assert world.run("approvals", "grant", approval["id"]).code == 0
    assert notes.ended("rollback", 2) == ["succeeded"] * 2
    assert (notes.on_data(FILES), set(notes.running().values())) == (before, {"1"})


def test_an_abort_keeps_the_writes_of_a_release_that_was_never_ready_until_its_restore_is_approved(world, notes):
    before = notes.up(worker=True)
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    notes.push(f"{CONVERTS}; sleep 600")
    wait_for(lambda: "converted" in notes.read("ls /data"), lambda: world.run("updates").out)
    assert world.run("rollout", "abort", "shop-web").code == 0
    assert (notes.ended("deploy", 2), notes.on_data("cat /data/db/rows")) == (["failed"] * 2, "new")
    [approval] = wait_for(lambda: world.ask("/approvals")["items"], lambda: world.run("status").out)
    assert world.run("approvals", "grant", approval["id"]).code == 0
    assert notes.ended("rollback", 2) == ["succeeded"] * 2
    assert (notes.on_data(FILES), set(notes.running().values())) == (before, {"1"})


def test_a_person_restores_a_snapshot_and_then_the_data_that_it_replaced(world, notes):
    before = notes.up(["/data/db"])
    notes.push(f"chmod 700 /data/db; {SERVES}")
    assert notes.ended("deploy") == ["succeeded"]
    notes.on_data("echo 4 >>/data/db/rows")
    after = notes.on_data(FILES)
    for files, version in ((before, "1"), (after, "2")):
        ran = world.run("snapshots", "restore", "shop-web", notes.copies()[0]["id"], "--wait")
        assert ran.code == 0, ran
        assert (notes.on_data(FILES), notes.running()) == (files, {"shop-web-1": version})


def test_the_data_of_a_failed_release_is_restored_only_with_that_release(world, notes):
    before = notes.up()
    notes.push(f"{CONVERTS}; exit 3")
    assert notes.ended("deploy") == ["failed"]
    wait_for(lambda: world.ask("/quarantines")["items"], lambda: world.run("status").out)
    restore = ("snapshots", "restore", "shop-web", notes.copies()[0]["id"], "--wait")
    ran = world.run(*restore)
    assert ("is in quarantine" in ran.out, notes.on_data(FILES), notes.running()) == (
        True,
        before,
        {"shop-web-1": "1"},
    ), ran


def test_a_plane_that_is_killed_after_each_step_completes_the_restore(world, rig, notes):
    def progress():
        return rig.docker("ps", "--all", "--format={{.Names}}"), rig.inspect(".State.Running", old)

    def kill_until_it_runs(version):
        while rig.version("shop-web-1") != version:
            seen = progress()
            eventually(lambda: progress() != seen or rig.version("shop-web-1") == version, seen)  # noqa: B023
            world.planes[-1].ends(signal.SIGKILL)
            world.up(until="")  # it would first wait for the rollout

    before = notes.up()
    [old] = rig.inspect(".Id", "shop-web-1")
    notes.push(f"{CONVERTS}; until test -e /tmp/crash; do sleep 0.2; done; exit 3")
    kill_until_it_runs("2")
    eventually(lambda: "Console " in world.planes[-1].text)  # after an unwatched crash, the restore requires approval
    rig.docker("exec", "--detach", "shop-web-1", "touch", "/tmp/crash")
    kill_until_it_runs("1")
    eventually(lambda: "Console " in world.planes[-1].text)
    assert notes.ended("deploy") == ["failed"]
    assert (notes.on_data(FILES), notes.running()) == (before, {"shop-web-1": "1"}), world.ask("/actions")


@pytest.mark.parametrize(
    ("snapshot", "reason"),
    [
        ({"paths": ["/data"], "max_mb": 1}, "it has 2 MB, which is over max_mb"),
        (["/tmp"], "/tmp is in no writable volume"),
        (["/data"], "other can write to its data too"),
    ],
    ids=["size", "path", "writer"],
)
def test_a_snapshot_that_cannot_be_made_holds_the_update_before_anything_stops(world, rig, notes, snapshot, reason):
    notes.up(snapshot)
    notes.on_data("head -c 2100000 /dev/zero >/data/large")
    if "other" in reason:
        rig.docker("run", "--detach", "--name=other", "--network=none", "--volume=shop_data:/data", IMAGE)
    started = rig.started("shop-web-1")
    notes.push(SERVES)
    await_states(world, "held")
    assert (reason in str(world.ask("/updates")), notes.copies()) == (True, [])
    assert (rig.started("shop-web-1"), rig.volumes(), world.ask("/quarantines")["items"]) == (
        started,
        ["shop_data"],
        [],
    )

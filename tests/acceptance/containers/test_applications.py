"""The shipped program updates the services of an application together, after their jobs."""

import json
import signal
from contextlib import suppress

import pytest

from tests.acceptance.cli.world import eventually
from tests.acceptance.containers.test_revisions import finished
from tests.acceptance.containers.test_updates import (
    WATCH,
    await_states,
    check,
    manage,
    registry,  # noqa: F401 (a fixture)
)
from tests.acceptance.storm.senders import receiver
from tests.docker_rig import CONFIGURATION, IMAGE, not_on_podman
from tests.live.recovery.waiting import wait_for
from tests.registries import SERVES

pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry")]
SERVICE = {"network_mode": "none", "stop_grace_period": "1s", "volumes": ["data:/data"]}
AWAITS = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
SELF_APPROVAL = {"version": 1, "defaults": {"tier": "auto"}, "options": {"allow_self_approval": True}}
MIGRATES = (
    "echo migrate $$VERSION >>/data/log; while test -e /data/hold; do sleep 0.2; done; "
    "test $$VERSION != broken || { echo no such column; exit 3; }"
)


class Shop:
    """Every start and job appends a line to a shared log."""

    def __init__(self, world, rig, images, file):
        self.world, self.rig, self.images, self.file = world, rig, images, file

    def up(self, *, job=True, jobs="run", edit=dict, **web):
        self.images.push("shop", "latest", "1")
        follows = SERVICE | {"image": self.images.shop, "labels": {"fleetwarden.follow": "digest"}}
        follows["labels"] |= {"fleetwarden.rollout.jobs": jobs}

        def server(name):
            script = f"echo {name} $VERSION >>/data/log; {SERVES}".replace("$", "$$")
            return follows | {"command": ["sh", "-c", script]} | (AWAITS if job else {})

        services = {"web": server("web") | web, "worker": server("worker"), "db": SERVICE | {"image": IMAGE}}
        services["worker"]["depends_on"] = {"web": {"condition": "service_started"}} | (
            AWAITS["depends_on"] if job else {}
        )
        services |= {"migrate": follows | {"command": ["sh", "-c", MIGRATES]}} if job else {}
        edit(services)
        self.file.write_text(json.dumps({"services": services, "volumes": {"data": {}}}))
        self.compose("up", "-d")
        eventually(lambda: "worker 1" in self.log())
        self.in_db("rm /data/log")

    def separate_job(self, services, image="migrations:latest"):
        self.images.push(*image.split(":"), "1.0")
        for name in ("web", "worker", "migrate"):
            follow = {"fleetwarden.follow": json.dumps({"track": "digest", "set": "shop"})}
            services[name] = services[name] | {"labels": services[name]["labels"] | follow}
        services["migrate"]["image"] = f"{self.images.host}/{image.removesuffix(':latest')}"

    def compose(self, *words):
        return self.rig.docker("compose", "-p", "shop", "-f", str(self.file), *words)

    def in_db(self, script):
        return self.rig.docker("exec", "shop-db-1", "sh", "-c", script)

    def log(self):
        return self.in_db("cat /data/log; true").splitlines()

    def push(self, version):
        self.images.push("shop", "latest", version)
        check(self.world)

    def ended(self, count):
        wait_for(lambda: len(finished(self.world, "deploy_service")) >= count, lambda: self.world.run("updates").out)
        return finished(self.world, "deploy_service")

    def approve_update(self):
        def has_ended():
            for approval in self.world.ask("/approvals?state=pending")["items"]:
                self.world.run("approvals", "grant", approval["id"])
            return finished(self.world, "deploy_service").count("succeeded") == 2

        wait_for(has_ended, lambda: self.world.run("updates").out)

    def approval(self):
        [found] = wait_for(lambda: self.world.ask("/approvals")["items"], lambda: self.world.run("updates").out)
        return found


@pytest.fixture
def shop(world, rig, registry, tmp_path):  # noqa: F811
    return Shop(world, rig, registry, tmp_path / "compose.yml")


@pytest.mark.deep
def test_one_approval_runs_a_pruned_job_once_and_then_updates_every_member_in_order(world, rig, shop):
    shop.up(jobs="ask")
    rig.docker("container", "prune", "--force")
    manage(world, hooks=True)
    shop.push("2")
    approval = shop.approval()
    assert "it runs its job migrate" in str(approval)
    assert world.run("approvals", "grant", approval["id"]).code == 0
    assert shop.ended(2) == ["succeeded"] * 2
    assert shop.log() == ["migrate 2", "web 2", "worker 2"]
    assert [each["id"] for each in world.ask("/approvals")["items"]] == [approval["id"]]
    assert sorted(rig.names()) == [f"shop-{name}-1" for name in ("db", "migrate", "web", "worker")]


@pytest.mark.deep
@pytest.mark.parametrize("by_hand", [False, True])
@pytest.mark.parametrize("own_image", [False, True])
def test_compose_runs_no_job_of_a_release_that_was_taken_back(world, rig, shop, by_hand, own_image):
    command = ["sh", "-c", f"test $VERSION != crashes || exit 3; {SERVES}".replace("$", "$$")]
    shop.up(command=command, edit=shop.separate_job if own_image else dict)
    manage(world, hooks=True)
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    if own_image:
        shop.images.push("migrations", "latest", "2.0")
    shop.push("2" if by_hand else "crashes")
    shop.ended(2)
    if by_hand:
        eventually(lambda: len(world.ask("/watches?state=success")["items"]) >= 2)
        for name in ("shop-web", "shop-worker"):
            assert "may have migrated" in " ".join(world.run("rollback", name).out.split())

    def has_returned():
        for approval in world.ask("/approvals?state=pending")["items"]:
            world.run("approvals", "grant", approval["id"])
        jobs = rig.docker("ps", "--all", "--filter=name=shop-migrate", "--format={{.Names}} {{.State}}")
        return jobs == "shop-migrate-1 created"

    wait_for(has_returned, lambda: world.run("history", "shop-web").out)
    if by_hand:  # one member's rollback resets the job, and a stop would revert the other's
        wait_for(
            lambda: finished(world, "rollback_service") == ["succeeded"] * 2,
            lambda: world.run("history", "shop-web").out,
        )
    shop.compose("stop", "web", "worker")
    shop.in_db("rm /data/log")
    shop.compose("start")
    job = "migrate 1.0" if own_image else "migrate 1"
    assert (shop.log()[0], rig.version("shop-web-1"), rig.version("shop-worker-1")) == (job, "1", "1")
    if own_image:
        check(world)
        shop.compose("up", "-d", "--force-recreate", "migrate")
        eventually(lambda: sum("migrate" in each for each in shop.log()) > 1)
        assert [each for each in shop.log() if "migrate" in each] == [job] * 2


def roll_back(world, *names):
    def has_ended():
        for approval in world.ask("/approvals?state=pending")["items"]:
            world.run("approvals", "grant", approval["id"])
        return finished(world, "rollback_service") == ["succeeded"] * len(names)

    eventually(lambda: len(world.ask("/watches?state=success")["items"]) >= len(names))
    for name in names:
        world.run("rollback", name)
    wait_for(has_ended, lambda: world.run("history", names[0]).out)


@pytest.mark.deep
@pytest.mark.parametrize("image", ["migrations:latest", "shop:migrations"])
def test_an_update_runs_a_job_that_compose_has_created_from_its_new_image(world, shop, image):
    shop.up(edit=lambda services: shop.separate_job(services, image))
    manage(world, hooks=True)
    shop.images.push(*image.split(":"), "2.0")
    shop.compose("create", "--pull=always", "migrate")
    shop.push("2")
    assert shop.ended(2) == ["succeeded"] * 2
    assert shop.log() == ["migrate 2.0", "web 2", "worker 2"]


@pytest.mark.deep
def test_a_job_with_another_tag_has_not_run_if_compose_has_only_created_it(world, shop):
    shop.images.push("shop", "migrations", "1.0")
    job = {"image": f"{shop.images.host}/shop:migrations", "labels": {}}
    shop.up(edit=lambda services: services["migrate"].update(job))
    manage(world, hooks=True)
    shop.compose("create", "--force-recreate", "migrate")
    shop.push("2")
    wait_for(lambda: shop.log() or world.ask("/approvals")["items"], lambda: world.run("updates").out)
    assert shop.log() == []
    assert "its job migrate has another tag" in str(shop.approval())


@pytest.mark.deep
@pytest.mark.parametrize("jobs", ["run", "ask"])
def test_an_update_that_waits_for_a_pruned_job_runs_it_once_compose_has_created_it(world, rig, shop, jobs):
    shop.up(edit=shop.separate_job, jobs=jobs)
    rig.docker("container", "prune", "--force")
    manage(world, hooks=True)
    shop.images.push("migrations", "latest", "2.0")
    shop.push("2")
    assert "first run docker compose create migrate" in str(shop.approval())
    shop.compose("create", "migrate")
    shop.approve_update()
    assert shop.log() == ["migrate 2.0", "web 2", "worker 2"]


@pytest.mark.deep
def test_a_job_with_version_tags_of_its_own_runs_unasked_and_gets_its_tag_in_the_file(world, shop):
    def edit(services):
        for name, tag in (("web", "1.0.0"), ("worker", "1.0.0"), ("migrate", "1.0.0-migrate")):
            follow = {"fleetwarden.follow": json.dumps({"track": "minor", "set": "shop", "at_most": "off"})}
            services[name] |= {"image": f"{repository}:{tag}", "labels": services[name]["labels"] | follow}

    repository = f"{shop.images.host}/shop"
    shop.images.push("shop", "1.0.0", "1")
    shop.images.push("shop", "1.0.0-migrate", "1.0")
    shop.up(edit=edit)
    manage(world, hooks=True)
    shop.images.push("shop", "1.1.0", "2")
    shop.images.push("shop", "1.1.0-migrate", "2.0")
    check(world)
    assert (shop.ended(2), shop.log()) == (["succeeded"] * 2, ["migrate 2.0", "web 2", "worker 2"])
    services = json.loads(shop.file.read_text())["services"]
    assert [services[name]["image"] for name in ("web", "worker", "migrate")] == [
        f"{repository}:{tag}" for tag in ("1.1.0", "1.1.0", "1.1.0-migrate")
    ]


@pytest.mark.deep
def test_a_pruned_job_is_missed_also_if_only_the_selector_names_the_set(world, rig, shop):
    def edit(services):
        shop.separate_job(services)
        for name in ("web", "worker", "migrate"):
            services[name]["labels"] = {"shop": "true"}

    shop.up(edit=edit)
    rig.docker("container", "prune", "--force")
    manage(world, selector="shop", follow={"track": "digest", "set": "shop"})
    shop.push("2")
    assert "first run docker compose create migrate" in str(shop.approval())
    assert shop.log() == []


@pytest.mark.deep
def test_a_deploy_by_hand_asks_before_it_skips_the_job_of_its_set(world, shop):
    shop.up(edit=shop.separate_job)
    manage(world, hooks=True)
    shop.images.push("shop", "2", "2")
    world.run("deploy", "shop-web", f"{shop.images.shop}:2")
    assert "it does not run shop-migrate" in str(shop.approval())
    assert shop.log() == []


@pytest.mark.deep
def test_a_rollback_leaves_an_update_that_compose_has_recreated(world, rig, shop):
    shop.up()
    manage(world, hooks=True)
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    shop.push("2")
    assert shop.ended(2) == ["succeeded"] * 2
    eventually(lambda: len(world.ask("/watches?state=success")["items"]) >= 2)
    shop.compose("down")
    shop.compose("up", "-d")
    eventually(lambda: all(world.run("status", name).code == 0 for name in ("shop-web", "shop-worker")))
    world.wait_until_up("shop-web", "shop-worker")
    roll_back(world, "shop-web", "shop-worker")
    assert (rig.version("shop-web-1"), rig.version("shop-worker-1")) == ("1", "1")


@pytest.mark.deep
@pytest.mark.parametrize("image_removed", [False, True])
def test_a_pruned_job_gets_its_own_earlier_image_or_the_message_says_so(world, rig, shop, received, image_removed):
    shop.up(edit=shop.separate_job)
    earlier = rig.docker("inspect", "--format={{.Image}}", "shop-migrate-1")
    manage(world, hooks=True)
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    shop.images.push("migrations", "latest", "2.0")
    shop.push("2")
    assert shop.ended(2) == ["succeeded"] * 2
    rig.docker("container", "prune", "--force")
    rig.docker("image", *(("rm", earlier) if image_removed else ("prune",)), "--force")
    roll_back(world, "shop-web", "shop-worker")
    if image_removed:
        wait_for(lambda: ". Compose may run the later image of its job migrate" in str(received), lambda: str(received))
    else:
        shop.compose("up", "-d")
        assert [each for each in shop.log() if "migrate" in each] == ["migrate 2.0", "migrate 1.0"]


@pytest.mark.deep
def test_a_failed_job_leaves_the_old_version_serving_and_the_next_image_arrives(world, rig, shop):
    def without_snapshots(services):
        for name in ("web", "worker"):
            services[name]["labels"] = services[name]["labels"] | {"fleetwarden.rollout.snapshot": "off"}

    shop.up(edit=without_snapshots)
    manage(world, hooks=True)
    started = rig.started("shop-web-1", "shop-worker-1", "shop-migrate-1")
    shop.push("broken")
    shop.ended(2)
    await_states(world, "failed")
    wait_for(lambda: "data that its job may have changed" in world.run("incidents").out, shop.log)
    for expected in ("its job migrate exited with code 3", "; last output: no such column"):
        assert expected in str(world.ask("/actions"))
    assert (rig.started("shop-web-1", "shop-worker-1", "shop-migrate-1"), len(rig.names())) == (started, 4)
    shop.push("3")
    shop.ended(4)
    await_states(world, "current")
    assert shop.log() == ["migrate broken", "migrate 3", "web 3", "worker 3"]
    assert "released outside" not in str(world.ask("/journal"))
    shop.compose("stop", "web", "worker")
    shop.compose("start")
    assert "migrate 1" not in shop.log()


@pytest.mark.deep
def test_a_failed_job_is_not_called_undone_if_a_neighbour_writes_to_its_volume(world, shop):
    shop.up()
    manage(world, hooks=True)
    shop.push("broken")
    shop.ended(2)
    wait_for(lambda: "data that its job may have changed" in world.run("incidents").out, shop.log)
    assert "migrate broken" in shop.log()


@pytest.mark.deep
@pytest.mark.parametrize("pruned", [False, True])
def test_a_job_runs_once_although_the_plane_is_killed(world, rig, shop, tmp_path, pruned):
    """The next plane's Compose is slow to answer."""
    (slow := tmp_path / "slow").mkdir()
    (slow / "docker").write_text('#!/bin/sh\nsleep 6; exec /usr/bin/docker "$@"\n')
    (slow / "docker").chmod(0o755)
    shop.up()
    manage(world, hooks=True)
    shop.in_db("touch /data/hold")
    shop.push("2")
    eventually(shop.log)
    world.planes[-1].ends(signal.SIGKILL)
    shop.in_db("rm /data/hold")
    if pruned:
        rig.docker("wait", "shop-migrate-1_fleetwarden-new")
        rig.docker("rm", "shop-migrate-1_fleetwarden-new")
    world.up(PATH=f"{slow}:{world.env['PATH']}")
    assert shop.ended(2) == ["failed" if pruned else "succeeded"] * 2
    assert shop.log() == ["migrate 2", *(["web 1", "worker 1"] if pruned else ["web 2", "worker 2"])]
    assert ("its result is unknown" in str(world.ask("/actions"))) == pruned


@pytest.mark.deep
@pytest.mark.parametrize("used", [False, True])
def test_a_job_that_only_a_profile_awaits_is_not_run(world, shop, used):
    def edit(services):
        once = SERVICE | {"image": shop.images.shop, "profiles": ["test"]}
        services["seed"] = once | {"command": ["sh", "-c", "echo seed >>/data/log"]}
        services["e2e"] = once | {"command": ["true"], "depends_on": {"seed": AWAITS["depends_on"]["migrate"]}}

    shop.up(edit=edit)
    if used:
        shop.compose("--profile=test", "up", "e2e")
        shop.in_db("rm /data/log")
    manage(world, hooks=True)
    shop.push("2")
    assert (shop.ended(2), shop.log()) == (["succeeded"] * 2, ["migrate 2", "web 2", "worker 2"])


@pytest.mark.deep
@pytest.mark.parametrize("needed", [True, False])
def test_a_one_shot_service_of_the_image_is_run_if_it_is_a_dependency_and_else_named(world, shop, needed):
    def edit(services):
        services["migrate"] |= {"restart": "on-failure", "labels": {}}
        services["web"]["depends_on"], services["worker"]["depends_on"] = ["migrate"] * needed, ["web"]

    shop.up(edit=edit)
    manage(world, hooks=True)
    shop.push("2")
    if needed:
        assert (shop.ended(2), shop.log()) == (["succeeded"] * 2, ["migrate 2", "web 2", "worker 2"])
    else:
        assert "migrate has its image and may be a migration" in str(shop.approval())


@pytest.mark.deep
@pytest.mark.parametrize("unseen", [False, True])
def test_a_job_that_exits_with_0_because_it_is_stopped_has_not_succeeded(world, rig, shop, unseen):
    def edit(services):
        services["migrate"]["command"] = ["sh", "-c", f"trap 'exit 0' TERM; {MIGRATES}"]
        for name in ("web", "worker", "db"):
            services[name] = services[name] | {"restart": "always"}

    shop.up(edit=edit)
    manage(world, hooks=True)
    shop.in_db("touch /data/hold")
    shop.push("2")
    eventually(shop.log)
    if unseen:
        world.planes[-1].ends(signal.SIGKILL)
        rig.script("stop-engine")
        rig.script("start-engine")
        world.up()
    else:
        rig.docker("stop", "shop-migrate-1_fleetwarden-new")
    assert shop.ended(2) == ["failed"] * 2
    assert "was stopped, so its result is unknown" in str(world.ask("/actions"))


@pytest.mark.deep
def test_the_command_for_a_rejected_application_updates_every_member_and_migrates_once(world, shop):
    shop.up()
    manage(world, tier="approval_required", hooks=True)
    shop.push("2")
    assert world.run("approvals", "reject", shop.approval()["id"], "--reason", "later").code == 0
    wait_for(lambda: "was rejected" in world.run("updates").out, shop.log)
    [command] = {each["command"] for each in world.ask("/updates")["items"]} - {""}
    world.write("policy.yml", json.dumps({"version": 1, "defaults": {"tier": "auto"}}))
    world.shell(command.replace("…", "now"))
    eventually(lambda: "worker 2" in shop.log())
    assert shop.log() == ["migrate 2", "web 2", "worker 2"]


@pytest.mark.deep
def test_a_job_of_a_set_runs_from_its_own_new_image(world, registry, shop):  # noqa: F811
    shop.up(edit=shop.separate_job, jobs="ask")
    manage(world, hooks=True)
    registry.push("migrations", "latest", "2.0")
    shop.push("2")
    assert "it runs its job shop-migrate" in str(approval := shop.approval())
    assert world.run("approvals", "grant", approval["id"]).code == 0
    shop.ended(2)
    await_states(world, "current")
    assert (shop.ended(2), shop.log()) == (["succeeded"] * 2, ["migrate 2.0", "web 2", "worker 2"])
    shop.compose("down")
    shop.compose("up", "-d")
    assert "migrate 1" not in shop.log()


@pytest.mark.deep
def test_an_override_file_names_the_image_of_the_job_too(world, shop, tmp_path):
    shop.up()
    override = tmp_path / "override.yml"
    docker = {"compose": {"project": "shop", "service": "web"}, "override_file": str(override)}
    entry = {"name": "web", "docker": docker, "rollout": {"jobs": "run"}, "watch": WATCH}
    world.write("fleet.yml", json.dumps({"version": 1, "services": [entry]}))
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    world.up()
    world.wait_until_up("web")
    shop.images.push("shop", "2", "2")
    assert world.run("deploy", "web", f"{shop.images.shop}:2", "--wait").code == 0
    eventually(lambda: world.ask("/watches?state=success")["items"])
    shop.compose("down")
    shop.compose("-f", str(override), "up", "-d")
    assert [each for each in shop.log() if "migrate" in each] == ["migrate 2"] * 2
    world.wait_until_up("web")
    shop.rig.docker("container", "prune", "--force")
    roll_back(world, "web")
    shop.compose("-f", str(override), "up", "-d")
    assert [each for each in shop.log() if "migrate" in each][2:] == ["migrate 1"]


@pytest.mark.deep
@pytest.mark.skipif(CONFIGURATION.compose.startswith("2"), reason="Compose 2 has no pre_start")
def test_a_pre_start_hook_runs_from_the_new_image_with_the_services_volumes_and_variables(world, rig, shop):
    hook = {"command": ["sh", "-c", "echo $$WHAT $$VERSION >>/data/log"]}
    shop.up(job=False, pre_start=[hook], environment={"WHAT": "hook"})
    manage(world, hooks=True)
    shop.push("2")
    assert shop.ended(2) == ["succeeded"] * 2
    assert (shop.log(), len(rig.names())) == (["hook 2", "web 2", "worker 2"], 3)


@pytest.mark.deep
def test_a_set_waits_until_each_of_its_images_has_the_version(world, rig, registry, tmp_path):  # noqa: F811
    labels = {"fleetwarden.follow": json.dumps({"track": "minor", "set": "shop"})}
    services = {name: SERVICE | {"image": f"{registry.host}/{name}:1.0.0", "labels": labels} for name in ("api", "ui")}
    (tmp_path / "compose.yml").write_text(json.dumps({"services": services, "volumes": {"data": {}}}))
    for name in services:
        registry.push(name, "1.0.0", "1.0.0")
    rig.docker("compose", "-p", "shop", "-f", str(tmp_path / "compose.yml"), "up", "-d")
    manage(world)
    registry.push("api", "1.1.0", "1.1.0")
    assert "shop-ui has no version 1.1.0 yet" in " ".join(check(world).split())
    registry.push("ui", "1.1.0", "1.1.0")
    check(world)
    eventually(lambda: finished(world, "deploy_service") == ["succeeded"] * 2)
    assert [rig.version(f"shop-{name}-1") for name in services] == ["1.1.0"] * 2


@pytest.mark.deep
def test_no_job_runs_unasked_beside_a_worker_that_follows_nothing(world, shop):
    shop.up(edit=lambda services: services["worker"].pop("labels"))
    manage(world, hooks=True)
    assert "leaves worker on the old image" in " ".join(world.run("doctor").out.split())
    shop.push("2")
    assert ("leaves worker on the old image" in str(shop.approval()), shop.log()) == (True, [])


@pytest.mark.deep
def test_volumes_from_is_no_change_of_the_files(world, shop):
    shop.up(job=False, volumes=[], volumes_from=["db"])
    manage(world, hooks=True)
    shop.push("2")
    assert (shop.ended(2), world.ask("/approvals")["items"]) == (["succeeded"] * 2, [])


@pytest.mark.deep
def test_a_database_outside_every_volume_holds_the_update(world, rig, shop):
    shop.up(job=False)
    rig.docker("exec", "shop-web-1", "touch", "/notes.db")
    manage(world, hooks=True)
    shop.push("2")
    wait_for(lambda: "/notes.db is in no volume" in str(world.ask("/updates")), lambda: world.run("updates").out)
    assert (shop.log(), world.run("rollout", "promote", "shop-web").code) == ([], 0)
    assert shop.ended(2) == ["succeeded"] * 2


@pytest.mark.deep
@not_on_podman("looks for the image before it validates mounts")
@pytest.mark.parametrize("strict", [False, True], ids=["volume", "mount"])
def test_a_data_folder_that_was_moved_holds_the_update(world, rig, shop, tmp_path, strict):
    (folder := tmp_path / "uploads").mkdir()
    (folder / "file").write_text("kept")
    mount = {"type": "bind", "source": str(folder), "target": "/uploads", "bind": {"create_host_path": not strict}}
    shop.up(job=False, edit=lambda of: of["web"].update(volumes=[*of["web"]["volumes"], mount]))
    manage(world, hooks=True)
    moved = folder.rename(tmp_path / "moved")
    rig.docker("exec", "shop-web-1", "sh", "-c", "echo a line to mask >/proc/1/fd/1")
    assert "a line to mask" in world.run("logs", "shop-web").out  # the search for secrets must not create the folder
    shop.push("2")
    wait_for(lambda: "uploads went missing on the host" in str(world.ask("/updates")), lambda: world.run("updates").out)
    assert (shop.log(), folder.exists()) == ([], False)
    moved.rename(folder)
    assert strict or world.run("rollout", "promote", "shop-web").code == 0
    assert shop.ended(2) == ["succeeded"] * 2
    assert rig.docker("exec", "shop-web-1", "cat", "/uploads/file") == "kept"


def slow_update(world, shop, **web):
    health = {"test": "test $$VERSION = 1 || test -e /data/go", "interval": "500ms", "start_period": "10m"}
    shop.up(job=False, healthcheck=health, restart="always", **web)
    manage(world, hooks=True)
    shop.push("2")
    wait_for(lambda: "web 2" in shop.log(), lambda: world.run("updates").out)


@pytest.mark.parametrize("network", ["bridge", "none"])
@not_on_podman("has no start lock")
@pytest.mark.deep
def test_compose_restart_during_an_update_does_not_start_the_old_container(world, rig, shop, network):
    slow_update(world, shop, network_mode=network)
    with pytest.raises(AssertionError, match="locked-by-fleetwarden"):
        shop.compose("restart", "web")
    shop.in_db("touch /data/go")
    shop.ended(2)
    eventually(lambda: rig.inspect(".State.Health.Status", "shop-web-1") == ["healthy"])
    assert (rig.version("shop-web-1"), "web 1" in shop.log()) == ("2", False)


@pytest.mark.deep
@not_on_podman("has no start lock")
def test_compose_restart_during_the_stop_of_the_old_container_does_not_start_the_new_one(world, rig, shop):
    shop.up(job=False, command=["sh", "-c", "echo web $$VERSION >>/data/log; sleep 999"], stop_grace_period="15s")
    manage(world, hooks=True)
    shop.push("2")
    wait_for(lambda: "locked-by" in rig.shell(["docker inspect $(docker ps -aq) || true"], "/"), rig.names)
    with pytest.raises(AssertionError, match="locked-by-fleetwarden"):
        shop.compose("restart", "web")

    def running():
        found = rig.docker("ps", "--quiet", "--filter=name=shop-web").split()
        assert len(found) <= 1, shop.log()
        return found

    wait_for(lambda: running() and finished(world, "deploy_service")[1:], lambda: world.run("updates").out)


@pytest.mark.deep
def test_a_service_serves_again_after_compose_up_during_its_update(world, rig, shop):
    slow_update(world, shop)
    with suppress(AssertionError):  # the old container may still be locked
        shop.compose("up", "-d", "web")
    shop.in_db("touch /data/go")
    shop.ended(2)
    eventually(lambda: rig.docker("ps", "--quiet", "--filter=name=shop-web", "--filter=health=healthy"))


@pytest.fixture
def received(world):
    with receiver() as (port, messages):
        targets, routes = {"hook": {"url": f"http://127.0.0.1:{port}/"}}, [{"to": ["hook"]}]
        world.write("notify.yml", json.dumps({"version": 1, "targets": targets, "routes": routes}))
        yield messages


@pytest.mark.deep
@pytest.mark.parametrize("by_rollback", [False, pytest.param(True, marks=pytest.mark.deep)])
def test_an_update_to_another_tag_names_its_file_and_reports_its_undoing(world, shop, received, by_rollback):
    def pages():
        return str([each for each in received if each["severity"] == "critical"])

    shop.images.push("shop", "1.0.0", "1")
    name = shop.images.shop.removesuffix(":latest")
    labels = {"fleetwarden.follow": "minor", "fleetwarden.follow.at_most": "off", "fleetwarden.write_tag": "false"}
    shop.up(job=False, image=f"{name}:1.0.0", labels=labels)
    manage(world, hooks=True, watch={"window_s": 300})
    shop.images.push("shop", "1.1.0", "2")
    check(world)
    assert shop.ended(1) == ["succeeded"]
    assert f"put {name}:1.1.0 into {shop.file}" in str(world.ask("/journal?kind=notice"))
    if by_rollback:
        assert world.run("rollback", "shop-web", "--keep-data").code == 0
        eventually(lambda: finished(world, "rollback_service") == ["succeeded"])
        assert f"{shop.file} names the tag {name}:1.0.0 again" in str(world.ask("/actions"))
    else:
        shop.compose("up", "-d")
        wait_for(lambda: "may fail on migrated data" in pages(), lambda: str(received))

"""A plane of 0.6.0 is killed while it copies or restores an application with its PostgreSQL. Today's code finishes."""

import json

import pytest

from tests.acceptance.containers.conftest import world  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_applications import SELF_APPROVAL
from tests.acceptance.containers.test_default_snapshots import approval_of
from tests.acceptance.containers.test_own_databases import MIGRATES, shop  # noqa: F401 (a fixture)
from tests.acceptance.containers.test_updates import check, registry  # noqa: F401 (a fixture)
from tests.compatibility.handover import upgrade_from
from tests.compatibility.test_upgrade_snapshots import await_verdict
from tests.live.recovery.waiting import wait_for
from tests.registries import SERVES

# ruff: noqa: F811 - the fixtures above
pytestmark = [pytest.mark.needs("docker"), pytest.mark.needs("registry"), pytest.mark.needs("postgresql")]
CONTAINERS = ("shop-web-1", "shop-db-1")
# The release's copier stops at PostgreSQL's control file, which lies among other changed files, until it gets SIGUSR1.
HOLD = """
import signal, sys
def hold(self, live, *more, proceed={method}):
    if sys.argv[1] == "{task}" and live.name == "pg_control":
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
        report(held=True)
        signal.sigwait([signal.SIGUSR1])
    return proceed(self, live, *more)
{method} = hold
"""
PRELUDE = """
from fleetwarden.adapters.substrates.docker.client import helper_containers
sources = helper_containers._sources("copier")
sources[next(reversed(sources))] += {hold!r}
"""
# A copier outlives its plane. If it is killed too, as in a power cut, today's copier goes on from its files.
GOES_ON, KILLED = "USR1", "KILL"


def with_held_copier(world, tmp_path_factory, **where):
    return upgrade_from("b954428b", world, tmp_path_factory, PRELUDE.format(hold=HOLD.format(**where)))


def held_copier(world, rig):
    def find():
        for name in rig.docker("ps", "--format={{.Names}}", "--filter=name=fleetwarden-").split():
            if "held" in rig.script("run", "sh", "-c", f"docker logs {name} || true"):
                return name
        return None

    return wait_for(find, lambda: world.run("status").out)


@pytest.mark.deep
def test_in_the_middle_of_a_copy_the_update_ends_with_a_whole_snapshot(world, rig, shop, tmp_path_factory):
    upgrade = with_held_copier(world, tmp_path_factory, task="copy", method="Pass._visit_file")
    shop.up(mounts=["/files"])
    world.write("policy.yml", json.dumps(SELF_APPROVAL))
    shop.images.push("shop", "latest", "2", f"{MIGRATES}; {SERVES}")
    check(world)
    copier = held_copier(world, rig)
    upgrade(killed=True)

    assert rig.inspect(".State.Running", *CONTAINERS) == ["false"] * 2
    rig.docker("kill", f"--signal={GOES_ON}", copier)
    assert shop.ended("deploy") == ["succeeded"]
    await_verdict(world)
    assert shop.sql("select count(body) from notes") == "20"
    world.run("rollback", "shop-web", "--with-data", "--reason", "it is wrong")
    assert world.run("approvals", "grant", approval_of(world)).code == 0
    assert shop.ended("rollback") == ["succeeded"]
    shop.assert_serves_every_row()


@pytest.mark.deep
@pytest.mark.parametrize("signal", [GOES_ON, KILLED])
def test_in_the_middle_of_a_restore_nothing_starts_until_the_data_is_back(world, rig, shop, tmp_path_factory, signal):
    upgrade = with_held_copier(world, tmp_path_factory, task="restore", method="Restore._restore_file")
    shop.up(mounts=["/files"])
    shop.images.push("shop", "latest", "2", f"{MIGRATES}; exit 3")
    check(world)
    copier = held_copier(world, rig)
    upgrade(killed=True)

    assert rig.inspect(".State.Running", *CONTAINERS) == ["false"] * 2
    rig.docker("kill", f"--signal={signal}", copier)
    assert shop.ended("deploy") == ["failed"]
    shop.assert_serves_every_row()
    assert world.ask("/approvals")["items"] == []
    assert [each["unique_writes"] for each in world.ask("/services/shop-web/snapshots")["items"]] == [True, False]

"""A plane that is killed during a long call repairs the service once it is back, without waiting for the deadline."""

import os
import signal

import pytest

from tests.acceptance.cli.world import world_in
from tests.acceptance.planes.world import POLICY, eventually


def registry(folder, version):
    """Version 2 becomes ready only with the file `ready-2`, and has ten minutes for that."""
    health = f"{{command: [test, -e, '{folder}/ready-{{version}}'], start_grace_s: 600}}"
    process = f"{{command: [sleep, '1000'], health: {health}}}"
    return f"version: 1\nservices: [{{name: web, version: '{version}', replicas: 2, process: {process}}}]"


def kill_everything_in_a_deploy(world, write, folder):
    (folder / "ready-1").touch()
    write("policy.yml", POLICY)
    write("fleet.yml", registry(folder, 1))
    plane = world.up()
    eventually(lambda: len(world.pids("web")) == 2, plane.text)
    before = set(world.pids("web"))
    write("fleet.yml", registry(folder, 2))
    eventually(lambda: set(world.pids("web")) - before, plane.text)
    plane.process.kill()
    plane.process.wait()
    for pid in world.pids("web"):
        os.kill(pid, signal.SIGKILL)
    eventually(lambda: not world.pids("web"), plane.text)
    (folder / "ready-2").touch()
    plane = world.up()
    eventually(lambda: len(world.pids("web")) == 2, plane.text)
    assert len(list(folder.glob("**/planes/*.lock"))) == 1


def test_on_sqlite(tmp_path):
    with world_in(tmp_path) as world:
        kill_everything_in_a_deploy(world, world.write, tmp_path)


@pytest.mark.deep
@pytest.mark.needs("postgresql")
def test_on_postgresql_where_the_lease_covers_the_call(make_hosts, tmp_path):
    hosts = make_hosts()
    kill_everything_in_a_deploy(hosts.h1.world, hosts.write, tmp_path)

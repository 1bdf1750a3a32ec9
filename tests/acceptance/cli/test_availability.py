"""Restarts and stops of real processes, judged by what their clients see."""

import contextlib
import sys
import urllib.request

import psutil
import pytest

from tests.acceptance.cli.world import eventually
from tests.adapters.substrates.process.yard import free_ports

# At SIGTERM each replica records how many of the others accept connections.
SERVER = """\
import os, signal, socket, sys, time
first, own = map(int, sys.argv[1:])
peers = {first, first + 1, first + 2} - {own}
if os.path.exists("broken"):
    sys.exit(1)
def stop(*_):
    with open("peers", "a") as file:
        print(sum(socket.socket().connect_ex(("127.0.0.1", port)) == 0 for port in peers), file=file)
    sys.exit()
signal.signal(signal.SIGTERM, stop)
time.sleep(0.5)
server = socket.create_server(("127.0.0.1", own))
while True:
    server.accept()[0].close()
"""
RESTART = ("action", "propose", "restart", "web", "--reason", "test", "--wait")


@pytest.mark.req("REC-10")
def test_a_restart_keeps_two_of_three_replicas_serving_also_if_new_ones_fail(world):
    port = free_ports(3)
    world.write("server.py", SERVER)
    process = {"command": [sys.executable, "server.py", str(port), "{port}"], "port": port, "health": {"tcp": "{port}"}}
    world.write("fleet.yml", f"version: 1\nservices: [{{name: web, replicas: 3, process: {process}}}]")
    world.up(until="Try:")
    eventually(lambda: world.ask("/services/web")["reason"] == "as declared")
    assert world.run(*RESTART).code == 0
    assert (world.config / "peers").read_text().split() == ["2", "2", "2"]
    before = set(world.pids("web"))
    eventually(
        lambda: (
            {replica["pid"] for replica in world.ask("/services/web")["instances"] if replica["status"] == "up"}
            == before
        )
    )
    world.write("broken", "")
    assert world.run(*RESTART).code == 1
    assert len(before & set(world.pids("web"))) == 2


def test_down_stops_dependants_before_their_dependencies(world):
    world.write("run.sh", 'trap "sleep $2; echo $1 >> order; exit" TERM; touch $1.ready; while :; do sleep 0.1; done')
    app = '{name: app, depends_on: [db], process: {command: [sh, run.sh, app, "1"]}}'
    world.write(
        "fleet.yml", f'version: 1\nservices: [{app}, {{name: db, process: {{command: [sh, run.sh, db, "0"]}}}}]'
    )
    world.up(until="Try:")
    eventually(lambda: len(list(world.config.glob("*.ready"))) == 2)
    assert world.run("down", "--services").code == 0
    assert (world.config / "order").read_text().split() == ["app", "db"]


@pytest.mark.needs("nginx")
def test_nginx_is_restarted_once_after_its_master_is_killed_and_leaves_no_worker(world):
    port = free_ports()
    paths = " ".join(f"{name}_temp_path tmp;" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    http = f"access_log off; {paths} server {{ listen 127.0.0.1:{port}; return 200; }}"
    world.write("nginx.conf", f"daemon off; pid nginx.pid; worker_processes 2; events {{}} http {{ {http} }}")
    process = f"command: [nginx, -p, ., -e, stderr, -c, nginx.conf], port: {port}, health: {{tcp: {port}}}"
    world.write("fleet.yml", f"version: 1\nservices: [{{name: web, process: {{{process}}}}}]")
    world.up(until="Try:")
    master = psutil.Process(int(world.run("status", "web", "--pid", "0").out))
    eventually(lambda: len(master.children()) == 2)
    workers = master.children()
    try:
        master.kill()
        eventually(lambda: world.ask("/executions?kind=restart_service")["items"])
        assert [execution["ok"] for execution in world.ask("/executions?kind=restart_service")["items"]] == [True]
        eventually(
            lambda: not any(worker.is_running() for worker in workers) and world.ask("/services/web")["status"] == "up"
        )
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=60) as response:
            assert response.status == 200
    finally:  # nginx also erases the variable by which the world finds its processes
        world.run("down", "--services")
        for worker in workers:
            with contextlib.suppress(psutil.NoSuchProcess):
                worker.kill()

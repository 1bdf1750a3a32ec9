"""Restarts and stops of real processes, judged by what their clients see."""

import contextlib
import json
import os
import signal
import socket
import sys
import urllib.request
from pathlib import Path

import psutil
import pytest

from tests.acceptance.cli.world import AUTO, eventually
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


@pytest.mark.deep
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


@pytest.mark.deep
def test_down_stops_a_service_that_was_rolled_back_from_its_declared_version(world):
    def declare(version):
        process = {"command": ["sh", "-c", "exec sleep 600", "{version}"], "versions": {"1": {}, "2": {}}}
        services = [{"name": "web", "version": version, "process": process}]
        world.write("fleet.yml", json.dumps({"version": 1, "services": services}))

    def succeeded(kind):
        return (kind, "succeeded") in [(action["kind"], action["state"]) for action in world.ask("/actions")["items"]]

    declare("1")
    world.up(until="Try:")
    eventually(lambda: succeeded("start_service"))
    declare("2")
    eventually(lambda: succeeded("deploy_service"))
    rollback = world.run("action", "propose", "rollback", "web", "--version", "1", "--reason", "test", "--wait")
    assert rollback.code == 0, rollback
    assert world.run("down", "--services").code == 0
    assert world.pids("web") == []


@pytest.mark.deep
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


def serve(world, process, **fields):
    world.write("fleet.yml", json.dumps({"version": 1, "services": [{"name": "web", "process": process, **fields}]}))


def restarts(world):
    return [execution["ok"] for execution in world.ask("/executions?kind=restart_service")["items"]]


@pytest.mark.deep
@pytest.mark.needs("gunicorn")
def test_gunicorn_is_restarted_once_after_its_master_is_killed(world):
    port = free_ports()
    command = ["gunicorn", "--workers=2", "--bind=127.0.0.1:{port}", "wsgiref.simple_server:demo_app"]
    serve(world, {"command": command, "port": port, "health": {"http": "http://127.0.0.1:{port}/"}})
    world.up(until="Try:")
    eventually(lambda: len(world.pids("web")) == 3)
    before = set(world.pids("web"))
    os.kill(int(world.run("status", "web", "--pid", "0").out), signal.SIGKILL)
    eventually(lambda: restarts(world) and len(set(world.pids("web")) - before) == 3)
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/", timeout=60) as response:
        assert (response.status, restarts(world), before & set(world.pids("web"))) == (200, [True], set())


@pytest.mark.deep
def test_a_repair_runs_the_last_definition_and_an_edited_one_is_judged_as_a_deploy(world):
    def ran():
        return (world.config / "ran").read_text().split()

    world.write("ran", "")
    world.write("policy.yml", AUTO + "  - {kind: deploy_service, target: web, tier: forbidden}")
    serve(world, {"command": ["sh", "-c", "echo old >> ran; test ! -e broken && exec sleep 600"]})
    world.up(until="Try:")
    serve(world, {"command": ["sh", "-c", "echo new >> ran; exec sleep 600"]})
    eventually(lambda: "older definition" in world.ask("/services/web")["reason"])
    assert "rules of deploy_service apply" in " ".join(" ".join(world.run(*RESTART)[1:]).split())
    world.write("broken", "")
    os.kill(world.pids("web")[0], signal.SIGKILL)
    eventually(lambda: len(world.ask("/decisions?state=deny")["items"]) > 1)
    assert (ran()[:2], "new" in ran()) == (["old", "old"], False)
    world.write("policy.yml", AUTO)
    eventually(lambda: ran()[-1] == "new")


@pytest.mark.deep
def test_a_program_that_daemonizes_is_named_as_such(world):
    serve(world, {"command": ["sh", "-c", "sleep 600 &"]})
    world.up()
    eventually(lambda: "seems to have daemonized" in json.dumps(world.ask("/services/web")))


@pytest.mark.deep
def test_a_deleted_log_is_drained_also_by_the_next_plane_which_raises_its_descriptor_limit(world):
    serve(world, {"command": ["sh", "-c", "echo hello; exec sleep 600"]})
    world.up(until="Try:").ends(signal.SIGTERM)
    log = world.data / "logs" / "web-0.log"
    log.unlink()
    plane = world.start(["prlimit", "--nofile=256:4096", "fleetwarden", "up"], until="Console ")
    eventually(lambda: Path(f"/proc/{world.pids('web')[0]}/fd/1").stat().st_size == 0)
    assert log.read_text() == "hello\n"
    assert psutil.Process(plane.process.pid).rlimit(psutil.RLIMIT_NOFILE) == (4096, 4096)


@pytest.mark.deep
def test_cpu_and_ram_of_child_processes_drive_scaling_without_a_metrics_server(world):
    world.write("busy", "")
    signals = [{"signal": "cpu", "target": 2}, {"signal": "ram", "target": 1e9}]
    command = ["sh", "-c", "timeout 60 sh -c 'while test -e busy; do :; done'; exec sleep 600"]
    serve(world, {"command": command}, scaling={"max": 2, "signals": signals, "cooldown_s": 0})
    world.up(FLEET_AUTOSCALER="1", FLEET_AUTOSCALER_INTERVAL="1")
    eventually(lambda: world.ask("/executions?kind=scale_service")["items"])
    (world.config / "busy").unlink()
    eventually(lambda: len(world.pids("web")) == 1)
    assert [item["value"] > 100_000 for item in world.ask("/signals")["items"] if item["signal"] == "ram"] == [True]


@pytest.mark.deep
def test_freeze_gets_through_while_idle_connections_fill_every_slot(world):
    port = int(world.up().url.rstrip("/").rpartition(":")[2])
    with contextlib.ExitStack() as idle:
        for _ in range(600):
            idle.enter_context(socket.create_connection(("127.0.0.1", port)))
        assert world.run("freeze", "on", "--reason", "test").code == 0


@pytest.mark.deep
def test_several_approvals_are_answered_by_one_command(world):
    world.write("policy.yml", "version: 1")
    world.up()
    eventually(lambda: len(world.ask("/approvals?state=pending")["items"]) == 2)
    assert world.run("approvals", "grant", "A-9", "A-1").code == 1
    assert len(world.json("approvals", "reject", "--all")["items"]) == 1
    eventually(lambda: world.pids("web"))
    assert world.pids("worker") == []

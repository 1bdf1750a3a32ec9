"""A real plane waits for the work of real processes. Each one serves the file that says how busy it is."""

import json
import os
import signal
import sys
from pathlib import Path

import pytest

from tests.acceptance.cli.world import SETTINGS, eventually, world_in
from tests.prometheus import free_port

FINISHES = "trap 'while [ -e hold ]; do sleep 0.1; done; echo $0 >> finished; exit' TERM; while :; do sleep 0.1; done"
FAST = "FLEET_AUTOSCALER=1\nFLEET_AUTOSCALER_INTERVAL=1\nDEPLOY_WATCH_WINDOW=2\nDEPLOY_WATCH_POLL=1\n"
COMMAND = {"command": ["cat", "work-{index}"]}


class Fleet:
    def __init__(self, world):
        self.world = world
        self.service = {"name": "web", "version": "1", "process": {"command": ["sleep", "900"]}}
        world.write(".env", SETTINGS + FAST)

    def declare(self, **keys):
        self.service |= keys
        self.world.write("fleet.yml", json.dumps({"version": 1, "services": [self.service]}))

    def up(self, *work, **keys):
        self.work(*work)
        self.declare(replicas=len(work), **keys)
        self.world.up()
        self.world.wait_until_up("web")
        return self.pids()

    def work(self, *amounts):
        for index, amount in enumerate(amounts):
            self.world.write(f"work-{index}", str(amount))

    def view(self):
        return self.world.ask("/services/web")

    def pids(self):
        return {each["id"]: each["pid"] for each in self.view()["instances"]}

    def says(self, words):
        eventually(lambda: words in self.view()["reason"] or print(self.view()["reason"]), words)


@pytest.fixture
def fleet(tmp_path):
    with world_in(tmp_path) as world:
        yield Fleet(world)


def lives(pid):
    status = Path(f"/proc/{pid}/stat")
    return status.exists() and ") Z " not in status.read_text()


def test_a_removed_process_finishes_its_work_beside_a_scale_up_and_after_the_plane_has_died(fleet):
    (fleet.world.config / "hold").touch()
    first = fleet.up(0, 0, process={"command": ["sh", "-c", FINISHES, "{index}"]})
    fleet.declare(replicas=1)
    eventually(lambda: len(fleet.pids()) == 1)
    [removed] = first.keys() - fleet.pids().keys()
    fleet.declare(replicas=2)
    eventually(lambda: len(fleet.pids()) == 2)
    assert "2" in fleet.pids()
    fleet.world.planes[0].ends(signal.SIGKILL)
    fleet.world.up()
    assert lives(first[removed])
    (fleet.world.config / "hold").unlink()
    eventually(lambda: not (fleet.world.data / f"processes/web/{removed}.json").exists())
    assert (fleet.world.config / "finished").read_text().split() == [removed]


@pytest.mark.deep
def test_a_process_that_outlasts_its_declared_grace_period_is_killed(fleet):
    (fleet.world.config / "hold").touch()
    [pid] = fleet.up(0, process={"command": ["sh", "-c", FINISHES, "{index}"], "stop_grace_s": 4}).values()
    fleet.declare(replicas=0)
    eventually(lambda: not lives(pid))
    assert not (fleet.world.config / "finished").exists()


@pytest.mark.deep
def test_without_a_reading_the_replica_with_the_least_cpu_goes(fleet):
    script = "[ $0 = 0 ] && exec sleep 900; while :; do :; done"
    first = fleet.up(0, 0, process={"command": ["sh", "-c", script, "{index}"]})
    fleet.declare(replicas=1)
    eventually(lambda: fleet.pids() == {"1": first["1"]})


def test_the_autoscaler_takes_only_idle_replicas_and_says_what_it_waits_for(fleet):
    fleet.world.write(
        "signals.yml", "signals: {jobs: {source: pushed, kind: queue, aggregation: fleet_total, unit: items}}"
    )
    scaling = {"min": 0, "max": 3, "signal": "jobs", "target": 1, "cooldown_s": 0, "scale_down_step": 3}
    scaling |= {"scale_down_stabilization_samples": 1}
    first = fleet.up(0, "garbage", 2, busy=COMMAND, scaling=scaling)

    def at_no_load(holds):
        push = ("signals", "push", "test", "web", "--kind=queue", "--unit=items", "--value=0")
        eventually(lambda: fleet.world.run(*push).code == 0 and holds())

    at_no_load(lambda: "waits for the work" in fleet.view()["reason"])
    assert fleet.pids() == {"1": first["1"], "2": first["2"]}
    explained = " ".join(fleet.world.run("explain", "web").out.split())
    assert "#1 work unknown (the last line of its command's output is not a number" in explained
    assert "#2 busy with 2" in explained
    assert "fleetwarden scale web 0 --for 1m" in explained
    fleet.work(0, 1, 0)
    at_no_load(lambda: fleet.pids() == {"1": first["1"]})
    fleet.declare(scaling=scaling | {"max": 0})
    at_no_load(lambda: not fleet.pids())
    assert "has more replicas than its max" in str(fleet.world.ask("/journal?kind=notice"))


def test_an_update_replaces_the_idle_replica_first_and_a_repair_does_not_wait(fleet):
    port = free_port()
    process = {
        "command": [sys.executable, "-m", "http.server", "-b", "127.0.0.1", "-d", "{index}", "{port}"],
        "port": port,
    }
    process["health"] = {"tcp": "{port}"}

    def streams(*counts):
        for index, count in enumerate(counts):
            (fleet.world.config / str(index)).mkdir(exist_ok=True)
            fleet.world.write(f"{index}/status", json.dumps({"streams": [{}] * count}))

    streams(1, 0)
    first = fleet.up(0, 0, process=process, busy={"http": "http://{address}:{port}/status?key=k", "value": "streams.#"})
    fleet.declare(version="2")
    fleet.says("for the work of #0 (1 in progress)")
    assert [each["version"] for each in fleet.view()["instances"]] == ["1", "2"]
    assert lives(first["0"])
    streams(0, 3)
    eventually(lambda: fleet.view()["observed"]["version"] == "2" and not fleet.view()["open_action"])
    os.kill(crashed := fleet.pids()["1"], signal.SIGKILL)
    eventually(lambda: fleet.pids()["1"] not in (crashed, None))


def test_an_overdue_update_is_announced_and_a_person_goes_ahead_knowing_the_cost(fleet):
    first = fleet.up(1, busy=COMMAND | {"wait_s": 2})
    fleet.declare(version="2")
    eventually(lambda: "web is still busy, so the update keeps waiting" in str(fleet.world.ask("/status")["concerns"]))
    assert fleet.pids() == first
    ran = fleet.world.run("deploy", "web", "2", "--reason", "now")
    assert ran.code == 0, ran
    assert "it does not wait for the work of #0 (1 in progress)" in " ".join(ran.out.split())
    eventually(lambda: fleet.view()["observed"]["version"] == "2" and not fleet.world.ask("/status")["concerns"])

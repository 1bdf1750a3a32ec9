"""Supervising real processes, beside supervisord: start time, idle CPU and time to repair.

Each supervisor runs as its own command with its default logging, and is measured from outside.
"""

import contextlib
import json
import os
import signal
import statistics
import subprocess
import sys
import time

import psutil
import pytest

from fleetwarden.controllers.runtime import rest

IDLE_S = 15.0  # a multiple of the reconciler's interval
KILLS = 5
WATCH_S = 5
POLICY = """version: 1
defaults: {rate_limit: {max: 1000, window_s: 60}, blast_radius: {max_targets: 100000, window_s: 60}}
rules: [{kind: "*_service", target: "*", tier: auto}]
"""
SETTINGS = f"""FLEET_RECONCILER=1
FLEET_RECONCILER_INTERVAL=5
FLEET_RECONCILER_MAX_ACTIONS=1000
FLEET_ACTUATOR=process
FLEET_DATA_DIR=data
FLEET_HTTP_PORT=0
DEPLOY_WATCH_WINDOW={WATCH_S}
DEPLOY_WATCH_POLL=2
"""


def fleetwarden(folder, commands):
    services = "".join(
        f"  - {{name: s{number}, process: {{command: [sh, -c, '{command}']}}}}\n"
        for number, command in enumerate(commands)
    )
    (folder / "fleet.yml").write_text("version: 1\nservices:\n" + services)
    (folder / "policy.yml").write_text(POLICY)
    (folder / ".env").write_text(SETTINGS)
    return [sys.executable, "-m", "fleetwarden", "up", "--config", str(folder)]


def supervisord(folder, commands):
    programs = "".join(
        f"[program:s{number}]\ncommand=sh -c '{command}'\nautorestart=true\nredirect_stderr=true\n"
        for number, command in enumerate(commands)
    )
    header = f"[supervisord]\nnodaemon=true\nminfds=8192\nchildlogdir={folder}\n"
    (folder / "supervisord.conf").write_text(header + programs)
    return [sys.executable, "-m", "supervisor.supervisord", "-c", str(folder / "supervisord.conf")]


class Supervised:
    """A supervisor and its services, each of which appends its pid to one file as it starts."""

    def __init__(self, configure, folder, size):
        folder.mkdir()
        self._started, self._output = folder / "started", folder / "output"
        self._started.touch()
        command = configure(folder, [f"echo $$ >> {self._started}; exec sleep 900"] * size)
        with self._output.open("w") as output:
            self.process = psutil.Popen(command, cwd=folder, stdout=output, stderr=subprocess.STDOUT)

    def pids(self):
        return [int(line) for line in self._started.read_text().split()]

    def wait_for_starts(self, count, step_s):
        deadline = time.monotonic() + 600
        while self._started.read_bytes().count(b"\n") < count:
            assert time.monotonic() < deadline
            assert self.process.poll() is None
            time.sleep(step_s)

    def cpu_s(self):
        """Reads the process's CPU clock, as clock_getcpuclockid names it; /proc would round to 10 ms."""
        return time.clock_gettime(~self.process.pid << 3 | 2)

    def wait_until_quiet(self, quiet_s):
        """Wait until it has logged nothing for that long, so that the work that follows the starts is over."""
        deadline = time.monotonic() + 600
        logs = [self._output, *self._output.parent.glob("data/plane.log")]
        while time.time() - max(log.stat().st_mtime for log in logs) < quiet_s:
            assert time.monotonic() < deadline
            time.sleep(0.1)

    def repair_ms(self, index):
        pids, killed = self.pids(), time.monotonic()
        os.kill(pids[index], signal.SIGKILL)
        self.wait_for_starts(len(pids) + 1, 0.001)
        took_s = time.monotonic() - killed
        time.sleep(0.3)
        return 1000 * took_s

    def close(self):
        children = self.process.children()
        self.process.kill()
        self.process.wait()
        for child in children:
            with contextlib.suppress(psutil.NoSuchProcess):
                child.kill()


def measure(configure, folder, size):
    began = time.monotonic()
    with contextlib.closing(Supervised(configure, folder, size)) as fleet:
        fleet.wait_for_starts(size, 0.02)
        results = {"Start them all, s": time.monotonic() - began, "The same, CPU s": fleet.cpu_s()}
        fleet.wait_until_quiet(WATCH_S + rest.AFTER_S if configure is fleetwarden else 2)
        before = fleet.cpu_s()
        time.sleep(IDLE_S)
        results["Idle, % of a core"] = 100 * (fleet.cpu_s() - before) / IDLE_S
        results["Memory, MB"] = fleet.process.memory_info().rss / 1e6
        assert len(fleet.pids()) == size
        repairs = [fleet.repair_ms(index) for index in range(KILLS)]
    return results | {"Repair, ms": statistics.median(repairs)}


@pytest.mark.parametrize("size", [100, 1_000])
def test_real_processes(figures, tmp_path, size):
    pytest.importorskip("supervisor", reason="run `make bench-deps`")
    ours, peer = (measure(configure, tmp_path / configure.__name__, size) for configure in (fleetwarden, supervisord))
    for name, value in ours.items():
        row = {"Measure": name, "Processes": size, "fleetwarden": value, "supervisord": peer[name]}
        figures("Real processes", row | {"Ratio": value / peer[name]})


def test_a_repair_during_a_wave_of_deploys(figures, tmp_path):
    deploys, folder = 120, tmp_path / "fleet"

    def declare(version):
        def entry(name, version):
            command = f"echo $$ >> {folder}/{name}.pids; echo $$ >> {folder}/started; exec sleep 900"
            process = {"command": ["sh", "-c", command, "{version}"], "versions": {"1": {}, "2": {}}}
            return {"name": name, "version": version, "process": process}

        services = [entry(f"s{number}", version) for number in range(deploys)]
        services += [entry(f"victim{number}", "1") for number in range(KILLS + 1)]
        (folder / "next").write_text(json.dumps({"version": 1, "services": services}))
        (folder / "next").replace(folder / "fleet.yml")

    def configure(folder, _commands):
        command = fleetwarden(folder, [])
        declare("1")
        return command

    def repair_ms(number):
        file, killed = folder / f"victim{number}.pids", time.monotonic()
        os.kill(int(file.read_text()), signal.SIGKILL)
        while len(file.read_text().split()) < 2:
            assert time.monotonic() < killed + 600
            time.sleep(0.001)
        return 1000 * (time.monotonic() - killed)

    with contextlib.closing(Supervised(configure, folder, 0)) as fleet:
        fleet.wait_for_starts(deploys + KILLS + 1, 0.02)
        fleet.wait_until_quiet(WATCH_S + 1)
        idle_ms = statistics.median(map(repair_ms, range(KILLS)))
        before = len(fleet.pids())
        declare("2")
        fleet.wait_for_starts(before + 1, 0.001)
        wave_ms = repair_ms(KILLS)
        overtaken = deploys - (len(fleet.pids()) - before - 1)
        fleet.wait_for_starts(before + deploys + 1, 0.02)
    row = {"Deploys": deploys, "Repair when idle, ms": idle_ms, "Repair in the wave, ms": wave_ms}
    figures("Real processes", row | {"Deploys overtaken": overtaken})

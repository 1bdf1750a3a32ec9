"""Supervising real processes, beside supervisord: start time, idle CPU and time to repair.

Each supervisor runs as its own command with its default logging, and is measured from outside through /proc.
"""

import contextlib
import os
import signal
import statistics
import subprocess
import sys
import time

import psutil
import pytest

IDLE_S = 30.0
KILLS = 9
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
        self._started = folder / "started"
        self._started.touch()
        command = configure(folder, [f"echo $$ >> {self._started}; exec sleep 900"] * size)
        with (folder / "output").open("w") as output:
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
        return sum(self.process.cpu_times()[:2])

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
        figures = {"start_s": time.monotonic() - began, "start_cpu_s": fleet.cpu_s()}
        time.sleep(3 * WATCH_S)  # the watches of the starts end
        before = fleet.cpu_s()
        time.sleep(IDLE_S)
        figures["idle_percent"] = 100 * (fleet.cpu_s() - before) / IDLE_S
        assert len(fleet.pids()) == size
        repairs = []
        for number, pid in enumerate(fleet.pids()[:KILLS], start=1):
            killed = time.monotonic()
            os.kill(pid, signal.SIGKILL)
            fleet.wait_for_starts(size + number, 0.001)
            repairs.append(1000 * (time.monotonic() - killed))
            time.sleep(0.7)
        figures["repair_ms"] = statistics.median(repairs)
    return {name: round(value, 2) for name, value in figures.items()}


@pytest.mark.parametrize("size", [100, 1_000])
def test_real_processes(benchmark, tmp_path, size):
    pytest.importorskip("supervisor", reason="run `make bench-deps`")

    def compare():
        return {peer.__name__: measure(peer, tmp_path / peer.__name__, size) for peer in (fleetwarden, supervisord)}

    benchmark.extra_info.update(benchmark.pedantic(compare, rounds=1))
    print(size, benchmark.extra_info)

"""Real llama.cpp servers and real RQ workers. Their own clients and jobs say which work was cut off."""

import json
import subprocess
import sys
import time
from pathlib import Path
from random import Random
from threading import Event, Thread
from typing import NamedTuple

import redis
import rq

from tests import llama
from tests.brokers import redis_server

HERE = Path(__file__).parent


class Piece(NamedTuple):
    """One answer or job. For one that was cut, `stopped` is when its replica was told to stop, or later."""

    began: float
    stopped: float
    finished: bool


class Answers:
    signal, signals, port = "requests", {}, 8080

    def __init__(self, folder, stack):
        self._stack, self._log, self._sent = stack, folder / "answers", 0
        model = llama.write_model(folder / "models")
        self.mounts, self.env = [str(model), *llama.mounts()], {}
        self.command = [str(llama.server()), "--model", str(model / "model.gguf"), "--metrics", "--offline"]
        self.command += ["--no-webui", "-t", "1", "--threads-http", "12", "--parallel", "4", "--context-shift"]

    def command_on(self, host, port):
        return [*self.command, "--host", host, "--port", str(port)]

    def connect(self, site):
        command = [*site.inside, sys.executable, HERE / "clients.py", *site.addresses()]
        log = self._stack.enter_context(self._log.open("w"))
        self._clients = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, text=True, bufsize=1)
        self._stack.enter_context(self._clients)
        self._stack.callback(self._clients.kill)

    def send(self, seconds):
        self._sent += 1
        self._clients.stdin.write(f"{seconds}\n")

    def pieces(self):
        """llama.cpp cancels its answers at SIGTERM."""
        return [Piece(**json.loads(line)) for line in self._log.read_text().splitlines()]

    def in_progress(self):
        return self._sent - len(self.pieces())


class Jobs:
    signal, port = "jobs", None

    def __init__(self, folder, stack):
        (broker := folder / "broker").mkdir()
        server = stack.enter_context(redis_server(broker, "--unixsocket", str(broker / "s")))
        url, self._sent = f"redis://127.0.0.1:{server.port}", 0
        self._redis = stack.enter_context(redis.Redis.from_url(url))
        self.signals = {"sources": {"broker": {"url": url}}, "signals": {"jobs": {"rq": "default"}}}
        folders = (HERE, broker, sys.prefix, sys.base_prefix, "/lib", "/lib64", "/usr/lib")
        self.mounts, self.env = [str(each) for each in folders if Path(each).exists()], {"PYTHONPATH": str(HERE)}
        self.command = [sys.executable, "-m", "rq.cli", "worker", "--url", f"unix://{broker}/s"]

    def command_on(self, _host, _port):
        return self.command

    def connect(self, _site):
        self._queue = rq.Queue(connection=self._redis)

    def send(self, seconds):
        self._sent += 1
        self._queue.enqueue("jobs.work", self._sent, seconds, job_id=f"job{self._sent}")
        for entry in self._redis.zrange("rq:wip:default", 0, -1):  # RQ counts a job that was cut for minutes
            alive = self._redis.hget(f"work:{entry.decode().partition(':')[0].removeprefix('job')}", "alive")
            if alive and time.time() - float(alive) > 3:
                self._redis.zrem("rq:wip:default", entry)

    def _records(self):
        return [record for number in range(self._sent) if (record := self._redis.hgetall(f"work:{number + 1}"))]

    def pieces(self):
        return [Piece(float(each[b"began"]), float(each[b"stopped"]), b"finished" in each) for each in self._records()]

    def in_progress(self):
        running = (b"finished" not in each and time.time() - float(each[b"alive"]) < 3 for each in self._records())
        return len(self._queue) + sum(running)


class Load:
    """Seeded arrivals, for as long as its block lasts. `concurrency(seconds since its start)` is their mean."""

    def __init__(self, workload, length_s, concurrency):
        self._stop = Event()
        self._thread = Thread(target=self._run, args=(workload, length_s, concurrency))

    def _run(self, workload, length_s, concurrency):
        random, at_s = Random(0), 0
        while not self._stop.wait(gap_s := random.expovariate(concurrency(at_s) / length_s)):
            at_s += gap_s
            workload.send(length_s * random.uniform(0.5, 1.5))

    def __enter__(self):
        self._thread.start()

    def __exit__(self, *_):
        self._stop.set()
        self._thread.join()


def cut_off(pieces):
    """Return the pieces that were cut although they began a second before the stop, and those that began later."""
    cut = [each for each in pieces if not each.finished]
    early = [each for each in cut if each.stopped - each.began >= 1]
    return early, [each for each in cut if each not in early]

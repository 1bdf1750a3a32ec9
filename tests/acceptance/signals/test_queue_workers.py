"""A real plane scales real Celery and RQ workers on their broker's queue. The jobs' own log is the judge."""

import json
import shutil
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import celery
import pytest
import redis
import rq

from tests.acceptance.cli.world import AUTO, SETTINGS, eventually, world_in
from tests.brokers import rabbitmq_server, redis_server

CELERY = "celery -A queue_jobs worker -c 1 -n w{index} --without-gossip --without-mingle --without-heartbeat"
ON_REDIS, ON_RABBITMQ = pytest.mark.needs("redis"), pytest.mark.needs("rabbitmq")
DEEP = pytest.mark.deep


class Workers:
    def __init__(self, kind, world, stack):
        self.world, self.sent, folder = world, 0, world.folder / "broker"
        folder.mkdir()
        for name in ("queue_jobs.py", "careful_worker.py"):
            shutil.copy(Path(__file__).with_name(name), world.config)
        self.log, self.hold = world.config / "jobs.log", world.config / "hold"
        self.log.touch()
        self.broker = stack.enter_context((rabbitmq_server if kind == "rabbitmq" else redis_server)(folder))
        url = f"{'amqp' if kind == 'rabbitmq' else 'redis'}://127.0.0.1:{self.broker.port}"
        source, self.process = {"url": url}, {"stop_scope": "main", "stop_grace_s": 120}
        if kind == "rq":
            queue = rq.Queue(connection=stack.enter_context(redis.Redis.from_url(url)))
            self.enqueue, signal = (
                lambda *args: queue.enqueue("queue_jobs.work", *args),
                {"rq": "default"},
            )
            self.process["command"] = ["rq", "worker", "--url", url, "--worker-class", "careful_worker.Worker"]
        else:
            app = stack.enter_context(celery.Celery(broker=url, set_as_current=False))
            stack.callback(lambda: app.pool.force_close_all())  # noqa: PLW0108 -- the pool is made on first use
            self.enqueue, signal = lambda *args: app.send_task("work", args), {"celery": "celery"}
            self.process |= {"command": CELERY.split(), "env": {"BROKER": url, "C_FORCE_ROOT": "1"}}
        if kind == "rabbitmq":
            world.write("secret", "guest")
            login = {"username": "guest", "password_file": "secret"}
            source, signal = {"type": "rabbitmq", "url": self.broker.management, "basic": login}, {"queue": "celery"}
            with app.connection() as connection:
                app.amqp.queues["celery"](connection.default_channel).declare()
        world.write("signals.yml", json.dumps({"sources": {"broker": source}, "signals": {"jobs": signal}}))

    def up(self, interval_s, target):
        scaling = {"min": 0, "max": 3, "signal": "jobs", "target": target, "cooldown_s": 0, "scale_up_step": 3}
        scaling["scale_down_stabilization_samples"] = 1
        service = {"name": "worker", "replicas": 0, "process": self.process, "scaling": scaling}
        self.world.write("fleet.yml", json.dumps({"version": 1, "services": [service]}))
        self.world.write("policy.yml", AUTO.replace("max: 20", "max: 3600"))
        self.world.write(".env", f"{SETTINGS}FLEET_AUTOSCALER=1\nFLEET_AUTOSCALER_INTERVAL={interval_s}\n")
        self.world.up()
        self.reason("inactive")

    def reason(self, code):
        eventually(lambda: (self.world.ask("/services/worker")["scaling"] or {}).get("code") == code)

    def send(self, count, seconds=0.0):
        for _ in range(count):
            self.sent += 1
            self.enqueue(self.sent, seconds)

    def logged(self, event):
        return Counter(int(line.split()[1]) for line in self.log.read_text().splitlines() if line.startswith(event))

    def changes(self):
        return [(intent["observed"], intent["desired"]) for intent in self.world.ask("/intents?limit=500")["items"]]

    def drain(self):
        eventually(lambda: len(self.logged("end")) == self.sent and not self.world.pids("worker"))
        assert self.logged("start") == self.logged("end") == Counter(range(1, self.sent + 1))


@pytest.fixture
def workers(request, tmp_path):
    with ExitStack() as stack:
        world = stack.enter_context(world_in(tmp_path))
        yield Workers(request.param, world, stack)


def on(*, rq=(), celery=(), rabbitmq=()):
    marks = {"rq": [ON_REDIS, *rq], "celery": [ON_REDIS, *celery], "rabbitmq": [ON_RABBITMQ, *rabbitmq]}
    return pytest.mark.parametrize("workers", [pytest.param(k, marks=m) for k, m in marks.items()], indirect=True)


@pytest.mark.deep
@on(celery=[DEEP], rabbitmq=[DEEP])
def test_a_job_at_zero_starts_a_worker_without_waiting_for_the_periodic_tick(workers):
    workers.up(interval_s=3600, target=10)
    sent_at = time.time()
    workers.send(1)
    eventually(lambda: workers.world.pids("worker"))
    spawned_s = time.time() - sent_at
    eventually(lambda: workers.logged("end"))
    began_s = float(workers.log.read_text().split()[2]) - sent_at
    print(f"the worker started after {spawned_s:.2f} s, and its job after {began_s:.2f} s")
    assert workers.changes()[-1] == (0, 1)


@on(rq=[DEEP], rabbitmq=[DEEP])
def test_running_jobs_keep_a_worker_and_survive_a_scale_down(workers):
    workers.hold.touch()
    workers.up(interval_s=1, target=1)
    workers.send(2)
    eventually(lambda: len(workers.logged("start")) == 2)
    workers.reason("deadband")
    assert workers.world.ask("/services/worker")["scaling"]["signals"][0]["value"] == 2
    workers.world.write("fleet.yml", (workers.world.config / "fleet.yml").read_text().replace('"max": 3', '"max": 1'))
    eventually(lambda: "warm shut" in workers.world.run("logs", "worker").out.lower())
    workers.hold.unlink()
    workers.drain()


@on(celery=[DEEP], rabbitmq=[DEEP])
@pytest.mark.deep
def test_a_broker_outage_changes_no_count(workers):
    workers.process["command"] = ["sleep", "900"]  # so that the jobs stay queued
    workers.up(interval_s=1, target=1)
    workers.send(2)
    workers.reason("deadband")
    pids, changes = workers.world.pids("worker"), workers.changes()
    workers.broker.stop()
    workers.reason("skip_metrics")
    ticks = set()
    eventually(lambda: ticks.add(workers.world.ask("/services/worker")["scaling"]["at"]) or len(ticks) > 4)
    workers.broker.start()
    workers.reason("deadband")
    assert (workers.world.pids("worker"), workers.changes(), len(pids)) == (pids, changes, 2)


@DEEP
@on()
def test_no_job_of_1000_is_lost_or_interrupted_through_20_scale_downs(workers):
    workers.process["stop_grace_s"] = 8  # an idle RQ worker can take a minute to exit
    workers.up(interval_s=1, target=25)
    while workers.sent < 1000 or sum(after < before for before, after in workers.changes()) < 20:
        workers.send(125, 0.05)
        workers.drain()
    print(f"{workers.sent} jobs, {sum(after < before for before, after in workers.changes())} scale-downs")

"""Due and running jobs, as the real Celery, Sidekiq and BullMQ store them."""

import json
import os
import subprocess
import sys
from contextlib import contextmanager

import celery
import pytest

from tests.acceptance.cli.world import eventually
from tests.adapters.signal_sources.test_direct import broker, signal, sqlite

__all__ = ["broker", "signal", "sqlite"]  # the fixtures
pytestmark = pytest.mark.needs("redis")

SIDEKIQ = """
require "sidekiq"
class Job
  include Sidekiq::Worker
  sidekiq_options queue: "mail"
  sidekiq_retry_in { 86_400 }
  def perform(fails)
    sleep 0.05 until File.exist?("finish")
    raise "failed" if fails
  end
end
"""
BULLMQ = """
const {Queue, Worker} = require("bullmq");
const options = {connection: {url: process.env.REDIS_URL}, prefix: "%s"}, queue = new Queue("mail", options);
(async () => { %s; await queue.close(); })();
"""


@pytest.fixture
def program(broker, tmp_path):
    @contextmanager
    def running(*command):
        variables = {"REDIS_URL": broker.source["url"], "NODE_PATH": f"{sys.prefix}/npm/node_modules"}
        with subprocess.Popen(command, cwd=tmp_path, env=os.environ | variables) as process:
            try:
                yield process
            finally:
                process.kill()

    return running


def test_a_celery_task_counts_from_its_eta_whether_fetched_or_not(signal, broker):
    read = signal(broker.source, celery="celery")
    with celery.Celery(broker=broker.source["url"], set_as_current=False) as app, app.connection() as connection:
        for countdown in (None, -1, *[1800] * 20):
            app.send_task("job", countdown=countdown, connection=connection)
        assert read() == 2
        for _ in range(22):
            connection.default_channel.basic_get("celery")
        assert (broker.client.hlen("unacked"), read()) == (22, 2)


def test_sidekiqs_newer_heartbeat_and_a_backlog_beyond_the_read_limit(signal, broker):
    read = signal(broker.source, sidekiq="mail")
    broker.client.sadd("processes", "host:1", "gone:2")
    broker.client.hset("host:1:work", mapping={name: json.dumps({"queue": name}) for name in ("mail", "video")})
    assert read() == 1
    broker.client.zadd("retry", {json.dumps({"queue": "mail", "jid": number}): number for number in range(1500)})
    assert read() == 1501


@pytest.mark.needs("sidekiq")
@pytest.mark.deep
def test_sidekiq(signal, broker, program, tmp_path):
    (tmp_path / "job.rb").write_text(SIDEKIQ)
    read, client = signal(broker.source, sidekiq="mail"), broker.client
    enqueue = "Job.perform_async(false); Job.perform_async(true); 50.times { Job.perform_in(86_400, false) }"
    with program("ruby", "-r./job.rb", "-e", f"{enqueue}; Job.set(queue: 'video').perform_in(0.5, false)") as producer:
        assert producer.wait() == 0
    eventually(lambda: signal(broker.source, sidekiq="video")() == 1)
    assert read() == 2
    with program("sidekiq", "-r", "./job.rb", "-q", "mail"):
        eventually(lambda: not client.llen("queue:mail") and read() == 2)
        (tmp_path / "finish").touch()
        eventually(lambda: client.zcard("retry") == 1 and read() == 0)
    client.zincrby("retry", -2 * 86_400, client.zrange("retry", 0, 0)[0])
    assert read() == 1


@pytest.mark.needs("bullmq")
@pytest.mark.deep
@pytest.mark.parametrize(("prefix", "name"), [("bull", "mail"), ("{shop}", "{shop}:mail")])
def test_bullmq(signal, broker, program, prefix, name):
    def run(statements):
        with program("node", "-e", BULLMQ % (prefix, statements)) as producer:
            assert producer.wait() == 0

    read = signal(broker.source, bullmq=name)
    run("for (let n = 0; n < 50; n++) await queue.add('job', {}, {delay: 86400000})")
    assert read() == 0
    run("for (const each of [{delay: 1}, {priority: 3}, {}]) await queue.add('job', {}, each)")
    eventually(lambda: read() == 3)
    with program("node", "-e", BULLMQ % (prefix, "new Worker('mail', () => new Promise(() => {}), options)")):
        eventually(lambda: broker.client.llen(f"{prefix}:mail:active"))
        assert read() == 3
        run("await queue.pause()")
        assert read() == 1

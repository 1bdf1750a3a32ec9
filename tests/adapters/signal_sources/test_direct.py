"""Signals from real brokers, databases and JSON endpoints, read as the autoscaler reads them."""

import json
import sqlite3
from contextlib import ExitStack, closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pika
import pytest
import redis

from fleetwarden.adapters.signal_sources import sql_queries
from fleetwarden.app.autoscaling.signal_sources import DefinedSignals
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.parsing.nodes import located
from fleetwarden.domain.signals.model import Pair, Sample
from fleetwarden.domain.signals.parser import read_signals_file
from tests.brokers import rabbitmq_server, redis_server
from tests.prometheus import eventually
from tests.store.conftest import sqlite

__all__ = ["sqlite"]  # the fixture
PAIR = Pair(service="worker", signal="jobs")


@pytest.fixture
def signal(sqlite, tmp_path):
    """`signal(source, **keys)` returns a function that reads the value, or else the reason for none."""
    store = sqlite.open()

    def declare(source, **keys):
        document = read_signals_file(located({"sources": {"main": source}, "signals": {"jobs": keys}}, "signals.yml"))
        provider = stack.enter_context(closing(DefinedSignals(lambda: document, tmp_path, store)))

        def read():
            try:
                reading = provider.signal_values([PAIR], sqlite.clock.now())[PAIR]
            except Retryable as error:
                return f"failed: {error}"
            return reading.value if isinstance(reading, Sample) else f"{reading.fault}: {reading.reason}"

        return read

    with ExitStack() as stack:
        yield declare


@pytest.fixture
def broker(tmp_path):
    with redis_server(tmp_path) as server, redis.Redis("127.0.0.1", server.port, 2, protocol=2) as server.client:
        server.source = {"url": f"redis://127.0.0.1:{server.port}/2"}
        yield server


@pytest.mark.needs("redis")
def test_lists_count_waiting_and_running_jobs_and_an_outage_is_not_zero(signal, broker):
    read = signal(broker.source, list=["jobs", "running"])
    assert read() == 0
    broker.client.rpush("jobs", 1, 2, 3)
    broker.client.zadd("running", {"a": 1})
    assert read() == 4
    broker.stop()
    assert read().startswith("failed: main cannot be queried: ConnectionError")
    broker.start()
    eventually(lambda: read() == 4)
    broker.client.set("running", "text")
    assert read().startswith("missing: running is a string")


@pytest.mark.needs("redis")
def test_a_stream_counts_what_its_group_has_not_acknowledged(signal, broker):
    client, read = broker.client, signal(broker.source, stream="events", group="workers")
    assert read() == 0
    ids = [client.xadd("events", {"n": number}) for number in range(6)]
    assert read() == 6
    client.xgroup_create("events", "workers", 0)
    client.xreadgroup("workers", "one", {"events": ">"}, count=3)
    client.xack("events", "workers", *ids[:2])
    assert read() == 4
    client.xdel("events", ids[4])  # Redis then no longer knows the lag
    assert (read(), signal(broker.source, stream="events")()) == (3, 5)


@pytest.mark.needs("redis")
def test_entries_that_were_trimmed_unread_are_no_work(signal, broker):
    client, read = broker.client, signal(broker.source, stream="events", group="workers")
    client.xgroup_create("events", "workers", 0, mkstream=True)
    for number in range(100):
        client.xadd("events", {"n": number})
    client.xreadgroup("workers", "one", {"events": ">"}, count=1, noack=True)
    client.xtrim("events", 10, approximate=False)
    client.xreadgroup("workers", "one", {"events": ">"}, noack=True)
    assert read() == 0
    client.xadd("events", {"n": 100})
    assert read() == 1


@pytest.mark.needs("redis")
def test_celery_counts_priorities_and_only_its_own_unacknowledged_tasks(signal, broker):
    broker.client.rpush("mail", 1)
    broker.client.rpush("mail\x06\x163", 1)
    entries = {tag: json.dumps([{}, "", queue]) for tag, queue in enumerate(["mail", "video", "mail"])}
    broker.client.hset("unacked", mapping=entries)
    assert signal(broker.source, celery="mail")() == 4
    broker.client.hset("app:unacked", mapping=entries)
    assert signal(broker.source, celery="app:video")() == 1


@pytest.mark.needs("redis")
def test_a_rotated_password_is_used_and_never_shown(signal, broker, tmp_path):
    broker.client.execute_command("ACL SETUSER plane on >ríght ~* +@read +@transaction +select")
    read = signal({"url": f"redis://plane@127.0.0.1:{broker.port}/2", "password_file": "secret"}, rq="default")
    assert "No such file" in read()
    (tmp_path / "secret").write_text("hunter2\n")
    assert ("invalid username-password" in read(), "hunter2" in read()) == (True, False)
    (tmp_path / "secret").write_text("ríght\n", encoding="utf-8")
    assert read() == 0


@pytest.mark.needs("rabbitmq")
@pytest.mark.deep
def test_rabbitmq_counts_are_current_and_include_unacknowledged_messages(signal, tmp_path):
    (tmp_path / "secret").write_text("guest")
    with rabbitmq_server(tmp_path) as server:
        api = {"type": "rabbitmq", "url": server.management, "basic": {"username": "guest", "password_file": "secret"}}
        both = signal(api, queue=["a b", "quorum"]), signal({"url": f"amqp://127.0.0.1:{server.port}"}, queue="a b")
        for read in both:
            assert (reason := read()).startswith("missing"), reason
        with pika.Connection(pika.ConnectionParameters("127.0.0.1", server.port)) as connection:
            channel = connection.channel()
            channel.queue_declare("a b", durable=True)
            channel.queue_declare("quorum", durable=True, arguments={"x-queue-type": "quorum"})
            eventually(lambda: [read() for read in both] == [0, 0])
            for count in (1, 2, 3):
                channel.basic_publish("", "a b", b"job")
                eventually(lambda count=count: both[1]() == count)
                assert both[0]() == count
            channel.basic_get("a b")
            assert [read() for read in both] == [3, 2]
            channel.basic_publish("", "quorum", b"job")
            eventually(lambda: both[0]() == 4)
        (tmp_path / "secret").write_text("wrong")
        assert "HTTP 401: check its credentials" in both[0]()
    assert [read().partition(":")[0] for read in both] == ["failed"] * 2


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=pytest.mark.needs("postgresql"))])
def jobs_table(request, tmp_path):
    statements = "CREATE TABLE jobs (state text); INSERT INTO jobs VALUES ('new'), ('running'), ('done')"
    if request.param == "sqlite":
        with closing(sqlite3.connect(tmp_path / "jobs.db")) as connection:
            connection.executescript(statements)
        return {"url": "sqlite:///jobs.db"}
    server = request.getfixturevalue("postgresql")
    with server.connect(database := server.empty_database()) as connection:
        connection.execute(statements)
    return {"url": server.url(database)}


def test_a_query_must_return_one_number_and_cannot_write(signal, jobs_table, monkeypatch):
    for query, result in {
        "DELETE FROM jobs RETURNING 1": "failed",
        "SELECT 1; COMMIT; DELETE FROM jobs": "failed",
        "WITH gone AS (DELETE FROM jobs RETURNING 1) SELECT count(*) FROM gone": "failed",
        "SELECT max(1) FROM jobs WHERE state = 'lost'": "missing",
        "SELECT 1 FROM jobs": "missing",
        "SELECT 'many'": "missing",
        "SELECT -1": "negative",
        "SELECT count(*) FROM jobs WHERE state NOT LIKE 'do%';": "2.0",
    }.items():
        assert str(signal(jobs_table, query=query)()).partition(":")[0] == result, query
    monkeypatch.setattr(sql_queries, "QUERY_S", 0.1)
    endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n"
    assert any(word in signal(jobs_table, query=endless)() for word in ("interrupted", "statement timeout"))


@pytest.fixture(scope="module")
def endpoint():
    document = {"queues": [{"waiting": 5, "active": "2", "unknown": -1, "paused": True, "none": None}], "a.b": 1}

    class Handler(BaseHTTPRequestHandler):
        def log_message(self, *_):
            pass

        def do_GET(self):
            self.send_response({"/stats?q=1": 200, "/page": 200, "/moved": 302}.get(self.path, 404))
            self.end_headers()
            self.wfile.write(b"<html>" if self.path == "/page" else json.dumps(document).encode())

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        yield {"type": "json", "url": f"http://127.0.0.1:{server.server_port}"}
        server.shutdown()


@pytest.mark.parametrize(
    ("path", "value", "result"),
    [
        ("/stats?q=1", ["queues.0.waiting", "queues.0.active", "queues.#", "a\\.b"], "9.0"),
        ("/stats?q=1", ["queues.0.waiting", "queues.0.unknown"], "negative"),
        *(("/stats?q=1", value, "missing") for value in ("queues.1.waiting", "queues.0.paused", "queues.0.none")),
        ("/other", "a", "missing"),
        ("/page", "a", "failed"),
        ("/moved", "a", "failed"),
    ],
)
def test_json_values_are_summed_and_anything_else_is_no_data(signal, endpoint, path, value, result):
    assert str(signal(endpoint, path=path, value=value)()).partition(":")[0] == result

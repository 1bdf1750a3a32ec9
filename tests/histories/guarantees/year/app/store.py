"""`store.py migrate|web|worker`: an application that takes and ships orders. Its image sets RELEASE."""

import json
import os
import signal
import sys
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from threading import Event, Lock, Thread, Timer

import psycopg
import redis

RELEASE, STOPPED = json.loads(os.environ["RELEASE"]), Event()
QUEUE, CRASHED, CRASH_AFTER_S = redis.Redis("cache", socket_timeout=5), Path("/tmp/crashed"), 6


class Database:
    def __init__(self):
        self.connection, self.lock = None, Lock()

    def execute(self, sql, *values):
        with self.lock:
            if self.connection is None or self.connection.closed:
                self.connection = psycopg.connect(host="db", user="postgres", connect_timeout=2, autocommit=True)
            return self.connection.execute(sql, values or None)


DATABASE, PROBED = Database(), Database()


class Handler(BaseHTTPRequestHandler):
    timeout = 2

    def do_GET(self):
        self.respond(lambda: PROBED.execute("select 1"))

    def do_POST(self):
        self.respond(self.order)

    def order(self):
        key = self.path.rpartition("/")[2]
        DATABASE.execute(f"insert into orders (id, {RELEASE['column']}) values (%s, 'tea')", key)
        QUEUE.lpush("orders", key)

    def respond(self, work):
        status = 200
        try:
            work()
        except (psycopg.Error, redis.RedisError) as error:
            print(repr(error), flush=True)
            status = 500
        with suppress(OSError):
            self.send_response(status)
            self.end_headers()
            self.wfile.write(RELEASE["name"].encode())

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    daemon_threads, request_queue_size = False, 64  # closing it awaits the open requests


def migrate():
    DATABASE.execute("create table if not exists migrations (number int primary key)")
    for number, sql in enumerate(RELEASE["migrations"]):
        with DATABASE.connection.transaction():
            if DATABASE.execute("insert into migrations values (%s) on conflict do nothing", number).rowcount:
                print(sql, flush=True)
                DATABASE.execute(sql)


def web():
    with Server(("", 8080), Handler) as server:
        Thread(target=server.serve_forever, args=[0.05]).start()
        STOPPED.wait()
        server.shutdown()


def worker():
    """A job that fails is not repeated."""
    while not STOPPED.is_set():
        try:
            if job := QUEUE.brpop("orders", 0.2):
                DATABASE.execute(f"update orders set shipped = {RELEASE['column']} where id = %s", job[1].decode())
        except (psycopg.Error, redis.RedisError) as error:
            print(repr(error), flush=True)
            STOPPED.wait(0.05)


def crash():
    CRASHED.touch()
    print("KeyError: 'SMTP_URL'", flush=True)
    os._exit(1)


if __name__ == "__main__":
    program = {"migrate": migrate, "web": web, "worker": worker}[sys.argv[1]]
    if program is not migrate:
        signal.signal(signal.SIGTERM, lambda *_: STOPPED.set())
        if RELEASE["crash"] == "at_boot" or CRASHED.exists():
            crash()
        if RELEASE["crash"] == "after_ready":
            (timer := Timer(CRASH_AFTER_S, crash)).daemon = True
            timer.start()
    program()

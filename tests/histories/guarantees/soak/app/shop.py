"""A web application that migrates PostgreSQL at its start and takes orders, and the worker that ships them."""

import time
from contextlib import suppress

import psycopg
import redis
from programs import StandIn

QUEUE = redis.Redis("cache", socket_timeout=30)


def connect():
    options = "-c client_connection_check_interval=1s"  # a migration ends with its client
    return psycopg.connect(host="db", user="postgres", connect_timeout=3, autocommit=True, options=options)


class Web(StandIn):
    def start(self, schema, work_s):
        while True:
            with suppress(psycopg.OperationalError), connect() as database:
                return self.migrate(database, schema, work_s)
            time.sleep(2)

    def migrate(self, database, schema, work_s):
        """One replica migrates while the others wait. An interrupted migration begins again."""
        database.execute("select pg_advisory_lock(1)")
        database.execute("create table if not exists orders (id text primary key, shipped bool)")
        database.execute("create table if not exists migrations (version int primary key)")
        with database.transaction():
            if database.execute("insert into migrations values (%s) on conflict do nothing", [schema]).rowcount:
                print(f"migrating to schema {schema}", flush=True)
                database.execute("select pg_sleep(%s)", [work_s])
                database.execute(f"alter table orders add note_{schema} text")

    def check(self):
        with connect() as database:
            database.execute("select from orders limit 1")

    def order(self, key):
        with connect() as database:
            database.execute("insert into orders (id) values (%s)", [key])
        QUEUE.lpush("orders", key)


class Worker(StandIn):
    def wait(self):
        while True:
            try:
                if job := QUEUE.brpop("orders", 20):
                    with connect() as database:
                        database.execute("update orders set shipped = true where id = %s", [job[1].decode()])
            except (psycopg.Error, redis.RedisError) as error:
                print(repr(error), flush=True)
                time.sleep(5)

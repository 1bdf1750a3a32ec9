"""An RQ job that keeps a record of its progress in Redis."""

import time

import rq


def work(number, seconds):
    redis, began = rq.get_current_job().connection, time.time()
    while (now := time.time()) - began < seconds:
        redis.hset(f"work:{number}", mapping={"began": began, "stopped": now})
        time.sleep(0.1)
    redis.hset(f"work:{number}", "finished", 1)

"""An RQ job that keeps a record of its progress in Redis. `stopped` ends once its worker has been told to stop."""

import time

import rq


def work(number, seconds):
    job, began, is_told = rq.get_current_job(), time.time(), False
    redis, key = job.connection, f"work:{number}"
    while (now := time.time()) - began < seconds:
        redis.hset(key, mapping={"began": began, "alive": now} | ({} if is_told else {"stopped": now}))
        is_told = is_told or redis.hexists(f"rq:worker:{job.worker_name}", "shutdown_requested_date")
        time.sleep(0.05)
    redis.hset(key, "finished", 1)

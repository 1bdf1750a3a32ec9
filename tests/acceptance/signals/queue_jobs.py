"""A job for Celery and RQ that logs its start and its end, and waits while the file `hold` exists."""

import os
import time
from pathlib import Path


def work(number, seconds):
    with Path("jobs.log").open("a", buffering=1) as log:
        log.write(f"start {number} {time.time()}\n")
        time.sleep(seconds)
        while Path("hold").exists():
            time.sleep(0.05)
        log.write(f"end {number} {time.time()}\n")


if "BROKER" in os.environ:
    from celery import Celery

    app = Celery(broker=os.environ["BROKER"])
    app.conf.update(task_acks_late=True, worker_prefetch_multiplier=1, worker_enable_remote_control=False)
    app.task(name="work")(work)

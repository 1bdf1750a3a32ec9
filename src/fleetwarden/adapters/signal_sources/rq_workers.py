"""RQ's record of one worker. It has a module of its own, so that reading it needs no Redis client."""

from typing import NamedTuple


class RqWorker(NamedTuple):
    host: str
    pid: int
    has_job: bool

"""Counts waiting and running jobs in Redis: lists, streams, and the queues of Celery, RQ, Sidekiq and BullMQ."""

import re
import time
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from threading import Lock
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from fleetwarden.adapters.signal_sources.batches import QUERY_S
from fleetwarden.adapters.signal_sources.credentials import Credentials, failure
from fleetwarden.adapters.signal_sources.rq_workers import RqWorker
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.signals.model import Lookup
from fleetwarden.domain.signals.sources import SourceSpec

ENTRIES_MAX: Final = 1_000  # read one by one; beyond that, an upper bound is used
_SIZE: Final = {b"list": "LLEN", b"none": "LLEN", b"zset": "ZCARD", b"set": "SCARD", b"hash": "HLEN"}
_CELERY_PRIORITIES: Final = (
    "",
    *(f"{separator}{level}" for separator in ("\x06\x16", ":") for level in range(1, 10)),
)
_CELERY_UNACKED: Final = "unacked"
_BULLMQ_TICKS_PER_MS: Final = 4096  # the low bits of a delayed job's score keep the order of arrival
_PREFIX_END: Final = re.compile(r"[\W_]")


class _SidekiqJob(msgspec.Struct):
    queue: str = "default"


class _CeleryHeaders(msgspec.Struct):
    eta: datetime | None = None


class _CeleryMessage(msgspec.Struct):
    headers: _CeleryHeaders


class RedisQueues:
    """Redis deletes an empty list, so a missing key counts as 0."""

    def __init__(self, spec: SourceSpec, folder: Path) -> None:
        self._spec = spec
        self._credentials = Credentials(spec, folder)
        self._lock = Lock()
        self._client: redis.Redis | None = None
        self._client_of: object = None

    def measure(self, lookup: Lookup) -> float:
        try:
            client = self._shared_client()
            if lookup.form == "stream":
                return sum(_count_stream_backlog(client, name, lookup.within) for name in lookup.names)
            counters = {
                "list": _count_collection_items,
                "celery": _count_celery_tasks,
                "rq": _count_rq_jobs,
                "sidekiq": _count_sidekiq_jobs,
                "bullmq": _count_bullmq_jobs,
            }
            return counters[lookup.form](client, lookup.names)
        except (redis.RedisError, OSError, ValueError) as error:
            raise failure(self._spec.name, error) from error

    def rq_workers(self) -> list[RqWorker]:
        """Return the workers of all queues, since a replica may serve others than its signal's. Raises Retryable."""
        try:
            client = self._shared_client()
            [keys] = _run_transaction(client, [("SMEMBERS", "rq:workers")])
            fields = ("birth", "hostname", "pid", "state", "current_job")
            records = _run_transaction(client, [("HMGET", key, *fields) for key in keys])
            latest = {  # the record of a killed worker stays for minutes, and its successor may have its pid
                (host, pid): RqWorker(host.decode(), int(pid), has_job=state == b"busy" or bool(job))
                for _, host, pid, state, job in sorted(records, key=lambda record: record[0] or b"")
                if host and pid
            }
            return list(latest.values())
        except (redis.RedisError, OSError, ValueError) as error:
            raise failure(self._spec.name, error) from error

    def close(self) -> None:
        with self._lock:
            client, self._client = self._client, None
        if client is not None:
            client.close()

    def _shared_client(self) -> redis.Redis:
        """The shared client, rebuilt when its password or certificates have changed."""
        spec, files, url = self._spec, self._credentials, urlsplit(self._spec.url)
        password = files.secret(spec.password_file)
        state = password, files.certificates_state()
        if state != self._client_of:
            self.close()
        with self._lock:
            self._client_of = state
            self._client = self._client or redis.Redis(
                host=url.hostname or "",
                port=url.port or 6379,
                db=int(url.path.strip("/") or 0),
                username=spec.username or None,
                password=password,
                protocol=2,
                socket_timeout=QUERY_S,
                socket_connect_timeout=QUERY_S,
                retry=Retry(NoBackoff(), 0),
                ssl=url.scheme == "rediss",
                ssl_check_hostname=True,
                ssl_ca_certs=files.path(spec.ca_file),
                ssl_certfile=files.path(spec.cert_file),
                ssl_keyfile=files.path(spec.key_file),
            )
            return self._client


def _run_transaction(client: redis.Redis, commands: Sequence[Sequence[object]]) -> list[Any]:
    """Run the commands in one transaction, so that a job that moves between two keys is counted once."""
    with client.pipeline(transaction=True) as pipeline:
        for command in commands:
            pipeline.execute_command(*command)  # type: ignore[no-untyped-call]
        return pipeline.execute()


def _count_collection_items(client: redis.Redis, keys: Sequence[str]) -> int:
    commands = []
    for key, kind in zip(keys, _run_transaction(client, [("TYPE", key) for key in keys]), strict=True):
        if kind not in _SIZE:
            raise NotFound(f"{key} is a {kind.decode()}; list counts lists, sets, sorted sets and hashes")
        commands.append((_SIZE[kind], key))
    return int(sum(_run_transaction(client, commands)))


def _count_rq_jobs(client: redis.Redis, queues: Sequence[str]) -> int:
    """Count the RQ jobs that are queued, being handed over, started, or scheduled and now due."""
    commands: list[Sequence[object]] = []
    for name in queues:
        commands += [("LLEN", f"rq:queue:{name}"), ("LLEN", f"rq:queue:{name}:intermediate")]
        commands += [("ZCARD", f"rq:wip:{name}"), ("ZCOUNT", f"rq:scheduled:{name}", 0, time.time())]
    return int(sum(_run_transaction(client, commands)))


def _count_sidekiq_jobs(client: redis.Redis, queues: Sequence[str]) -> int:
    """Count the Sidekiq jobs that are enqueued, in a process's last heartbeat, or due to run or retry."""
    [processes], now, timed = _run_transaction(client, [("SMEMBERS", "processes")]), time.time(), ("schedule", "retry")
    sizes = [*(("LLEN", f"queue:{name}") for name in queues), *(("ZCOUNT", key, "-inf", now) for key in timed)]
    due = [("ZRANGEBYSCORE", key, "-inf", now, "LIMIT", 0, ENTRIES_MAX) for key in timed]
    running = [("HVALS", process + key) for process in processes for key in (b":work", b":workers")]  # by version
    results = _run_transaction(client, [*sizes, *due, *running])
    counts, entries = results[: len(sizes)], results[len(sizes) :]
    unread = sum(counts) - sum(map(len, entries[: len(due)]))
    return int(unread + sum(_is_sidekiq_job_of(entry, queues) for found in entries for entry in found))


def _is_sidekiq_job_of(entry: bytes, queues: Sequence[str]) -> bool:
    try:
        return msgspec.json.decode(entry, type=_SidekiqJob).queue in queues
    except msgspec.MsgspecError:
        return True


def _count_bullmq_jobs(client: redis.Redis, queues: Sequence[str]) -> int:
    """Count the active BullMQ jobs and, unless paused, the waiting, prioritized and due delayed jobs."""
    total, now = 0, (int(time.time() * 1000) + 1) * _BULLMQ_TICKS_PER_MS - 1
    for key in (name if ":" in name else f"bull:{name}" for name in queues):
        commands: list[Sequence[object]] = [("HEXISTS", f"{key}:meta", "paused"), ("LLEN", f"{key}:active")]
        commands += [("LLEN", f"{key}:wait"), ("ZCARD", f"{key}:prioritized"), ("ZCOUNT", f"{key}:delayed", 0, now)]
        paused, active, *due = _run_transaction(client, commands)
        total += active + (0 if paused else sum(due))
    return total


def _count_celery_tasks(client: redis.Redis, queues: Sequence[str]) -> int:
    """Count the Celery tasks that wait at any priority or are unacknowledged, except for future ETAs.

    All queues share one hash of unacknowledged tasks, which has the same `global_keyprefix` as they do, if any.
    """
    lists = [f"{name}{priority}" for name in queues for priority in _CELERY_PRIORITIES]
    named: dict[str, list[str]] = {}  # by each possible hash, the queues' names without its prefix
    for name in queues:
        for end in (0, *(found.end() for found in _PREFIX_END.finditer(name))):
            named.setdefault(f"{name[:end]}{_CELERY_UNACKED}", []).append(name[end:])
    keys = [*lists, *named]
    sizes = dict(
        zip(keys, _run_transaction(client, [("HLEN" if key in named else "LLEN", key) for key in keys]), strict=True)
    )
    read = [key for key, size in sizes.items() if size <= ENTRIES_MAX]
    results = _run_transaction(
        client, [("HVALS", key) if key in named else ("LRANGE", key, 0, ENTRIES_MAX) for key in read]
    )
    for key, entries in zip(read, results, strict=True):
        sizes[key] = sum(
            _may_be_due_in_queues(entry, named[key]) if key in named else _is_due(entry) for entry in entries
        )
    return int(sum(sizes.values()))


def _may_be_due_in_queues(entry: bytes, queues: Sequence[str]) -> bool:
    """Whether an unacknowledged Celery task is due and may belong to one of the queues.

    An entry is [message, exchange, routing key]. Only the default exchange's key is known to be a queue.
    """
    try:
        message, exchange, key = msgspec.json.decode(entry, type=tuple[msgspec.Raw, str | None, str | None])
    except msgspec.MsgspecError:
        return True
    return (key in queues or (bool(exchange) and exchange != key)) and _is_due(message)


def _is_due(message: bytes | msgspec.Raw) -> bool:
    try:
        eta = msgspec.json.decode(message, type=_CeleryMessage).headers.eta
    except msgspec.MsgspecError:
        return True
    return eta is None or eta.tzinfo is None or eta.timestamp() <= time.time()


def _count_stream_backlog(client: redis.Redis, stream: str, group: str) -> int:
    """Count the stream entries that the group has not acknowledged: all, until the group exists."""
    [length] = _run_transaction(client, [("XLEN", stream)])
    groups: Any = client.xinfo_groups(stream) if length and group else ()
    info = next((entry for entry in groups if entry["name"] == group.encode()), None)
    if info is None:
        return int(length)
    # Redis' own lag is missing before version 7 and after deletions, and too high after trimming.
    unread: Any = client.xrange(stream, b"(" + info["last-delivered-id"], count=ENTRIES_MAX)
    lag = len(unread) if len(unread) < ENTRIES_MAX else max(info.get("lag") or length, ENTRIES_MAX)
    return int(info["pending"] + min(lag, length))

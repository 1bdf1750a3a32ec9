"""Recognise a data store that recovers within one run, which a restart would make it do again from the beginning.

PostgreSQL does so after the crash of a backend, and a Redis replica after a full resynchronisation.
"""

import re

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError
from fleetwarden.adapters.substrates.docker.workloads.container import Container

_SERVER = re.compile(r"postgres|postgis|redis|valkey")
_PROBE = re.compile(r"- rejecting connections|\bLOADING \w+ is loading")
# Clients quote these errors too, but without the server's own prefix.
_LOG = re.compile(
    rb"\[\d+\] (\S+ )?(FATAL|LOG|DETAIL):  (the database system is (in recovery|starting|not yet)|redo |Consistent rec)"
    rb"|\d:[MS] .* (Loading (DB|RDB)|RDB (age|memory usage)|Flushing old data)"
)


def is_recovering(engine: Engine, container: Container) -> bool:
    """Whether a data store is recovering, judged by its failed probe or the last line of its log.

    The log is read because many probes print nothing.
    """
    try:
        line = engine.read(f"/containers/{container.id}/logs", stdout=1, stderr=1, tail=1)[-2000:]
    except EngineError:  # some logging drivers cannot be read
        line = b""
    server = "PGDATA" in container.env or _SERVER.search(container.version)
    return b"shutting down" not in line and bool(
        _LOG.search(line) or (server and _PROBE.search(container.probe_output))
    )

"""Counts the ready messages of RabbitMQ queues over AMQP, which does not reveal unacknowledged ones."""

import logging
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from threading import Lock
from typing import Final
from urllib.parse import unquote, urlsplit

import pika
from pika.adapters.utils.connection_workflow import AMQPConnectorException
from pika.exceptions import AMQPError, ChannelClosedByBroker

from fleetwarden.adapters.signal_sources.batches import QUERY_S
from fleetwarden.adapters.signal_sources.credentials import Credentials, failure
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.signals.model import Lookup
from fleetwarden.domain.signals.sources import SourceSpec

_ERRORS: Final = (AMQPError, AMQPConnectorException, OSError, ValueError)
_GUEST: Final = "guest"  # RabbitMQ's default user and password, which work on loopback only
logging.getLogger("pika").propagate = False  # it logs a stack trace for each refused connection


class AmqpQueues:
    """One connection, used by one thread at a time. Queues are declared passively, which creates nothing."""

    def __init__(self, spec: SourceSpec, folder: Path) -> None:
        self._spec = spec
        self._credentials = Credentials(spec, folder)
        self._lock = Lock()
        self._connection: pika.Connection | None = None

    def measure(self, lookup: Lookup) -> float:
        with self._lock:
            if self._connection is not None:
                with suppress(*_ERRORS):  # the broker may have dropped it since the last read
                    return _count_ready_messages(self._connection, lookup.names)
                self.close()
            try:
                self._connection = pika.Connection(self._connection_parameters(), timeout=QUERY_S)
                return _count_ready_messages(self._connection, lookup.names)
            except _ERRORS as error:
                raise failure(self._spec.name, error) from error

    def close(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.abort(timeout=1.0)

    def _connection_parameters(self) -> pika.ConnectionParameters:
        url, password = urlsplit(self._spec.url), self._credentials.secret(self._spec.password_file)
        secure = url.scheme == "amqps"
        parameters = pika.ConnectionParameters(
            host=url.hostname or "",
            port=url.port or (5671 if secure else 5672),
            virtual_host=unquote(url.path[1:]) or "/",
            credentials=pika.PlainCredentials(self._spec.username or _GUEST, password or _GUEST),
            socket_timeout=QUERY_S,
            stack_timeout=QUERY_S,
        )
        if secure:
            parameters.ssl_options = pika.SSLOptions(self._credentials.tls(), url.hostname)
        return parameters


def _count_ready_messages(connection: pika.Connection, queues: Sequence[str]) -> int:
    channel = connection.channel(timeout=QUERY_S)
    try:
        declared = [channel.queue_declare(name, passive=True, timeout=QUERY_S) for name in queues]
    except ChannelClosedByBroker as error:
        raise NotFound(error.reply_text) from error
    finally:
        channel.abort(timeout=1.0)
    return sum(reply.method.message_count or 0 for reply in declared)

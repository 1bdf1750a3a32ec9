"""Convert the metadata of KEDA's triggers for Redis, RabbitMQ, PostgreSQL and JSON APIs to a source and a signal.

No password is copied: a source names a file for it. Addresses that are not in the manifest become placeholders.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final
from urllib.parse import SplitResult, quote, unquote, urlsplit

from fleetwarden.domain.identifiers import JsonValue

PLACEHOLDER: Final = "set-the-host.invalid"
Metadata = Mapping[str, str]


@dataclass(slots=True)
class QueueTrigger:
    """A converted queue trigger: the `source` and `lookup` keys for `signals.yml`.

    `secret` says that the source needs a password or token.
    """

    name: str
    source: dict[str, JsonValue]
    lookup: dict[str, JsonValue]
    secret: bool = False
    notes: list[str] = field(default_factory=list)

    def with_secret_file(self, file: str) -> None:
        """Name the file of the password, and note what the user has to complete."""
        if PLACEHOLDER in self.source["url"]:
            self.notes.append(f"its address is not in the manifest: replace {PLACEHOLDER} in signals.yml")
        if self.secret:
            self.source.get("basic", self.source)["password_file"] = file
            self.notes.append(f"write its password to the file {file}, beside signals.yml")


@dataclass(frozen=True, slots=True)
class TriggerType:
    """A type of KEDA queue trigger: its metadata keys and its converter.

    `convert` raises ValueError. `targets` are the keys that can give the target, and `target` is KEDA's default.
    """

    convert: Callable[[Metadata], QueueTrigger]
    required: tuple[str, ...]
    optional: tuple[str, ...]
    targets: tuple[str, ...]
    activation: str
    target: int | None = None


def _on(metadata: Metadata, key: str) -> bool:
    return metadata.get(key, "").lower() == "true"


def _has_password(metadata: Metadata) -> bool:
    return "password" in metadata or "passwordFromEnv" in metadata


def _user(name: str | None) -> str:
    return f"{quote(name, safe='')}@" if name else ""


def _address(metadata: Metadata) -> str:
    port = f":{metadata['port']}" if "port" in metadata else ""
    return metadata.get("address", f"{metadata.get('host', PLACEHOLDER)}{port}")


def _split_url(url: str, key: str) -> tuple[SplitResult, str]:
    """Return the parsed URL, and its address without credentials."""
    try:
        parts = urlsplit(url)
        if parts.scheme and parts.hostname and parts.port != 0:
            return parts, parts.netloc.rpartition("@")[2]
    except ValueError:
        pass
    raise ValueError(f"{key} is not a valid URL")


def _convert_redis(metadata: Metadata) -> QueueTrigger:
    scheme = "rediss" if _on(metadata, "enableTLS") else "redis"
    url = f"{scheme}://{_user(metadata.get('username'))}{_address(metadata)}/{metadata.get('databaseIndex', 0)}"
    name = metadata.get("listName") or metadata.get("stream", "")
    trigger = QueueTrigger(name, {"url": url}, {"list" if "listName" in metadata else "stream": name})
    trigger.secret = _has_password(metadata)
    if "consumerGroup" in metadata and "streamLength" not in metadata:
        trigger.lookup["group"] = metadata["consumerGroup"]
        trigger.notes.append("it counts the group's unread and pending entries, where KEDA counts one of the two")
    elif "listName" in metadata and (name == "celery" or name.startswith("rq:queue:")):
        trigger.name = name.removeprefix("rq:queue:")
        trigger.lookup = {"celery" if name == "celery" else "rq": trigger.name}
        trigger.notes.append("it counts running jobs as well as waiting ones")
    elif "listName" in metadata:
        trigger.notes.append("to count running jobs too, add their key to list, or use celery, rq, sidekiq or bullmq")
    return trigger


def _convert_rabbitmq(metadata: Metadata) -> QueueTrigger:
    if metadata.get("mode", "QueueLength") != "QueueLength" or _on(metadata, "useRegex"):
        raise ValueError("only mode QueueLength without useRegex is converted; list the queues in signals.yml")
    unknown = f"{'amqp' if metadata.get('protocol') == 'amqp' else 'http'}://{PLACEHOLDER}"
    url, address = _split_url(metadata.get("host", unknown), "host")
    user, queue = metadata.get("username") or unquote(url.username or ""), metadata["queueName"]
    trigger = QueueTrigger(queue, {}, {"queue": queue}, secret=bool(url.password) or _has_password(metadata))
    if url.scheme.startswith("amqp"):
        vhost = metadata.get("vhostName") or unquote(url.path[1:])
        trigger.source = {"url": f"{url.scheme}://{_user(user)}{address}/{quote(vhost, safe='')}"}
        trigger.secret = trigger.secret and (user, url.password) != ("guest", "guest")  # the client's default
        trigger.notes.append("AMQP counts no unacknowledged message: prefer {type: rabbitmq, url: http://HOST:15672}")
        return trigger
    prefix, _, vhost = url.path.rpartition("/")
    vhost = metadata.get("vhostName") or unquote(vhost) or "/"
    trigger.source = {"type": "rabbitmq", "url": f"{url.scheme}://{address}{prefix.rstrip('/')}", "vhost": vhost}
    trigger.source["basic"], trigger.secret = {"username": user or "guest"}, True
    trigger.notes += [] if user else ["set its username in signals.yml"]
    trigger.notes += ["unacknowledged messages are counted too"] if _on(metadata, "excludeUnacknowledged") else []
    return trigger


def _convert_postgresql(metadata: Metadata) -> QueueTrigger:
    database = quote(metadata.get("dbName", ""), safe="")
    url = f"postgresql://{_user(metadata.get('userName'))}{_address(metadata)}/{database}"
    trigger = QueueTrigger("rows", {"url": url}, {"query": metadata["query"].strip()})
    trigger.secret = _has_password(metadata) or "connectionFromEnv" in metadata
    if metadata.get("sslmode", "disable") not in ("disable", "allow", "prefer"):
        trigger.notes.append("sslmode is not converted: set tls.ca_file on the source to require and verify TLS")
    return trigger


def _convert_metrics_api(metadata: Metadata) -> QueueTrigger:
    location = metadata["valueLocation"]
    if metadata.get("format", "json") != "json" or re.search(r"[()*?|@{\[]|#.", location):
        raise ValueError("only JSON with a plain valueLocation, such as queues.0.size, is converted")
    if _on(metadata, "aggregateFromKubeServiceEndpoints"):
        raise ValueError("a source reads one URL; to aggregate over pods, use a prometheus trigger")
    url, address = _split_url(metadata["url"], "url")
    path = f"{url.path or '/'}?{url.query}".removesuffix("?")
    source: dict[str, JsonValue] = {"type": "json", "url": f"{url.scheme}://{address}"}
    source |= {"basic": {"username": unquote(url.username)}} if url.username else {}
    return QueueTrigger(location, source, {"path": path, "value": location}, secret=bool(url.username))


_LOGIN: Final = ("username", "usernameFromEnv", "password", "passwordFromEnv")
_HOST: Final = ("host", "hostFromEnv", "port", "portFromEnv")
_REDIS: Final = (*_LOGIN, *_HOST, "address", "addressFromEnv", "databaseIndex", "enableTLS")
_RABBITMQ: Final = ("host", "hostFromEnv", "protocol", "mode", "vhostName", "excludeUnacknowledged", "useRegex")
_POSTGRESQL: Final = (*_HOST, "userName", "dbName", "password", "passwordFromEnv", "connectionFromEnv", "sslmode")
QUEUE_TRIGGERS: Final[Mapping[str, TriggerType]] = {
    "redis": TriggerType(_convert_redis, ("listName",), _REDIS, ("listLength",), "activationListLength", 5),
    "redis-streams": TriggerType(
        _convert_redis,
        ("stream",),
        (*_REDIS, "consumerGroup"),
        ("lagCount", "pendingEntriesCount", "streamLength"),
        "activationLagCount",
        5,
    ),
    "rabbitmq": TriggerType(
        _convert_rabbitmq,
        ("queueName",),
        (*_RABBITMQ, *_LOGIN, "operation", "pageSize"),
        ("value", "queueLength"),
        "activationValue",
        20,
    ),
    "postgresql": TriggerType(
        _convert_postgresql, ("query",), _POSTGRESQL, ("targetQueryValue",), "activationTargetQueryValue"
    ),
    "metrics-api": TriggerType(
        _convert_metrics_api,
        ("url", "valueLocation"),
        ("format", "aggregateFromKubeServiceEndpoints", "aggregationType"),
        ("targetValue",),
        "activationTargetValue",
    ),
}

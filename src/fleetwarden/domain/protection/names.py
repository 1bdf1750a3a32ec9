"""Guesses from names and variables: what is a database server, a proxy or a tool's mount, and whom a setting names."""

import re
from collections.abc import Iterable, Iterator, Mapping

_SERVER_KINDS = (
    "postgres(ql)?|pg|postgis|pgvector|pgvecto|pgautoupgrade|timescaledb|paradedb|cockroach(db)?"
    "|mysql|mariadb|percona|mssql|mongo(db)?|ferretdb|couchdb|cassandra|scylla|neo4j|surrealdb|rethinkdb"
    "|clickhouse|influxdb|questdb|redis|valkey|keydb|dragonfly"
    "|meili(search)?|elasticsearch|opensearch|solr|typesense|manticore|qdrant|weaviate|rabbitmq|kafka|redpanda|nats"
)
_SERVER = re.compile(rf"(?i)(^|[-_.])(db|database|{_SERVER_KINDS})\d*($|[-_.])")
_TOOL_FOR_SERVER = re.compile(
    r"(?i)(backup|dump|export|admin|express|commander|insight|studio|[-_](ui|meta)$|migrat|init)"
)
_IN_MEMORY = re.compile(r"(?i)redis|valkey|keydb|dragonfly")
_PROXY = re.compile(r"(?i)(^|[-_])(nginx|openresty|caddy|traefik|haproxy|envoy|httpd|swag|cloudflared|proxy)($|[-_])")
_DOWNLOAD_CLIENT = re.compile(r"(?i)torrent|transmission|deluge|sabnzbd|nzbget|aria2|jdownloader|pyload|slskd")
_LOG_OR_CACHE = re.compile(r"(?i)/([\w.]*[-_.])?(logs?|caches?|tmp|temp|transcodes?)$|^/(var/)?(run|log|cache|tmp)/")
_HOST_TREE = re.compile(
    r"/(etc|home|root|usr|var|var/lib|var/log|tmp|tmp/\.X11-unix|var/lib/docker(/volumes|/containers)?)?"
    r"|/(bin|boot|dev|lib|lib64|proc|sbin|sys)(/.*)?"
    r"|(/var)?/run(/(containerd|dbus|docker|lock|log|podman|systemd|udev)(/.*)?)?"
)
DATABASE_PORTS = frozenset({1433, 1521, 3306, 5432, 5672, 5984, 6379, 6432, 7700, 8086, 9042, 9200, 26257, 27017})

_HOST = r"[A-Za-z0-9_][\w.-]*"
_WORD = re.compile(rf"(?:^|//|[@=\s,;'\"(\[])({_HOST})(?![\w.-]|://|@)")
_NO_ADDRESS = re.compile(r"(?i)(user(name)?|pass(word)?|secret|token|key)$")
_SCHEMES = "postgres|mysql|mariadb|mongodb|mssql|sqlserver|oracle|clickhouse|cockroach|redis|valkey|amqp"
_ADDRESSES = (  # in any variable
    re.compile(rf"(?i)\b(?:{_SCHEMES})[\w+]*://(?:\S*@)?({_HOST})(?![\w.-]|\S*@)"),
    re.compile(rf"@tcp\(({_HOST})"),
    re.compile(rf"(?i)^(?=.*\b(?:database|dbname|catalog)=).*\b(?:host|server|data source)=(?:tcp:)?({_HOST})"),
    re.compile(rf"^(?:https?://)?({_HOST}):(?:{'|'.join(map(str, sorted(DATABASE_PORTS)))})/?$"),
)
_DATABASE_WORD = rf"(^|[_.])(db|database|datasource|sql|postgresdb|{_SERVER_KINDS})"
_QUALIFIER = r"[_.]+(connection|server|url|primary|master|read|write|node|port|tcp|\d+)"
_HOST_VARIABLE = re.compile(rf"(?i){_DATABASE_WORD}({_QUALIFIER})*[_.]*(hosts?|hostname|server|addr|address)$")
_FILE_VARIABLE = re.compile(rf"(?i){_DATABASE_WORD}_*(host|hostname|ur[il]|dsn)_file$")
_SOCKET_VARIABLE = re.compile(rf"(?i){_DATABASE_WORD}_*(unix_)?socket(_path)?$")
_SOCKET_IN_URL = re.compile(rf"(?i)(?:\b(?:{_SCHEMES})[\w+]*://\S*[?&](?:host|(?:unix_)?socket)=|@unix\()(/[^\s&)]+)")
_PLAIN_HOST = re.compile(rf"(?:\w+://(?:\S*@)?)?({_HOST})(?::\d+)?/?")
LOCAL_HOSTS = frozenset({"localhost", "127.0.0.1", "0.0.0.0"})  # noqa: S104 - nothing is bound


def _program(image: str) -> str:
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]


def is_server(image: str, service: str) -> bool:
    """Whether the name of an image or service is that of a database, search or queue server, and not of its tool."""
    return any(_SERVER.search(name) and not _TOOL_FOR_SERVER.search(name) for name in (_program(image), service))


def is_in_memory(image: str) -> bool:
    return bool(_IN_MEMORY.search(_program(image)))


def is_proxy(image: str, service: str) -> bool:
    return any(_PROXY.search(name) for name in (_program(image), service))


def is_download_client(image: str, service: str) -> bool:
    return any(_DOWNLOAD_CLIENT.search(name) for name in (_program(image), service))


def is_log_or_cache(destination: str) -> bool:
    """Whether a mount is named like one whose loss does little harm. That only sets the order in which bulk is cut."""
    return bool(_LOG_OR_CACHE.search(destination))


def is_host_tree(source: str) -> bool:
    return bool(_HOST_TREE.fullmatch(source))


def words_in(variables: Mapping[str, str], command: Iterable[str]) -> frozenset[str]:
    """Return each word of a container's settings that stands where a host name can stand."""
    values = (value for name, value in variables.items() if not _NO_ADDRESS.search(name))
    return frozenset(word for text in (*values, *command) for word in _WORD.findall(text[:2000]))


def database_hosts(variables: Mapping[str, str]) -> tuple[str, ...]:
    """Return the hosts that these variables name as database servers. No password is a part of the result."""
    return tuple(dict.fromkeys(host for name, value in variables.items() for host in _hosts(name, value[:2000])))


def _hosts(name: str, value: str) -> Iterator[str]:
    yield from (found[1] for pattern in _ADDRESSES if (found := pattern.search(value)))
    plain = _PLAIN_HOST.fullmatch(value) if _HOST_VARIABLE.search(name) else None
    if plain is not None and plain[1].lower() not in ("true", "false", "none", "null"):
        yield plain[1]


def indirect_addresses(variables: Mapping[str, str], mounted: Iterable[str]) -> tuple[str, ...]:
    """Return the variables that lead to a database server without naming its host.

    Such a variable names a file with the address, or a Unix socket below one of the `mounted` paths. Any other socket
    belongs to a server in the container itself.
    """
    prefixes = tuple(map(_normalised, mounted))

    def is_indirect(name: str, value: str) -> bool:
        is_mounted = any(_normalised(path).startswith(prefixes) for path in _sockets(name, value))
        return is_mounted or bool(value and _FILE_VARIABLE.search(name))

    return tuple(name for name, value in variables.items() if is_indirect(name, value[:2000]))


def _sockets(name: str, value: str) -> list[str]:
    is_address = _HOST_VARIABLE.search(name) or _SOCKET_VARIABLE.search(name)
    path = value.removeprefix("localhost:")  # as WordPress and Nextcloud write it
    return [path] if is_address and path.startswith("/") else _SOCKET_IN_URL.findall(value)


def _normalised(path: str) -> str:
    """Return the path with a final slash, and with /run for /var/run, which is a link in almost every image."""
    return re.sub(r"^/var/run/", "/run/", f"{path.rstrip('/')}/")

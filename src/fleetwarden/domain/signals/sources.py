"""Parser for the `sources:` of `signals.yml`: the servers that signals are read from."""

import re
from collections.abc import Mapping
from enum import StrEnum
from typing import Any, Final
from urllib.parse import unquote, urlsplit

from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import described, quoted, text, word
from fleetwarden.domain.records import Record


class SourceType(StrEnum):
    PROMETHEUS = "prometheus"
    REDIS = "redis"
    RABBITMQ = "rabbitmq"
    SQL = "sql"
    JSON = "json"


_URL = re.compile(
    r"https?://[A-Za-z0-9.\-]+(?::[0-9]{1,5})?(?:/[A-Za-z0-9._~/\-]*)?|https?://\[[0-9A-Fa-f:.]+\](?::[0-9]{1,5})?/?"
)
_HTTP_KEYS: Final = ("bearer_file", "basic", "tls", "headers")
_LOGIN_KEYS: Final = ("password_file", "tls")
_FORMS: Final[Mapping[tuple[SourceType, str], tuple[str, ...]]] = {  # the keys by type and scheme; first is default
    **{(kind, scheme): _HTTP_KEYS for kind in (SourceType.PROMETHEUS, SourceType.JSON) for scheme in ("http", "https")},
    (SourceType.RABBITMQ, "http"): (*_HTTP_KEYS, "vhost"),
    (SourceType.RABBITMQ, "https"): (*_HTTP_KEYS, "vhost"),
    (SourceType.RABBITMQ, "amqp"): ("password_file",),
    (SourceType.RABBITMQ, "amqps"): _LOGIN_KEYS,
    (SourceType.REDIS, "redis"): ("password_file",),
    (SourceType.REDIS, "rediss"): _LOGIN_KEYS,
    (SourceType.SQL, "postgresql"): _LOGIN_KEYS,
    (SourceType.SQL, "postgres"): _LOGIN_KEYS,
    (SourceType.SQL, "sqlite"): (),
}
_KEYS: Final = ("url", "type", *_HTTP_KEYS, "password_file", "vhost")


class SourceSpec(Record):
    """One server.  Secrets are in files, which are read again when they change."""

    name: str
    url: str
    bearer_file: str = ""
    username: str = ""
    password_file: str = ""
    ca_file: str = ""
    cert_file: str = ""
    key_file: str = ""
    headers: tuple[tuple[str, str], ...] = ()
    line: int = 0
    type: SourceType = SourceType.PROMETHEUS
    vhost: str = "/"


def read_source(found: Findings, name: str, node: Node) -> SourceSpec:
    """Parse one source. After a problem, the result serves only to check the signals that name the source."""
    path, keys = f"sources.{name}", found.keys(node, _KEYS)
    url = (text(found, f"{path}.url", keys["url"]) or "") if "url" in keys else ""
    if "url" not in keys:
        found.problem(node, f"{path}: url is missing, such as http://127.0.0.1:9090")
    scheme = url.partition("://")[0] if "://" in url else "http"
    kind = _read_source_type(found, path, keys, scheme)
    if url and (kind, scheme) in _FORMS:
        if problem := url_problem(url) if scheme.startswith("http") else _server_url_problem(url):
            found.problem(keys["url"], f"{path}.url: {problem}")
        allowed = ("url", "type", *_FORMS[kind, scheme])
        for key in (key for key in keys if key not in allowed):
            found.problem(keys[key], f"{path}.{key}: not for {kind} at {scheme}://; expected {', '.join(allowed)}")
    basic = _read_text_mapping(found, keys, "basic", path, ("username", "password_file"), all_needed=True)
    if basic and "bearer_file" in keys:
        found.problem(keys["bearer_file"], f"{path}: bearer_file and basic are mutually exclusive")
    texts: dict[str, str] = {
        key: text(found, f"{path}.{key}", keys[key]) or ""
        for key in ("bearer_file", "password_file", "vhost")
        if key in keys
    }
    user = re.match(r"\w+://([^/@:]*)@", url)
    fields: dict[str, Any] = {
        "username": unquote(user[1]) if user else "",
        **texts,
        **basic,
        **read_tls(found, keys, path),
    }
    return SourceSpec(
        name=name,
        url=url.rstrip("/"),
        headers=read_headers(found, keys, path),
        line=node.line,
        type=kind,
        **fields,
    )


def _read_source_type(found: Findings, path: str, keys: Mapping[str, Node], scheme: str) -> SourceType:
    named = word(found, f"{path}.type", keys["type"], [kind.value for kind in SourceType]) if "type" in keys else None
    forms = [form for form in _FORMS if named in (None, form[0])]
    kind = next((kind for kind, known in forms if known == scheme), None)
    if kind is None:
        schemes = ", ".join(dict.fromkeys(f"{known}://" for _, known in forms))
        found.problem(keys["url"], f"{path}.url: it is not a URL that begins with one of {schemes}")
    return kind or forms[0][0]


def url_problem(url: str) -> str | None:
    """Return why this is not a valid base URL for HTTP, without echoing any secret, or None."""
    if "@" in url.split("//", 1)[-1].split("/", 1)[0]:
        return "a password in a URL would appear in logs: use basic or bearer_file"
    if "?" in url or "#" in url:
        return "the URL must have no query string: each request's path is appended to it"
    if not _URL.fullmatch(url):
        return f"{url!r} is not a URL such as http://127.0.0.1:9090"
    return None


def _server_url_problem(url: str) -> str | None:
    if url.startswith("sqlite:"):
        return None if re.fullmatch("sqlite:///.*[^/]", url) else "expected sqlite:///FILE, such as sqlite:///jobs.db"
    if ":" in url.partition("://")[2].rpartition("@")[0]:
        return "a password in a URL would appear in logs: use password_file"
    if "?" in url or "#" in url:
        return "the URL must have no query string; for TLS, use tls"
    try:
        parts = urlsplit(url)
        valid = bool(parts.hostname) and parts.port != 0
    except ValueError:
        valid = False
    if not valid:
        return "expected SCHEME://[USER@]HOST[:PORT][/NAME]"
    if url.startswith("redis") and not re.fullmatch("/?[0-9]{0,5}", urlsplit(url).path):
        return "the path must be a database number, such as redis://127.0.0.1:6379/0"
    return None


def read_tls(found: Findings, keys: Mapping[str, Node], path: str) -> dict[str, str]:
    """The file names under the optional `tls` key."""
    tls = _read_text_mapping(found, keys, "tls", path, ("ca_file", "cert_file", "key_file"))
    if "cert_file" in tls and "key_file" not in tls:
        found.problem(keys["tls"], f"{path}.tls: a cert_file needs its key_file")
    return tls


def read_headers(found: Findings, keys: Mapping[str, Node], path: str) -> tuple[tuple[str, str], ...]:
    """The HTTP headers under the optional `headers` key."""
    if (node := keys.get("headers")) is None:
        return ()
    if not node.mapping:
        found.problem(node, f"{path}.headers: expected a mapping such as {{X-Scope-OrgID: team}}")
        return ()
    for name, value in node.pairs():
        if not re.fullmatch("[A-Za-z0-9_-]+", name.text) or not re.fullmatch("[!-~]+( +[!-~]+)*", value.text):
            found.problem(name, f"{path}.headers: {quoted(name)} needs a valid name and a value in printable ASCII")
        elif name.text.lower() == "authorization":
            found.problem(name, f"{path}.headers: keep credentials in a file, with bearer_file or basic")
    return tuple((name.text, value.text) for name, value in node.pairs())


def _read_text_mapping(
    found: Findings,
    keys: Mapping[str, Node],
    name: str,
    about: str,
    known: tuple[str, ...],
    *,
    all_needed: bool = False,
) -> dict[str, str]:
    if name not in keys:
        return {}
    node = keys[name]
    if not node.mapping:
        found.problem(node, f"{about}.{name}: {described(node)}, expected a mapping")
        return {}
    parts = found.keys(node, known)
    if all_needed:
        for field in known:
            if field not in parts:
                found.problem(node, f"{about}.{name}: {field} is missing")
    return {field: text(found, f"{about}.{name}.{field}", value) or "" for field, value in parts.items()}

"""Parser for `events.yml`: named event sources with their keys, mappings and poll URLs.

Undeclared senders can still use a token. Declaring one adds signature authentication, a custom JSON mapping or polling
for missed alerts. Any error rejects the whole file, since partial keys could admit or lock out the wrong sender.
"""

from collections.abc import Mapping
from typing import Final

from fleetwarden.domain.identifiers import name_problem
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import described, is_version_1, number, quoted, text, texts, word
from fleetwarden.domain.records import Record
from fleetwarden.domain.signals.sources import read_headers, read_tls, url_problem

SOURCES_MAX: Final = 64
SECRETS_MAX: Final = 2  # old and new key during rotation
KINDS: Final = ("alertmanager", "uptime-kuma", "grafana", "portainer", "generic")
POLLED: Final = ("alertmanager", "uptime-kuma")
MAPPED: Final = (
    "subject",
    "severity",
    "status",
    "summary",
    "fingerprint",
    "starts_at",
    "ends_at",
    "url",
    "labels",
)
SIGNATURE: Final = "X-Fleetwarden-Signature"


class Polling(Record):
    """Settings for polling a source's alerts. Secret files are re-read when they change."""

    url: str
    every_s: float = 60.0
    bearer_file: str = ""
    username: str = ""
    password_file: str = ""
    receiver: str = ""  # Alertmanager only: take the alerts that are routed to it; "" takes all
    tls: Mapping[str, str] = {}
    headers: tuple[tuple[str, str], ...] = ()


class EventSource(Record):
    """A named sender. If `hmac_files` is set, requests must be signed with one of those keys.

    `timestamp_header` names the header with a signed timestamp, or is "".
    """

    name: str
    kind: str
    hmac_files: tuple[str, ...] = ()
    signature_header: str = SIGNATURE
    timestamp_header: str = ""
    mapping: Mapping[str, str] | None = None
    poll: Polling | None = None
    line: int = 0


class EventsDocument(Record):
    """A parsed `events.yml`."""

    sources: Mapping[str, EventSource] = {}
    digest: str = ""


def read_events_file(node: Node, *, digest: str = "") -> EventsDocument:
    """Parse the file. Raises Misconfigured listing every problem with its line."""
    found = Findings()
    if not node.mapping:
        found.problem(node, f"the file is {quoted(node)}, expected a mapping with sources:")
        found.raise_if_any(f"{node.file} cannot be used")
    keys = found.keys(node, ("version", "sources"))
    version = keys.get("version")
    if version is not None and not is_version_1(version):
        found.problem(version, f"version: {quoted(version)} is unknown, this release reads version: 1")
    sources = _sources(found, keys.get("sources"))
    found.raise_if_any(f"{node.file} cannot be used")
    return EventsDocument(sources=sources, digest=digest)


def _sources(found: Findings, node: Node | None) -> dict[str, EventSource]:
    if node is None or node.value is None:
        return {}
    if not node.mapping:
        found.problem(node, f"sources: {described(node)}, expected a mapping of names")
        return {}
    if len(node.pairs()) > SOURCES_MAX:
        found.problem(node, f"sources: {len(node.pairs())} sources, at most {SOURCES_MAX} can be declared")
        return {}
    sources: dict[str, EventSource] = {}
    for key, value in node.pairs():
        name = str(key.value)
        if problem := name_problem(key.value):
            found.problem(key, f"sources: {problem}")
        elif name != name.lower():
            found.problem(key, f"sources.{name}: source names must be lower case: {name.lower()}")
        elif name in sources:
            found.problem(key, f"sources.{name} appears twice")
        elif (source := _source(found, name, value)) is not None:
            sources[name] = source
    return sources


def _source(found: Findings, name: str, node: Node) -> EventSource | None:
    before, where = len(found.problems), f"sources.{name}"
    if not node.mapping:
        found.problem(node, f"{where}: {described(node)}, expected a mapping such as {{kind: alertmanager}}")
        return None
    known = ("kind", "hmac_files", "signature_header", "timestamp_header", "mapping", "poll")
    keys = found.keys(node, known)
    if "kind" not in keys:
        found.problem(node, f"{where}: kind is missing: one of {', '.join(KINDS)}")
        return None
    kind = word(found, f"{where}.kind", keys["kind"], KINDS) or ""
    files = texts(found, f"{where}.hmac_files", keys["hmac_files"]) or () if "hmac_files" in keys else ()
    if len(files) > SECRETS_MAX:
        found.problem(
            keys["hmac_files"], f"{where}.hmac_files: {len(files)} files, at most {SECRETS_MAX} keys are valid"
        )
    headers = {}
    for header in ("signature_header", "timestamp_header"):
        if header in keys:
            headers[header] = text(found, f"{where}.{header}", keys[header], longest=64) or ""
            if not files:
                found.problem(keys[header], f"{where}.{header}: requires hmac_files")
    mapping = _read_field_mapping(found, where, kind, keys["mapping"]) if "mapping" in keys else None
    poll = _read_polling(found, where, kind, keys["poll"]) if "poll" in keys else None
    if len(found.problems) > before:
        return None
    return EventSource(name=name, kind=kind, hmac_files=files, mapping=mapping, poll=poll, line=node.line, **headers)


def _read_field_mapping(found: Findings, where: str, kind: str, node: Node) -> dict[str, str]:
    if kind != "generic":
        found.problem(node, f"{where}.mapping: only allowed for a source of kind generic")
    if not node.mapping or not node.pairs():
        found.problem(node, f"{where}.mapping: {node.shape}, expected a mapping such as {{subject: data.host}}")
        return {}
    keys = found.keys(node, MAPPED)
    return {name: text(found, f"{where}.mapping.{name}", value, longest=256) or "" for name, value in keys.items()}


def _read_polling(found: Findings, where: str, kind: str, node: Node) -> Polling | None:
    if kind not in POLLED:
        found.problem(node, f"{where}.poll: only {' and '.join(POLLED)} can be polled")
        return None
    if not node.mapping:
        found.problem(node, f'{where}.poll: {node.shape}, expected a mapping such as {{url: "http://127.0.0.1:9093"}}')
        return None
    keys = found.keys(
        node,
        ("url", "every_s", "bearer_file", "basic", "tls", "headers", *(["receiver"] if kind == "alertmanager" else [])),
    )
    if "url" not in keys:
        found.problem(node, f"{where}.poll: url is missing")
        return None
    url = text(found, f"{where}.poll.url", keys["url"], longest=2048) or ""
    if url and (problem := url_problem(url)):
        found.problem(keys["url"], f"{where}.poll.url: {problem}")
    every = number(found, f"{where}.poll.every_s", keys["every_s"], 10, 3600) if "every_s" in keys else 60.0
    bearer = text(found, f"{where}.poll.bearer_file", keys["bearer_file"]) or "" if "bearer_file" in keys else ""
    username = password = ""
    if "basic" in keys:
        if bearer:
            found.problem(keys["basic"], f"{where}.poll: bearer_file and basic are mutually exclusive")
        basic = found.keys(keys["basic"], ("username", "password_file")) if keys["basic"].mapping else {}
        if set(basic) != {"username", "password_file"}:
            found.problem(keys["basic"], f"{where}.poll.basic: username and password_file are needed")
        else:
            password = text(found, f"{where}.poll.basic.password_file", basic["password_file"]) or ""
            empty = basic["username"].value == ""  # Uptime Kuma's API keys come without a name
            username = "" if empty else text(found, f"{where}.poll.basic.username", basic["username"]) or ""
    receiver = text(found, f"{where}.poll.receiver", keys["receiver"]) or "" if "receiver" in keys else ""
    return Polling(
        tls=read_tls(found, keys, f"{where}.poll"),
        headers=read_headers(found, keys, f"{where}.poll"),
        receiver=receiver,
        url=url,
        every_s=every or 60.0,
        bearer_file=bearer,
        username=username,
        password_file=password,
    )

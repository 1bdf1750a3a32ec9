"""Parse a `health:` block."""

import re
from collections.abc import Callable, Mapping

from fleetwarden.adapters.substrates.commands import Placeholders, read_command
from fleetwarden.domain.fleet import HealthCheck, HealthKind
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import number, quoted, text, whole

PORT_MAX = 65_535
_KINDS = ("http", "tcp", "command")
_OPTIONS = ("timeout_s", "failures", "start_grace_s")
_URL = re.compile(r"https?://[^\s/?#]+(?:[/?][^\s#]*)?")


def read_health(findings: Findings, node: Node | None, filled: Placeholders) -> HealthCheck:
    if node is None or node.value == HealthKind.ALIVE.value:
        return HealthCheck()
    if not node.mapping:
        findings.problem(
            node, f"health: {quoted(node)} is none of alive, {{http: URL}}, {{tcp: PORT}}, {{command: [..]}}"
        )
        return HealthCheck()
    keys = findings.keys(node, (*_KINDS, *_OPTIONS))
    kinds = [name for name in _KINDS if name in keys]
    if len(kinds) != 1:
        given = " and ".join(kinds) if kinds else "none of them"
        findings.problem(node, f"health: one of http, tcp and command is needed (or the word alive), here {given}")
        return HealthCheck()
    kind = kinds[0]
    values: dict[str, object] = {"kind": HealthKind(kind), kind: _PROBES[kind](findings, keys[kind], filled)}
    if "timeout_s" in keys:
        values["timeout_s"] = number(findings, "health timeout_s", keys["timeout_s"], 0.1, 60)
    if "failures" in keys:
        values["failures"] = whole(findings, "health failures", keys["failures"], 1, 10)
    if "start_grace_s" in keys:
        values["start_grace_s"] = number(findings, "health start_grace_s", keys["start_grace_s"], 0, 3600)
    if any(value is None for value in values.values()):
        return HealthCheck()  # a finding was recorded, the block is refused
    return HealthCheck(**values)  # type: ignore[arg-type]


def _parse_http(findings: Findings, node: Node, filled: Placeholders) -> str | None:
    url = text(findings, "health http", node)
    if url is not None and not _URL.fullmatch(url):
        findings.problem(node, f"health http: {quoted(node)} is not a URL that begins with http:// or https://")
    filled.check("health http", node, url)
    return url


def _parse_tcp(findings: Findings, node: Node, filled: Placeholders) -> str | None:
    if node.value == "{port}":
        filled.check("health tcp", node, "{port}")
        return "{port}"
    if isinstance(node.value, str):
        expected = 'neither a port nor "{port}"' if "port" in filled.known else "not a port number"
        findings.problem(node, f"health tcp: {quoted(node)} is {expected}")
        return None
    port = whole(findings, "health tcp", node, 1, PORT_MAX)
    return None if port is None else str(port)


def _command(findings: Findings, node: Node, filled: Placeholders) -> tuple[str, ...] | None:
    argv = read_command(findings, "health command", node)
    filled.check_each("health command", node, argv)
    return argv


_PROBES: Mapping[str, Callable[[Findings, Node, Placeholders], str | tuple[str, ...] | None]] = {
    "http": _parse_http,
    "tcp": _parse_tcp,
    "command": _command,
}

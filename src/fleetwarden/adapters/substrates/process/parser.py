"""Parse the `process:` block of a service: command, versions and port range.

It is parsed after the override layer is applied, because the replica count decides which ports are needed.  Errors that
would otherwise appear at start (an unknown placeholder) are reported here with their line.
Whether the command exists is checked when it is started.
"""

import posixpath  # string operations only, no I/O
import re
from collections.abc import Callable

from msgspec.structs import replace

from fleetwarden.adapters.substrates.commands import Placeholders, read_command
from fleetwarden.adapters.substrates.health.parser import PORT_MAX, read_health
from fleetwarden.adapters.substrates.placeholders import KNOWN, escape, placeholders
from fleetwarden.domain.busy.choice import FINISH_S
from fleetwarden.domain.fleet import EnvFileSource, HealthKind, ProcessSpec, Upstream, VersionSpec
from fleetwarden.domain.parsing.env_file import UNREAD_ENV_FILE
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import described, number, quoted, text, whole, word
from fleetwarden.domain.registry.substrates import read_host

VERSIONS_MAX = 200
VERSION_CHARACTERS_MAX = 128
_VERSION_KEYS = ("command", "irreversible")

Check = Callable[[str, Node, tuple[str, ...] | None], None]


def read_versions(findings: Findings, node: Node, check: Check) -> dict[str, VersionSpec]:
    """Parse the versions by name, recording invalid ones. `check` validates a command's placeholders."""
    if not node.mapping or not node.pairs():
        example = '{"1.1": {command: [..]}}'
        findings.problem(node, f"versions: {described(node)}, versions are needed, such as {example}")
        return {}
    found: dict[str, VersionSpec] = {}
    for key, value in node.pairs():
        name = _name(findings, key, found)
        spec = _read_version_spec(findings, key.text, value, check)
        if name is not None and spec is not None:
            found[name] = spec
    if len(node.pairs()) > VERSIONS_MAX:
        findings.problem(node, f"versions: {len(node.pairs())} of them, the limit is {VERSIONS_MAX}")
    return found


def _name(findings: Findings, key: Node, found: dict[str, VersionSpec]) -> str | None:
    """Parse a version name. It must be a string, since a YAML number loses trailing zeros."""
    name = key.value
    if type(name) in (int, float):
        findings.problem(key, f'versions: {key.text} is a number to YAML, a version is text: quote it: "{key.text}"')
    elif not isinstance(name, str) or not name.strip() or not name.isprintable():
        findings.problem(key, f"versions: {quoted(key)} is not a valid version")
    elif len(name) > VERSION_CHARACTERS_MAX:
        findings.problem(key, f"versions: a version of {len(name)} characters, the limit is {VERSION_CHARACTERS_MAX}")
    elif name in found:
        findings.problem(key, f"versions: {name} appears twice")
    else:
        return name
    return None


def _read_version_spec(findings: Findings, name: str, node: Node, check: Check) -> VersionSpec | None:
    before = len(findings.problems)
    if not node.mapping:
        findings.problem(node, f"versions {name}: {described(node)}, a block such as {{command: [..]}} is needed")
        return None
    keys = findings.keys(node, _VERSION_KEYS)
    command: tuple[str, ...] | None = ()
    if "command" in keys:
        command = read_command(findings, f"versions {name} command", keys["command"])
        check(f"versions {name} command", keys["command"], command)
    marked = keys.get("irreversible")
    if marked is not None and not isinstance(marked.value, bool):
        findings.problem(marked, f"versions {name} irreversible: {quoted(marked)} is neither true nor false")
    if len(findings.problems) > before or command is None:
        return None
    return VersionSpec(command=command, irreversible=marked is not None and bool(marked.value))


STOP_GRACE_S = 10.0
STOP_GRACE_S_MAX = 300.0
_KNOWN_KEYS = (
    "command",
    "port",
    "cwd",
    "env",
    "env_file",
    "pin_env_file",
    "host",
    "health",
    "stop_grace_s",
    "stop_scope",
    "versions",
    "upstream",
)
_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
OWN_VARIABLES = "FLEETWARDEN_"  # the marker by which a plane finds its processes again


def read_process(findings: Findings, node: Node, *, folder: str, replicas: int, version: str) -> ProcessSpec | None:
    """Parse a `process:` block. Returns None if it has problems, which are added to `findings`.

    `folder` is the absolute path that a relative `cwd` starts from; `replicas` and `version` are the service's.
    """
    before = len(findings.problems)
    if not node.mapping:
        findings.problem(node, f"process: {described(node)}, a block such as {{command: [..]}} is needed")
        return None
    keys = findings.keys(node, _KNOWN_KEYS)
    port = _read_port(findings, keys.get("port"), replicas)
    filled = Placeholders(findings, KNOWN, {"port": keys.get("port") is not None, "version": bool(version)})
    versions = read_versions(findings, keys["versions"], filled.check_each) if "versions" in keys else {}
    command: tuple[str, ...] | None = () if versions and all(spec.command for spec in versions.values()) else None
    if "command" in keys:
        command = read_command(findings, "command", keys["command"])
        filled.check_each("command", keys["command"], command)
    elif command is None:
        missing = [name for name, spec in versions.items() if not spec.command]
        findings.problem(node, "process: command is missing" + (f" (version {missing[0]} has none)" if missing else ""))
    cwd = _read_cwd(findings, keys.get("cwd"), folder, filled)
    from_files, env = read_env_file(findings, keys.get("env_file")), _read_env(findings, keys.get("env"), filled)
    pinned = _pin_env_file(findings, keys.get("pin_env_file"))
    host = read_host(findings, keys.get("host"))
    health = read_health(findings, keys.get("health"), filled)
    grace: float | None = STOP_GRACE_S
    if "stop_grace_s" in keys:
        grace = number(findings, "stop_grace_s", keys["stop_grace_s"], 0, STOP_GRACE_S_MAX)
    scope = word(findings, "stop_scope", keys["stop_scope"], ("all", "main")) if "stop_scope" in keys else None
    upstream = _read_upstream(findings, keys["upstream"], folder) if "upstream" in keys else None
    if upstream is not None and ("port" not in keys or health.kind is HealthKind.ALIVE):
        findings.problem(keys["upstream"], "upstream lists the ports of ready replicas: declare port and health too")
    if len(findings.problems) > before or command is None or grace is None:
        return None
    files = keys["env_file"].pairs() if "env_file" in keys and not pinned else ()
    paths = tuple(posixpath.join(folder, path.text) for path, _ in files)
    return ProcessSpec(
        command=command,
        port=port,
        cwd=cwd,
        env=from_files | env if pinned else env,
        env_file={name: value for name, value in from_files.items() if name not in env},
        pin_env_file=pinned,
        env_file_source=EnvFileSource(paths=paths, overridden=tuple(env)) if paths else None,
        host=host,
        health=health,
        stop_grace_s=grace,
        scale_down_grace_s=None if "stop_grace_s" in keys else FINISH_S,
        stop_scope=scope or "all",
        versions=versions,
        upstream=upstream,
    )


def _read_upstream(findings: Findings, node: Node, folder: str) -> Upstream | None:
    keys = findings.keys(node, ("file", "line", "reload")) if node.mapping else {}
    if "file" not in keys:
        findings.problem(node, "upstream: expected a block such as {file: shop.conf, reload: [nginx, -s, reload]}")
        return None
    file = text(findings, "upstream file", keys["file"]) or ""
    upstream = Upstream(file=posixpath.normpath(posixpath.join(folder, file)), folder=folder)
    if "line" in keys and (line := text(findings, "upstream line", keys["line"])) is not None:
        Placeholders(findings, KNOWN).check("upstream line", keys["line"], line)
        if "port" not in placeholders(line):
            findings.problem(keys["line"], "upstream line: {port} is missing")
        upstream = replace(upstream, line=line)
    reload = read_command(findings, "upstream reload", keys["reload"]) if "reload" in keys else None
    return replace(upstream, reload=reload or ())


def read_env_file(findings: Findings, node: Node | None) -> dict[str, str]:
    """Merge the variables that the file reader has added to each path of `env_file`.

    The values contain no placeholders.
    """
    if node is None:
        return {}
    if not node.mapping or not all(variables.mapping for _, variables in node.pairs()):
        findings.problem(node, UNREAD_ENV_FILE)
        return {}
    last = {key.value: (key, value) for _, variables in node.pairs() for key, value in variables.pairs()}
    merged = replace(node, value=tuple(last.values()))
    return {name: escape(value) for name, value in _read_env(findings, merged, None).items()}


def _pin_env_file(findings: Findings, node: Node | None) -> bool | None:
    if node is not None and not isinstance(node.value, bool):
        findings.problem(node, f"pin_env_file: {quoted(node)} is neither true nor false")
    return None if node is None else bool(node.value)


def _assignment(item: Node) -> tuple[Node, Node]:
    """Split a list item `NAME=value`. Without `=`, the value is None."""
    name, equals, value = item.text.partition("=")
    return Node(name, item.file, item.line, name), Node(value if equals else None, item.file, item.line, value)


def _read_port(findings: Findings, node: Node | None, replicas: int) -> int | None:
    if node is None:
        return None
    port = whole(findings, "port", node, 1, PORT_MAX)
    if port is not None and port + replicas - 1 > PORT_MAX:
        last = port + replicas - 1
        reason = f"port: {replicas} replicas from {port} on need ports up to {last:,}, there is none above {PORT_MAX:,}"
        findings.problem(node, reason)
    return port


def _read_cwd(findings: Findings, node: Node | None, folder: str, filled: Placeholders) -> str:
    written = "."
    if node is not None:
        found = text(findings, "cwd", node)
        if found is not None and found.startswith("~"):
            findings.problem(node, "cwd: ~ is not expanded: write the path")
        filled.check("cwd", node, found)
        written = found or written
    return posixpath.normpath(posixpath.join(folder, written))


def _read_env(findings: Findings, node: Node | None, filled: Placeholders | None) -> dict[str, str]:
    env: dict[str, str] = {}
    if node is None:
        return env
    if not node.mapping and not node.is_list:
        findings.problem(node, f"env: {described(node)}, a mapping of names to texts is needed")
        return env
    for key, value in node.pairs() if node.mapping else map(_assignment, node.items()):
        name = key.value
        if not isinstance(name, str) or not _VARIABLE.fullmatch(name):
            findings.problem(key, f"env: {quoted(key)} is not a valid variable name: use letters, digits and '_'")
        elif name in env:
            findings.problem(key, f"env: {name} appears twice")
        elif name.startswith(OWN_VARIABLES):
            findings.problem(key, f"env: names that begin with {OWN_VARIABLES} are fleetwarden's own")
        elif isinstance(value.value, (str, int, float)) and "\0" not in value.text:
            env[name] = value.text
            if filled is not None:
                filled.check(f"env {name}", value, value.text)
                if "${" in value.text:
                    findings.warn(value, f"env {name}: ${{...}} is passed on literally; put the value in an env_file")
        else:
            text(findings, f"env {name}", value, show=False)
    return env

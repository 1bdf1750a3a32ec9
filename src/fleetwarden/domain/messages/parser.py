"""Strict parser for `notify.yml`: notification targets and routes.

Any error rejects the whole file, because partial routing would silently skip recipients. Target URLs are secret and
never appear in error messages.
"""

import re
from collections.abc import Collection, Mapping

from fleetwarden.domain.globs import Glob
from fleetwarden.domain.notices import SEVERITIES, NoticeKind
from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.spellings import as_time_of_day
from fleetwarden.domain.parsing.values import close, described, is_version_1, quoted, text, word
from fleetwarden.domain.records import Record

KINDS = tuple(kind.value for kind in NoticeKind)
TARGETS_MAX, ROUTES_MAX = 64, 256
_SWITCHES = ("output", "quiet", "repeats")  # of a target; the files of earlier releases have `repeats`
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,62}")
_URL = re.compile(r"[A-Za-z][A-Za-z0-9+.-]{1,31}://\S+")


class Target(Record):
    """A destination, with exactly one of `url`, `url_file` (relative to the configuration folder) and `plugin`.

    `secret` or `secret_file` signs a webhook's requests. Without `output`, no message quotes what a service printed.
    A `quiet` target gets one message for each story, and its report daily at `report_at` (HH:MM) if that is set. If
    `quiet` is None, the destination decides.
    """

    name: str
    url: str = ""
    url_file: str = ""
    plugin: str = ""
    secret: str = ""
    secret_file: str = ""
    output: bool = True
    quiet: bool | None = None
    has_repeats: bool = False  # the key `repeats`, which is only warned of
    report_at: str = ""
    line: int = 0

    def __repr__(self) -> str:
        return f"Target({self.name!r})"  # an address is a secret


class Route(Record):
    """A routing rule. `group` is a glob; an empty `group`, `severity` or `kind` matches everything."""

    to: tuple[str, ...]
    group: str = ""
    severity: tuple[str, ...] = ()
    kind: tuple[str, ...] = ()
    line: int = 0

    def matches(self, groups: Collection[str], severity: str, kind: str) -> bool:
        """Whether the route matches this severity and kind, and one of the groups ("" for none)."""
        if (self.severity and severity not in self.severity) or (self.kind and kind not in self.kind):
            return False
        return not self.group or any(group and Glob(self.group).matches(group) for group in groups)


class NotifyDocument(Record):
    """A parsed `notify.yml`."""

    targets: Mapping[str, Target] = {}
    routes: tuple[Route, ...] = ()
    digest: str = ""

    def recipients(self, groups: Collection[str], severity: str, kind: str) -> tuple[str, ...]:
        """Every target of every route that matches, each once, in the order of the file."""
        matching = [route for route in self.routes if route.matches(groups, severity, kind)]
        return tuple(dict.fromkeys(name for route in matching for name in route.to))


def is_http(url: str) -> bool:
    return url.lower().startswith(("http://", "https://"))


def read_notify_file(node: Node, *, digest: str = "") -> NotifyDocument:
    """Parse the file. Raises Misconfigured listing every problem with its line."""
    found = Findings()
    if not node.mapping:
        found.problem(node, f"the file is {quoted(node)}, expected a mapping with targets: and routes:")
        found.raise_if_any(f"{node.file} cannot be used")
    keys = found.keys(node, ("version", "targets", "routes"))
    version = keys.get("version")
    if version is not None and not is_version_1(version):
        found.problem(version, f"version: {quoted(version)} is unknown, this release reads version: 1")
    names, targets = _targets(found, keys.get("targets"))
    routes = _read_routes(found, keys.get("routes"), names)
    found.raise_if_any(f"{node.file} cannot be used")
    return NotifyDocument(targets=targets, routes=routes, digest=digest)


def _targets(found: Findings, node: Node | None) -> tuple[set[str], dict[str, Target]]:
    """Return all declared target names, and the valid targets."""
    names, targets = set[str](), dict[str, Target]()
    if node is None or node.value is None:
        return names, targets
    if not node.mapping:
        found.problem(node, f"targets: {node.shape} was given, expected a mapping of names")
        return names, targets
    if len(node.pairs()) > TARGETS_MAX:
        found.problem(node, f"targets: {len(node.pairs())} entries, at most {TARGETS_MAX} are allowed")
    for key, value in node.pairs():
        if not isinstance(key.value, str) or not _NAME.fullmatch(key.value):
            found.problem(
                key, f"targets: {quoted(key)} is not a valid name: letters, digits, '_', '.', '-', at most 63"
            )
        elif key.value in names:
            found.problem(key, f"targets.{key.value} appears twice")
        else:
            names.add(key.value)
            if (target := _target(found, key, value)) is not None:
                targets[key.value] = target
    return names, targets


def _target(found: Findings, key: Node, value: Node) -> Target | None:
    location = f"targets.{key.value}"
    if not value.mapping:
        found.problem(value, f"{location}: {value.shape} was given, expected {{url_file: FILE}} or {{url: …}}")
        return None
    before = len(found.problems)
    keys = found.keys(value, ("url", "url_file", "plugin", "secret", "secret_file", "report_at", *_SWITCHES))
    for field in _SWITCHES:
        if field in keys and not isinstance(keys[field].value, bool):
            found.problem(keys[field], f"{location}.{field}: {described(keys[field])}, expected true or false")
    output = "output" not in keys or keys["output"].value is True
    quiet = keys["quiet"].value is True if "quiet" in keys else True if "report_at" in keys else None
    has_repeats = "repeats" in keys
    report_at = _report_at(found, location, keys["report_at"], quiet=bool(quiet)) if "report_at" in keys else ""
    signing: dict[str, str] = {
        field: text(found, f"{location}.{field}", keys[field], show=False) or ""
        for field in ("secret", "secret_file")
        if field in keys
    }
    keys = {field: given for field, given in keys.items() if field not in (*signing, *_SWITCHES, "report_at")}
    if len(signing) > 1:
        found.problem(key, f"{location}: give secret_file or secret, not both")
    if len(found.problems) > before:
        return None
    if len(keys) != 1:
        found.problem(key, f"{location}: exactly one of url_file, url and plugin is needed, {len(keys)} are given")
        return None
    [(field, given)] = keys.items()
    written = text(found, f"{location}.{field}", given, show=False)
    if written is None:
        return None
    if field == "url" and not _URL.fullmatch(written):
        found.problem(given, f"{location}.url: expected a URL of the form scheme://…")
        return None
    if field == "plugin" and not _NAME.fullmatch(written):
        found.problem(given, f"{location}.plugin: {quoted(given)} is not a valid notifier name")
        return None
    if signing and (field == "plugin" or (field == "url" and not is_http(written))):
        found.problem(key, f"{location}: a secret only signs http(s):// webhooks: remove it")
        return None
    texts = {field: written, "report_at": report_at, **signing}
    return Target(name=str(key.value), line=key.line, output=output, quiet=quiet, has_repeats=has_repeats, **texts)


def _report_at(found: Findings, location: str, node: Node, *, quiet: bool) -> str:
    """Return the time of a target's daily report as HH:MM."""
    written = as_time_of_day(node.value) if isinstance(node.value, str) else None
    if written is None:
        found.problem(node, f'{location}.report_at: {described(node)}, expected a time of day such as "08:00"')
    elif not quiet:
        found.problem(node, f"{location}.report_at: only a quiet target gets a report: remove quiet: false")
    return written or ""


def _read_routes(found: Findings, node: Node | None, names: set[str]) -> tuple[Route, ...]:
    if node is None or node.value is None:
        return ()
    if not node.is_list:
        found.problem(node, f"routes: {described(node)}, expected a list of routes")
        return ()
    if len(node.items()) > ROUTES_MAX:
        found.problem(node, f"routes: {len(node.items())} entries, at most {ROUTES_MAX} are allowed")
    routes = [_read_route(found, f"routes[{place}]", item, names) for place, item in enumerate(node.items())]
    return tuple(route for route in routes if route is not None)


def _read_route(found: Findings, about: str, node: Node, names: set[str]) -> Route | None:
    if not node.mapping:
        found.problem(node, f"{about}: {described(node)}, expected a mapping such as {{to: [oncall]}}")
        return None
    keys = found.keys(node, ("group", "severity", "kind", "to"))
    group = text(found, f"{about}.group", keys["group"], longest=128) if "group" in keys else ""
    if group and Glob(group).unclosed:
        found.problem(keys["group"], f"{about}.group: a [ is never closed")
    severities = tuple(
        name
        for item in _each(found, f"{about}.severity", keys.get("severity"))
        if (name := word(found, f"{about}.severity", item, SEVERITIES)) is not None
    )
    kinds = tuple(
        name
        for item in _each(found, f"{about}.kind", keys.get("kind"))
        if (name := word(found, f"{about}.kind", item, KINDS)) is not None
    )
    if "to" not in keys:
        found.problem(node, f"{about}: to: is missing, so nobody would be notified")
        return None
    recipients = []
    for item in _each(found, f"{about}.to", keys["to"]):
        name = text(found, f"{about}.to", item, longest=63)
        if name is not None and name not in names:
            found.problem(item, f"{about}.to: {quoted(item)} is not a target in this file{close(name, names)}")
        elif name is not None:
            recipients.append(name)
    return Route(to=tuple(recipients), group=group or "", severity=severities, kind=kinds, line=node.line)


def _each(found: Findings, about: str, node: Node | None) -> tuple[Node, ...]:
    """Return the items of a non-empty list. A scalar counts as a one-item list."""
    if node is None:
        return ()
    if not node.is_list:
        return (node,)
    if not node.items():
        found.problem(node, f"{about}: an empty list matches nothing: leave the key out, or name something")
    return node.items()

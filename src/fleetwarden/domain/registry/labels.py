"""The settings that a discovered workload carries in its labels or annotations.

Whoever can label a workload is trusted less than whoever edits fleet.yml. Labels therefore never choose policy, group,
owner or mode, nor make the plane call another host. Only where their selector allows hooks do they run a command, in
their own container.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import Node
from fleetwarden.domain.parsing.values import close
from fleetwarden.domain.records import Record

__all__ = [
    "HEAL",
    "OF_SERVICE",
    "UPDATE",
    "LabelRequests",
    "ParseYaml",
    "name_patterns",
    "settings_among",
    "settings_from",
]

HEAL, UPDATE = "heal", "update"  # what a selector's `opt_in` can leave to labels

ParseYaml = Callable[[str, str], Node]  # from a text and its name; raises Misconfigured
SETTINGS = ("follow", "health", "scaling", "watch", "rollout", "quorum")
OF_SERVICE = ("follow", "scaling", "watch", "rollout")  # the others are keys of the substrate block
VALUE_MAX = 4_096
_LABEL = re.compile(r"fleetwarden[./](.+)")
_OWN_ADDRESS = re.compile(r"https?://\{address\}(:\d+)?([/?].*)?")


class LabelRequests(Record, omit_defaults=True):
    """The requests in labels that are not settings, such as those of other tools."""

    heal: str = ""  # the label that asks for repairs
    update: str = ""  # the label that asks for updates
    no_update: bool = False  # it follows a registry only by a `follow` label
    notify_only: bool = False
    unhonoured: Mapping[str, str] = {}  # by label: why, or its substitute
    guards: tuple[str, ...] = ()  # those of them that may guard an update
    hook: str = ""  # the label of a command that runs only where hooks are allowed


def name_patterns(text: str) -> list[re.Pattern[str]]:
    """Names or regular expressions, with commas or spaces between them. Raises re.error."""
    return [re.compile(each.strip("\"'").removeprefix("/")) for each in re.split(r"[,\s]+", text) if each]


def settings_among(labels: Mapping[str, str], reserved: frozenset[str]) -> dict[str, str]:
    """The labels that begin with `fleetwarden.` or `fleetwarden/`, without that prefix. `reserved` are no settings."""
    found = (_LABEL.fullmatch(name) for name in sorted(labels) if name not in reserved)
    return {match[1]: labels[match[0]][: VALUE_MAX + 1] for match in found if match}


def settings_from(
    labels: Mapping[str, str], parse: ParseYaml, *, hooks: bool = False
) -> tuple[dict[str, JsonValue], dict[str, str]]:
    """The value of each setting, and the problem of each that is left out. `watch.window_s` sets one key of `watch`."""
    values: dict[str, JsonValue] = {}
    problems: dict[str, str] = {}
    for label, text in sorted(labels.items()):
        name = label.partition(".")[0]
        if problem := _put(values, label, text, parse) if name in SETTINGS else _unknown(name):
            problems.setdefault(name, problem)
    if isinstance(health := values.get("health"), dict):
        if "command" in health:
            problems["health"] = "a label cannot set a command: use http or tcp, or declare the service in fleet.yml"
        elif "http" in health and not _OWN_ADDRESS.fullmatch(str(health["http"])):
            problems["health"] = "a label can name no other host: write a URL such as http://{address}:8080/health"
    if isinstance(watch := values.get("watch"), dict) and "http" in watch:
        problems["watch"] = "a label cannot set watch.http; set it in fleet.yml, for the service or its selector"
    if isinstance(rollout := values.get("rollout"), dict) and (problem := _beyond_labels(rollout, hooks=hooks)):
        problems["rollout"] = f"a label cannot set {problem}"
    return {name: value for name, value in values.items() if name not in problems}, problems


def _beyond_labels(rollout: Mapping[str, JsonValue], *, hooks: bool) -> str:
    remedy = "declare the service in fleet.yml"
    if isinstance(before := rollout.get("before"), dict) and "service" in before:
        return f"before.service; {remedy}"
    if isinstance(snapshot := rollout.get("snapshot"), dict) and "image" in snapshot:
        return f"snapshot.image; {remedy}"
    guarded = next(
        filter(rollout.__contains__, ("before", "jobs", "snapshot")),
        "reversible: true" * (rollout.get("reversible") is True),
    )
    return "" if hooks or not guarded else f"{guarded}; {remedy}, or give its Docker selector hooks: true"


def _unknown(name: str) -> str:
    return f"a label can set only {', '.join((*SETTINGS, HEAL))}{close(name, (*SETTINGS, HEAL))}"


def _put(values: dict[str, JsonValue], label: str, text: str, parse: ParseYaml) -> str:
    if len(text) > VALUE_MAX or ("&" in text and "*" in text):  # aliases could multiply it
        return f"its value has YAML aliases or more than {VALUE_MAX} characters"
    *parents, key = label.split(".")
    for parent in parents:
        if not isinstance(inner := values.setdefault(parent, {}), dict):
            return f"{label} extends a label that is not a block: write one block, or one label for each key"
        values = inner
    if key in values:
        return f"{label} is set twice"
    try:
        node = parse(text, label)
    except Misconfigured as error:
        return f"invalid YAML: {error.problems[0].reason if error.problems else error}"
    if twice := _repeated(node):
        return f"key {twice!r} appears twice"
    values[key] = node.plain()
    return ""


def _repeated(node: Node) -> str:
    if not node.mapping:
        return next(filter(None, map(_repeated, node.items())), "") if node.is_list else ""
    names = [key.text for key, _ in node.pairs()]
    nested = (_repeated(value) for _, value in node.pairs())
    return next((name for name in names if names.count(name) > 1), "") or next(filter(None, nested), "")

"""The settings that a discovered workload carries in its labels or annotations.

Whoever can label a workload is trusted less than whoever edits fleet.yml. Labels therefore never choose policy, group,
owner or mode, nor make the plane call another host. Only where their selector allows hooks do they run a command, in
their own container or another of their Compose project.
"""

import re
from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.image_versions import is_link
from fleetwarden.domain.parsing.spellings import as_boolean, as_list, unquoted
from fleetwarden.domain.parsing.values import close
from fleetwarden.domain.records import Record
from fleetwarden.domain.registry.label_values import VALUE_MAX, ParseYaml, label_value
from fleetwarden.domain.specs.follow import FollowBlock, Track

HEAL, UPDATE = "heal", "update"  # what a selector's `opt_in` can leave to labels
SCALE = "scale"  # with those two, what FLEET_AUTO can make automatic

PROTECTED = "fleetwarden.protected"  # on a workload that the plane must never change
SCALING = ("autoscale", "scaling")
SETTINGS = ("follow", "health", *SCALING, "watch", "rollout", "busy", "quorum", "write_tag")
NOTES = "notes"  # the link to the release notes
APPROVE = "approve"  # each update requires approval
_PLAIN = (APPROVE, NOTES)  # labels that are no blocks of fleet.yml
OF_SERVICE = ("follow", *SCALING, "watch", "rollout", "busy")  # the others are keys of the substrate block
_SHORT_FORMS = {"follow": "track", "snapshot": "paths"}  # by block: the key that a plain value sets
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
    version_set: str = ""  # the set that it forms with the services whose tags come from the same variable


def name_patterns(text: str) -> list[re.Pattern[str]]:
    """Compile a comma- or space-separated list of names or regular expressions. May raise re.error."""
    return [re.compile(each.removeprefix("/")) for each in as_list(text)]


def is_protected(labels: Mapping[str, str]) -> bool:
    """Whether the labels forbid changes. A mistyped value does, since it was probably meant to."""
    return PROTECTED in labels and as_boolean(labels[PROTECTED]) is not False


def invalid_switches(labels: Mapping[str, str], *names: str) -> dict[str, str]:
    """A warning for each of these yes-or-no labels that has another value."""
    invalid = [name for name in names if name in labels and as_boolean(labels[name]) is None]
    consequences = {PROTECTED: ", so the workload is not changed until you correct it"}
    return {name: f"expected true or false{consequences.get(name, '')}" for name in invalid}


def settings_among(labels: Mapping[str, str], reserved: frozenset[str]) -> dict[str, str]:
    """Return the `fleetwarden.` and `fleetwarden/` labels without that prefix, except those in `reserved`."""
    found = (_LABEL.fullmatch(name) for name in sorted(labels) if name not in reserved)
    return {match[1]: labels[match[0]][: VALUE_MAX + 1] for match in found if match}


def settings_from(
    labels: Mapping[str, str], parse: ParseYaml, *, hooks: bool = False, track: JsonValue = None
) -> tuple[dict[str, JsonValue], dict[str, str]]:
    """Parse labels into settings. Return the valid values, and the problem of each invalid setting.

    A dotted label such as `watch.window_s` sets one key of `watch`. `follow=true` takes the selector's `track`, or
    `digest` if the selector has none.
    """
    values: dict[str, JsonValue] = {}
    problems: dict[str, str] = {}
    for label, text in sorted(labels.items()):
        if label in _PLAIN:
            continue
        name = label.partition(".")[0]
        if problem := _set_label_value(values, label, text, parse) if name in SETTINGS else _unknown(name):
            problems.setdefault(name, problem)
    if "follow" in values:
        values["follow"] = _switched(values["follow"], track or Track.DIGEST.value)
    if isinstance(health := values.get("health"), dict):
        if "command" in health:
            problems["health"] = "a label cannot set a command: use http or tcp, or declare the service in fleet.yml"
        elif "http" in health and not _OWN_ADDRESS.fullmatch(str(health["http"])):
            problems["health"] = "a label can name no other host: write a URL such as http://{address}:8080/health"
    if isinstance(busy := values.get("busy"), dict) and "command" in busy and not hooks:
        problems["busy"] = "a label cannot set a command: use metric or http, or give its Docker selector hooks: true"
    if values.get("write_tag", False) is not False:
        problems["write_tag"] = "a label can only switch it off: write false, or set it in fleet.yml"
    if isinstance(watch := values.get("watch"), dict) and "http" in watch:
        problems["watch"] = "a label cannot set watch.http; set it in fleet.yml, for the service or its selector"
    if isinstance(rollout := values.get("rollout"), dict) and (
        problem := _forbidden_rollout_setting(rollout, hooks=hooks)
    ):
        problems["rollout"] = f"a label cannot set {problem}"
    return {name: value for name, value in values.items() if name not in problems}, problems


def with_plain_labels(follow: FollowBlock, labels: Mapping[str, str]) -> tuple[FollowBlock, list[str]]:
    """Return the block with the labels `approve` and `notes`, and a warning for each of them that is invalid.

    A mistyped `approve` counts as true, since it was probably meant to.
    """
    warnings = []
    approve = as_boolean(labels.get(APPROVE, "false"))
    if approve is None:
        warnings.append(f"label {APPROVE} is invalid, so its updates require approval: expected true or false")
    link = unquoted(labels.get(NOTES, ""))
    if link and not is_link(link):
        warnings.append(f"label {NOTES} is ignored: expected a URL such as https://example.com/releases")
        link = ""
    return replace(follow, approve=approve is not False, notes=link), warnings


def _switched(follow: JsonValue, default_track: JsonValue) -> JsonValue:
    """Resolve a yes or no in the place of the track."""
    block = follow if isinstance(follow, dict) else {"track": follow}
    if block.get("track") is True:
        return block | {"track": default_track}
    return False if block.get("track") is False else follow


def _forbidden_rollout_setting(rollout: Mapping[str, JsonValue], *, hooks: bool) -> str:
    remedy = "declare the service in fleet.yml"
    if isinstance(snapshot := rollout.get("snapshot"), dict) and "image" in snapshot:
        return f"snapshot.image; {remedy}"
    guarded = next(
        filter(rollout.__contains__, ("before", "jobs", "snapshot")),
        "reversible: true" * (rollout.get("reversible") is True),
    )
    return "" if hooks or not guarded else f"{guarded}; {remedy}, or give its Docker selector hooks: true"


def _unknown(name: str) -> str:
    known = (*SETTINGS, HEAL, *_PLAIN)
    return f"a label can set only {', '.join(known)}{close(name, known)}"


def _set_label_value(values: dict[str, JsonValue], label: str, text: str, parse: ParseYaml) -> str:
    """Add one label's value at its path. Returns the problem, or ""."""
    *parents, key = label.split(".")
    for parent in parents:
        inner = values.setdefault(parent, {})
        if not isinstance(inner, dict) and parent in _SHORT_FORMS:
            inner = values[parent] = {_SHORT_FORMS[parent]: inner}
        if not isinstance(inner, dict):
            return f"{label} extends a label that is not a block: write one block, or one label for each key"
        values = inner
    if key in values:
        return f"{label} is set twice"
    try:
        values[key] = label_value(label, text, parse)
    except ValueError as error:
        return str(error)
    return ""

"""Leave out the keys of a generated MCP fleet registry, which other tools read and which have no meaning here.

Only these exact keys are tolerated, so a typing error in one of ours is still an error.
"""

from collections.abc import Collection, Sequence

from fleetwarden.domain.parsing.nodes import Findings, Node

_OF_SERVICE = ("package", "console_script", "image", "container_port", "host_port", "profiles")
_OF_DEFAULTS = ("transport", "host", "image_registry", *_OF_SERVICE)


def without_foreign_keys(findings: Findings, defaults: Node | None, services: Sequence[Node]) -> list[Node]:
    """Return the service entries without those keys, and warn once of all that were found.

    Any other key under `defaults` is an error: its author would expect it to apply to every service.
    """
    ignored = [key for entry in services if entry.mapping for key, _ in entry.pairs() if key.value in _OF_SERVICE]
    names = list(dict.fromkeys(str(key.value) for key in ignored))
    if defaults is not None:
        _check_defaults(findings, defaults)
        ignored, names = [defaults, *ignored], ["defaults", *names]
    if not ignored:
        return list(services)
    findings.warn(ignored[0], f"these keys have no meaning here, and are ignored: {', '.join(names)}")
    return [_without(entry, _OF_SERVICE) for entry in services]


def _check_defaults(findings: Findings, defaults: Node) -> None:
    if not defaults.mapping:
        findings.problem(defaults, "defaults: not supported; set each key on the services or their group")
        return
    for key, _ in defaults.pairs():
        if key.value not in _OF_DEFAULTS:
            findings.problem(key, f"defaults.{key.text}: not supported; set the key on the services or their group")


def _without(entry: Node, names: Collection[str]) -> Node:
    if not entry.mapping:
        return entry
    kept = tuple((key, value) for key, value in entry.pairs() if key.value not in names)
    return Node(kept, entry.file, entry.line, entry.text, mapping=True)

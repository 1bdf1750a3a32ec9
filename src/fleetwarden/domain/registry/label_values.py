"""Read a label's text as the value that fleet.yml would have for the same key.

The text is YAML. Switches, lists, durations and keywords may also be spelled as in an environment variable.
"""

from collections.abc import Callable
from contextlib import suppress

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import Node
from fleetwarden.domain.parsing.spellings import as_boolean, as_list, as_seconds, unquoted

ParseYaml = Callable[[str, str], Node]  # from a text and its name; raises Misconfigured
VALUE_MAX = 4_096
_SWITCHES = ("follow", "track", "notify_only", "reversible", "share_volumes", "roll_back_external", "compare", "port")
_KEYWORDS = ("follow", "track", "jobs", "order")
_LISTS = ("snapshot", "paths", "include", "exclude", "steps")
_TEXTS = ("set", "at_most", "include", "exclude", "signal", "http")  # quotes keep these from being numbers or lists


def label_value(label: str, text: str, parse: ParseYaml) -> JsonValue:
    """Parse a label's text into a setting value, without checking that the value suits its key.

    Raise ValueError with the reason if the text cannot be read.
    """
    if len(text) > VALUE_MAX or _may_have_aliases(text):
        raise ValueError(f"its value has YAML aliases or more than {VALUE_MAX} characters")
    key = label.rpartition(".")[2]
    if label == "busy.value":  # YAML would take `#`, the length of a list, for a comment
        return unquoted(text)
    try:
        node = parse(text, label)
    except Misconfigured as error:
        if key in _LISTS and not text.lstrip().startswith(("[", "{")):  # such as the glob *-rc
            return _parse_list(key, text)
        raise ValueError(f"invalid YAML: {error.problems[0].reason if error.problems else error}") from error
    if isinstance(node.value, str) and node.value != text.strip() and key not in _TEXTS:
        node = _without_quotes(node, label, parse)
    if twice := _find_repeated_key(node):
        raise ValueError(f"key {twice!r} appears twice")
    return _coerce_value(key, node)


def _may_have_aliases(text: str) -> bool:
    """Whether the text may contain YAML aliases, which could multiply a value's size."""
    return "&" in text and "*" in text


def _without_quotes(node: Node, label: str, parse: ParseYaml) -> Node:
    """Find the number, list or block inside the quotes that Compose's list form has kept."""
    if _may_have_aliases(node.value):  # written as escapes
        return node
    with suppress(Misconfigured):
        inner = parse(node.value, label)
        if inner.value is not None and not isinstance(inner.value, str):
            return inner
    return node


def _coerce_value(key: str, node: Node) -> JsonValue:
    if node.mapping:
        return {str(name.value): _coerce_value(str(name.value), inner) for name, inner in node.pairs()}
    if node.is_list:
        return [_coerce_value("", item) for item in node.items()]
    if node.value is None:
        return None
    text = node.value if isinstance(node.value, str) else node.text
    if key in _SWITCHES and (switch := as_boolean(text)) is not None:
        return switch
    if key in ("snapshot", "autoscale") and as_boolean(text) is False:
        return False
    if key in _KEYWORDS:
        return text.lower()
    if key in _LISTS:
        return _parse_list(key, text)
    if key.endswith("_s") and (seconds := as_seconds(text)) is not None:
        return seconds
    return node.value


def _parse_list(key: str, text: str) -> list[JsonValue]:
    """Split the text into a list of strings; a step that is a plain count becomes an integer."""
    return [int(item) if key == "steps" and item.isdecimal() else item for item in as_list(text)]


def _find_repeated_key(node: Node) -> str:
    if not node.mapping:
        return next(filter(None, map(_find_repeated_key, node.items())), "") if node.is_list else ""
    names = [key.text for key, _ in node.pairs()]
    nested = (_find_repeated_key(value) for _, value in node.pairs())
    return next((name for name in names if names.count(name) > 1), "") or next(filter(None, nested), "")

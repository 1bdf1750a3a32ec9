"""Adds rules to the text of a policy file without touching its comments or layout, and writes the unified diff."""

import difflib
import json
import re
from collections.abc import Sequence

from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.nodes import Node
from fleetwarden.domain.policy.rules import Rule

_KEYWORDS = frozenset({"kind", "source", "direction", "tier"})  # their values never need quotes
_FLOW_LIST = re.compile(r"""rules["']?\s*:(?:\s|#.*\n)*\[""")
_FLOW_ROOT = re.compile(r"(?:\s|#.*\n|---)*\{")
_DASH = re.compile(r" *(?=-\s)")


def rule_text(rule: Rule) -> str:
    """The rule as one YAML flow mapping."""
    return _flow({key: value for key, value in rule.plain().items() if key not in ("where", "final")})


def _flow(value: JsonValue, key: str = "") -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{name}: {_flow(item, name)}" for name, item in value.items()) + "}"
    return str(value) if key in _KEYWORDS else json.dumps(value, ensure_ascii=False)


def with_rules(text: str, tree: Node, rules: Sequence[tuple[str, Rule]]) -> str:
    """Return `text`, which parses to `tree`, with each rule below its one-line comment. Check it by parsing."""
    newline, lines = "\r\n" if "\r\n" in text else "\n", _lines(text)

    def entries(indent: str, template: str) -> str:
        return "".join(
            f"{indent}# {note}{newline}{indent}{template % rule_text(rule)}{newline}" for note, rule in rules
        )

    key_lines = {key.value: key.line for key, _ in tree.pairs()}
    start = key_lines.get("rules")
    if start is None and (root := _FLOW_ROOT.match(text)):
        return f"{root[0]}rules: [{newline}{entries('  ', '%s,')}  ], {text[root.end() :]}"
    if start is None:
        return _joined(text, f"rules:{newline}{entries('  ', '- %s')}", newline)
    end = min((line for line in key_lines.values() if line > start), default=len(lines) + 1) - 1
    offset = sum(map(len, lines[: start - 1]))
    flow = _FLOW_LIST.search(text, offset)
    if flow and flow.start() < offset + len(lines[start - 1]):
        return f"{text[: flow.end()]}{newline}{entries('  ', '%s,')}  {text[flow.end() :]}"
    indent = next((dash[0] for line in lines[start:end] if (dash := _DASH.match(line))), "  ")
    while end > start and (not lines[end - 1].strip() or lines[end - 1].startswith(("#", "..."))):
        end -= 1  # these lines introduce the next key
    return _joined("".join(lines[:end]), entries(indent, "- %s"), newline) + "".join(lines[end:])


def _joined(before: str, after: str, newline: str) -> str:
    return before + ("" if before.endswith("\n") else newline) + after


def _lines(text: str) -> list[str]:
    return re.findall(r"[^\n]*\n|[^\n]+", text)


def unified_diff(name: str, before: str | None, after: str) -> str:
    """A patch for `git apply` or `patch -p1` in the file's folder. `before` is None for a new file."""
    old = "/dev/null" if before is None else f"a/{name}"
    diff = difflib.unified_diff(_lines(before or ""), _lines(after), old, f"b/{name}")
    return "".join(line if line.endswith("\n") else f"{line}\n\\ No newline at end of file\n" for line in diff)

"""Write configuration as YAML for people to paste."""

from __future__ import annotations

import json
import math
import re
from collections.abc import Mapping

from fleetwarden.domain.identifiers import JsonValue

__all__ = ["block_lines"]

_BARE = re.compile(r"[A-Za-z][A-Za-z0-9_.-]*")
_WORDS = frozenset({"null", "true", "false", "yes", "no", "on", "off"})


def block_lines(key: str, entries: Mapping[str, JsonValue], *, width: float = math.inf) -> list[str]:
    """A mapping with one entry per line. A collection that is longer than `width` gets a line per item."""
    lines = [f"{key}:"]
    for name, value in entries.items():
        line = f"  {_flow(name)}: {_flow(value)}"
        if len(line) > width and isinstance(value, Mapping):
            lines += [f"  {inner}" for inner in block_lines(_flow(name), value)]
        elif len(line) > width and isinstance(value, list):
            lines += [f"  {_flow(name)}:", *(f"    - {_flow(item)}" for item in value)]
        else:
            lines.append(line)
    return lines


def _flow(value: JsonValue) -> str:
    """A value in YAML's flow style."""
    if isinstance(value, Mapping):
        return "{" + ", ".join(f"{_flow(name)}: {_flow(item)}" for name, item in value.items()) + "}"
    if isinstance(value, (list, tuple)):
        return "[" + ", ".join(map(_flow, value)) + "]"
    if isinstance(value, str) and _BARE.fullmatch(value) and value.lower() not in _WORDS:
        return value
    if isinstance(value, float) and math.isfinite(value):
        return repr(value)
    return json.dumps(value)

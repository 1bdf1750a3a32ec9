"""Describe a stored copy of a service's data, in the same words for the CLI, the console and `doctor`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

__all__ = ["UNIQUE_WRITES", "size_of", "state_of", "taken_before", "time_of"]

UNIQUE_WRITES = "may hold writes that exist nowhere else"


def taken_before(snapshot: Mapping[str, Any]) -> str:
    return "before a restore" if snapshot["replaced"] else "before a deploy"


def time_of(snapshot: Mapping[str, Any]) -> str:
    """To the second."""
    return f"{snapshot['at'][:19]}Z"


def size_of(snapshot: Mapping[str, Any]) -> str:
    """A snapshot that has not been measured has no size."""
    if (size := snapshot.get("size_bytes")) is None:
        return "unknown"
    for unit, factor in (("GB", 1e9), ("MB", 1e6)):
        if size >= factor:
            return f"{size / factor:,.1f} {unit}"
    return f"{size / 1e3:.0f} kB"


def state_of(snapshot: Mapping[str, Any]) -> str:
    if not snapshot.get("complete", True):
        return "incomplete"
    return f"complete; {UNIQUE_WRITES}" if snapshot.get("unique_writes") else "complete"

"""Describe a stored copy of a service's data, in the same words for the CLI, the console and `doctor`."""

from collections.abc import Mapping
from typing import Any

UNIQUE_WRITES = "may hold writes that exist nowhere else"
_OCCASIONS = {
    "deploy": "before a deploy",
    "restore": "before a restore",
    "request": "on request",
    "crash": "after a crash",
    "files": "from outside its volumes",
}


def taken_before(snapshot: Mapping[str, Any]) -> str:
    return _OCCASIONS[snapshot["occasion"]]


def left_out_of(snapshot: Mapping[str, Any]) -> list[str]:
    return [f"No copy of {path}: {reason}." for path, reason in snapshot["left_out"].items()]


def time_of(snapshot: Mapping[str, Any]) -> str:
    """To the second."""
    return f"{snapshot['at'][:19]}Z"


def size_of(snapshot: Mapping[str, Any]) -> str:
    """A snapshot that has not been measured has no size."""
    if (size := snapshot.get("size_bytes")) is None:
        return "unknown"
    return in_units(size)


def in_units(size: int) -> str:
    for unit, factor in (("GB", 1e9), ("MB", 1e6)):
        if size >= factor:
            return f"{size / factor:,.1f} {unit}"
    return f"{size / 1e3:.0f} kB" if size >= 1000 else f"{size} B"


def state_of(snapshot: Mapping[str, Any]) -> str:
    if not snapshot.get("complete", True):
        return f"failed: {snapshot['failure']}" if snapshot.get("failure") else "incomplete"
    return f"complete; {UNIQUE_WRITES}" if snapshot.get("unique_writes") else "complete"

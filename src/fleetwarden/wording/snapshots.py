"""Describe a stored copy of a service's data, in the same words for the CLI, the console and `doctor`."""

from collections.abc import Mapping
from typing import Any

UNIQUE_WRITES = "may hold writes that exist nowhere else"
_OCCASIONS = {
    "deploy": "before a deploy",
    "restore": "before a restore",
    "rollback": "before a rollback",
    "request": "on request",
    "crash": "after a crash",
    "files": "from outside its volumes",
}


def taken_before(snapshot: Mapping[str, Any]) -> str:
    return _OCCASIONS[snapshot["occasion"]]


def left_out_of(snapshot: Mapping[str, Any]) -> list[str]:
    return [f"No copy of {path}: {reason}." for path, reason in snapshot["left_out"].items()]


def next_update_of(protection: Mapping[str, Any]) -> list[str]:
    """Say what the next update would do for each place, and which other services it would stop."""
    lines = list(map(treatment_of, protection["places"])) or ["It has no volume, bind mount or database server."]
    if companions := protection["companions"]:
        lines.append(f"Also stopped for the copy: {', '.join(companions)}.")
    return lines


def treatment_of(place: Mapping[str, Any]) -> str:
    name, why = place["name"][0].upper() + place["name"][1:], place["why"]
    if place["treatment"] == "copied":
        return f"{name} is copied{f', but {why}' if why else ''}."
    asks = " The update waits for approval." if place["asks"] else ""
    remedy = f" To change that, {place['remedy']}." if place["remedy"] else ""
    return f"{name} gets no copy, since {why}.{asks}{remedy}"


def time_of(snapshot: Mapping[str, Any]) -> str:
    """Return the snapshot's time, to the second."""
    return f"{snapshot['at'][:19]}Z"


def size_of(snapshot: Mapping[str, Any]) -> str:
    """Return the snapshot's size as text, or "unknown" if it has not been measured."""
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

"""The words for a replica's work in progress, in `status`, `explain` and the console."""

from collections.abc import Mapping
from typing import Any


def work_of(replica: Mapping[str, Any]) -> str:
    """Return "" for the replica of a service without a reading."""
    if (amount := replica.get("busy")) is not None:
        return f"busy with {amount:g}" if amount else "idle"
    return f"work unknown ({replica['busy_problem']})" if replica.get("busy_problem") else ""

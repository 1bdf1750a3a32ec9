"""Override and drift invariants: no false drift, held drift is not reverted, and overrides are obeyed."""

import json
from collections import Counter
from collections.abc import Callable
from typing import Any

__all__ = ["OverridesAuditor"]


class OverridesAuditor:
    """`find` records a violation."""

    def __init__(self, find: Callable[[str], None]) -> None:
        self._find = find
        self._touches: Counter[str] = Counter()
        self._last: dict[str, int] = {}
        self._blamed: Counter[str] = Counter()
        self._changes: dict[int, dict[str, Any]] = {}
        self._overrides: dict[int, dict[str, Any]] = {}

    def on_other(self, target: str, step: int) -> None:
        """Record an external change of the substrate."""
        self._touches[target] += 1
        self._last[target] = step

    def on_revived(self, target: str, step: int) -> None:
        """Record that a replica without an action key restarted by itself, under a new identity."""
        self._last[target] = step

    def touched_since(self, target: str, step: int) -> bool:
        """Whether the service was changed externally after that step."""
        return self._last.get(target, -1) > step

    def on_change(self, what: str, row: dict[str, Any]) -> None:
        target = row["service"]
        self._changes[row["seq"]] = row
        if what == "insert":
            self._blamed[target] += 1
            if self._blamed[target] > self._touches[target]:
                self._find(f"C-{row['seq']} blames somebody else for {target}, and nobody else touched it")

    def on_override(self, row: dict[str, Any]) -> None:
        self._overrides[row["seq"]] = row

    def on_commit_1(self, record: dict[str, Any], request: dict[str, Any]) -> None:
        """Check a controller's action just before its side effect."""
        if request["source"] != "reconciler":
            return
        name, target, at = f"X-{record['seq']}", record["target"], record["started_at"]
        kind, asked = record["kind"], request.get("params", {}).get("replicas")
        held = [
            change
            for change in self._changes.values()
            if change["service"] == target
            and change["status"] == "held"
            and (change["hold_until"] is None or change["hold_until"] > at)
        ]
        for entry in held:
            if entry["field"] == "replicas" and kind == "scale_service" and str(asked) != entry["after"]:
                self._find(f"{name} undoes C-{entry['seq']}: {target} to {asked}, held at {entry['after']}")
            if entry["field"] == "state" and kind == "start_service":
                self._find(f"{name} starts {target}, which somebody stopped (C-{entry['seq']})")
        adopted = [
            change for change in self._changes.values() if change["service"] == target and change["status"] == "adopted"
        ]
        if held or adopted:
            return
        for override in self._overrides.values():
            if override["service"] != target or override["ended_at"] is not None:
                continue
            if override["until"] is not None and override["until"] <= at:
                continue
            if override["replicas"] is not None and kind == "scale_service" and asked != override["replicas"]:
                self._find(f"{name} scales {target} to {asked} against O-{override['seq']}")
            if override["state"] == "stopped" and kind in ("start_service", "scale_service"):
                self._find(f"{name} begins {kind} of {target} against O-{override['seq']}")

    @staticmethod
    def request_of(record: dict[str, Any]) -> dict[str, Any]:
        """The request that a record carries."""
        return dict(json.loads(record["request"]))

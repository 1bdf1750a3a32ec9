"""Host invariants: the leader proposes, and only the owning host executes.

Services never move in a history. A service's host is the declared one, or else the first that it is placed on or
authorised for.
"""

import json
from collections.abc import Callable, Mapping
from typing import Any

__all__ = ["HostsAuditor"]

Row = Mapping[str, Any]


class HostsAuditor:
    """`declared`: the host of each process service, or "". `leases`: the main auditor's lease rows."""

    def __init__(
        self, find: Callable[[str], None], declared: Mapping[str, str], leases: Mapping[tuple[str, str], Row]
    ) -> None:
        self._find = find
        self._leases = leases
        self._owner = dict(declared)
        self._host_of: dict[str, str] = {}  # by plane
        self._moved: list[Row] = []
        self._marked_at: dict[int, int] = {}
        self.handlers: Mapping[str, Callable[[Any], None]] = {
            "on_host": lambda event: self._host_of.update({event.data["plane"]: event.data["host"]}),
            "placements": lambda event: self._belongs(event.data["service"], event.data["host"], "placed on"),
            "outbox": lambda event: self._moved.append(event.data),
            "executions": lambda event: self._marked_at.update({event.data["action_seq"]: event.data["at"]}),
            "commit": self._on_commit,
            "truth": self._on_truth,
        }

    def _belongs(self, service: str, host: str, what: str) -> None:
        owner = self._owner[service] = self._owner[service] or host
        if not host or host != owner:
            self._find(f"{service} belongs to {owner or 'one host'}, and was {what} {host or 'any host'}")

    def _on_truth(self, event: Any) -> None:
        if event.data["what"] == "called" and event.data["target"] in self._owner:
            self._belongs(event.data["target"], self._host_of[event.data["plane"]], "acted upon by")

    def _on_commit(self, event: Any) -> None:
        moved, self._moved = self._moved, []
        for row in moved:
            host = self._host_of[event.data["plane"]]
            if event.data["name"] == "mark_unknown":
                self._judge_mark(row, host)
            if row["target"] in self._owner and row["kind"].endswith("_service") and not row["dry_run"]:
                self._judge_move(row, host, event.data["name"])

    def _judge_move(self, row: Row, host: str, transaction: str) -> None:
        name, target = f"X-{row['seq']}", row["target"]
        if row["state"] == "prepared":
            self._belongs(target, row["host"], f"authorised ({name}) for")
        elif transaction in ("commit_1", "commit_2", "settle"):
            self._belongs(target, host, f"made {row['state']} ({name}) by")
        elif transaction == "drop_lapsed" and row["finished_at"] <= row["expires_at"]:
            self._find(f"{name} was dropped by {host} while {row['host']} could still begin it")

    def _judge_mark(self, row: Row, host: str) -> None:
        """Another host's action may not be recovered while its lease is valid."""
        fence = json.loads(row["fence"])
        lease = self._leases[fence["cadence"], fence["shard"]]
        held = (lease["holder"], lease["token"]) == (fence["holder"], fence["token"])
        if held and lease["expires_at"] > self._marked_at[row["seq"]] and self._host_of[fence["holder"]] != host:
            self._find(f"X-{row['seq']} was marked by {host} while {fence['holder']} still had the lease for it")

"""A container as the engine reports it, and the replica status that follows from its state."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime
from enum import Enum, auto
from typing import Any, Self

from fleetwarden.domain.fleet import InstanceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.records import Record
from fleetwarden.domain.redaction import redact_output

__all__ = ["STOP_TIMEOUT_S", "Container", "ExitCause", "restarted_by_request"]

STOP_TIMEOUT_S = 10  # the engine's default
CRASH_LOOP_RESTARTS = 3
CRASH_LOOP_UPTIME: Micros = 200 * SECOND  # shorter runs make three restarts in ten minutes
PROBE_OUTPUT_MAX = 160


class ExitCause(Enum):
    """Why a container is not running.  An inspection cannot tell; only the engine's events can."""

    CRASHED = auto()
    STOPPED = auto()
    UNKNOWN = auto()


class Container(Record):
    """The fields of an inspection that the substrate uses.  Times are by the engine's clock."""

    id: str
    name: str
    image: str
    state: str  # created, running, paused, restarting, removing, exited or dead
    health: str  # starting, healthy or unhealthy; "" without a health check
    probe_output: str
    exit_code: int
    oom_killed: bool
    started_at: Micros
    finished_at: Micros
    restart_count: int
    stop_timeout_s: int
    env: Mapping[str, str]

    @classmethod
    def from_inspection(cls, body: Mapping[str, Any]) -> Self:
        state, config = body["State"], body["Config"]
        health = state.get("Health") or {}
        timeout = config.get("StopTimeout")
        return cls(
            id=body["Id"],
            name=body["Name"].removeprefix("/"),
            image=config["Image"],
            state=state["Status"],
            health=health.get("Status", ""),
            probe_output=(health.get("Log") or [{}])[-1].get("Output", ""),
            exit_code=state["ExitCode"],
            oom_killed=state["OOMKilled"],
            started_at=_micros(state["StartedAt"]),
            finished_at=_micros(state["FinishedAt"]),
            restart_count=body["RestartCount"],
            stop_timeout_s=STOP_TIMEOUT_S if timeout is None else timeout,
            env=dict(entry.partition("=")[::2] for entry in config.get("Env") or ()),
        )

    @property
    def identity(self) -> str:
        """Identifies this run of this container; see `restarted_by_request`."""
        return f"{self.id[:12]}:{self.started_at}:{self.restart_count}"

    @property
    def exit_description(self) -> str:
        return f"exited with code {self.exit_code}" + (" (out of memory)" if self.oom_killed else "")

    def status(self, cause: ExitCause) -> tuple[InstanceStatus, str]:
        """The replica status with its explanation.  UNKNOWN marks containers that must be left alone.

        Health counts only while running: the engine reports stopped and paused containers as unhealthy.
        """
        if self.state == "running":
            if self.health == "unhealthy":
                last_line = next(redact_output(self.probe_output.strip().splitlines(), self.env), "")
                return InstanceStatus.DOWN, f"health check failed: {last_line[:PROBE_OUTPUT_MAX]}".removesuffix(": ")
            return (InstanceStatus.STARTING if self.health == "starting" else InstanceStatus.UP), ""
        if self.state == "restarting":
            if self.restart_count > CRASH_LOOP_RESTARTS and self.finished_at - self.started_at < CRASH_LOOP_UPTIME:
                return InstanceStatus.DOWN, f"crash loop: {self.exit_description}"
            return InstanceStatus.STARTING, f"{self.exit_description}; its restart policy is restarting it"
        if self.state != "exited":
            return InstanceStatus.UNKNOWN, self.state
        if cause is ExitCause.CRASHED:
            return InstanceStatus.DOWN, self.exit_description
        if cause is ExitCause.STOPPED:
            return InstanceStatus.UNKNOWN, "stopped"
        return InstanceStatus.UNKNOWN, f"{self.exit_description}; not known to be a crash"


def restarted_by_request(before: str, after: str) -> bool:
    """Whether a changed identity shows a restart call, which keeps the id and resets the restart policy's count."""
    return before.partition(":")[0] == after.partition(":")[0] and after.endswith(":0")


def _micros(timestamp: str) -> Micros:
    """The engine writes year 1 for "never", which becomes 0."""
    return max(0, round(datetime.fromisoformat(timestamp).timestamp() * SECOND))

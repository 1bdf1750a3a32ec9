"""The time that an action on processes may take, and the batches that keep a restart within it."""

from __future__ import annotations

import math

from fleetwarden.adapters.substrates.process.termination import KILL_WAIT_S
from fleetwarden.domain.fleet import ProcessSpec

__all__ = ["DEADLINE_MAX_S", "LAUNCH_S", "SLACK_S", "restart_batch", "stop_s"]

DEADLINE_MAX_S = 600.0
LAUNCH_S = 0.1  # time allowed per spawn; it takes a few milliseconds when idle
SLACK_S = 10.0


def stop_s(spec: ProcessSpec) -> float:
    """Return the maximum time to terminate one instance."""
    return spec.stop_grace_s + KILL_WAIT_S


def restart_batch(spec: ProcessSpec, count: int) -> int:
    """Return a restart's batch size: one, unless `count` sequential stops could exceed the maximum deadline."""
    rounds = max(1, math.floor((DEADLINE_MAX_S - SLACK_S - count * LAUNCH_S) / stop_s(spec)))
    return max(1, math.ceil(count / rounds))

"""The time that an action on processes may take."""

from fleetwarden.adapters.substrates.process.termination import KILL_WAIT_S
from fleetwarden.domain.fleet import HealthCheck, HealthKind, ProcessSpec

DEADLINE_MAX_S = 600.0
LAUNCH_S = 0.1  # time allowed per spawn; it takes a few milliseconds when idle
SETTLE_S = 1.0  # how long a process without a health check has to live to count as up
SLACK_S = 10.0


def stop_s(spec: ProcessSpec) -> float:
    """Return the maximum time to terminate one instance."""
    return spec.stop_grace_s + KILL_WAIT_S


def arrival_s(check: HealthCheck) -> float:
    """Return the maximum seconds needed to decide whether a new instance came up."""
    return SETTLE_S if check.kind is HealthKind.ALIVE else check.start_grace_s + check.timeout_s

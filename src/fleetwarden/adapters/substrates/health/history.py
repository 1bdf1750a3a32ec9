"""Derive the status of an instance from consecutive probe results.

A healthy instance is down after the configured number of consecutive failures. A new one has its start grace. An older
one that this plane has never seen healthy is unknown until enough probes have failed.
"""

import msgspec

from fleetwarden.domain.fleet import HealthCheck, InstanceStatus
from fleetwarden.domain.identifiers import SECOND, Micros

VERDICT_LASTS: Micros = 15 * SECOND  # while no further probe can run


class ProbeResult(msgspec.Struct, frozen=True):
    """A probe result, with a `detail` such as "HTTP 503".

    `ok` is None if the probe could not run (no descriptors, missing command), which implies nothing about the instance.
    """

    ok: bool | None
    detail: str
    unreachable: bool = False  # it could not run because no route leads to the instance


class ProbeHistory(msgspec.Struct, frozen=True):
    """An instance's probe history. `at` is the store's time before the last probe began, if any."""

    was_healthy: bool = False
    failures: int = 0  # consecutive
    detail: str = ""
    at: Micros | None = None
    passed: HealthCheck | None = None  # the check, if the last probe passed
    since: Micros = 0  # when the consecutive passes or failures began; 0 if it has only ever passed
    unreachable: bool = False  # as of the last probe

    def after(self, probed: ProbeResult, at: Micros, check: HealthCheck | None = None) -> ProbeHistory:
        """Return the history with one more result, ignoring out-of-order results."""
        if self.at is not None and at < self.at:
            return self
        expired = probed.ok is None and self.at is not None and at - self.at >= VERDICT_LASTS
        if probed.unreachable or expired:
            return ProbeHistory(self.was_healthy, detail=probed.detail, at=at, unreachable=True)
        if probed.ok is None:
            return msgspec.structs.replace(self, detail=probed.detail)
        since = self.since if probed.ok == (not self.failures) else at
        if probed.ok:
            return ProbeHistory(was_healthy=True, failures=0, detail=probed.detail, at=at, passed=check, since=since)
        # A pass from before it went out of reach is too old to outweigh this failure.
        undecided = self.unreachable and self.was_healthy and check is not None and self.failures + 1 < check.failures
        return ProbeHistory(self.was_healthy, self.failures + 1, probed.detail, at, since=since, unreachable=undecided)


def judge(check: HealthCheck, memory: ProbeHistory, age_s: float) -> tuple[InstanceStatus, str]:
    """Return the status of a live instance of this age, and the reason unless it is simply up."""
    if memory.unreachable:
        return InstanceStatus.UNKNOWN, memory.detail
    needed = "" if memory.failures > check.failures else f" of {check.failures}"
    count = f"{memory.detail} ({memory.failures}{needed} failed probes in a row)"
    if memory.failures and memory.was_healthy:
        return (InstanceStatus.DOWN if memory.failures >= check.failures else InstanceStatus.UP), count
    if memory.was_healthy:
        return InstanceStatus.UP, ""
    if age_s < check.start_grace_s:
        left = check.start_grace_s - age_s
        return InstanceStatus.STARTING, f"starting, {memory.detail or 'not probed yet'}; {left:.0f} s of its grace left"
    if memory.at is None:
        return InstanceStatus.UNKNOWN, memory.detail or "no probe has answered yet"
    if memory.failures >= check.failures:
        return (
            InstanceStatus.DOWN,
            f"not seen healthy by this plane, and its start grace of {check.start_grace_s:g} s is over: {count}",
        )
    return InstanceStatus.UNKNOWN, count

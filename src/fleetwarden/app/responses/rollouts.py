"""Response types for watches and quarantines."""

from __future__ import annotations

from typing_extensions import TypedDict

from fleetwarden.app.responses.fields import Time
from fleetwarden.domain.rollouts.watch import OnFail, Sight, WatchStatus

__all__ = ["Quarantine", "Watch"]


class Probe(TypedDict):
    """One probe, or the first of several with the same result."""

    at: Time
    sight: Sight
    ready: int
    total: int
    version: str | None
    detail: str


class Watch(TypedDict):
    """A health watch that follows an action. `proven` means that its success marks the version as good."""

    id: str
    at: Time
    kind: str
    target: str
    service: str
    action_id: str | None
    source: str
    status: WatchStatus
    state: WatchStatus
    version: str | None
    from_version: str | None
    from_replicas: int | None
    replica: str | None
    on_fail: OnFail
    deadline: Time
    grace_until: Time
    poll_s: float | None
    looks: int
    usable: int
    healthy: int
    probes: list[Probe]
    proven: bool
    reason: str
    ended_at: Time | None
    replaced_by: str | None
    follow_up: str | None


class Quarantine(TypedDict):
    """A version that failed its watch and is blocked for its service until an operator clears it."""

    id: str
    at: Time
    target: str
    service: str
    version: str
    watch_id: str
    reason: str
    stands: bool
    cleared_at: Time | None
    cleared_by: str | None
    note: str

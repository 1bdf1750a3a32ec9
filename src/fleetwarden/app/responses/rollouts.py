"""Response types for rollouts, watches and quarantines."""

from enum import StrEnum, auto
from typing import TypedDict

from fleetwarden.app.responses.fields import Time
from fleetwarden.domain.watches.watch import OnFail, ProbeResult, WatchStatus


class Probe(TypedDict):
    """One probe, or the first of several with the same result."""

    at: Time
    sight: ProbeResult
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


class RolloutState(StrEnum):
    NONE = auto()
    PENDING = auto()
    PROGRESSING = auto()
    PAUSED = auto()
    WATCHING = auto()
    SUCCEEDED = auto()
    UNVERIFIED = auto()  # complete, but its watch had no evidence
    FAILED = auto()

    @property
    def is_final(self) -> bool:
        return self in (self.NONE, self.SUCCEEDED, self.UNVERIFIED, self.FAILED)


class RevisionCount(TypedDict):
    """The replicas of one revision."""

    version: str | None
    definition: str | None
    replicas: int
    ready: int


class Rollout(TypedDict):
    """A service's latest rollout. `until` ends its pause or watch, and `commands` are those that apply now."""

    service: str
    state: RolloutState
    done: bool
    message: str
    version: str | None
    exact_version: str | None  # with the id of its image, if another tool has released a tag
    action_id: str | None
    watch_id: str | None
    updated: int | None
    total: int | None
    until: Time | None
    commands: list[str]
    revisions: list[RevisionCount]

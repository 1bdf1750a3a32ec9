"""Port for the events that a platform shows beside a workload."""

from dataclasses import dataclass
from typing import Protocol, runtime_checkable

from fleetwarden.domain.fleet import Service


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkloadEvent:
    """Something that the owners of a workload should know. `reason` is one word in CamelCase."""

    reason: str
    message: str
    is_warning: bool = False


@runtime_checkable
class EventRecorder(Protocol):
    """Optional part of a `Substrate` whose platform shows events beside a workload."""

    def record_event(self, service: Service, event: WorkloadEvent, /) -> None:
        """Best effort: this takes a few seconds at most, and never raises."""

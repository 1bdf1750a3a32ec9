"""A playbook's run so far, and the results that a step can have."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from fleetwarden.domain.events.model import StoredEvent
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.playbooks.model import StepKind
from fleetwarden.domain.records import Record
from fleetwarden.ports.stores import Tx

POLL_S = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class StepOutcome:
    """A step's result, success flag and details.

    `wait_s` delays the next step. `write` runs in the log entry's transaction, so that both commit together, and
    returns further details.
    """

    word: str
    ok: bool = True
    detail: Mapping[str, JsonValue] = field(default_factory=dict)
    wait_s: float = 0.0
    write: Callable[[Tx], Mapping[str, JsonValue]] | None = None


class Wait(Record):
    """Retry the step after a delay."""

    seconds: float
    reason: str


class PlaybookRun(Record):
    """An event's progress through a playbook. `log` holds its steps so far, and `waited_s` the current step's wait."""

    event: StoredEvent
    playbook: str
    log: Sequence[Mapping[str, JsonValue]]
    place: int
    waited_s: float = 0.0

    @property
    def service(self) -> str:
        return self.event.event.service or ""

    @property
    def by(self) -> str:
        return f"playbook {self.playbook}"

    def key(self, what: str) -> str:
        """Return this step's idempotency key."""
        return f"playbook:{self.event.id}:{self.place}:{what}"

    def found(self, kind: StepKind, name: str) -> str:
        """Return a field from the latest log entry of this step kind, or ""."""
        for entry in reversed(self.log):
            if entry.get("kind") == kind and isinstance(value := entry.get(name), str):
                return value
        return ""

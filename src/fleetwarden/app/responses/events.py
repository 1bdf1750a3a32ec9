"""Response type for events."""

from typing import Any, TypedDict

from fleetwarden.app.responses.fields import Time
from fleetwarden.domain.events.model import EventClass, Phase, Severity

_Classified = TypedDict("_Classified", {"class": EventClass})


class Event(_Classified):
    """A monitoring event.

    As in list filters, `target` is the service, `kind` the source and `state` the phase. `open` means that the
    condition is ongoing.
    """

    id: str
    at: Time
    kind: str
    target: str | None
    source: str
    origin: str | None
    severity: Severity
    status: str
    state: Phase
    subject: str
    service: str | None
    fingerprint: str
    summary: str
    labels: dict[str, str]
    annotations: dict[str, str]
    url: str | None
    starts_at: Time | None
    ends_at: Time | None
    open: bool
    ended_at: Time | None
    ended_by: str | None
    closes: str | None
    repeat_of: str | None
    repeats: int
    seen_at: Time
    flap: bool
    late: bool
    truncated: int
    remediation_status: str | None
    remediation_log: list[dict[str, Any]]

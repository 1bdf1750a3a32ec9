"""Response types for scale intents and autoscaler status."""

from typing import TypedDict

from fleetwarden.app.responses.fields import Json, Time
from fleetwarden.domain.contract.lifecycle import IntentOperation
from fleetwarden.domain.lifecycles import IntentState


class Intent(TypedDict):
    """One revision of the count that a service should have."""

    id: str
    at: Time
    target: str
    kind: IntentOperation
    service: str
    unit: str
    revision: int
    expected_revision: int
    state: IntentState
    controller_mode: str
    desired: int
    observed: int
    operation: IntentOperation
    intent_id: str
    decision_id: str | None
    approval_id: str | None
    action_id: str | None
    fence: Json
    signal: Json
    accepted_at: Time | None
    moved_at: Time
    overtaken_by: str | None
    note: str


class Evaluation(TypedDict):
    """A service's status at the last autoscaler tick.

    `observe_only` means that nothing is executed, because another controller scales the service or its mode is observe.
    """

    at: Time
    code: str
    reason: str
    current: int
    desired: int
    raw: int
    streak: str
    samples: int
    needed: int
    until: Time | None
    intent: str | None
    observe_only: bool
    signals: list[Json]
    limits: Json

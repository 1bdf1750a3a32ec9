"""The autoscaler's tick report, and the message for each reason.

A report has counts by reason, and verdicts only for services with a proposal or refusal. Quiet ticks are not stored.
"""

from __future__ import annotations

from collections.abc import Mapping

from fleetwarden.domain.autoscaling.tracking.columns import Reason
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.records import Record

__all__ = ["AutoscaleEvaluation", "AutoscaleVerdict", "ServiceEvaluation", "describe_reason"]


class AutoscaleVerdict(Record):
    """The result of a service's proposal in one tick."""

    service: str
    answer: str
    reason: str
    current: int
    desired: int
    intent: str = ""
    decision: str = ""
    approval: str = ""


class AutoscaleEvaluation(Record):
    """One tick.  `status`: ok | not_ready (nothing was evaluated; `evidence` says why).

    `evaluated`, `skipped` and `not_asked` add up to `services`; `reasons` counts services by reason code.
    """

    at: Micros
    status: str = "ok"
    services: int = 0
    evaluated: int = 0
    skipped: int = 0
    not_asked: int = 0
    reasons: Mapping[str, int] = {}
    verdicts: tuple[AutoscaleVerdict, ...] = ()
    deferred: int = 0
    evidence: Mapping[str, JsonValue] | None = None
    problems: tuple[str, ...] = ()

    @property
    def quiet(self) -> bool:
        """Whether the tick has nothing worth recording."""
        return not self.verdicts and self.status == "ok"


class ServiceEvaluation(Record):
    """A service's autoscaling status, as shown by `status` and `explain`.

    `code` is the reason code and `raw` the unconstrained recommendation. `signals` lists each value, target, age and
    fault. `until` is when a time-based block ends.
    """

    service: str
    at: Micros
    code: str
    reason: str
    current: int
    desired: int
    raw: int
    ready: int = 0
    streak: str = ""
    samples: int = 0
    needed: int = 0
    until: Micros | None = None
    intent: str = ""
    signals: tuple[Mapping[str, JsonValue], ...] = ()
    limits: Mapping[str, JsonValue] = {}


_WORDS: Mapping[Reason, str] = {
    Reason.SCALE_UP: "{current} → {desired} is wanted",
    Reason.SCALE_DOWN: "{current} → {desired} is wanted",
    Reason.AT_TARGET: "the load needs {current}: no change",
    Reason.AT_MAX: "at its maximum of {current}; the load needs {desired_raw}",
    Reason.AT_MIN: "at its minimum of {current}; the load needs {desired_raw}",
    Reason.DEADBAND: "the load is within the deadband of its target",
    Reason.STABILIZING: "the load needs {desired_raw}: sample {samples} of {needed} in that direction",
    Reason.WINDOW: "the load needs {desired_raw}: its stabilization window holds {current}",
    Reason.SKIP_METRICS: "no usable sample{detail}",
    Reason.SKIP_UNOBSERVED: "no observation: nothing is done without evidence",
    Reason.SKIP_UNKNOWN: "its state is unknown: nothing is done without evidence",
    Reason.SKIP_DOWN: "it is down: it is repaired, not scaled",
    Reason.NOT_ASKED: "its signal was not asked for in this batch",
    Reason.NO_NEWS: "waiting for the next sample",
    Reason.NOT_PLACED: "{ready} of {current} replicas are ready: no more are asked for before these are there",
    Reason.WARMING: "its newest replicas are warming up: their share of the average says nothing yet",
    Reason.BLOCKED_DOWN: "fewer would do, but a signal is missing or incomplete{detail}: that never shrinks anything",
    Reason.INACTIVE: "scaled to zero: the demand is not above its activation threshold",
    Reason.SKIP_COST: "more are wanted, and the cost ceiling allows no more than {current}",
    Reason.RATE_LIMIT: "more change is wanted than `behavior` allows in this period",
}


def describe_reason(reason: Reason, numbers: Mapping[str, JsonValue], detail: str = "") -> str:
    """A sentence for a reason, with its numbers."""
    text = _WORDS.get(reason, "{detail}")
    return text.format(
        **numbers, detail=f" ({detail})" if detail and "{detail}" in text and text != "{detail}" else detail
    )

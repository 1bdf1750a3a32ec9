"""The autoscaler's tick report, and the message for each reason.

A report has counts by reason, and verdicts only for services with a proposal or refusal. Quiet ticks are not stored.
"""

from collections.abc import Mapping

from fleetwarden.domain.autoscaling.tracking.reasons import Reason
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.records import Record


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
    Reason.SCALE_UP: "{current} → {desired} is recommended",
    Reason.SCALE_DOWN: "{current} → {desired} is recommended",
    Reason.AT_TARGET: "the load needs {current}: no change",
    Reason.AT_MAX: "at its maximum of {current}; the load needs {desired_raw}",
    Reason.AT_MIN: "at its minimum of {current}; the load needs {desired_raw}",
    Reason.DEADBAND: "the load is within the deadband of its target",
    Reason.STABILIZING: "the load needs {desired_raw}: sample {samples} of {needed} in that direction",
    Reason.WINDOW: "the load needs {desired_raw}: the stabilization window keeps {current}",
    Reason.SKIP_METRICS: "no usable sample{detail}",
    Reason.SKIP_UNOBSERVED: "no observation, so no action is taken",
    Reason.SKIP_UNKNOWN: "its state is unknown, so no action is taken",
    Reason.SKIP_DOWN: "it is down: repair comes before scaling",
    Reason.NOT_ASKED: "its signal was not queried in this batch",
    Reason.NO_NEWS: "waiting for the next sample",
    Reason.NOT_PLACED: "the load needs {current} if starting and silent replicas count as idle{detail}",
    Reason.WARMING: "its newest replicas are warming up, so the average is not yet reliable",
    Reason.BLOCKED_DOWN: "scaling down is blocked because a signal is missing or incomplete{detail}",
    Reason.INACTIVE: "scaled to zero: the demand is not above its activation threshold",
    Reason.SKIP_COST: "the load needs more, but the cost ceiling limits it to {current}",
    Reason.RATE_LIMIT: "`behavior` allows no further change in this period",
}


def describe_reason(reason: Reason, numbers: Mapping[str, JsonValue], detail: str = "") -> str:
    """A sentence for a reason, with its numbers."""
    text = _WORDS.get(reason, "{detail}")
    return text.format(
        **numbers, detail=f" ({detail})" if detail and "{detail}" in text and text != "{detail}" else detail
    )

"""Typed form of a validated `scaling:` block: bounds, targets and rate limits.

Every field accepted in the file has a field here. These records do no validation or evaluation.
"""

from collections.abc import Mapping
from decimal import Decimal
from enum import StrEnum
from typing import Final

from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.records import Record
from fleetwarden.domain.specs.windows import MaintenanceWindow


class SignalTarget(Record):
    """A signal and its target value per replica."""

    signal: str
    target: float


class Step(Record):
    """Maximum size of one change, in replicas or as a percentage of the current count (at least one replica)."""

    amount: int = 1
    percent: bool = False

    def of(self, current: int) -> int:
        """Return the step in replicas, rounding percentages up with integer arithmetic."""
        if not self.percent:
            return self.amount
        return max(1, -(-max(current, 1) * self.amount // 100))


class Schedule(Record, frozen=True):
    """A minimum replica count that applies while its window is open."""

    window: MaintenanceWindow
    min: int


class Fallback(Record):
    """A minimum replica count that applies once a signal has been lost for `after_s`, until the signal is back."""

    replicas: int
    after_s: float = 60.0
    ignore_empty: bool = False  # an empty result does not count as a lost signal


class CostCeiling(Record):
    """Hourly cost limit of a service. Both amounts use the same currency."""

    per_replica_hour: Decimal
    ceiling_per_hour: Decimal

    @property
    def affordable(self) -> int:
        """The most replicas that cost no more than the ceiling."""
        return int(self.ceiling_per_hour // self.per_replica_hour)


class PolicyType(StrEnum):
    PODS = "Pods"
    PERCENT = "Percent"


class Select(StrEnum):
    """Selects the rate policy that allows the largest or smallest change, or disables scaling."""

    MAX = "Max"
    MIN = "Min"
    DISABLED = "Disabled"


class RatePolicy(Record):
    """Maximum change within any `period_s` seconds (1 to 1800)."""

    type: PolicyType
    value: int
    period_s: int


class Rules(Record):
    """One direction of `behavior`.  `window_s` (0 to 3600): stabilization; `tolerance`: of the ratio value / target."""

    policies: tuple[RatePolicy, ...]
    select: Select = Select.MAX
    window_s: int = 0
    tolerance: float = 0.1


class Behavior(Record):
    """The HPA `behavior` field, with the autoscaling/v2 defaults."""

    up: Rules
    down: Rules


HPA_BEHAVIOR: Final = Behavior(
    up=Rules(
        policies=(
            RatePolicy(type=PolicyType.PODS, value=4, period_s=15),
            RatePolicy(type=PolicyType.PERCENT, value=100, period_s=15),
        )
    ),
    down=Rules(policies=(RatePolicy(type=PolicyType.PERCENT, value=100, period_s=15),), window_s=300),
)


class ScalingBlock(Record):
    """A validated `scaling:` block. `raw` is the original, for display.

    Counts range from 0 to 100,000. `deadband` is a fraction of the target. `samples` is the number of consecutive
    samples needed to scale. Cooldowns are in seconds. `activation` is the demand above which a service scales up from
    zero. `warmup_s` is how long new replicas distort per-replica values.
    """

    line: int
    controller_mode: str = "native"
    raw: Mapping[str, JsonValue] = {}
    min: int = 1
    max: int = 100_000
    signals: tuple[SignalTarget, ...] = ()
    up_step: Step = Step()
    down_step: Step = Step()
    cooldown_up_s: float = 300.0
    cooldown_down_s: float = 300.0
    deadband: float = 0.05
    up_samples: int = 1
    down_samples: int = 3
    window_s: float = 0.0
    behavior: Behavior | None = None
    schedules: tuple[Schedule, ...] = ()
    activation: float = 0.0
    cost: CostCeiling | None = None
    warmup_s: float = 0.0
    paused: bool = False
    fallback: Fallback | None = None
    poll_s: float = 0.0  # how often its signals are read between ticks, to grow sooner; 0: never
    written_as: str = ""  # the `autoscale` line that it was expanded from

    def cooldown_s(self, *, up: bool, from_zero: bool = False) -> float:
        """Return the cooldown for scaling in this direction. The step from zero has none."""
        return 0.0 if from_zero else self.cooldown_up_s if up else self.cooldown_down_s

    @property
    def first_down_s(self) -> float:
        """How long a new workload is ready before its first scale-down."""
        return max(self.cooldown_down_s, self.behavior.down.window_s if self.behavior else 0)

"""The reasons of target tracking, in a module that can be imported without numpy."""

from enum import IntEnum


class Reason(IntEnum):
    """Why a service scales or does not. Values fit in one byte per row."""

    SCALE_UP = 0
    SCALE_DOWN = 1
    AT_TARGET = 2
    DEADBAND = 3
    STABILIZING = 4  # needs more consecutive samples
    WINDOW = 5  # blocked by the stabilization window
    SKIP_METRICS = 6  # no usable sample
    SKIP_UNOBSERVED = 7
    SKIP_UNKNOWN = 8
    SKIP_DOWN = 9
    SKIP_STOPPED = 10
    SKIP_OVERRIDE = 11
    SKIP_PAUSED = 12
    SKIP_ROLLOUT = 13
    SKIP_INVALID = 14  # its block is invalid: the count is held
    NOT_ASKED = 15  # its signal was rotated out of this batch
    NOT_PLACED = 16  # an average is above its target only without the replicas that are not in it
    WARMING = 17
    BLOCKED_DOWN = 18  # a missing signal blocks scaling down
    INACTIVE = 19  # at zero, with demand not above the activation threshold
    SKIP_COST = 20
    RATE_LIMIT = 21  # `behavior` allows no more change in this period
    SKIP_COOLDOWN = 22
    SKIP_UNKNOWN_COOLDOWN = 23
    EXTERNAL = 24  # display only; another controller writes the count
    PREVENTED = 25  # blocked by drift, dependencies or the scaling contract
    NO_NEWS = 26  # no new sample since the last tick
    AT_MAX = 27  # limited by the maximum
    AT_MIN = 28  # limited by the minimum
    BUSY = 29  # a scale-down waits for work in progress

    @property
    def code(self) -> str:
        """The reason's stable code in the API and metrics.

        Stops and overrides share `skip_override`; the message distinguishes them.
        """
        return {"SKIP_STOPPED": "skip_override", "BUSY": "waits_for_work"}.get(self.name, self.name.lower())

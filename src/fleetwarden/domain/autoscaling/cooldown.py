"""Scaling cooldown, derived only from the execution ledger.

Successful `scale_service` actions from any source count; decisions, dry runs and failures do not. An unsettled outcome,
a future timestamp or an invalid row makes the cooldown unknown, which is never treated as expired.
"""

from enum import StrEnum

from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.records import Record

SKEW_S = 5.0  # the setting's default


class CooldownState(StrEnum):
    OVER = "over"
    RUNNING = "running"
    UNKNOWN = "unknown"


class CooldownView(Record):
    """Cooldown status. `until` is the exclusive end of a running cooldown."""

    state: CooldownState
    reason: str = ""
    last_at: Micros | None = None
    until: Micros | None = None


def cooldown(
    last_at: Micros | None,
    now: Micros,
    cooldown_s: float,
    *,
    unsettled: str = "",
    skew_s: float = SKEW_S,
) -> CooldownView:
    """Return the cooldown status at `now`.

    `last_at` is the latest success, if any, and `cooldown_s` 0 disables the cooldown. `unsettled` names an action with
    an unknown outcome. Times up to `skew_s` seconds ahead count as now.
    """
    if unsettled:
        return CooldownView(
            state=CooldownState.UNKNOWN, reason=f"the outcome of {unsettled} is unknown, so the cooldown is, too"
        )
    if last_at is None:
        return CooldownView(state=CooldownState.OVER)
    if last_at <= 0:
        reason = "the last execution has no usable time, so the cooldown is unknown"
        return CooldownView(state=CooldownState.UNKNOWN, reason=reason, last_at=last_at)
    if last_at > now + int(skew_s * SECOND):
        ahead = (last_at - now) / SECOND
        reason = f"the last execution is dated {ahead:.1f} s ahead, so the cooldown is unknown"
        return CooldownView(state=CooldownState.UNKNOWN, reason=reason, last_at=last_at)
    until = min(last_at, now) + round(cooldown_s * SECOND)
    if now >= until:
        return CooldownView(state=CooldownState.OVER, last_at=last_at)
    left = (until - now) / SECOND
    return CooldownView(
        state=CooldownState.RUNNING,
        reason=f"cooling down: {left:.1f} s of {cooldown_s:g} s left",
        last_at=last_at,
        until=until,
    )

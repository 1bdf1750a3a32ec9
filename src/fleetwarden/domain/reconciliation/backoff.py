"""Exponential backoff and escalation for a request that keeps failing.

A streak is the consecutive failed executions of one request digest (kind, target, identity, parameters). A changed
declaration is a new request, so a fix is tried immediately. Streaks come only from the ledger and so survive restarts.
Manual requests are exempt.
"""

from collections.abc import Iterable

from fleetwarden.domain.actions import ActionRequest
from fleetwarden.domain.identifiers import SECOND, Micros, rfc3339
from fleetwarden.domain.policy.budgets import RateUse
from fleetwarden.domain.records import Record

ESCALATE_AT = 3  # consecutive failures
PAUSE_FIRST_S = 10.0
PAUSE_MAX_S = 300.0
PROMPT_ATTEMPTS = 2
SPAN: Micros = 7 * 86_400 * SECOND  # lookback for failure streaks
_DOUBLINGS_MAX = 32  # limits the exponent, well beyond the delay cap


class Streak(Record):
    """Failed executions of one request without a success since.  `count` is at least 1; times are of the outcomes."""

    target: str
    kind: str
    digest: str
    count: int
    first_at: Micros
    last_at: Micros


def backoff_s(count: int, interval_s: float) -> float:
    """Seconds from one attempt to the next after `count` consecutive failures: `interval_s`, doubling up to the cap."""
    return min(interval_s * 2.0 ** min(count - 1, _DOUBLINGS_MAX), PAUSE_MAX_S) if count else 0.0


def next_try_at(streak: Streak, interval_s: float) -> Micros:
    """When the backoff ends."""
    return streak.last_at + int(backoff_s(streak.count, interval_s) * SECOND)


def rationed_until(budget: RateUse, delay_s: float) -> Micros:
    """Return when a repair that keeps failing may use its rate limit again.

    `delay_s` is the repair's backoff. The first retry is prompt, and the last attempt waits for the longest backoff.
    Once the backoff has levelled off, the remaining attempts are spread over the time until the limit frees another.
    """
    left = budget.limit.max - budget.used
    if left <= 0 or budget.used < PROMPT_ATTEMPTS:
        return 0
    last_at, freed_at = budget.used_at[0], budget.used_at[-1] + budget.limit.window_s * SECOND
    share = (freed_at - last_at) // (left + 1)
    if delay_s >= PAUSE_MAX_S:
        return last_at + share
    return last_at + min(share, int(PAUSE_MAX_S * SECOND)) if left == 1 else 0


def streak_of(request: ActionRequest, streaks: Iterable[Streak]) -> Streak | None:
    """Return this request's failure streak, if any."""
    digest = request.digest()
    return next((streak for streak in streaks if streak.target == request.target and streak.digest == digest), None)


def held_reason(streak: Streak, interval_s: float, rationed: Micros = 0) -> str:
    """Describe the backoff, when it ends and how to end it sooner."""
    at = next_try_at(streak, interval_s)
    until = f"{rfc3339(rationed)}, so that its rate limit lasts" if rationed > at else rfc3339(at)
    times = "once" if streak.count == 1 else f"{streak.count} times in a row"
    return (
        f"its {streak.kind.removesuffix('_service')} failed {times}: backing off until {until}; sooner if its "
        f"declaration changes or an action on {streak.target} succeeds"
    )

"""Reports a step of the wall clock: in `status` and `doctor` for a day, and in one notification."""

from __future__ import annotations

from fleetwarden.domain.identifiers import SECOND, Micros, moment
from fleetwarden.domain.notifications.kinds import NoticeKind
from fleetwarden.domain.wall_time import ClockStep
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.presentation.times import spelled
from fleetwarden.store.timekeeper import Timekeeper

__all__ = ["StepNotifier", "step_warning"]

FACT = "plane.clock_step_notified"  # when the last notification was written
SHOWN_FOR = 86_400 * SECOND
NOTIFY_EVERY = 3600 * SECOND  # at most: two time services that disagree step the clock again and again


def step_warning(time: Timekeeper) -> str:
    """Describe the latest step if it is recent, or return ""."""
    now = time.now()
    return next((_described(step) for step in time.steps[-1:] if now - step.at < SHOWN_FOR), "")


def _described(step: ClockStep) -> str:
    direction, size = "forward" if step.size > 0 else "back", spelled(round(abs(step.size) / SECOND))
    at = moment(step.at + step.offset)
    return (
        f"the clock was set {direction} by {size} at {at:%Y-%m-%d %H:%M:%S} UTC; "
        "delays and budgets keep their length, and windows follow the new time"
    )


class StepNotifier:
    """Notifies of each step once, however many planes share the store."""

    def __init__(self, store: Store, time: Timekeeper) -> None:
        self._store = store
        self._time = time
        self._notified_at: Micros = 0

    def run(self) -> None:
        """Raises StoreUnavailable."""
        if self._is_due(self._notified_at, self._time.now()):
            self._notified_at = self._store.transact("clock_step", self._notify)

    def _is_due(self, notified_at: Micros, now: Micros) -> bool:
        return any(step.at > notified_at for step in self._time.steps[-1:]) and now >= notified_at + NOTIFY_EVERY

    def _notify(self, tx: Tx) -> Micros:
        tx.lock_admission(exclusive=True)
        notified_at = int(tx.facts.get(FACT) or 0)
        if not self._is_due(notified_at, tx.now()):
            return notified_at
        step = self._time.steps[-1]
        tx.journal.write(
            topic="notice",
            actor="plane",
            severity="warning",
            summary=_described(step),
            detail={**NoticeKind.PLANE.detail(), "step_us": step.size, "offset_us": step.offset},
        )
        tx.facts.put(FACT, tx.now())
        return tx.now()

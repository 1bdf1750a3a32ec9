"""Reports a step of the wall clock: in `status` and `doctor` for a day, and in one notification."""

from fleetwarden.domain.identifiers import SECOND, Micros, moment
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.wall_time import ClockStep
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.store.timekeeper import Timekeeper
from fleetwarden.wording.speaker import say

FACT = "plane.clock_step_notified"  # when the last notification was written
SHOWN_FOR = 86_400 * SECOND
NOTIFY_EVERY = 3600 * SECOND  # at most: two time services that disagree step the clock again and again


def step_warning(time: Timekeeper) -> str:
    """Describe the latest step if it is recent, or return ""."""
    now = time.now()
    return next((say(_reason(step)) for step in time.steps[-1:] if now - step.at < SHOWN_FOR), "")


def _reason(step: ClockStep) -> Reason:
    code = NoticeCode.CLOCK_SET_FORWARD if step.size > 0 else NoticeCode.CLOCK_SET_BACK
    return code.of(size_s=round(abs(step.size) / SECOND), at=f"{moment(step.at + step.offset):%Y-%m-%d %H:%M:%S} UTC")


class StepNotifier:
    """Notifies of each step once, however many planes share the store."""

    def __init__(self, store: Store, time: Timekeeper) -> None:
        self._store = store
        self._time = time
        self._notified_at: Micros = 0

    def run(self) -> None:
        """Notify of a clock step if a notification is due. Raises StoreUnavailable."""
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
        notice = Notice(
            kind=NoticeKind.PLANE,
            reason=_reason(step),
            actor="plane",
            severity="warning",
            facts={"step_us": step.size, "offset_us": step.offset},
        )
        tx.journal.notify(notice)
        tx.facts.put(FACT, tx.now())
        return tx.now()

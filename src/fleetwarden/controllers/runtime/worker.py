"""Work queue consumer with fenced leases, retry backoff and dead-lettering.

A handler runs one step and either completes the item, reschedules it or raises; it never sleeps. Unfinished items are
reclaimed when their lease expires, and items that fail too often remain visible as dead.
"""

from collections.abc import Callable, Mapping

import msgspec
import structlog

from fleetwarden.domain.errors import Conflict, Fenced, FleetError, StoreUnavailable
from fleetwarden.domain.identifiers import SECOND, JsonValue
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.ports.stores import Store, Tx, WorkItem

log = structlog.get_logger(__name__)
BATCH_MAX = 32
BACKOFF_FIRST_S = 1.0
BACKOFF_MAX_S = 300.0


class Step(msgspec.Struct, frozen=True, kw_only=True):
    """A handler's result: done if `after_s` is None, else requeue after that many seconds."""

    after_s: float | None
    note: str
    result: Mapping[str, JsonValue] = {}

    @classmethod
    def done(cls, note: str, **result: JsonValue) -> Step:
        return cls(after_s=None, note=note, result=result)

    @classmethod
    def later(cls, after_s: float, note: str) -> Step:
        return cls(after_s=after_s, note=note)


Handler = Callable[[WorkItem], Step]


def require_claim(tx: Tx, item: WorkItem) -> None:
    """Raise Fenced if another worker has since claimed the item."""
    if item.lease_until is not None:
        tx.work.extend(item.seq, item.token, item.lease_until - item.updated_at)


class Worker:
    """Claims due steps and runs their handlers.  `lease_s`: longer than any single step may take."""

    def __init__(self, store: Store, handlers: Mapping[str, Handler], *, holder: str, lease_s: float) -> None:
        self._store = store
        self._handlers = dict(handlers)
        self._holder = holder
        self._lease_us = int(lease_s * SECOND)

    def run(self) -> int:
        """Claim and run one batch of due items and return the count. Writes nothing if none is due."""
        due, now = self._store.read(lambda tx: (tx.work.next_due(sorted(self._handlers)), tx.now()))
        if due is None or due > now:
            return 0
        items = self._store.transact(
            "claim_work", lambda tx: tx.work.claim(self._holder, sorted(self._handlers), self._lease_us, BATCH_MAX)
        )
        for item in items:
            self._process(item)
        return len(items)

    def _process(self, item: WorkItem) -> None:
        if item.attempts > item.max_attempts:  # poison item: earlier holders crashed on it
            self._failed(item, "its worker stopped before finishing")
            return
        try:
            step = self._handlers[item.kind](item)
        except StoreUnavailable as error:
            log.warning("work deferred: store unavailable", work=item.seq, error=str(error))
            return  # it is reclaimed when its lease expires
        except FleetError as error:
            self._failed(item, str(error))
        except Exception as error:  # a broken handler must not stop the others
            log.exception("work failed", work=item.seq, kind=item.kind)
            self._failed(item, f"{type(error).__name__}: {error}")
        else:
            self._settle(item, lambda tx: self._complete_or_reschedule(tx, item, step))

    @staticmethod
    def _complete_or_reschedule(tx: Tx, item: WorkItem, step: Step) -> None:
        if step.after_s is None:
            tx.work.complete(item.seq, item.token, {"note": step.note, **step.result})
        else:
            due = tx.now() + int(step.after_s * SECOND)
            tx.work.again(item.seq, item.token, not_before=due, error=step.note, count=False)

    def _failed(self, item: WorkItem, error: str) -> None:
        self._settle(item, lambda tx: retry_later(tx, item, error))

    def _settle(self, item: WorkItem, run: Callable[[Tx], object]) -> None:
        try:
            self._store.transact("settle_work", run)
        except (Fenced, Conflict) as error:
            log.warning("work was taken over", work=item.seq, error=str(error))
        except FleetError as error:  # must not block the rest of the batch
            log.warning("work deferred", work=item.seq, error=str(error))


def retry_later(tx: Tx, item: WorkItem, error: str) -> bool:
    """Requeue a failed item with backoff, or dead-letter it at the attempt limit. Return whether it will retry.

    Runs in the caller's transaction. Raises Fenced or Conflict.
    """
    if item.attempts >= item.max_attempts:
        tx.work.bury(item.seq, item.token, error)
        notice = Notice(
            kind=NoticeKind.WORK,
            reason=NoticeCode.WORK_ABANDONED.of(job=item.kind, attempts=item.attempts, error=error),
            actor="worker",
            subject=item.target,
            severity="error",
            ref=f"W-{item.seq}",
            command=command_of(Verb.LIST_WORK),
            facts={"work": f"W-{item.seq}"},
        )
        tx.journal.notify(notice)
        return False
    wait = min(BACKOFF_FIRST_S * 2 ** max(0, item.attempts - 1), BACKOFF_MAX_S)
    tx.work.again(item.seq, item.token, not_before=tx.now() + int(wait * SECOND), error=error)
    return True

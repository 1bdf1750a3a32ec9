"""Relays notices from the journal to the notifier, at least once.

A notice is journalled in the transaction that caused it, and delivered here afterwards. The latest ones may be repeated
after a crash. A failing notifier is retried on a later pass and blocks nothing else.
"""

from collections.abc import Sequence

import structlog

from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.ports.stores import FeedMark, JournalEntry, Store, Tx
from fleetwarden.ports.system import Notice, Notifier

log = structlog.get_logger(__name__)
CADENCE = "notifier"
CURSOR = "notified_to"
BATCH_MAX = 100


class NotificationRelay:
    """Delivers notices in journal feed order."""

    def __init__(self, store: Store, notifier: Notifier) -> None:
        self._store = store
        self._notifier = notifier

    def run(self, fence: LeaseFence | None = None) -> int:
        """Deliver up to one batch of new notices and return the count.

        `fence` is the lease, or None for a single plane. Raises Fenced if it is lost; another plane may then repeat the
        batch.
        """
        delivered: list[JournalEntry] = []
        for entry in self._store.read(self._new):
            if not self._deliver(entry):
                break
            delivered.append(entry)
        if delivered:
            self._advance_cursor(fence, delivered[-1].mark)
        return len(delivered)

    @staticmethod
    def _new(tx: Tx) -> Sequence[JournalEntry]:
        return tx.journal.after(mark_of(tx.facts.get(CURSOR)), topic="notice", limit=BATCH_MAX)

    def _deliver(self, entry: JournalEntry) -> bool:
        notice = Notice(severity=entry.severity, subject=entry.subject, summary=entry.summary, detail=entry.detail)
        try:
            done = self._notifier.notify(notice)
        except Exception as error:  # a notifier is a plug-in: whatever it raises, the next pass tries again
            log.exception("notifier failed", notifier=self._notifier.name, error=str(error))
            return False
        if not done:
            log.warning("notice not delivered", notifier=self._notifier.name, entry=entry.seq)
        return done

    def _advance_cursor(self, fence: LeaseFence | None, mark: FeedMark) -> None:
        def run(tx: Tx) -> None:
            if fence is not None:
                tx.leases.check(fence)
            tx.facts.put(CURSOR, {"xact": mark.xact, "seq": mark.seq, "origin": origin(tx)})

        self._store.transact("notified", run)


def origin(tx: Tx) -> JsonValue:
    """Return the cursor's value from before it had the key `origin`, or None in a new store.

    The relay never advances this value.
    """
    known = tx.facts.get(CURSOR)
    return known.get("origin", known) if isinstance(known, dict) else known


def mark_of(known: JsonValue) -> FeedMark:
    """Parse the stored cursor. A cursor that is a bare sequence number sorts before all transactions."""
    if isinstance(known, dict):
        xact, seq = known.get("xact"), known.get("seq")
        return FeedMark(xact=xact if isinstance(xact, int) else 0, seq=seq if isinstance(seq, int) else 0)
    return FeedMark(seq=known if isinstance(known, int) else 0)

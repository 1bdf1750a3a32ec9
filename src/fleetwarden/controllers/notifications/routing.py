"""Route notifications from the journal to the targets of notify.yml.

One transaction reads a batch of notices, queues the messages and advances the cursor, so a crash neither loses nor
duplicates any. Sending happens in `delivery`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from fleetwarden.controllers.notifications.relay import CURSOR as TOLD_TO
from fleetwarden.controllers.notifications.relay import mark_of
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.notifications.grouping import CRITICAL, WINDOW, RoutedNotice, fold
from fleetwarden.domain.notifications.parser import SEVERITIES
from fleetwarden.ports.notices import NotifySource
from fleetwarden.ports.stores import JournalEntry, Store, Tx

__all__ = ["SPREAD_TO", "NotificationRouter"]

SPREAD_TO = "notices_spread_to"
BATCH_MAX = 500
BATCHES_MAX = 40  # 20,000 notices in one pass


class NotificationRouter:
    """Routes notices. `group_of` returns a subject's service group, or ""."""

    def __init__(self, store: Store, source: NotifySource, group_of: Callable[[str], str]) -> None:
        self._store = store
        self._source = source
        self._group_of = group_of

    def run(self, fence: LeaseFence | None = None) -> int:
        """Route new notices and return the count. Raises Fenced if the lease is lost."""
        if self._source.unreadable:
            return 0
        total = 0
        for _ in range(BATCHES_MAX):
            if not self._store.read(lambda tx: _new(tx, 1)):
                break
            done = self._store.transact("spread_notices", lambda tx: self._spread(tx, fence))
            total += done
            if done < BATCH_MAX:
                break
        return total

    def _spread(self, tx: Tx, fence: LeaseFence | None) -> int:
        if fence is not None:
            tx.leases.check(fence)
        document, entries = self._source.current(), _new(tx, BATCH_MAX)
        by_target: dict[str, list[RoutedNotice]] = {}
        for entry in entries:
            notice = _routed_notice(entry)
            for name in document.told(self._group(entry), notice.severity):
                by_target.setdefault(name, []).append(notice)
        for name, notices in by_target.items():
            self._put(tx, name, notices, tx.now())
        if entries:
            mark = entries[-1].mark
            tx.facts.put(SPREAD_TO, {"xact": mark.xact, "seq": mark.seq})
        return len(entries)

    @staticmethod
    def _put(tx: Tx, name: str, news: Sequence[RoutedNotice], now: Micros) -> None:
        tx.deliveries.put(fold(name, tx.deliveries.recent(name, now - WINDOW), news, now))
        if any(notice.severity == CRITICAL for notice in news):
            tx.deliveries.hasten(name, now)

    def _group(self, entry: JournalEntry) -> str:
        named = entry.detail.get("group")
        return named if isinstance(named, str) else self._group_of(entry.subject)


def _new(tx: Tx, limit: int) -> Sequence[JournalEntry]:
    known = tx.facts.get(SPREAD_TO)
    if known is None:  # upgraded store: do not resend old notices
        known = tx.facts.get(TOLD_TO)
    return tx.journal.after(mark_of(known), topic="notice", limit=limit)


def _routed_notice(entry: JournalEntry) -> RoutedNotice:
    incident = entry.detail.get("incident")
    return RoutedNotice(
        entry=entry.seq,
        at=entry.at,
        severity=entry.severity if entry.severity in SEVERITIES else "info",
        subject=entry.subject,
        kind=incident if isinstance(incident, str) else entry.actor,
        summary=entry.summary,
    )

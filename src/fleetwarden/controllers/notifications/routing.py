"""Route notices from the journal to the targets of notify.yml.

One transaction reads a batch of notices, plans and queues the messages and advances the cursor, so a crash neither
loses nor duplicates any. `domain.messages.plan` decides, `writing` words the result, and `delivery` sends it.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import msgspec

from fleetwarden.controllers.notifications.records import StoredRecords, Surroundings
from fleetwarden.controllers.notifications.relay import mark_of, origin
from fleetwarden.controllers.notifications.writing import written
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.messages.agenda import Agenda
from fleetwarden.domain.messages.grouping import CRITICAL, WINDOW, fold
from fleetwarden.domain.messages.model import Message, Recipient
from fleetwarden.domain.messages.plan import plan
from fleetwarden.domain.notices import notice_from
from fleetwarden.ports.notices import NotifySource
from fleetwarden.ports.stores import JournalEntry, Store, Tx

SPREAD_TO = "notices_spread_to"
BATCH_MAX = 500
REVIEW_EVERY: Micros = 10 * SECOND  # of the agendas of quiet targets
BATCHES_MAX = 40  # 20,000 notices in one pass


class _Plan(NamedTuple):
    """The new messages and agenda of one target. `agenda` is None if it is unchanged."""

    recipient: Recipient
    messages: Sequence[Message]
    agenda: Agenda | None


class NotificationRouter:
    """Routes notices."""

    def __init__(self, store: Store, source: NotifySource, surroundings: Surroundings) -> None:
        self._store = store
        self._source = source
        self._surroundings = surroundings
        self._reviewed_at: Micros = 0

    def run(self, fence: LeaseFence | None = None) -> int:
        """Route new notices and return the count. Raises Fenced if the lease is lost."""
        if self._source.unreadable:
            return 0
        total = 0
        for _ in range(BATCHES_MAX):
            if not self._store.read(self._has_work):
                break
            done = self._store.transact("spread_notices", lambda tx: self._spread(tx, fence))
            total += done
            if done < BATCH_MAX:
                break
        return total

    def _has_work(self, tx: Tx) -> bool:
        """Whether there is a new notice, or a story on a quiet target's agenda has moved on."""
        if _new(tx, 1):
            return True
        if 0 <= tx.now() - self._reviewed_at < REVIEW_EVERY:
            return False
        self._reviewed_at = tx.now()
        return any(self._plan_each_target(tx, StoredRecords(tx, self._surroundings), ()))

    def _plan_each_target(self, tx: Tx, records: StoredRecords, news: Sequence[Message]) -> Iterator[_Plan]:
        document = self._source.current()
        for name, target in document.targets.items():
            agenda = msgspec.convert(tx.facts.get(_agenda_fact(name)) or {}, Agenda)
            if not (news or agenda.waiting or agenda.lines):
                continue
            recipient = Recipient(name, document, self._surroundings.is_quiet(target), self._surroundings.zone)
            messages, after = plan(news, agenda, recipient, records, tx.now())
            if messages or after != agenda:
                yield _Plan(recipient, messages, None if after == agenda else after)

    def _spread(self, tx: Tx, fence: LeaseFence | None) -> int:
        if fence is not None:
            tx.leases.check(fence)
        entries, records, now = _new(tx, BATCH_MAX), StoredRecords(tx, self._surroundings), tx.now()
        news = [_message(each) for each in entries] if self._source.current().targets else []
        for recipient, messages, agenda in self._plan_each_target(tx, records, news):
            name = recipient.name
            if agenda is not None:
                tx.facts.put(_agenda_fact(name), msgspec.json.decode(msgspec.json.encode(agenda)))
            routed = [written(each, recipient, records) for each in messages]
            tx.deliveries.put(fold(name, tx.deliveries.recent(name, now - WINDOW), routed, now) if routed else ())
            if any(each.severity == CRITICAL for each in routed):
                tx.deliveries.hasten(name, now)
        if entries:
            mark = entries[-1].mark
            tx.facts.put(SPREAD_TO, {"xact": mark.xact, "seq": mark.seq})
        return len(entries)


def _agenda_fact(target: str) -> str:
    return f"quiet_agenda:{target}"


def _message(entry: JournalEntry) -> Message:
    notice = notice_from(entry.actor, entry.subject, entry.severity, entry.summary, entry.detail)
    return Message(notice=notice, at=entry.at, entry=entry.seq)


def _new(tx: Tx, limit: int) -> Sequence[JournalEntry]:
    known = tx.facts.get(SPREAD_TO)
    if known is None:  # upgraded store: do not resend old notices
        known = origin(tx)
    return tx.journal.after(mark_of(known), topic="notice", limit=limit)

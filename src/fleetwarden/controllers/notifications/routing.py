"""Route notifications from the journal to the targets of notify.yml.

One transaction reads a batch of notices, queues the messages and advances the cursor, so a crash neither loses nor
duplicates any. Sending happens in `delivery`.

A resolve ignores the routes and goes to the targets that were sent its key, so an edited route leaves no alert open.
A quiet target gets its notices through `quiet`, in the same transaction.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.controllers.notifications.needless import why_needless
from fleetwarden.controllers.notifications.quiet.notices import take
from fleetwarden.controllers.notifications.quiet.review import review
from fleetwarden.controllers.notifications.quiet.target import QuietTarget, Surroundings
from fleetwarden.controllers.notifications.relay import mark_of, origin
from fleetwarden.controllers.state.names import version_names
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros
from fleetwarden.domain.incidents.model import Incident
from fleetwarden.domain.notifications.grouping import CRITICAL, WINDOW, Fields, RoutedNotice, fold
from fleetwarden.domain.notifications.kinds import ABOUT_HEALTH, AWAITS, REPORTS, UNCOVERED, NoticeKind, kind_of
from fleetwarden.domain.notifications.parser import SEVERITIES, NotifyDocument
from fleetwarden.domain.rollouts.names import Names, is_image, named, names_among
from fleetwarden.ports.notices import NotifySource
from fleetwarden.ports.stores import JournalEntry, Store, Tx

__all__ = ["SPREAD_TO", "NotificationRouter"]

SPREAD_TO = "notices_spread_to"
BATCH_MAX = 500
FIELD_CHARACTERS_MAX = 2000
PAGING = (CRITICAL, "error")
REVIEW_EVERY: Micros = 10 * SECOND  # of the agendas of quiet targets
BATCHES_MAX = 40  # 20,000 notices in one pass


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
        targets = self._quiet_targets(tx, self._source.current()).values()
        for target in targets:
            review(target)
        return any(target.has_changed for target in targets)

    def _quiet_targets(self, tx: Tx, document: NotifyDocument) -> dict[str, QuietTarget]:
        quiet = (target for target in document.targets.values() if target.quiet)
        return {target.name: QuietTarget(tx, target, self._surroundings) for target in quiet}

    def _spread(self, tx: Tx, fence: LeaseFence | None) -> int:
        if fence is not None:
            tx.leases.check(fence)
        document, entries = self._source.current(), _new(tx, BATCH_MAX)
        by_target: dict[str, list[RoutedNotice]] = {}
        quiet = self._quiet_targets(tx, document)
        for name, entry, notice in self._routed(tx, document, entries):
            if name in quiet:
                gets_incidents = name in document.recipients(self._groups(entry), "error", NoticeKind.INCIDENT)
                take(quiet[name], entry, notice, gets_incidents=gets_incidents)
            else:
                by_target.setdefault(name, []).append(notice)
        for name, target in quiet.items():
            review(target)
            target.save()
            if target.outgoing:
                by_target[name] = target.outgoing
        for name, notices in by_target.items():
            self._put(tx, name, notices, tx.now())
        if entries:
            mark = entries[-1].mark
            tx.facts.put(SPREAD_TO, {"xact": mark.xact, "seq": mark.seq})
        return len(entries)

    def _routed(
        self, tx: Tx, document: NotifyDocument, entries: Sequence[JournalEntry]
    ) -> Iterator[tuple[str, JournalEntry, RoutedNotice]]:
        """Yield each entry with its notice, once for every target that gets the notice."""
        paging = {entry.subject for entry in entries if entry.subject and entry.severity in PAGING}
        covered = tx.incidents.covering(sorted(paging)) if paging and document.routes else ()
        alerted: dict[str, set[str]] = {}  # by key: the targets with an open alert, this batch included
        about = {each.seq: _services_of(each) for each in entries if document.routes and _may_name_image(each)}
        versions = version_names(tx, set[str]().union(*about.values()))
        for entry in entries:
            own = names_among(entry.subject, about.get(entry.seq, ()), versions)
            notice, paged = _routed_notice(entry, covered, own), set[str]()
            if (incident := _incident_of_break_glass(tx, notice)) is not None:
                notice = replace(notice, key=incident.key)
            if notice.key and notice.key not in alerted:
                alerted[notice.key] = set(tx.deliveries.unresolved(notice.key))
            if incident is not None and incident.paged_at is not None:
                paged = set(alerted[notice.key])
            if notice.fields.resolved:
                names, alerted[notice.key] = tuple(sorted(alerted[notice.key])), set()
            else:
                names = document.recipients(self._groups(entry), notice.severity, notice.fields.kind)
                alerted.get(notice.key, set()).update(names)
            for name in names:
                if not why_needless(tx, name, notice.fields):
                    yield name, entry, replace(notice, severity="warning") if name in paged else notice

    @staticmethod
    def _put(tx: Tx, name: str, news: Sequence[RoutedNotice], now: Micros) -> None:
        tx.deliveries.put(fold(name, tx.deliveries.recent(name, now - WINDOW), news, now))
        if any(notice.severity == CRITICAL for notice in news):
            tx.deliveries.hasten(name, now)

    def _groups(self, entry: JournalEntry) -> list[str]:
        named = entry.detail.get("groups", [entry.detail.get("group")])
        groups = [group for group in named if isinstance(group, str)] if isinstance(named, list) else []
        service = self._surroundings.service_of(entry.subject)
        return groups or ["" if service is None else service.group]


def _new(tx: Tx, limit: int) -> Sequence[JournalEntry]:
    known = tx.facts.get(SPREAD_TO)
    if known is None:  # upgraded store: do not resend old notices
        known = origin(tx)
    return tx.journal.after(mark_of(known), topic="notice", limit=limit)


def _incident_of_break_glass(tx: Tx, notice: RoutedNotice) -> Incident | None:
    """Break-glass joins the alert of its service's incident. It is routed as critical, but pages no target twice."""
    if notice.fields.kind != NoticeKind.BREAK_GLASS or not (
        seq := tx.faults.assigned([notice.subject]).get(notice.subject)
    ):
        return None
    incident = tx.incidents.get(seq)
    return None if incident.notified_at is None else incident


def _may_name_image(entry: JournalEntry) -> bool:
    words = (word.partition("@")[0].strip(".,:;()") for word in entry.summary.split())  # a digest may be abbreviated
    return any(map(is_image, words))


def _services_of(entry: JournalEntry) -> set[str]:
    others = entry.detail.get("services")
    return {entry.subject, *map(str, others if isinstance(others, list) else ())} - {""}


def _routed_notice(entry: JournalEntry, covered: Collection[str], names: Names) -> RoutedNotice:
    """`covered` holds the services for which an incident pages."""
    detail, kind = entry.detail, kind_of(entry.actor, entry.detail)
    key = _text(detail, "key")
    resolved = bool(key) and detail.get("closed") is True
    severity = entry.severity if entry.severity in SEVERITIES and not resolved else "info"
    if severity in PAGING and kind in ABOUT_HEALTH and entry.subject in covered and not detail.get(UNCOVERED):
        severity = "warning"
    incident = detail if kind is NoticeKind.INCIDENT else {}
    command = _text(detail, "command")  # the notices of rollouts have a subcommand here
    return RoutedNotice(
        entry=entry.seq,
        at=entry.at,
        severity=severity,
        subject=entry.subject,
        kind=_text(detail, "incident") or entry.actor,
        summary=named(entry.summary, names),
        key=key,
        awaits=_text(detail, AWAITS),
        reports=tuple(map(str, reports)) if isinstance(reports := detail.get(REPORTS), list) else (),
        fields=Fields(
            kind=kind.value,
            resolved=resolved,
            link=_text(detail, "link"),
            incident=_text(incident, "id"),
            approval=_text(detail, "approval"),
            command=command if incident or command.startswith("fleetwarden ") else "",
            cause=named(_text(detail, "cause"), names) if kind is NoticeKind.APPROVAL else _text(incident, "cause"),
            output=_text(incident, "output"),
            blocked_by=named(_text(incident, "blocked_by"), names),
        ),
    )


def _text(detail: Mapping[str, JsonValue], name: str) -> str:
    value = detail.get(name)
    return value[:FIELD_CHARACTERS_MAX] if isinstance(value, str) else ""

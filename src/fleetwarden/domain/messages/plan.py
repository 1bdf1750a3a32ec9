"""Decide which messages one target gets for new notices, and for the stories that it is waiting to hear.

A pager, a webhook or a plug-in gets each notice that its routes select, once. A quiet target gets one message for each
story: `stories.take` decides what becomes of a notice, and `review` tells the stories that have ended.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.messages.agenda import Agenda
from fleetwarden.domain.messages.draft import Draft
from fleetwarden.domain.messages.grouping import CRITICAL
from fleetwarden.domain.messages.model import Message, Recipient, Records
from fleetwarden.domain.messages.review import review
from fleetwarden.domain.messages.stories import begins_report_line, stands_alone, take
from fleetwarden.domain.notices import ABOUT_HEALTH, Notice, NoticeKind

PAGING = (CRITICAL, "error")


def plan(
    news: Iterable[Message], agenda: Agenda, recipient: Recipient, records: Records, now: Micros
) -> tuple[list[Message], Agenda]:
    """Return the target's messages in their order, and its agenda afterwards."""
    draft = Draft(agenda, recipient, records, now)
    for message in news:
        notice = _without_second_page(message.notice, records)
        # A resolve ignores the routes and follows its alert, so that an edited route leaves no alert open.
        is_selected = draft.has_alert(notice.key) if notice.closed else draft.is_routed(notice)
        if not (is_selected or (recipient.quiet and begins_report_line(notice))):
            continue
        selected = replace(message, notice=_joined_to_incident(notice, draft))
        if not (recipient.quiet and take(draft, selected)) and is_selected:
            draft.send(selected)
    if recipient.quiet:
        review(draft)
    return draft.messages, draft.agenda


def _without_second_page(notice: Notice, records: Records) -> Notice:
    """Lower a notice about a service's health to a warning, if an incident pages for that service."""
    may_repeat_page = notice.severity in PAGING and notice.kind in ABOUT_HEALTH and not stands_alone(notice)
    return replace(notice, severity="warning") if may_repeat_page and records.is_covered(notice.subject) else notice


def _joined_to_incident(notice: Notice, draft: Draft) -> Notice:
    """Attach a break-glass notice to the alert of its service's incident.

    The notice is routed as critical, but pages no target twice.
    """
    incident = draft.records.incident_of(notice.subject) if notice.kind is NoticeKind.BREAK_GLASS else None
    if incident is None or incident.notified_at is None:
        return notice
    has_paged = incident.paged_at is not None and draft.has_alert(incident.key)
    return replace(notice, key=incident.key, severity="warning" if has_paged else notice.severity)

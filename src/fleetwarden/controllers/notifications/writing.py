"""Put a planned message into words, for the queue of its target."""

from msgspec.structs import replace

from fleetwarden.controllers.notifications.records import StoredRecords
from fleetwarden.domain.failures import Note
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.messages.grouping import Fields, RoutedNotice
from fleetwarden.domain.messages.model import (
    ApprovalAsked,
    IncidentEnded,
    IncidentGoesOn,
    Message,
    Recipient,
    Report,
    Story,
)
from fleetwarden.domain.notices import Notice, NoticeKind
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.releases.names import Names, named
from fleetwarden.wording import stories
from fleetwarden.wording.speaker import Speaker, summary_of
from fleetwarden.wording.stories import Text

FIELD_CHARACTERS_MAX = 2000
_REVERTED = (Note.OLD_REPLICAS_RUN, Note.OLD_CONTAINER_RESTORED)


def written(message: Message, recipient: Recipient, records: StoredRecords) -> RoutedNotice:
    """Return the message with its text. For a quiet target, that has a title which stands alone."""
    notice = message.notice
    envelope = RoutedNotice(
        entry=message.entry,
        at=message.at,
        severity=notice.severity,
        subject=notice.subject,
        kind=notice.fact("incident") or notice.actor,
        summary="",
        key=notice.key,
        awaits=notice.awaits,
        has_waited=not message.entry,
        fields=_fields(notice, records.service(notice.subject)),
    )
    if message.story is not None:
        return _with_text(envelope, *_told(message.story, recipient, records))
    names = records.names_in(notice)
    speaker = Speaker(names, recipient.zone, quotes=recipient.gets_output)
    if recipient.quiet:
        state = stories.condition(*records.state_of(notice.subject)) if _has_known_state(notice) else ""
        return _with_text(envelope, stories.event(notice, state, speaker), names)
    is_explained = notice.kind in (NoticeKind.INCIDENT, NoticeKind.APPROVAL)
    cause = _cause(notice, speaker)[:FIELD_CHARACTERS_MAX] if is_explained else ""
    fields = replace(
        envelope.fields,
        cause=named(cause, names) if notice.kind is NoticeKind.APPROVAL else cause,
        output=(notice.fact("output") or notice.reason.last_output)[:FIELD_CHARACTERS_MAX],
        blocked_by=named(notice.fact("blocked_by")[:FIELD_CHARACTERS_MAX], names),
    )
    return replace(envelope, summary=named(summary_of(notice, speaker), names), fields=fields)


def _has_known_state(notice: Notice) -> bool:
    """Whether the last observation may be named beside a notice. One from before a revert is out of date."""
    codes = {each.code for each in notice.reason.parts() if isinstance(each, Reason)}
    return notice.kind is not NoticeKind.ALERT and codes.isdisjoint(_REVERTED)


def _cause(notice: Notice, speaker: Speaker) -> str:
    """Return the cause that the notice's reason has, or else the one among its facts."""
    cause = notice.reason.args.get("cause")
    return speaker.whole(cause) if isinstance(cause, Reason) else notice.fact("cause")


def _fields(notice: Notice, service: Service | None) -> Fields:
    return Fields(
        kind=notice.kind.value,
        code=notice.reason.code,
        resolved=notice.closed,
        link=notice.link,
        incident=notice.fact("id") if notice.kind is NoticeKind.INCIDENT else "",
        approval=notice.fact("approval"),
        command=notice.command,
        host="" if service is None else service.host or "",
    )


def _told(story: Story, recipient: Recipient, records: StoredRecords) -> tuple[Text, Names]:
    """Return the text of a story, and the short names of the versions in that text."""
    speaker = Speaker(zone=recipient.zone, quotes=recipient.gets_output)
    match story:
        case IncidentGoesOn(incident=incident):
            return stories.incident_open(records.facts_of(incident), recipient.zone, speaker), records.names_of(
                incident
            )
        case IncidentEnded(incident=incident, was_told=was_told):
            return stories.incident_ended(records.facts_of(incident), speaker, was_told=was_told), records.names_of(
                incident
            )
        case ApprovalAsked(approval=approval):
            request = approval.request
            names, notes = records.requested(request)
            state = stories.condition(*records.state_of(request.target))
            obstacle, alert = records.obstacle_of(approval), records.firing_alert(request.target)
            return stories.approval(approval, obstacle, state, notes, recipient.zone, alert=alert), names
        case Report(lines=lines):
            return stories.report(lines, speaker), {}


def _with_text(envelope: RoutedNotice, text: Text, names: Names) -> RoutedNotice:
    title = named(text.title, names)
    fields = replace(
        envelope.fields,
        title=title,
        cause=named(text.cause, names),
        output=text.output,
        details=tuple(named(line, names) for line in text.details),
        step=named(text.step, names),
        record=text.record,
    )
    return replace(envelope, summary=title, fields=fields)

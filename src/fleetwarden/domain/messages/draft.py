"""A plan in the making: one target's agenda, and the messages that it will get."""

from msgspec.structs import replace

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.incidents.model import Incident, IncidentKind
from fleetwarden.domain.messages.agenda import Agenda, Ending, Waiting
from fleetwarden.domain.messages.model import IncidentGoesOn, Message, Recipient, Records, Story
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind


class Draft:
    """Collects the result of `plan`."""

    def __init__(self, agenda: Agenda, recipient: Recipient, records: Records, now: Micros) -> None:
        self.agenda = agenda
        self.recipient = recipient
        self.records = records
        self.now = now
        self.messages: list[Message] = []
        self._alerts: dict[str, bool] = {}  # by key: whether this plan's last message leaves it open

    def is_routed(self, notice: Notice) -> bool:
        """Whether the target's routes select this notice, by the groups that it names or else its service's."""
        named = notice.facts.get("groups", [notice.facts.get("group")])
        groups = [group for group in named if isinstance(group, str)] if isinstance(named, list) else []
        return self.recipient.is_routed(groups or self._groups_of(notice.subject), notice.severity, notice.kind)

    def wants(self, service: str, severity: str, *kinds: NoticeKind) -> bool:
        """Whether the target's routes select a message of one of these kinds about the service."""
        return any(self.recipient.is_routed(self._groups_of(service), severity, kind) for kind in kinds)

    def _groups_of(self, subject: str) -> list[str]:
        service = self.records.service(subject)
        return ["" if service is None else service.group]

    def has_alert(self, key: str) -> bool:
        """Whether the target has an open alert under this key."""
        if key in self._alerts:
            return self._alerts[key]
        return self.records.has_alert(self.recipient.name, key)

    def notified_incident(self, service: str) -> Incident | None:
        """Return the service's incident, if the target has an open alert for it."""
        incident = self.records.incident_of(service)
        return incident if incident is not None and self.has_alert(incident.key) else None

    def send(self, message: Message) -> None:
        self.messages.append(message)
        if message.notice.key:
            self._alerts[message.notice.key] = not message.notice.closed

    def tell(self, notice: Notice, story: Story | None = None) -> None:
        """Send a message that no single entry of the journal has caused."""
        self.send(Message(notice=notice, at=self.now, story=story))

    def wait(self, ending: Ending, service: str, ref: int) -> None:
        """Put a story on the agenda."""
        self.agenda = self.agenda.waiting_for(Waiting(ending=ending, service=service, ref=ref, at=self.now))

    def about(self, incident: Incident, severity: str) -> Message:
        """Return the envelope of a message about an incident that no notice has asked for."""
        notice = Notice(
            kind=NoticeKind.INCIDENT,
            reason=NoticeCode.INCIDENT_GOES_ON.of(service=incident.subject, state=incident.title),
            actor="incident",
            subject=incident.subject,
            severity=severity,
            key="" if incident.resolved_at is not None else incident.key,
            link=f"/incidents/{incident.id}",
            facts={"id": incident.id},
        )
        return Message(notice=notice, at=self.now)

    def announce(self, incident: Incident, envelope: Message) -> None:
        """Send the state of an open incident. From then on, an outage tells the stories of its services' repairs."""
        step = incident.steps[0] if incident.steps else None
        command = "" if step is None else step.command
        approval = step.ref if step is not None and step.verb is Verb.GRANT else ""
        notice = replace(envelope.notice, command=command, facts={**envelope.notice.facts, "approval": approval})
        self.send(replace(envelope, notice=notice, story=IncidentGoesOn(incident=incident)))
        services = {
            each.name for each in incident.services if each.failing and incident.kind is not IncidentKind.UNOBSERVED
        }
        told = [
            each
            for each in self.agenda.waiting
            if (each.ending in (Ending.OUTCOME, Ending.NEW_STEP) and each.ref == incident.seq)
            or (each.ending is Ending.STABILITY and each.service in services)
        ]
        self.agenda = self.agenda.without(*told).with_advice(incident.id, command)

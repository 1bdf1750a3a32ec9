"""The state of a quiet target during one transaction: its agenda, and the messages to queue."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC, tzinfo
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from fleetwarden.controllers.notifications.quiet.records import Records
from fleetwarden.controllers.state.names import incident_names
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.incidents.model import Incident
from fleetwarden.domain.notifications.grouping import Fields, RoutedNotice
from fleetwarden.domain.notifications.parser import Target
from fleetwarden.domain.quiet import messages
from fleetwarden.domain.quiet.agenda import Agenda, Ending, Waiting
from fleetwarden.domain.quiet.messages import Text
from fleetwarden.domain.rollouts.names import Names, named
from fleetwarden.ports.stores import Tx

__all__ = ["QuietTarget", "Surroundings"]


class Surroundings(NamedTuple):
    """What a message needs beyond the store: a subject's service, its last observation, and the reader's time zone."""

    service_of: Callable[[str], Service | None]
    seen: Callable[[str], ObservedService | None] = lambda _: None
    zone: tzinfo = UTC


class QuietTarget:
    """One quiet target during one transaction. `outgoing` collects its messages, and `save` stores its agenda."""

    def __init__(self, tx: Tx, target: Target, surroundings: Surroundings) -> None:
        self.tx = tx
        self.settings = target
        self.zone = surroundings.zone
        self.service_of = surroundings.service_of
        self.records = Records(tx, surroundings.seen)
        self.now = tx.now()
        self._fact = f"quiet_agenda:{target.name}"
        self._stored = self.agenda = msgspec.convert(tx.facts.get(self._fact) or {}, Agenda)
        self.outgoing: list[RoutedNotice] = []

    @property
    def has_changed(self) -> bool:
        """Whether there is anything to store."""
        return bool(self.outgoing) or self.agenda != self._stored

    def save(self) -> None:
        """Store the agenda."""
        if self.agenda != self._stored:
            self.tx.facts.put(self._fact, msgspec.json.decode(msgspec.json.encode(self.agenda)))

    def wait(self, ending: Ending, service: str, ref: int) -> None:
        """Put a story on the agenda."""
        self.agenda = self.agenda.waiting_for(Waiting(ending=ending, service=service, ref=ref, at=self.now))

    def was_told(self, incident: Incident) -> bool:
        """Whether this target has an open alert for the incident."""
        sent = [each for each in self.outgoing if each.key == incident.key]
        if sent:
            return not sent[-1].fields.resolved
        return self.settings.name in self.tx.deliveries.unresolved(incident.key)

    def is_in_told_incident(self, service: str) -> bool:
        """Whether this target has an open alert for an incident of the service."""
        return self.told_incident(service) is not None

    def told_incident(self, service: str) -> Incident | None:
        """Return the service's incident, if this target has an open alert for it."""
        seq = self.tx.faults.assigned([service]).get(service)
        incident = self.tx.incidents.get(seq) if seq else None
        return incident if incident is not None and self.was_told(incident) else None

    def announce(self, incident: Incident, notice: RoutedNotice) -> None:
        """Send the state of an open incident. From then on, the incident tells the stories of its repairs."""
        facts = self.records.incident(incident)
        command = incident.steps[0].command if incident.steps else ""
        fields = replace(notice.fields, command=command, approval=facts.approval.id if facts.approval else "")
        self.send(replace(notice, fields=fields), messages.incident_open(facts, self.zone), self.names(incident))
        services = {each.name for each in incident.services}
        told = [
            each
            for each in self.agenda.waiting
            if (each.ending, each.ref) == (Ending.OUTCOME, incident.seq)
            or (each.ending is Ending.STABILITY and each.service in services)
        ]
        self.agenda = self.agenda.without(*told).with_advice(incident.id, command)

    def names(self, incident: Incident) -> Names:
        """Return the short names of the versions in an incident."""
        return incident_names(self.tx, [incident])[incident.seq]

    def notice(self, subject: str, severity: str, fields: Fields) -> RoutedNotice:
        """Return the envelope of a message that no single entry of the journal has caused."""
        return RoutedNotice(
            entry=0, at=self.now, severity=severity, subject=subject, kind=fields.kind, summary="", fields=fields
        )

    def send(self, notice: RoutedNotice, text: Text, names: Names) -> None:
        """Queue a text under the key, severity and link of a notice."""
        title = named(text.title, names)
        fields = replace(
            notice.fields,
            title=title,
            cause=named(text.cause, names),
            output=text.output,
            details=tuple(named(line, names) for line in text.details),
            step=named(text.step, names),
            blocked_by="",
        )
        self.outgoing.append(replace(notice, summary=title, reports=(), fields=fields))

"""What the notifier reads, and the messages that it plans."""

from collections.abc import Collection, Mapping
from datetime import UTC, tzinfo
from typing import NamedTuple, Protocol

from fleetwarden.domain.actions import ActionApproval, OutboxRecord
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.incidents.model import Fault, Incident
from fleetwarden.domain.messages.agenda import ReportLine
from fleetwarden.domain.messages.parser import NotifyDocument
from fleetwarden.domain.notices import Notice
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.history import Release
from fleetwarden.domain.releases.outcome import ReleaseOutcome
from fleetwarden.domain.updates.changes import VersionChange
from fleetwarden.domain.updates.model import Update
from fleetwarden.domain.watches.watch import DeployWatch


class Recipient(NamedTuple):
    """A target of notify.yml. A `quiet` one is read by people, and gets one message for each story."""

    name: str
    document: NotifyDocument
    quiet: bool
    zone: tzinfo = UTC

    @property
    def report_at(self) -> str:
        return self.document.targets[self.name].report_at

    @property
    def gets_output(self) -> bool:
        """Whether its messages may quote what a service has printed."""
        return self.document.targets[self.name].output

    def is_routed(self, groups: Collection[str], severity: str, kind: str) -> bool:
        """Whether a route sends it such a message."""
        return self.name in self.document.recipients(groups, severity, kind)


class IncidentGoesOn(Record):
    """The state of an open incident."""

    incident: Incident


class IncidentEnded(Record):
    """The end of an incident. If its beginning `was_told`, its cause needs no repeat."""

    incident: Incident
    was_told: bool


class ApprovalAsked(Record):
    """The question that a pending approval puts."""

    approval: ActionApproval


class Report(Record):
    """One message that collects the news that needs no immediate attention."""

    lines: tuple[ReportLine, ...]


Story = IncidentGoesOn | IncidentEnded | ApprovalAsked | Report


class Message(Record):
    """A notice on its way to a target. With a `story`, that is told in place of the notice's reason.

    `entry` is the notice's number in the journal, or 0 if the notifier has made the notice.
    """

    notice: Notice
    at: Micros
    entry: int = 0
    story: Story | None = None


class IncidentFacts(Record):
    """An incident with the records behind it. `approval` is the one that its first step grants."""

    incident: Incident
    faults: Mapping[str, Fault] = {}
    not_serving: tuple[str, ...] = ()  # those of its services that are now down, or out of sight
    failed: ReleaseOutcome | None = None
    approval: ActionApproval | None = None


class Records(Protocol):
    """The state of the fleet in one transaction, read only. A record that retention has taken raises NotFound."""

    @property
    def faults(self) -> Mapping[str, Fault]:
        """The faults, by service."""

    @property
    def updates(self) -> Mapping[str, Update]:
        """The state of each service's update."""

    def service(self, name: str) -> Service | None:
        """Return the service, if a notice's subject is one."""

    def has_alert(self, target: str, key: str) -> bool:
        """Whether the target's last message under this key is no resolve."""

    def incident(self, seq: int) -> Incident:
        """Return the incident with this number."""

    def incident_of(self, service: str) -> Incident | None:
        """Return the open incident of a service's fault."""

    def is_covered(self, service: str) -> bool:
        """Whether an incident pages for the service."""

    def is_in_doubt(self, service: str) -> bool:
        """Whether a declared service may be down, because it is unobserved or has no ready replica."""

    def has_failed_release(self, incident: Incident) -> bool:
        """Whether a failed release is behind the incident."""

    def action(self, seq: int) -> OutboxRecord:
        """Return the action with this number."""

    def release_of(self, action: OutboxRecord) -> Release | None:
        """Return the release that an action has made, if any."""

    def members_of(self, release: Release) -> Collection[str]:
        """Return the services of the release's application."""

    def is_undone(self, service: str, release: int) -> bool:
        """Whether the service's release with this number has been rolled back."""

    def change(self, service: str, release: Release) -> VersionChange:
        """Return the versions before and after a release."""

    def offer(self, update: Update) -> VersionChange:
        """Return the running and the available version."""

    def approval(self, seq: int) -> ActionApproval:
        """Return the approval with this number."""

    def approval_before(self, approval: ActionApproval) -> ActionApproval | None:
        """Return the previous approval of the same service."""

    def watch(self, seq: int) -> DeployWatch:
        """Return the watch with this number."""

    def held_drift(self) -> Collection[int]:
        """Return the numbers of the changes by other tools that are still kept."""

"""Read the records that a quiet message is made of."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import cached_property

from msgspec.structs import replace

from fleetwarden.controllers.state.names import version_names
from fleetwarden.controllers.state.remedies import alert_fires
from fleetwarden.domain.actions import ActionRequest, Kind, OutboxRecord
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import SECOND, Micros, parse_id
from fleetwarden.domain.incidents.model import Fault, Incident, Remedy
from fleetwarden.domain.playbooks.remedies import remedy_of
from fleetwarden.domain.quiet import messages
from fleetwarden.domain.quiet.messages import FailedRelease, IncidentFacts
from fleetwarden.domain.rollouts.applications import application_of
from fleetwarden.domain.rollouts.names import Names, names_of, short
from fleetwarden.domain.rollouts.releases import History, Release
from fleetwarden.domain.rollouts.report import is_about_files, warnings_of
from fleetwarden.domain.rollouts.versions import SNAPSHOT
from fleetwarden.domain.updates.changes import Result, VersionChange, available_change, recent_deploys, version_change
from fleetwarden.domain.updates.model import VERSION_LABEL, Update, with_known_images
from fleetwarden.ports.stores import Tx

__all__ = ["Records"]

SERVICES_MAX = 10  # of an incident, whose releases are read
LEAD: Micros = 60 * SECOND  # a release may fail this long before its incident opens


class Records:
    """The view of one transaction. `seen` returns a service's last observation, if this plane has one."""

    def __init__(self, tx: Tx, seen: Callable[[str], ObservedService | None]) -> None:
        self._tx = tx
        self._seen = seen

    @cached_property
    def faults(self) -> Mapping[str, Fault]:
        return self._tx.faults.all()

    @cached_property
    def updates(self) -> Mapping[str, Update]:
        return self._tx.updates.all()

    def names(self, service: str) -> Names:
        """Return the short names of a service's versions."""
        return version_names(self._tx, [service]).get(service, {})

    def requested(self, request: ActionRequest) -> tuple[Names, str]:
        """Return the names of the target's versions, and the link to the notes if the request is an update.

        The request's own label counts, since the update's state is stored only after the request.
        """
        known, label = self.updates.get(request.target), request.evidence.facts.get(VERSION_LABEL)
        if known is None or label is None:
            return self.names(request.target), ""
        version = str(request.params["version"])
        update = with_known_images(replace(known, available=version, available_label=str(label)), known)
        names = names_of(self._tx.releases.of(request.target), update.labels, [version])
        return names, available_change(update, names).notes

    def condition(self, service: str) -> str:
        """Say whether a service serves. Return "" for a subject that is no observed service."""
        return messages.condition(service, self.faults.get(service), self._seen(service))

    def release_of(self, record: OutboxRecord) -> Release | None:
        """Return the release that an action has made, if any."""
        releases = self._tx.releases.of(record.request.target).releases
        return next((each for each in releases if each.action_seq == record.seq), None)

    def change(self, service: str, release: Release) -> VersionChange:
        """Return the versions before and after a release."""
        return version_change(self._tx.releases.of(service), release, self.updates.get(service))

    def offer(self, update: Update) -> VersionChange:
        """Return the running and the available version."""
        names = version_names(self._tx, [update.service], present=True)
        return available_change(update, names.get(update.service, {}))

    def is_undone(self, service: str, number: int) -> bool:
        """Whether the service's release with this number has been rolled back."""
        history = self._tx.releases.of(service)
        results = {release.number: result for _, release, result in recent_deploys([history], len(history.releases))}
        return results.get(number) in (Result.ROLLED_BACK, Result.UNDONE, Result.UNDONE_IN_PART)

    def is_still_alerting(self, failed: Release) -> bool:
        """Whether a playbook has rolled the release back for an alert that has not resolved since."""
        if failed.rollback is None or failed.rollback.action_seq is None:
            return False
        remedy = remedy_of(self._tx.outbox.get(failed.rollback.action_seq).request)
        return remedy is not None and alert_fires(self._tx, remedy)

    def snapshot_of(self, request: ActionRequest) -> Release | None:
        """Return the release whose snapshot this request restores, if it restores one."""
        application = application_of(request)
        restores = SNAPSHOT in request.params or (application is not None and application.stops_for_s)
        if request.kind != Kind.ROLLBACK or not restores or request.is_manual:  # a person may name any snapshot
            return None
        history = self._tx.releases.of(request.target)
        copied = None if history.latest is None else history.copied_before(history.latest)
        return copied if copied is not None and copied.stopped_at else None

    def incident(self, incident: Incident) -> IncidentFacts:
        """Return an incident with the records behind it."""
        step = incident.steps[0] if incident.steps else None
        approval = None
        if step is not None and step.action is Remedy.APPROVE and step.ref:
            approval = self._tx.approvals.get(parse_id("A", step.ref))
        return IncidentFacts(
            incident=incident,
            faults={each.name: self.faults[each.name] for each in incident.services if each.name in self.faults},
            failed=self._failed_release(incident),
            approval=approval,
            snapshot=None if approval is None else self.snapshot_of(approval.request),
        )

    def _failed_release(self, incident: Incident) -> FailedRelease | None:
        """Return the release behind an incident. Of several, prefer one that has failed by itself."""
        histories = self._tx.releases.these([each.name for each in incident.services[:SERVICES_MAX]])
        candidates = [
            (history, release)
            for history in histories.values()
            for release in history.releases
            if release.failure is not None and not release.is_rollback
            if release.failure.at >= incident.opened_at - LEAD or (incident.release or 0) == release.action_seq
        ]
        if not candidates:
            return None
        history, release = min(candidates, key=lambda each: (each[1].halted, each[0].service != incident.subject))
        names, current = self.names(history.service), history.current or release
        first_run = min(each.number for each in history.releases if each.revision.matches(current.revision))
        return FailedRelease(
            service=history.service,
            release=release,
            version=short(release.name, names) or "a release",
            running=short(current.name, names) or "another revision",
            runs_earlier=current.is_rollback or first_run < release.number,
            notes=tuple(self._notes(history, release)),
        )

    def _notes(self, history: History, failed: Release) -> Iterator[str]:
        """Yield what the rollouts of a failed release and of its rollback report, for its whole application."""
        others = [name for name in failed.members[:SERVICES_MAX] if name != history.service]
        for member in (history, *self._tx.releases.these(others).values()):
            of_application = (each for each in member.releases if each.application == failed.application)
            own = failed if member is history else next(of_application, None)
            if own is None:
                continue
            rollbacks = [each for each in member.releases if each.number > own.number and each.is_rollback]
            for release in (own, *rollbacks):
                rollout = self._tx.outbox.get(release.action_seq).rollout if release.action_seq else None
                for note in warnings_of(rollout):
                    if release is not own or not is_about_files(note):  # no file should name a failed version
                        yield note if member is history else f"{member.service}: {note}"

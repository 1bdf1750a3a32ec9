"""Read the records that the notifier decides on, and that its messages are made of."""

from collections.abc import Callable, Collection, Mapping
from datetime import UTC, tzinfo
from functools import cached_property
from typing import NamedTuple

from msgspec.structs import replace

from fleetwarden.controllers.state.application_reports import members_of
from fleetwarden.controllers.state.names import incident_names, version_names
from fleetwarden.controllers.state.outcomes import outcome_behind
from fleetwarden.controllers.state.symptoms import open_alerts
from fleetwarden.domain.actions import ActionApproval, ActionRequest, OutboxRecord
from fleetwarden.domain.failures import Note
from fleetwarden.domain.fleet import ObservedService, Service, ServiceStatus
from fleetwarden.domain.identifiers import parse_id
from fleetwarden.domain.incidents.model import Fault, Incident
from fleetwarden.domain.lifecycles import FaultState, Phase
from fleetwarden.domain.messages.model import IncidentFacts
from fleetwarden.domain.messages.parser import Target
from fleetwarden.domain.next_steps import Verb
from fleetwarden.domain.notices import Notice
from fleetwarden.domain.reconciliation.overrides import ForeignState
from fleetwarden.domain.releases.history import FailureCause, History, Release
from fleetwarden.domain.releases.names import Names, names_among, names_of
from fleetwarden.domain.releases.outcome import ReleaseOutcome
from fleetwarden.domain.releases.restoring import leaves_data
from fleetwarden.domain.releases.risks import approval_obstacle
from fleetwarden.domain.updates.changes import Result, VersionChange, available_change, recent_deploys, version_change
from fleetwarden.domain.updates.model import VERSION_LABEL, Update, with_known_images
from fleetwarden.domain.watches.watch import DeployWatch
from fleetwarden.ports.pages import Page
from fleetwarden.ports.stores import Tx


class Surroundings(NamedTuple):
    """The inputs of a message that are not in the store: service, observation, time zone and style."""

    service_of: Callable[[str], Service | None]
    seen: Callable[[str], ObservedService | None] = lambda _: None
    zone: tzinfo = UTC
    is_quiet: Callable[[Target], bool] = lambda target: bool(target.quiet)


class StoredRecords:
    """Implements `domain.messages.model.Records` for one transaction."""

    def __init__(self, tx: Tx, surroundings: Surroundings) -> None:
        self._tx = tx
        self._surroundings = surroundings
        self._names: dict[str, Names] = {}

    @cached_property
    def faults(self) -> Mapping[str, Fault]:
        return self._tx.faults.all()

    @cached_property
    def updates(self) -> Mapping[str, Update]:
        return self._tx.updates.all()

    def service(self, name: str) -> Service | None:
        return self._surroundings.service_of(name)

    def has_alert(self, target: str, key: str) -> bool:
        return target in self._tx.deliveries.unresolved(key)

    def incident(self, seq: int) -> Incident:
        return self._tx.incidents.get(seq)

    def incident_of(self, service: str) -> Incident | None:
        seq = self._tx.faults.assigned([service]).get(service)
        return self.incident(seq) if seq else None

    def is_covered(self, service: str) -> bool:
        return bool(self._tx.incidents.covering([service]))

    def has_failed_release(self, incident: Incident) -> bool:
        return outcome_behind(self._tx, incident) is not None

    def action(self, seq: int) -> OutboxRecord:
        return self._tx.outbox.get(seq)

    def members_of(self, release: Release) -> Collection[str]:
        return members_of(self._tx, release)

    def approval(self, seq: int) -> ActionApproval:
        return self._tx.approvals.get(seq)

    def approval_before(self, approval: ActionApproval) -> ActionApproval | None:
        earlier = self._tx.approvals.list(Page(target=approval.request.target, before=approval.seq, limit=1))
        return next(iter(earlier), None)

    def watch(self, seq: int) -> DeployWatch:
        return self._tx.watches.get(seq)

    def held_drift(self) -> Collection[int]:
        return {each.seq for each in self._tx.foreign.active() if each.status is ForeignState.HELD}

    def names(self, service: str) -> Names:
        """Return the short names of a service's versions."""
        if service not in self._names:
            self._names[service] = version_names(self._tx, [service]).get(service, {})
        return self._names[service]

    def names_of(self, incident: Incident) -> Names:
        """Return the short names of the versions in an incident."""
        return incident_names(self._tx, [incident])[incident.seq]

    def names_in(self, notice: Notice) -> Names:
        """Return the short names of the versions of a notice's services."""
        others = notice.facts.get("services")
        services = {notice.subject, *map(str, others if isinstance(others, list) else ())} - {""}
        return names_among(notice.subject, services, {name: self.names(name) for name in services})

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

    def state_of(self, service: str) -> tuple[str, Fault | None, ObservedService | None]:
        """Return a subject with its fault and its last observation, which show whether it serves."""
        return service, self.faults.get(service), self._surroundings.seen(service) if self.service(service) else None

    def firing_alert(self, service: str) -> str:
        """Return the name of the newest alert that fires for a service, or ""."""
        return next((each.name for each in open_alerts(self._tx, [service]).get(service, ()) if each.firing), "")

    def release_of(self, action: OutboxRecord) -> Release | None:
        releases = self._tx.releases.of(action.request.target).releases
        return next((each for each in releases if each.action_seq == action.seq), None)

    def change(self, service: str, release: Release) -> VersionChange:
        return version_change(self._tx.releases.of(service), release, self.updates.get(service))

    def offer(self, update: Update) -> VersionChange:
        names = version_names(self._tx, [update.service], present=True)
        return available_change(update, names.get(update.service, {}))

    def is_undone(self, service: str, release: int) -> bool:
        history = self._tx.releases.of(service)
        if (following := history.numbered(release + 1)) is not None and following.is_rollback:  # even a failed one
            return True
        results = {each.number: result for _, each, result in recent_deploys([history], len(history.releases))}
        return results.get(release) in (Result.ROLLED_BACK, Result.UNDONE, Result.WENT_BACK, Result.REPLACED)

    def obstacle_of(self, approval: ActionApproval) -> str:
        """Return why an approval is required, unless the rule's tier is the only cause."""
        return approval_obstacle(approval, self._tx.decisions.get(approval.decision_seq))

    def facts_of(self, incident: Incident) -> IncidentFacts:
        """Return an incident with the records behind it."""
        step = incident.steps[0] if incident.steps else None
        approval = None
        if step is not None and step.verb is Verb.GRANT:
            approval = self._tx.approvals.get(parse_id("A", step.ref))
        return IncidentFacts(
            incident=incident,
            faults={each.name: self.faults[each.name] for each in incident.services if each.name in self.faults},
            not_serving=tuple(each.name for each in incident.services if self.is_in_doubt(each.name)),
            failed=self._outcome_behind(incident),
            approval=approval,
        )

    def is_in_doubt(self, service: str) -> bool:
        """Whether a declared service may be down: it is unobserved, its status is unknown, or no replica is ready."""
        _, fault, seen = self.state_of(service)
        if seen is None or (fault is not None and fault.state is FaultState.UNOBSERVED):
            return self.service(service) is not None
        if fault is None and any(each.quiet_until for each in seen.instances):  # stopped for a later copy
            return False
        return seen.status is ServiceStatus.UNKNOWN or (seen.total > 0 and not seen.ready)

    def _outcome_behind(self, incident: Incident) -> ReleaseOutcome | None:
        """Add what only an observation shows."""
        outcome = outcome_behind(self._tx, incident)
        if outcome is None or not self._goes_back_on_its_data(self._tx.releases.of(outcome.service), outcome.release):
            return outcome
        return replace(outcome, notes=(*outcome.notes, Note.DATA_STAYS.of()))

    def _goes_back_on_its_data(self, history: History, failed: Release) -> bool:
        """Whether an earlier revision runs, or is proposed, on data that no copy can take back."""
        service, seen = self.service(history.service), self._surroundings.seen(history.service)
        if service is None or seen is None or not leaves_data(service, seen) or failed.cause is FailureCause.NOT_PULLED:
            return False
        if failed.runs:
            return failed.phase is Phase.FAILED and failed.rollback is not None and not failed.rollback.refusal
        return not history.was_overtaken(failed)

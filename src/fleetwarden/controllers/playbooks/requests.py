"""Build the request for a playbook's remedy: a rollback, a rolling restart or more replicas.

This module only reads. The request goes through the gate like any other.
"""

from collections.abc import Mapping

from fleetwarden.controllers.playbooks.runs import POLL_S, PlaybookRun, StepOutcome, Wait
from fleetwarden.controllers.reconciler.controller import request_for
from fleetwarden.controllers.state.alerts import firing_before, still_fires
from fleetwarden.controllers.state.playbook_effects import count_obstacle
from fleetwarden.controllers.state.symptoms import began_at
from fleetwarden.controllers.watches.rollback import RollbackFollowUp, data_caveat
from fleetwarden.domain.actions import ActionRequest, Kind, Source
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.events.model import EventClass, StoredEvent
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, JsonValue
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.playbooks.model import End, PlaybookStep, has_helped
from fleetwarden.domain.playbooks.remedies import Remedy, count_limit, remedy_of, with_remedy
from fleetwarden.domain.reconciliation.impact import with_impact, with_note
from fleetwarden.domain.reconciliation.planner import PlannedAction
from fleetwarden.domain.releases import rollback_decision
from fleetwarden.domain.releases.applications import with_application
from fleetwarden.domain.releases.history import APPROVAL, Origin, Release
from fleetwarden.domain.releases.rollback import Target, as_observed
from fleetwarden.domain.releases.rollback_decision import Facts, RollBack
from fleetwarden.domain.sentences import listed, prose
from fleetwarden.ports.stores import Page, Store, Tx

DECISIONS_READ = 50
RESTART_MUST_LAST_MIN = 15
_PRESSURE = "its alert reports a lack of resources, which this action may hide or make worse"


class RemedyRequests:
    """Builds the requests of remedies. `acting` lists the substrates with actuation enabled."""

    def __init__(self, store: Store, rollbacks: RollbackFollowUp, *, acting: frozenset[str]) -> None:
        self._store = store
        self._rollbacks = rollbacks
        self._acting = acting

    def restart(
        self, run: PlaybookRun, service: Service, seen: ObservedService, params: Mapping[str, JsonValue]
    ) -> ActionRequest:
        """Return the request for a restart. Without `params`, it is a rolling restart of all replicas."""
        need = PlannedAction(kind=Kind.RESTART, params=params, reason=_cause(run))
        return self._request(run, need, service, seen, Remedy(event=run.event.seq, playbook=run.playbook))

    def scale(
        self, run: PlaybookRun, step: PlaybookStep, service: Service, seen: ObservedService
    ) -> ActionRequest | StepOutcome:
        """Return the request for the step's additional replicas, as far as the maximum allows, or a failure."""
        if (obstacle := self._store.read(lambda tx: count_obstacle(tx, service, seen))) is not None:
            return not_possible(obstacle)
        count = min(seen.total + step.add, count_limit(service))
        if count <= seen.total:
            return not_possible(f"{service.name} is at its maximum of {count_limit(service)} replicas")
        need = PlannedAction(kind=Kind.SCALE, params={"replicas": count}, direction="up", reason=_cause(run))
        remedy = Remedy(event=run.event.seq, playbook=run.playbook, for_s=step.for_s)
        request = self._request(run, need, service, seen, remedy)
        return with_note(request, f"that count is its minimum for {step.for_s / 60:g} min")

    def rollback(
        self, run: PlaybookRun, step: PlaybookStep, service: Service, seen: ObservedService
    ) -> ActionRequest | StepOutcome | Wait | End:
        """Return the request that `rollback_decision.decide` allows for the running release, or why there is none."""
        release = self._store.read(lambda tx: _suspect(tx, run.event, step, service, seen))
        if not isinstance(release, Release):
            return release

        def request_to(facts: Facts, target: Target) -> ActionRequest:
            return self._rollback_request(run, facts, target)

        facts = self._rollbacks.facts(release, service, seen, request_to)
        decision = rollback_decision.decide(facts)
        if isinstance(decision, rollback_decision.Wait):
            return Wait(seconds=POLL_S, reason=decision.reason)
        if not isinstance(decision, RollBack):
            return not_possible(decision.reason)
        return decision.applied_to(request_to(facts, decision.target))

    def _rollback_request(self, run: PlaybookRun, facts: Facts, target: Target) -> ActionRequest:
        service, seen, release = facts.service, facts.seen, facts.release
        reason = f"{_cause(run)} since the release of {release.name or 'its new definition'}, and {target.reason}"
        if others := facts.members.beside(service.name):
            reason = prose(reason, f"it takes back {listed(others)} too")
        reason = prose(reason, data_caveat(facts))
        need = PlannedAction(kind=Kind.ROLLBACK, params=facts.params_for(target), reason=reason)
        remedy = Remedy(event=run.event.seq, playbook=run.playbook, release=release.number)
        request = self._request(run, need, service, seen, remedy)
        if facts.members.application is None:
            return request
        return with_impact(with_application(request, facts.members.application), service, seen)

    def _request(
        self, run: PlaybookRun, need: PlannedAction, service: Service, seen: ObservedService, remedy: Remedy
    ) -> ActionRequest:
        key = run.key("decide")
        request = request_for(need, service, seen, key=key, source=Source.PLAYBOOK, by=run.by, acting=self._acting)
        if run.event.event.class_ is EventClass.PRESSURE:
            request = request.with_fact(APPROVAL, _PRESSURE)
        return with_remedy(request, remedy)


def not_possible(reason: str) -> StepOutcome:
    """Return the failure of a remedy that cannot be requested."""
    return StepOutcome(word="not_possible", ok=False, detail={"reason": reason})


def _cause(run: PlaybookRun) -> str:
    return f"the alert {run.event.event.name} ({run.event.id}) fires"


def _suspect(
    tx: Tx, event: StoredEvent, step: PlaybookStep, service: Service, seen: ObservedService
) -> Release | StepOutcome | Wait | End:
    """Return the running release if that is recent enough to have caused the alert, or else the step's result."""
    name, history = service.name, tx.releases.of(service.name)
    if history.rolling is not None:
        return Wait(seconds=POLL_S, reason=f"a rollout of {name} is in progress")
    release, observed = history.released, as_observed(history, service, seen).released
    if observed is not None and observed.origin is Origin.EXTERNAL and history.numbered(observed.number) is None:
        return Wait(seconds=POLL_S, reason=f"the latest release of {name} is not on record yet")
    too_old = release is None or release.at < event.at - int(step.released_within_s * SECOND)
    if release is None or too_old or release.origin is Origin.FOUND:
        return not_possible(f"{name} was not released in the {step.released_within_s / 60:g} min before the alert")
    if release.is_rollback:
        return not_possible(f"{name} was rolled back, and a rollback is not rolled back")
    if release.phase is Phase.FAILED:
        return End(status="left_alone", reason="its release has failed its watch, which decides on the rollback")
    if began_at(tx, release) > event.at:
        return not_possible(f"the alert began before the running release of {name}")
    return release


def already_remedied(tx: Tx, run: PlaybookRun, kind: str) -> End | StepOutcome | None:
    """Keep a playbook from repeating its remedy for the same firing, or a restart that did not last."""
    for decision in tx.decisions.list(Page(target=run.service, kind=kind, limit=DECISIONS_READ)):
        remedy = remedy_of(decision.request)
        if remedy is None or remedy.playbook != run.playbook or remedy.event == run.event.seq:
            continue
        try:
            earlier = tx.events.get(remedy.event)
        except NotFound:
            return None
        if kind == Kind.RESTART and (relapse := _handle_relapse(tx, run, earlier)) is not None:
            return relapse
        if not _is_same_firing(tx, earlier, run.event):
            return None
        return End(status="repeat", reason=f"{earlier.id} has requested this remedy for the same firing")
    return None


def _handle_relapse(tx: Tx, run: PlaybookRun, earlier: StoredEvent) -> End | StepOutcome | None:
    """Stop the run if its alert, or an earlier alert of that firing, returned soon after a restart.

    The run of the first such alert fails, and the others end as repeats.
    """
    for other in firing_before(tx, run.event):
        if _is_relapse(earlier, other):
            return End(status="repeat", reason=f"{other.id} reports that the restart for {earlier.id} did not last")
    if not _is_relapse(earlier, run.event):
        return None
    back = f"the alert is back within {RESTART_MUST_LAST_MIN} min of the restart for {earlier.id}"
    return not_possible(f"{back}, so the restart is not repeated")


def _is_relapse(earlier: StoredEvent, event: StoredEvent) -> bool:
    """Whether `event` arrived soon after the earlier alert's remedy had seemed to help.

    A restart replaces pods and tasks, so their alerts resolve even if the cause remains.
    """
    if earlier.ended_at is None or not has_helped(earlier.remediation_log):
        return False
    return event.at < earlier.ended_at + RESTART_MUST_LAST_MIN * 60 * SECOND


def _is_same_firing(tx: Tx, earlier: StoredEvent, event: StoredEvent) -> bool:
    """Whether `event` arrived before the earlier alert had resolved, or before its remedy had been judged."""
    if earlier.remediation_status == "resolved" or has_helped(earlier.remediation_log):
        return False
    if earlier.remediation_status == "running" or still_fires(tx, earlier):
        return True
    return event.at < max(earlier.ended_at or 0, earlier.logged_at)

"""Follow up a failed release: read the facts, ask `rollback_decision.decide`, and propose its rollback.

The proposal goes through the gate and is keyed by the release, so it is idempotent after a crash. If there is nothing
to roll back to, or policy denies the rollback, only a notification is sent.
"""

from collections.abc import Callable
from functools import partial

from msgspec.structs import replace

from fleetwarden.controllers.admission.context import PolicyContext, PolicyInputs
from fleetwarden.controllers.admission.gate import Admission, AdmissionResult, Gate
from fleetwarden.controllers.admission.preconditions import postponed
from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.reconciler.controller import request_for
from fleetwarden.controllers.runtime.worker import Step
from fleetwarden.controllers.state.application_reports import covering_approval
from fleetwarden.controllers.state.rollback_facts import rollback_facts
from fleetwarden.controllers.state.watch_finish import cause_of
from fleetwarden.controllers.watches.failed_change import AGAIN_S, BUSY_S, HELD_S, FailedChange
from fleetwarden.domain.actions import ActionRequest, Kind, LeaseFence, Source, Verdict
from fleetwarden.domain.availability.allowance import may_hold_data
from fleetwarden.domain.availability.databases import all_dependencies, database_is_healthy
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.protection.record import names_of
from fleetwarden.domain.reconciliation.impact import with_impact
from fleetwarden.domain.reconciliation.planner import PlannedAction
from fleetwarden.domain.releases.applications import with_application
from fleetwarden.domain.releases.database_errors import shows_database_outage
from fleetwarden.domain.releases.history import APPROVAL, FailureCause, Release
from fleetwarden.domain.releases.progression import ATTEMPTS_MAX
from fleetwarden.domain.releases.restoring import leaves_data
from fleetwarden.domain.releases.rollback import Escalate, Nothing, Target
from fleetwarden.domain.releases.rollback_decision import (
    DataEffect,
    Facts,
    PolicyAnswer,
    RollBack,
    Wait,
    WaitCause,
    decide,
    find_target,
)
from fleetwarden.domain.releases.versions import COMPARED, DATA_STAYS
from fleetwarden.domain.sentences import listed, prose
from fleetwarden.domain.watches.watch import DeployWatch
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

Refusal = Callable[[ActionRequest, Service], str | None]


class RollbackFollowUp:
    """Proposes rollbacks.

    `acting` lists the substrates with actuation enabled; on the others, proposals are simulated. `refusal` returns why
    no actuator could ever execute a request, or None. `harmless_changes` is that of `SnapshotKeeper`.
    """

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        gate: Gate,
        *,
        acting: frozenset[str],
        refusal: Refusal,
        captures: CaptureCollector | None = None,
        harmless_changes: Callable[[Service, str], tuple[str, ...] | None] = lambda *_: None,
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._gate = gate
        self._acting = acting
        self._refusal = refusal
        self._harmless_changes = harmless_changes
        self._captures = captures or CaptureCollector({})

    def step(self, failed: FailedChange, service: Service, seen: ObservedService, fence: LeaseFence) -> Step:
        """Decide on the rollback of the failed release, and act on that decision."""
        release = failed.release
        if release is None or release.rollback is None:
            return failed.escalate("its release is no longer on record")
        facts = self.facts(release, service, seen, partial(self._request, failed.watch))
        decision = decide(facts)
        if isinstance(decision, Nothing):
            return Step.done(f"no rollback is needed: {decision.reason}")
        if isinstance(decision, Escalate):
            return failed.escalate(decision.reason)
        if decision.target is not None and release.rollback.attempt >= ATTEMPTS_MAX:
            return failed.escalate(f"gave up after {ATTEMPTS_MAX} rollbacks to {decision.target.name}")
        if isinstance(decision, Wait) and decision.cause is WaitCause.OBSERVATION:
            return failed.retry(BUSY_S, decision.reason)
        if isinstance(decision, Wait):
            return failed.retry(AGAIN_S, decision.reason, held=True)
        return self._propose(failed, facts, decision, fence)

    def facts(
        self,
        release: Release,
        service: Service,
        seen: ObservedService,
        request_to: Callable[[Facts, Target], ActionRequest],
    ) -> Facts:
        """Return the facts for the decision. `request_to` builds the request that policy is asked about."""
        has_data = may_hold_data(service, seen, needs_volume=self._observations.allowances.needs_volume(service))
        output = self._output(release, service, seen) if has_data else []
        database_error = output is not None and shows_database_outage(output)
        database_healthy = (database_error or output is None) and self._database_is_healthy(service)
        snapshot = self._store.read(lambda tx: tx.releases.of(service.name).copied_before(release).snapshot)
        is_compared = bool(snapshot) and release.runs and not release.application
        harmless_changes = self._harmless_changes(service, snapshot) if is_compared else None

        def read(tx: Tx) -> Facts:
            facts = replace(
                rollback_facts(tx, tx.releases.of(service.name), release, service, seen),
                may_hold_data=has_data,
                harmless_changes=harmless_changes,
                database_error=database_error,
                output_unread=output is None,
                database_healthy=database_healthy,
            )
            target = find_target(facts)
            if not isinstance(target, Target):
                return facts
            request = request_to(facts, target)
            members = replace(facts.members, approved=covering_approval(tx, request) is not None)
            return replace(facts, members=members, policy=_policy_answer(self._policy(tx, service), request))

        return self._store.read(read)

    def _output(self, release: Release, service: Service, seen: ObservedService) -> list[str] | None:
        """Return the last lines of the release's replicas, as `lines_of` does. A halted or aborted release has none."""
        if release.halted or release.cause is FailureCause.ABORTED:
            return []
        replicas = frozenset(each.id for each in seen.instances if each.version == release.revision.version)
        return self._captures.lines_of(service, replicas)

    def _database_is_healthy(self, service: Service) -> bool:
        """Observe the service's dependencies, and return whether the databases among them pass a health check."""
        dependencies = all_dependencies(service, self._configuration.current().last_good_fleet.services)
        return bool(dependencies) and database_is_healthy(dependencies, self._observations.observe(dependencies).seen)

    def _policy(self, tx: Tx, service: Service) -> PolicyContext:
        return PolicyInputs(self._configuration).open(tx, [service.name])

    def _request(self, watch: DeployWatch | None, facts: Facts, target: Target) -> ActionRequest:
        """Build the request for the rollback to `target`. If the rollback requires approval, `_propose` adds why."""
        service, seen, rollback = facts.service, facts.seen, facts.release.rollback
        assert rollback is not None
        need = PlannedAction(kind=Kind.ROLLBACK, params=facts.params_for(target), reason=_reason(watch, facts, target))
        source = Source.DEPLOY_WATCH
        request = request_for(need, service, seen, key=rollback.key, source=source, by=source, acting=self._acting)
        if facts.harmless_changes is not None:
            request = request.with_fact(COMPARED, list(facts.harmless_changes))
        if facts.members.application is not None:
            request = with_application(request, facts.members.application)
        return with_impact(request, service, seen)

    def _propose(self, failed: FailedChange, facts: Facts, decision: RollBack, fence: LeaseFence) -> Step:
        """Send the rollback to the gate, unless no actuator can execute it or a freeze has to end first."""
        request = decision.applied_to(self._request(failed.watch, facts, decision.target))
        if (refusal := self._refusal(request, facts.service)) is not None:
            return failed.escalate(str(refusal))
        blocker = self._store.read(lambda tx: postponed(self._policy(tx, facts.service), request))
        if blocker is not None:
            why = f"the rollback to {decision.target.name} is deferred: {blocker.reason}"
            return failed.retry(HELD_S, why, held=True)
        [admission] = self._gate.admit([request], fence=fence)
        return _step_after(failed, facts, decision, admission)


def _policy_answer(policy: PolicyContext, request: ActionRequest) -> PolicyAnswer:
    """Return whether policy requires approval of the request: always, only with a reason for approval, or never.

    These three answers are ASKS, ALLOWS and SETTLED.
    """
    if policy.evaluate(request).verdict is Verdict.QUEUE_APPROVAL:
        return PolicyAnswer.ASKS
    if policy.evaluate(request.with_fact(APPROVAL, "any reason")).verdict is Verdict.QUEUE_APPROVAL:
        return PolicyAnswer.ALLOWS
    return PolicyAnswer.SETTLED


def _reason(watch: DeployWatch | None, facts: Facts, target: Target) -> str:
    """Return the reason of the request: how the release failed, why the target is trusted, and what else changes."""
    release = facts.release
    ending = "was halted" if watch is None or release.halted else f"failed watch {watch.id}"
    cause = cause_of(release, watch)[:300]
    reason = f"version {release.revision.version or 'unversioned'} {ending} ({cause}), and {target.reason}"
    others = facts.members.beside(facts.service.name)
    if others and release.cause is not FailureCause.TOGETHER:
        reason = prose(reason, f"it takes back {listed(others)} too")
    return prose(reason, data_caveat(facts))


def data_caveat(facts: Facts) -> str:
    """Return the warning that the rollback leaves the data as it is, or ""."""
    if facts.harmless_changes and facts.data is not DataEffect.KEEPS:
        return f"only {names_of(facts.harmless_changes)} has changed since its snapshot, and stays as it is"
    return DATA_STAYS if facts.data is DataEffect.KEEPS or leaves_data(facts.service, facts.seen) else ""


def _step_after(failed: FailedChange, facts: Facts, decision: RollBack, admission: Admission) -> Step:
    """Return the follow-up's result for the gate's answer."""
    description = f"the rollback to {decision.target.name}"
    if admission.answer is AdmissionResult.BUSY:
        return failed.retry(BUSY_S, f"{description} waits: {admission.reason}")
    if admission.answer in (AdmissionResult.STALE, AdmissionResult.DEFERRED):
        return failed.retry(AGAIN_S, f"{description} waits: {admission.reason}")
    if admission.answer in (AdmissionResult.DENIED, AdmissionResult.REPEATED):
        obstacle = admission.reason if admission.block is None else admission.block.reason
        return failed.escalate(f"{description} was not allowed: {obstacle}")
    caveats = decision.target.caveat, data_caveat(facts)
    if admission.approval is not None:
        result = failed.report(prose(f"{description} waits for approval {admission.approval.id}", *caveats))
        return replace(result, approval=admission.approval.seq, provisional=decision.is_provisional)
    if admission.record is None:
        return failed.report(f"{description} goes ahead (simulated)")
    result = failed.report(prose(f"{description} goes ahead as {admission.record.id}", *caveats))
    return replace(result, action=admission.record.seq)

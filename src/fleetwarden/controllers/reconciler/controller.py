"""The reconciler: a level-triggered pass over the fleet, from observations to proposals.

Each pass re-reads the files, the fleet, open records and approvals, and acts only on healthy evidence. An unreadable
authority gives a not-ready report, never an empty fleet, and a failed observer blocks only its own services. A pass
proposes, enqueues grants and handles expiry, but never calls an actuator. A pending approval uses no further budget or
rows. A targeted pass does the same for a few services, at a cost that is independent of the fleet's size, and can run
alongside a full one.

With shards, a full pass still observes the whole fleet, so that circuit breakers, group health and dependencies are
current before it proposes anything. It decides only on the services that its fence covers.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from threading import Lock
from typing import NamedTuple

import msgspec
import structlog

from fleetwarden.controllers.admission.context import PolicyInputs
from fleetwarden.controllers.admission.drift import DriftDetector
from fleetwarden.controllers.admission.gate import Admission, AdmissionResult, Gate, precheck
from fleetwarden.controllers.admission.releases import ReleaseDetector
from fleetwarden.controllers.approvals import ApprovalService
from fleetwarden.controllers.observation.collector import Observation, ObservationCollector
from fleetwarden.controllers.observation.conditions import Condition
from fleetwarden.controllers.observation.health import DependencyHealthMonitor, HealthSnapshot
from fleetwarden.controllers.reconciler.backoff import Deferral, ProposalFilter
from fleetwarden.controllers.reconciler.intent_dispatch import DispatchResult, IntentDispatcher
from fleetwarden.controllers.reconciler.intent_verification import IntentVerifier
from fleetwarden.controllers.reconciler.starts import starts_for
from fleetwarden.controllers.runtime.preview import preview_transaction
from fleetwarden.controllers.runtime.reports import keep_report
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.controllers.state.work_waits import WorkWaits
from fleetwarden.domain.actions import ActionApproval, ActionRequest, Evidence, Kind, LeaseFence, Source
from fleetwarden.domain.availability.judgement import judge
from fleetwarden.domain.blocks import Block, Cause, OnRequestOnly
from fleetwarden.domain.busy import waits
from fleetwarden.domain.fleet import DesiredState, Fleet, Mode, ObservedService, Presence, Service
from fleetwarden.domain.health import trouble
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros, plain
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.policy.engine import Ruling
from fleetwarden.domain.reconciliation.impact import with_impact
from fleetwarden.domain.reconciliation.planner import (
    NoAction,
    PlannedAction,
    beside,
    converge,
    facts,
    identity,
    other_repairs,
    with_edited_definition,
)
from fleetwarden.domain.reconciliation.priority import is_urgent
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.revisions import AS_BEFORE
from fleetwarden.domain.sharding import covered_by
from fleetwarden.ports.configuration import Configuration, ConfigurationSource
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import IdSource

log = structlog.get_logger(__name__)
CADENCE = "fleet_reconciler"
OBSERVED_AGAIN: Micros = 20 * SECOND
_OVER_LIMIT = "deferred"
INTENT_CODES = {
    "goes": "prepared",
    "waits": "intent_waits",
    "rejected": "intent_rejected",
    "superseded": "follows_load",
}
_CAUSES = {  # the statuses without a request that can leave a service down
    "not_ready": Cause.NOT_READY,
    "refused": Cause.UNSUPPORTED,
    "incurable": Cause.INCURABLE,
    "unobserved": Cause.UNOBSERVED,
    "unknown": Cause.UNOBSERVED,
    "version_quarantined": Cause.QUARANTINE,
    "foreign_held": Cause.DRIFT,
    "foreign_paused": Cause.DRIFT,
}


class ReconcileStatus(Record, gc=False):
    """A service's status after the last pass: a code, a reason and any proposed action."""

    code: str
    reason: str
    kind: str = ""
    at: Micros = 0
    until: Micros | None = None  # when a time-based deferral ends
    block: Block | None = None  # why the action that it needs does not go ahead


class Forecast(Record):
    """A prediction of a pass over one service. `ruling` is None if no request would reach policy."""

    request: ActionRequest | None = None
    ruling: Ruling | None = None
    block: Block | None = None


class ReconcileReport(Record):
    """The report of one pass.

    `status` is ok, partial (some services were blocked) or not_ready (all were), with health evidence unless ok. Lists
    hold ids or `service: reason` lines. `targets` is empty for a full pass. `held` counts actions deferred by a
    dependency or backoff.
    """

    at: Micros
    status: str
    services: int = 0
    proposed: int = 0
    prepared: tuple[str, ...] = ()
    queued: tuple[str, ...] = ()
    denied: tuple[str, ...] = ()
    waiting: int = 0
    held: int = 0
    deferred: int = 0
    drained: int = 0
    expired: int = 0
    problems: tuple[str, ...] = ()
    evidence: Mapping[str, JsonValue] | None = None
    targets: tuple[str, ...] = ()

    @property
    def quiet(self) -> bool:
        """Whether the pass has nothing worth recording."""
        return not (self.prepared or self.queued or self.denied or self.drained or self.expired)


class Plan(Record):
    """A preview of a pass at `at`.

    The records in `answers` were rolled back; only requests and results are meaningful.
    """

    at: Micros
    paused: bool
    error: str  # why the registry cannot be read, or ""
    statuses: Mapping[str, ReconcileStatus]
    answers: tuple[Admission, ...]
    granted: tuple[ActionApproval, ...]  # approved and not yet executed
    pending: tuple[ActionApproval, ...] = ()


class Reconciler:
    """Runs reconcile passes.

    `acting` lists the substrates with actuation enabled; the others get dry runs. `refusal` returns why no actuator
    supports a request, or None.
    """

    def __init__(
        self,
        ids: IdSource,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        supervision: DependencyHealthMonitor,
        gate: Gate,
        approval_service: ApprovalService,
        deferrals: ProposalFilter,
        refusal: Callable[[ActionRequest, Service], str | None],
        *,
        acting: frozenset[str],
        actions_max: int,
        foreign_hold_s: float = 1800.0,
        intents: IntentDispatcher | None = None,
        condition: Condition | None = None,
        watch_window_s: float = 300.0,
        interval_s: float = 0.0,
    ) -> None:
        self._ids = ids
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._health = supervision
        self._gate = gate
        self._approvals = approval_service
        self._deferrals = deferrals
        self._refusal = refusal
        self._acting = acting
        self._passes_are_rare = interval_s * SECOND > OBSERVED_AGAIN
        self._actions_max = actions_max
        self._drift = DriftDetector(store, hold_s=foreign_hold_s)
        self._releases = ReleaseDetector(store, window_s=watch_window_s)
        self._intents = intents or IntentDispatcher(store, configuration, gate)
        self._work_waits = WorkWaits(store, Source.RECONCILER)
        self._verifier = IntentVerifier(store)
        self._condition = condition or Condition(store)
        self._after = ""  # round-robin cursor: the last service handled
        self._status = ""
        self._fence: LeaseFence | None = None  # of the pass that runs
        self._lock = Lock()
        self._statuses: dict[str, ReconcileStatus] = {}
        self._retry_at: dict[str, Micros] = {}
        self._again_at: dict[str, Micros] = {}
        self._over_limit: set[str] = set()  # services that a pass left out at its action limit
        self._targeted: set[str] = set()  # services of targeted passes since the last full one began
        self.paused = False
        self.last: ReconcileReport | None = None

    def statuses(self) -> Mapping[str, ReconcileStatus]:
        """Return each service's status after the last pass."""
        with self._lock:
            return dict(self._statuses)

    def status_of(self, name: str) -> ReconcileStatus | None:
        """Return a service's reconcile status, without copying all of `statuses`."""
        return self._statuses.get(name)

    def covers(self, name: str) -> bool:
        """Whether the service was in this plane's shards at the last full pass."""
        return covered_by(self._fence)(name)

    def take_due(self, now: Micros) -> set[str]:
        """Remove and return the services whose backoff has ended, or whose outage is due to be observed."""
        with self._lock:
            due = {name for times in (self._retry_at, self._again_at) for name, at in times.items() if at <= now}
            self._retry_at = {name: at for name, at in self._retry_at.items() if at > now}
            self._again_at = {name: at for name, at in self._again_at.items() if at > now}
        return due

    def related(self, names: Collection[str]) -> set[str]:
        """Return the named services together with their dependencies and dependants."""
        fleet = self._configuration.current().fleet
        return {*names, *_dependencies(fleet, names), *_dependants(fleet, names)}

    def affected_by(self, names: Collection[str], fence: LeaseFence) -> set[str]:
        """Return the fence's services that a change to these may unblock.

        Those are the services themselves, their dependants and dependencies, and any that an action limit left out.
        """
        affected = set(filter(covered_by(fence), self.related(names)))
        with self._lock:
            return affected | self._over_limit if affected else affected

    def run(self, fence: LeaseFence) -> ReconcileReport:
        """One full pass under the reconciler's lease.  Raises Fenced, StoreUnavailable."""
        self._fence = fence
        expired = self._approvals.expire_due(fence)
        self._drift.expire(fence)
        with self._lock:
            self._targeted.clear()
        report = self._reconcile(self._configuration.current(), None, fence)
        return self._keep(msgspec.structs.replace(report, expired=expired))

    def run_for(self, names: Collection[str], fence: LeaseFence) -> ReconcileReport | None:
        """Reconcile only these services, also observing those that they may have to wait for.

        Expiry is left to the full pass. If both run at once, the second to reach the gate finds the target busy or its
        evidence stale. Returns None if there is nothing to do. Raises Fenced or StoreUnavailable.
        """
        files = self._configuration.current()
        targets = sorted(name for name in filter(covered_by(fence), names) if name in files.fleet.services)
        if self.paused or files.fleet.error or not targets:
            return None
        report = msgspec.structs.replace(self._reconcile(files, targets, fence), targets=tuple(targets))
        if not report.quiet:
            self._store_report(report, fence)
        return report

    def drain(self, fence: LeaseFence) -> int:
        """Enqueue granted approvals without reconciling, for a plane with the reconciler off.

        Returns how many were new. Raises Fenced or StoreUnavailable.
        """
        services = list(self._configuration.current().last_good_fleet.services.values())
        unready = _unready(services, self._health.envelopes())
        known = {service.name: service.substrate for service in services}
        return self._approvals.drain(self._actions_max, fence, lambda target: unready.get(known.get(target, "")))

    def plan(self) -> Plan:
        """Preview a full pass, with every transaction rolled back. Raises StoreUnavailable.

        Services are observed, but health is as of the last pass.
        """
        files = self._configuration.current()
        services = [] if files.fleet.error else list(files.fleet.services.values())
        observation = self._observations.observe(services)
        configuration = preview_transaction(self._store, lambda tx: self._drift.foreseen(tx, files, observation.seen))
        services = [] if files.fleet.error else list(configuration.fleet.services.values())
        approvals = self._store.read(lambda tx: tx.approvals.in_state(ApprovalState.GRANTED, ApprovalState.PENDING))
        granted = [approval for approval in approvals if approval.status is ApprovalState.GRANTED]
        limit = max(0, self._actions_max - len(granted))
        unready = _unready(services, self._health.envelopes())
        done = self._propose(services, configuration.fleet.services, observation, unready, None, most=limit)
        return Plan(
            at=observation.at,
            paused=self.paused,
            error=files.fleet.error,
            statuses=done.statuses,
            answers=tuple(done.answers),
            granted=tuple(granted[: self._actions_max]),
            pending=tuple(approval for approval in approvals if approval.status is ApprovalState.PENDING),
        )

    def _reconcile(self, files: Configuration, targets: Sequence[str] | None, fence: LeaseFence) -> ReconcileReport:
        """Observe and decide on `targets`, or on the whole fleet if that is None."""
        whole, writes = targets is None, self._drift.writes_ended
        configuration, scope = self._store.read(lambda tx: _desired_state(tx, files, targets))
        services = list(scope.values())
        observation = self._observations.observe(services)
        self._condition.run(configuration.fleet, observation, fence)
        self._health.configured(observation.at, configuration)
        self._health.record(observation, self._observations.asked(services), whole=whole)
        envelopes = self._health.envelopes()
        unready = _unready(services, envelopes)
        if whole and (self.paused or _none_ready(services, unready, envelopes)):
            return self._report_not_ready(observation.at, envelopes, configuration)
        covered = _covered_observations(observation.seen, fence)
        self._releases.run(configuration.fleet, covered, fence)
        self._drift.run(files, covered, fence)
        if self._drift.wrote_since(writes):  # also by a concurrent pass
            configuration, scope = self._store.read(lambda tx: _desired_state(tx, files, targets))
        own = {name: scope[name] for name in targets or filter(covered_by(fence), scope)}
        only = None if whole else own

        def skipped(target: str) -> str | None:
            if target in own:
                return unready.get(own[target].substrate)
            return unready.get("") if whole else "not a target of this pass"

        self._verifier.run(observation.seen, fence, only)
        drained = self._approvals.drain(self._actions_max, fence, skipped)
        services = list(own.values())
        done = self._propose(services, scope, observation, unready, fence, most=self._actions_max - drained)
        self._approvals.review(configuration, observation, fence, only)
        self._work_waits.update(
            [(each.request, each.block) for each in done.answers if each.block and waits.is_wait(each.block)],
            lambda name: name not in files.fleet.services or (name in done.statuses and not done.statuses[name].kind),
        )
        self._record(done, whole=whole)
        self._observe_again(own if self._passes_are_rare else (), observation)
        return self._build_report(observation.at, services, done, drained, configuration, unready, envelopes)

    def _observe_again(self, names: Collection[str], observation: Observation) -> None:
        """Schedule another observation of each service that is in an outage.

        No event announces a start, and an outage must not page on what was seen in the moment of an exit.
        """
        seen = filter(None, map(observation.seen.get, names))
        down = (each for each in seen if each.instances and not each.ready and judge(None, each).is_outage)
        due = {each.name: each.observed_at + OBSERVED_AGAIN for each in down}
        with self._lock:
            self._again_at = {name: at for name, at in self._again_at.items() if name not in names} | due

    def _record(self, done: _Done, *, whole: bool) -> None:
        """Keep a pass's results. A full pass leaves the statuses from targeted passes that ended after it began."""
        with self._lock:
            self._retry_at |= done.retry_at
            if whole:
                newer = {name: self._statuses[name] for name in self._targeted if name in done.statuses}
                done.statuses.update(newer)
                self._statuses, self._over_limit = done.statuses, set()
            else:
                self._targeted.update(done.statuses)
                self._statuses.update(done.statuses)
                self._over_limit.difference_update(done.statuses)
            self._over_limit.update(name for name, status in done.statuses.items() if status.code == _OVER_LIMIT)

    def forecast(self, name: str, seen: Mapping[str, ObservedService]) -> Forecast:
        """Predict a pass over one service from these observations, without writing. Raises StoreUnavailable."""
        files = self._configuration.current()
        at, (_, scope) = self._store.read(lambda tx: (tx.now(), _desired_state(tx, files, [name])))
        if name not in scope:
            return Forecast()
        unready = _unready([scope[name]], self._health.envelopes())
        requests, statuses, _ = self._plan_requests([scope[name]], scope, Observation(at, seen, {}), unready)
        inputs = PolicyInputs(self._configuration)

        def read(tx: Tx) -> Forecast:
            context, shown = inputs.open(tx, [name]), Forecast(block=statuses[name].block if statuses else None)
            for request in requests:
                subject, block = precheck(context, request)
                if shown.request is None or not _more_urgent(shown.block, block):
                    shown = Forecast(request=subject.request, ruling=subject.ruling, block=block)
                if block is None or subject.ruling is None:  # the others would find the target busy
                    break
            return shown

        return self._store.read(read)

    def _plan_requests(
        self,
        services: Sequence[Service],
        fleet: Mapping[str, Service],
        observation: Observation,
        unready: Mapping[str, str],
    ) -> tuple[list[ActionRequest], dict[str, ReconcileStatus], Mapping[str, Deferral]]:
        """Return the requests for the gate, the statuses that are known without the gate, and the deferrals."""
        needs, statuses = self._needs(services, observation, unready)
        needs = [
            with_impact(need, fleet[need.target], observation.seen[need.target]) if AS_BEFORE in need.params else need
            for need in self._unbundle_starts(needs)
        ]
        requests, deferrals = self._deferrals.sift(needs, fleet, observation.seen)
        for name, deferral in deferrals.items():
            statuses[name] = ReconcileStatus(
                code=deferral.code,
                reason=deferral.reason,
                kind=deferral.kind,
                at=observation.at,
                until=deferral.until,
                block=deferral.block,
            )
        requests = [*requests, *self._repairs_of_other_replicas(needs, deferrals, fleet, observation)]
        urgent = {request.target for request in requests if is_urgent(request)}  # by service, to keep its own order
        return sorted(requests, key=lambda request: request.target not in urgent), statuses, deferrals

    def _propose(
        self,
        services: Sequence[Service],
        fleet: Mapping[str, Service],
        observation: Observation,
        unready: Mapping[str, str],
        fence: LeaseFence | None,
        *,
        most: int,
    ) -> _Done:
        """Plan and propose actions for these services, and return their statuses.

        `fleet` also contains the services that they may wait for. Without a fence this is a preview: nothing is written
        and the round-robin cursor does not move.
        """
        requests, statuses, deferrals = self._plan_requests(services, fleet, observation, unready)
        if fence is None:
            admissions = self._gate.rehearse(requests, most=most)
        else:
            deferred = self._deferrals.at_admission(fleet, observation.seen)
            admissions = self._gate.admit(requests, fence=fence, most=most, declared=fleet, deferred=deferred)
        handled: set[str] = set()
        for admission in admissions:
            name = admission.request.target
            busy = admission.answer is AdmissionResult.BUSY  # for a second request: the first one goes ahead
            if name in handled and (busy or _more_urgent(statuses[name].block, admission.block)):
                continue
            handled.add(name)
            quarantined = admission.block is not None and admission.block.cause is Cause.QUARANTINE
            statuses[name] = ReconcileStatus(
                code="version_quarantined" if quarantined else admission.answer.value,
                reason=admission.reason,
                kind=admission.request.kind,
                at=observation.at,
                block=admission.block,
            )
            if fence is not None and admission.answer in (AdmissionResult.PREPARED, AdmissionResult.QUEUED):
                self._after = name
        done = sum(admission.answer in (AdmissionResult.PREPARED, AdmissionResult.QUEUED) for admission in admissions)
        ready = {
            service.name: service
            for service in services
            if service.substrate not in unready and service.mode is not Mode.OBSERVE
        }
        scaled = self._intents.run(ready, observation.seen, fence, most=max(0, most - done))
        for dispatched in scaled:
            if dispatched.service not in handled:
                statuses[dispatched.service] = ReconcileStatus(
                    code=INTENT_CODES.get(dispatched.fate, dispatched.fate),
                    reason=(
                        f"{dispatched.row.id} ({dispatched.row.intent.desired_replicas} replicas): {dispatched.reason}"
                    ),
                    kind=Kind.SCALE,
                    at=observation.at,
                    until=dispatched.until,
                    block=dispatched.block,
                )
        retry_at = {name: deferral.until for name, deferral in deferrals.items() if deferral.until}
        retry_at |= {dispatched.service: dispatched.until for dispatched in scaled if dispatched.until}
        read_again_at = observation.at + round(waits.POLL_S * SECOND)
        retry_at |= {name: read_again_at for name, status in statuses.items() if waits.is_wait(status.block)}
        return _Done(statuses, admissions, len(deferrals), scaled, retry_at)

    def _needs(
        self, services: Sequence[Service], observation: Observation, unready: Mapping[str, str]
    ) -> tuple[list[ActionRequest], dict[str, ReconcileStatus]]:
        """Return the needed requests in round-robin order, and the status of services that need none."""
        needs: list[ActionRequest] = []
        statuses: dict[str, ReconcileStatus] = {}
        ordered = sorted(services, key=lambda entry: (entry.name <= self._after, entry.name))
        for service in ordered:
            if (blind := unready.get(service.substrate)) is not None:
                statuses[service.name] = _status(service.name, "not_ready", blind, observation.at)
                continue
            observed = observation.of(service.name)
            now = converge(service, observed)
            if isinstance(now, NoAction):
                statuses[service.name] = _status(service.name, now.code, now.reason, observation.at)
                continue
            assert observed is not None
            request = self._request(now, service, observed)
            if (refusal := self._refusal(request, service)) is not None:
                statuses[service.name] = _status(service.name, "refused", refusal, observation.at, now.kind)
                if now.kind is Kind.SCALE:  # a substrate that cannot scale can still repair
                    needs += self._fallback_request(now, service, observed)
                continue
            edited = with_edited_definition(now, service, observed)
            if edited is not None and self._deferrals.restart_failed(service.name):
                needs.append(self._request(edited, service, observed))
            needs.append(request)
            needs += self._fallback_request(now, service, observed)
        return needs, statuses

    def _unbundle_starts(self, needs: list[ActionRequest]) -> list[ActionRequest]:
        """Leave an edit or a new count out of a start, unless policy allows that change now.

        The change is then proposed separately.
        """

        def resumes(need: ActionRequest) -> bool:
            return need.kind == Kind.START and need.evidence.facts["presence"] != Presence.NEVER_STARTED

        def read(tx: Tx) -> list[ActionRequest]:
            context = inputs.open(tx, targets)
            return [each for need in needs for each in (starts_for(context, need) if resumes(need) else [need])]

        targets = [need.target for need in needs if resumes(need)]
        if not targets:
            return needs
        inputs = PolicyInputs(self._configuration)
        return self._store.read(read)

    def _repairs_of_other_replicas(
        self,
        needs: Sequence[ActionRequest],
        held: Mapping[str, Deferral],
        fleet: Mapping[str, Service],
        observation: Observation,
    ) -> list[ActionRequest]:
        """For each replica that is in backoff or waits for a rollback, propose the repair of another replica."""
        stuck = [
            need
            for need in needs
            if need.target in held and _of_one_replica(held[need.target]) and need.target in observation.seen
        ]
        others = [
            self._request(need, fleet[blocked.target], observation.seen[blocked.target])
            for blocked in stuck
            for need in other_repairs(blocked, fleet[blocked.target], observation.seen[blocked.target])
        ]
        first: dict[str, ActionRequest] = {}
        for request in self._deferrals.sift(others, fleet, observation.seen)[0]:
            first.setdefault(request.target, request)
        return list(first.values())

    def _fallback_request(
        self, need: PlannedAction, service: Service, observed: ObservedService
    ) -> list[ActionRequest]:
        """Build a fallback request in case the first is not admitted; see `planner.beside`."""
        other = beside(need, service, observed)
        if other is None:
            return []
        request = self._request(other, service, observed)
        return [] if self._refusal(request, service) is not None else [request]

    def _request(self, need: PlannedAction, service: Service, observed: ObservedService) -> ActionRequest:
        return request_for(
            need,
            service,
            observed,
            key=self._ids.new(),
            source=Source.RECONCILER,
            by="reconciler",
            acting=self._acting,
        )

    def _report_not_ready(self, at: Micros, envelopes: HealthSnapshot, configuration: Configuration) -> ReconcileReport:
        reason = "this plane is stopping" if self.paused else ""
        with self._lock:
            self._statuses = {
                name: _status(name, "not_ready", reason or trouble(envelopes.of(service.substrate)), at)
                for name, service in configuration.last_good_fleet.services.items()
            }
        return ReconcileReport(
            at=at, status="not_ready", problems=_problems(configuration), evidence=plain(envelopes.whole)
        )

    @staticmethod
    def _build_report(
        at: Micros,
        services: Sequence[Service],
        done: _Done,
        drained: int,
        configuration: Configuration,
        unready: Mapping[str, str],
        envelopes: HealthSnapshot,
    ) -> ReconcileReport:
        def of(*wanted: AdmissionResult) -> list[Admission]:
            return [admission for admission in done.answers if admission.answer in wanted]

        return ReconcileReport(
            at=at,
            status="partial" if unready else "ok",
            services=len(services),
            proposed=len(done.answers),
            prepared=tuple(
                record.id
                for record in (
                    *(admission.record for admission in of(AdmissionResult.PREPARED)),
                    *(dispatched.record for dispatched in done.scaled),
                )
                if record is not None
            ),
            queued=tuple(
                admission.approval.id for admission in of(AdmissionResult.QUEUED) if admission.approval is not None
            ),
            denied=tuple(f"{admission.request.target}: {admission.reason}" for admission in of(AdmissionResult.DENIED)),
            waiting=len(
                of(AdmissionResult.WAITING, AdmissionResult.BUSY, AdmissionResult.STALE, AdmissionResult.REPEATED)
            ),
            held=done.held,
            deferred=len(of(AdmissionResult.DEFERRED)),
            drained=drained,
            problems=_problems(configuration),
            evidence=plain(envelopes.whole) if unready else None,
        )

    def _keep(self, report: ReconcileReport) -> ReconcileReport:
        """Store the report, unless it is quiet and the status is unchanged."""
        self.last = report
        if report.quiet and report.status == self._status:
            return report
        self._status = report.status
        self._store_report(report, self._fence)
        return report

    def _store_report(self, report: ReconcileReport, fence: LeaseFence | None) -> None:
        def run(tx: Tx) -> None:
            if fence is not None:
                tx.leases.check(fence)
            keep_report(tx, "reconcile", report)

        self._store.transact("report", run)
        log.info("pass", status=report.status, prepared=len(report.prepared), queued=len(report.queued))


class _Done(NamedTuple):
    """A pass's results: service statuses, admissions, the number of deferred actions and their retry times."""

    statuses: dict[str, ReconcileStatus]
    answers: Sequence[Admission]
    held: int
    scaled: Sequence[DispatchResult]
    retry_at: Mapping[str, Micros]


def _desired_state(
    tx: Tx, files: Configuration, targets: Sequence[str] | None
) -> tuple[Configuration, Mapping[str, Service]]:
    """Return the effective configuration, and the services to observe: the targets and those that they may wait for."""
    configuration = effective_configuration(tx, files, targets)
    fleet = configuration.fleet
    if targets is None:
        return configuration, {} if fleet.error else fleet.services
    stopping = [name for name in targets if fleet.services[name].desired is DesiredState.STOPPED]
    if dependants := _dependants(fleet, stopping):
        configuration = effective_configuration(tx, files, [*targets, *dependants])
    services, names = configuration.fleet.services, (*targets, *_dependencies(fleet, targets), *dependants)
    return configuration, {name: services[name] for name in names if name in services}


def _dependencies(fleet: Fleet, names: Collection[str]) -> list[str]:
    return [needed for name in names if name in fleet.services for needed in fleet.services[name].depends_on]


def _dependants(fleet: Fleet, names: Collection[str]) -> list[str]:
    return [dependant for name in names for dependant in fleet.index.dependants.get(name, ())]


def _of_one_replica(deferral: Deferral) -> bool:
    return deferral.block is not None and (deferral.code == "backing_off" or deferral.block.kind == Kind.ROLLBACK)


def _more_urgent(first: Block | None, second: Block | None) -> bool:
    """Whether to show the first of a service's two blocks.

    A held repair comes before a held change, unless only the change can be approved.
    """
    if first is None or second is None or first.kind != Kind.RESTART or second.kind == Kind.RESTART:
        return False
    return first.cause is Cause.APPROVAL or second.cause is not Cause.APPROVAL


def _status(service: str, code: str, reason: str, at: Micros, kind: str = "") -> ReconcileStatus:
    cause = Cause.ON_REQUEST if isinstance(reason, OnRequestOnly) else _CAUSES.get(code)
    reason = str(reason)
    block = None if cause is None else Block(cause=cause, reason=reason, service=service, kind=kind)
    if block is not None and cause is Cause.ON_REQUEST and kind == Kind.RESTART:
        reason = f"{reason}: {block.command}"
    return ReconcileStatus(code=code, reason=reason, kind=kind, at=at, block=block)


def _covered_observations(seen: Mapping[str, ObservedService], fence: LeaseFence) -> Mapping[str, ObservedService]:
    """The observations of the services that the fence covers."""
    covered = covered_by(fence)
    return seen if covered is covered_by(None) else {name: seen[name] for name in filter(covered, seen)}


def _unready(services: Sequence[Service], envelopes: HealthSnapshot) -> dict[str, str]:
    """Return the blocked substrates with their reasons."""
    reasons = {substrate: trouble(envelopes.of(substrate)) for substrate in {service.substrate for service in services}}
    return {substrate: reason for substrate, reason in reasons.items() if reason}


def _none_ready(services: Sequence[Service], unready: Mapping[str, str], envelopes: HealthSnapshot) -> bool:
    if not services:
        return bool(trouble(envelopes.whole))
    return all(service.substrate in unready for service in services)


def _problems(configuration: Configuration) -> tuple[str, ...]:
    errors = [configuration.fleet.error] if configuration.fleet.error else []
    return tuple([*errors, *map(str, configuration.fleet.problems), *map(str, configuration.policy_problems)][:20])


def request_for(
    need: PlannedAction,
    service: Service,
    observed: ObservedService,
    *,
    key: str,
    source: str,
    by: str,
    acting: frozenset[str],
) -> ActionRequest:
    """Build the request for a planned action, bound to the desired state and observation.

    An action caused by an override is attributed to its author, which prevents self-approval.
    """
    request = ActionRequest(
        kind=need.kind,
        target=service.name,
        params=need.params,
        source=source,
        requested_by=need.by or by,
        reason=need.reason,
        key=key,
        group=service.group,
        substrate=service.substrate,
        direction=need.direction,
        identity=identity(service, observed),
        dry_run=service.mode is Mode.DRY_RUN or service.substrate not in acting,
        evidence=Evidence(observed_at=observed.observed_at, reason=need.reason, facts=facts(observed)),
    )
    return with_impact(request, service, observed)

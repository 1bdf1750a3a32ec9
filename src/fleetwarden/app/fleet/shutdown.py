"""`down --services`: stops this plane's services through the normal policy gate.

The reconciler is paused first so that it does not restart them.  Dependants stop before their dependencies, but all
approvals are requested at once, and a granted stop waits for its turn.  If a stop is denied or needs approval, the
plane stays up and resumes reconciling.
"""

from collections.abc import Callable, Collection, Sequence

import msgspec

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.auth.voting import grant_refusal
from fleetwarden.controllers.admission.gate import Admission, AdmissionResult, Gate
from fleetwarden.controllers.approvals import ApprovalService
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.reconciler.controller import Reconciler, request_for
from fleetwarden.controllers.runtime.worker import Handler, Step
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, Source
from fleetwarden.domain.fleet import Mode, ObservedService, Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.reconciliation.planner import PlannedAction
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, WorkItem
from fleetwarden.ports.system import Clock, IdSource

PAUSE_S = 60.0  # longer than the poll interval of `down --services`; then reconciliation resumes
TURN_POLL_S = 1.0
KEY_PREFIX = "down:"  # marks the requests of a shutdown
_IN_PROGRESS = (AdmissionResult.PREPARED, AdmissionResult.BUSY, AdmissionResult.STALE)


class FleetShutdown:
    def __init__(
        self,
        clock: Clock,
        ids: IdSource,
        store: Store,
        configuration: ConfigurationSource,
        observations: ObservationCollector,
        gate: Gate,
        reconciler: Reconciler,
        here: Callable[[Service], bool] = lambda _: True,
        *,
        approvals: ApprovalService,
        acting: frozenset[str],
        stoppable: Collection[str],
        refusal: Callable[[ActionRequest, Service], str | None],
    ) -> None:
        """`here`: whether a service is this plane's to stop; `stoppable`: the substrates that support a stop."""
        self._approvals = approvals
        self._acting = acting
        self._refusal = refusal
        self._stoppable = stoppable
        self._here = here
        self._clock = clock
        self._until = 0.0
        self._ids = ids
        self._store = store
        self._configuration = configuration
        self._observations = observations
        self._gate = gate
        self._reconciler = reconciler

    def pausing(self) -> bool:
        """Whether a shutdown is blocking starts. It expires unless the request is repeated."""
        return self._clock.monotonic() < self._until

    def end_plane(self, caller: Caller, *, reason: str) -> None:
        """Record who is stopping the plane, before the entry point does so. Services keep running. Raises Forbidden."""
        require(caller, Role.ADMIN)
        self._store.transact(
            "end_plane",
            lambda tx: tx.journal.write(
                topic="shutdown",
                actor=caller.person,
                severity="warning",
                summary=f"{caller.person} stopped the plane" + (f": {reason}" if reason else ""),
            ),
        )

    def stop_services(self, caller: Caller, *, acting: frozenset[str], reason: str) -> dict[str, JsonValue]:
        """Request a stop of every running service. Returns `{asked: [{service, answer, reason, …}], running}`.

        Call it again to poll; stopped services are skipped.
        """
        require(caller, Role.ADMIN)
        self._pause()
        requests, unsupported, refused = [], [], {}
        running = self._running_services(self._services(), acting)
        for service, seen in running:
            request = caller.attribute(self._stop_request(service, seen, acting, by=caller.person, reason=reason))
            if service.substrate not in self._stoppable:
                unsupported.append(service.name)
            elif why := self._refusal(request, service):
                refused[service.name] = why
            else:
                requests.append(request)
        stopping = {request.target for request in requests}
        needed = {name for service, _ in running if service.name in stopping for name in service.depends_on}
        admissions = self._gate.admit(self._stops_to_submit(requests, needed), fence=None)
        blocked = [admission.request.target for admission in admissions if _is_blocked(admission)]
        if needed.issuperset(blocked):  # their turn has not come, and the stops before them proceed
            blocked = []
        else:  # an operator must act first; keep reconciling meanwhile
            self._until, self._reconciler.paused = 0.0, False
        return {
            "running": sorted(stopping),
            "unsupported": sorted(unsupported),
            "refused": refused,
            "asked": [self._admission_view(caller, admission) for admission in admissions],
            "blocked": blocked,
        }

    def in_order(self, carry_out: Handler) -> Handler:
        """Wrap the handler of grants: a shutdown's stop waits for its dependants, and pauses the reconciler."""

        def run(item: WorkItem) -> Step:
            approval = self._approvals.show(int(item.payload["approval"]))
            if _is_granted_stop(approval):
                services = self._services()
                dependants = [service for service in services if item.target in service.depends_on]
                for service, seen in self._running_services(dependants, self._acting):
                    stop = self._stop_request(service, seen, self._acting, by=approval.request.requested_by, reason="")
                    if service.substrate in self._stoppable and not self._refusal(stop, service):
                        return Step.later(TURN_POLL_S, f"waits until {service.name}, which depends on it, has stopped")
                if any(service.name == item.target for service in services):
                    self._pause()
            return carry_out(item)

        return run

    def enqueue_grants(self) -> None:
        """Enqueue a shutdown's granted stops while the reconciler, which otherwise does so, is paused."""
        if self.pausing():
            granted = self._store.read(lambda tx: tx.approvals.in_state(ApprovalState.GRANTED))
            if targets := {approval.request.target for approval in granted if _is_granted_stop(approval)}:
                self._approvals.drain(len(granted), None, lambda target: None if target in targets else "paused")

    def _pause(self) -> None:
        self._until = self._clock.monotonic() + PAUSE_S
        self._reconciler.paused = True

    def _services(self) -> list[Service]:
        files = self._configuration.current()
        effective = self._store.read(lambda tx: effective_configuration(tx, files))  # as the executor will see it
        services = effective.last_good_fleet.services.values()
        return [service for service in services if service.spec is not None and self._here(service)]

    def _running_services(
        self, services: Sequence[Service], acting: frozenset[str]
    ) -> list[tuple[Service, ObservedService]]:
        live = [service for service in services if service.mode is Mode.LIVE and service.substrate in acting]
        seen = self._observations.observe(live).seen if live else {}
        return [
            (service, seen[service.name]) for service in live if service.name in seen and seen[service.name].existing
        ]

    def _stop_request(
        self, service: Service, seen: ObservedService, acting: frozenset[str], *, by: str, reason: str
    ) -> ActionRequest:
        stop = PlannedAction(kind=Kind.STOP, params={}, direction="down", reason=reason)
        key = f"{KEY_PREFIX}{self._ids.new()}"
        request = request_for(stop, service, seen, key=key, source=Source.OPERATOR, by=by, acting=acting)
        return msgspec.structs.replace(request, reason=reason)

    def _stops_to_submit(self, requests: Sequence[ActionRequest], needed: Collection[str]) -> list[ActionRequest]:
        """Return the stop requests to submit to the gate in this poll.

        First come the stops that no running dependant blocks, then the other stops if they would not start yet. A
        denial among those is recorded only if the shutdown ends here, because each poll would repeat it.
        """
        first = [request for request in requests if request.target not in needed]
        later = [request for request in requests if request.target in needed]
        while later:  # leaving one out frees budget, which may allow another
            preview = self._gate.rehearse([*first, *later])
            ends = any(map(_is_blocked, preview[: len(first)]))
            kept = [
                request
                for request, admission in zip(later, preview[len(first) :], strict=True)
                if admission.approval is not None or (ends and _is_blocked(admission))
            ]
            if len(kept) == len(later):
                break
            later = kept
        return [*first, *later]

    def _admission_view(self, caller: Caller, admission: Admission) -> dict[str, JsonValue]:
        approval, refusal = admission.approval, None
        if approval is not None:
            allowed = self._configuration.current().policy.options.allow_self_approval
            refusal = grant_refusal(caller, serializers.approval(approval), allow_self_approval=allowed)
        return {
            "service": admission.request.target,
            "answer": admission.answer.value,
            "reason": admission.reason,
            "decision_id": None if admission.decision is None else admission.decision.id,
            "approval_id": None if approval is None else approval.id,
            "grant_refusal": refusal,
            "action_id": None if admission.record is None else admission.record.id,
        }


def _is_granted_stop(approval: ActionApproval) -> bool:
    return approval.status is ApprovalState.GRANTED and approval.request.key.startswith(KEY_PREFIX)


def _is_blocked(admission: Admission) -> bool:
    granted = admission.approval is not None and _is_granted_stop(admission.approval)
    return admission.answer not in _IN_PROGRESS and not granted

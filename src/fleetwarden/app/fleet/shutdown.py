"""`down --services`: stops this plane's services through the normal policy gate.

The reconciler is paused first so that it does not restart them. A service whose stop is denied or needs approval is
reported and left running, and the plane stays up to receive the approval.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

import msgspec

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.controllers.admission.gate import Admission, AdmissionResult, Gate
from fleetwarden.controllers.observation.collector import ObservationCollector
from fleetwarden.controllers.reconciler.controller import Reconciler, request_for
from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import ActionRequest, Kind, Source
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.reconciliation.planner import PlannedAction
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store
from fleetwarden.ports.system import Clock, IdSource

__all__ = ["FleetShutdown"]


PAUSE_S = 60.0  # longer than the poll interval of `down --services`; then reconciliation resumes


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
        stoppable: Collection[str],
        refusal: Callable[[ActionRequest, Service], str | None],
    ) -> None:
        """`here`: whether a service is this plane's to stop; `stoppable`: the substrates that support a stop."""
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
        self._until = self._clock.monotonic() + PAUSE_S
        self._reconciler.paused = True
        files = self._configuration.current()
        effective = self._store.read(lambda tx: effective_configuration(tx, files))  # as the executor will see it
        services = [
            candidate
            for candidate in effective.last_good_fleet.services.values()
            if candidate.spec is not None and self._here(candidate)
        ]
        observation = self._observations.look(services)
        requests = []
        running = []
        unsupported = []
        refused = {}
        for service in services:
            seen = observation.seen.get(service.name)
            if seen is None or seen.existing == 0 or service.mode is not Mode.LIVE or service.substrate not in acting:
                continue
            if service.substrate not in self._stoppable:
                unsupported.append(service.name)
                continue
            need = PlannedAction(kind=Kind.STOP, params={}, direction="down", reason=reason)
            request = request_for(
                need,
                service,
                seen,
                key=self._ids.new(),
                source=Source.OPERATOR,
                by=caller.person,
                acting=acting,
            )
            if why := self._refusal(request, service):
                refused[service.name] = why
                continue
            running.append(service.name)
            requests.append(msgspec.structs.replace(request, reason=reason))
        # Dependants stop first; a later call finds their dependencies free.
        stopping = set(running)
        needed = {name for service in services if service.name in stopping for name in service.depends_on}
        admissions = self._gate.admit([request for request in requests if request.target not in needed], fence=None)
        blocked = [
            admission
            for admission in admissions
            if admission.answer not in (AdmissionResult.PREPARED, AdmissionResult.BUSY, AdmissionResult.STALE)
        ]
        if blocked:  # an operator must act first; keep reconciling meanwhile
            self._until, self._reconciler.paused = 0.0, False
        return {
            "running": sorted(running),
            "unsupported": sorted(unsupported),
            "refused": refused,
            "asked": [_admission_view(admission) for admission in admissions],
            "blocked": [admission.request.target for admission in blocked],
        }


def _admission_view(admission: Admission) -> dict[str, JsonValue]:
    return {
        "service": admission.request.target,
        "answer": admission.answer.value,
        "reason": admission.reason,
        "decision_id": None if admission.decision is None else admission.decision.id,
        "approval_id": None if admission.approval is None else admission.approval.id,
        "action_id": None if admission.record is None else admission.record.id,
    }

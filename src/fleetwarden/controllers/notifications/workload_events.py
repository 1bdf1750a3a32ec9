"""Record holds and invalid annotations as events on their workloads, where the teams that own them look.

The substrate records each action itself. What was recorded is in memory, so a new leader repeats the current events.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from fleetwarden.controllers.state.desired import effective_configuration
from fleetwarden.domain.actions import ActionApproval
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.ports.autoscale_rows import AutoscaleRow
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.workload_events import EventRecorder, WorkloadEvent

CADENCE: Final = "workload_events"
INTERVAL_S: Final = 5.0
REPEATED: Final[Micros] = 1800 * SECOND  # Kubernetes deletes an Event after an hour
EVENTS_MAX: Final = 20  # in one pass
_INTENDED: Final = ("window", "skip_cooldown", "rate_limit", "skip_override", "skip_paused", "skip_rollout")
_UNINTENDED: Final = (
    *("at_max", "skip_cost", "skip_metrics", "blocked_down", "not_placed", "skip_down"),
    *("skip_unknown_cooldown", "prevented", "denied", "contract"),
)

type _Key = tuple[str, str]  # a service, and what tells one of its conditions from another


class WorkloadEvents:
    """Records holds, pending approvals and invalid settings as events on their workloads.

    `recorders` is keyed by the name of each substrate on which the plane acts.
    """

    def __init__(
        self, store: Store, configuration: ConfigurationSource, recorders: Mapping[str, EventRecorder]
    ) -> None:
        self._store = store
        self._configuration = configuration
        self._recorders = recorders
        self._before: set[_Key] = set()
        self._recorded: dict[_Key, Micros] = {}

    def run(self) -> None:
        """Record the conditions that two passes in a row have found. Raises StoreUnavailable."""
        now, found = self._store.read(lambda tx: (tx.now(), self._current_events(tx)))
        self._recorded = {key: at for key, at in self._recorded.items() if now - at < REPEATED}
        due = [key for key in found if key in self._before and key not in self._recorded]
        self._before = set(found)
        for key in due[:EVENTS_MAX]:
            service, event = found[key]
            self._recorders[service.substrate].record_event(service, event)
            self._recorded[key] = now

    def _current_events(self, tx: Tx) -> dict[_Key, tuple[Service, WorkloadEvent]]:
        fleet = effective_configuration(tx, self._configuration.current()).last_good_fleet
        services = {
            name: each
            for name, each in fleet.services.items()
            if each.substrate in self._recorders and each.mode is Mode.LIVE
        }
        rows = tx.autoscale_rows.all() if any(each.scaling for each in services.values()) else {}
        events = [
            (each, *found) for each in services.values() for found in _events_of_service(each, rows.get(each.name))
        ]
        events += [
            (services[each.request.target], each.id, _of_approval(each))
            for each in tx.approvals.in_state(ApprovalState.PENDING)
            if each.request.target in services
        ]
        events += [
            (services[each.service], "update", WorkloadEvent(reason="UpdateHeld", message=each.reason))
            for each in tx.updates.holds()
            if each.service in services
        ]
        return {(service.name, key): (service, event) for service, key, event in events}


def _events_of_service(service: Service, row: AutoscaleRow | None) -> Iterator[tuple[str, WorkloadEvent]]:
    for problem in service.invalid_labels:
        message = problem.replace("label ", "annotation fleetwarden/", 1)
        yield problem, WorkloadEvent(reason="InvalidAnnotation", message=message, is_warning=True)
    if (error := service.scaling_error) is not None and not service.invalid_labels:
        message = f"{error.file}:{error.line}: {error.field}: {error.reason}"
        yield message, WorkloadEvent(reason="InvalidScaling", message=message, is_warning=True)
    if service.held:
        yield service.held, WorkloadEvent(reason="DriftHeld", message=service.held, is_warning=bool(service.paused))
    is_ours = service.scaling is not None and service.controller_mode == NATIVE
    if is_ours and row is not None and row.reason in (*_INTENDED, *_UNINTENDED):
        yield row.reason, WorkloadEvent(reason="ScalingHeld", message=row.words, is_warning=row.reason in _UNINTENDED)


def _of_approval(approval: ActionApproval) -> WorkloadEvent:
    request = approval.request
    command = command_of(Verb.GRANT, request.target, ref=approval.id)
    message = f"{request.kind} by {request.requested_by} requires approval: {request.reason}; run {command}"
    return WorkloadEvent(reason="ApprovalRequired", message=message, is_warning=True)

"""Disruption budgets for groups with `min_healthy`.

Each pass stores which members are up. The gate reads that and the in-flight actions in its own transaction, on any
plane. A service that is stale, unknown or has an open action counts as unhealthy. An action that would leave too few
healthy requires approval.
"""

from collections.abc import Mapping

import msgspec

from fleetwarden.controllers.observation.collector import Observation
from fleetwarden.domain.actions import ActionRequest, Kind, LeaseFence
from fleetwarden.domain.fleet import Fleet, ServiceStatus
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros
from fleetwarden.domain.lifecycles import OPEN_RECORDS
from fleetwarden.domain.records import Record
from fleetwarden.ports.stores import Store, Tx

FACT = "group_health"
_TAKES_DOWN = frozenset({Kind.RESTART, Kind.STOP, Kind.DEPLOY, Kind.ROLLBACK})


class _Seen(Record):
    """When each member was last observed up or not up. Entries are valid for `good_for`."""

    up: Mapping[str, Micros] = {}
    not_up: Mapping[str, Micros] = {}
    good_for: Micros = 0


class GroupHealth:
    """Records group members' health. Observations are valid for `max_age_s`."""

    def __init__(self, store: Store, *, max_age_s: float) -> None:
        self._store = store
        self._good_for = int(max_age_s * SECOND)

    def run(self, fleet: Fleet, observation: Observation, fence: LeaseFence) -> None:
        """Record a full or partial observation. Raises Fenced or StoreUnavailable.

        Does nothing unless it includes a member of a group that sets `min_healthy`.
        """

        def guarded(name: str) -> bool:
            return name in fleet.services and fleet.services[name].group in fleet.min_healthy

        members = list(filter(guarded, observation.seen)) if fleet.min_healthy else []
        if not members:
            return

        def run(tx: Tx) -> None:
            tx.lock_admission(exclusive=True)  # several planes may record at once
            tx.leases.check(fence)
            known = _stored(tx)
            up = {name: at for name, at in known.up.items() if guarded(name)}
            not_up = {name: at for name, at in known.not_up.items() if guarded(name)}
            for name in members:
                observed = observation.seen[name]
                if observation.at < max(up.get(name, 0), not_up.get(name, 0)) <= tx.now():
                    continue  # a later observation is already recorded
                up.pop(name, None)
                not_up.pop(name, None)
                (up if observed.status is ServiceStatus.UP else not_up)[name] = observed.observed_at
            document: JsonValue = msgspec.to_builtins(_Seen(up=up, not_up=not_up, good_for=self._good_for))
            tx.facts.put(FACT, document)

        self._store.transact("group_health", run)


def _stored(tx: Tx) -> _Seen:
    try:
        return msgspec.convert(tx.facts.get(FACT) or {}, _Seen)
    except msgspec.ValidationError:
        return _Seen()  # fail safe: with none known to be up, approval is required


def shortfall(tx: Tx, fleet: Fleet, request: ActionRequest) -> str:
    """Return why this action would leave its group with too few healthy services, or "".

    Repairing a service that is already unhealthy is never blocked.
    """
    service = fleet.services.get(request.target)
    least = None if service is None else fleet.min_healthy.get(service.group)
    if service is None or least is None or not _takes_down(request):
        return ""
    seen = _stored(tx)
    fresh = tx.now() - seen.good_for
    in_flight = {
        record.request.target for record in tx.outbox.in_state(*OPEN_RECORDS) if record.request.key != request.key
    }
    healthy = {
        name
        for name in fleet.index.members[service.group]
        if name not in in_flight and seen.up.get(name, fresh - 1) >= fresh
    }
    left = healthy - {request.target}
    unhealthy = seen.not_up.get(request.target, fresh - 1) >= fresh
    if unhealthy or len(left) >= least:
        return ""
    return f"group {service.group} would have {len(left)} healthy services, and min_healthy is {least}"


def _takes_down(request: ActionRequest) -> bool:
    return request.kind in _TAKES_DOWN or (request.kind == Kind.SCALE and request.params.get("replicas") == 0)

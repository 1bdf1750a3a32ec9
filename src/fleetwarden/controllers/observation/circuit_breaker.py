"""Open and close the circuit breaker from observations of the fleet.

Breaker state is stored, so all planes share it and it survives restarts. Failure history is in memory, so a fleet that
was already down at startup does not trip it. The policy engine enforces it. Opening and closing write a notice, and the
storm's incident sends the page.
"""

from collections.abc import Collection, Mapping
from threading import Lock

import msgspec

from fleetwarden.controllers.observation.collector import Observation
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.fleet import Fleet, FleetIndex, Service
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.lifecycles import OPEN_RECORDS, OutboxState
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.policy.circuit_breaker import (
    FLEET,
    Breaker,
    BreakerHistory,
    StormLimits,
    Storms,
    UnhealthyCount,
    after_clear,
    count_unhealthy,
    group_scope,
    step,
)
from fleetwarden.domain.reconciliation.dependencies import may_be_collateral
from fleetwarden.ports.stores import Store, Tx

FACT = "storms"
INCIDENT = "storm"  # folds the notices of a storm into one message
NAMES_LISTED = 5
_CALM = Storms()


def read_storms(tx: Tx) -> Storms:
    """Read the breaker state. Raises ValidationError if it is corrupt."""
    return Storms.read(tx.facts.get(FACT))


class CircuitBreaker:
    """Updates the breakers, with `limits` as their thresholds. Thread-safe."""

    def __init__(self, store: Store, *, limits: StormLimits) -> None:
        self._store = store
        self._limits = limits
        self._memory = BreakerHistory()
        self._registry: FleetIndex | None = None  # the one that the history was last pruned for
        self._lock = Lock()

    def run(self, fleet: Fleet, observation: Observation, fence: LeaseFence) -> Storms:
        """Apply a full or partial observation. Raises Fenced or StoreUnavailable."""
        services = fleet.services
        with self._lock:
            down = self._memory.newly_down(observation.seen)
        changing = (
            self._store.read(lambda tx: {name for name in down if _changing(tx, name, observation.at)}) if down else ()
        )
        with self._lock:
            observed = [services[name] for name in observation.seen if name in services and name not in changing]
            healthy = self._memory.record(observed, observation.seen, observation.at, may_be_collateral)
            if self._registry is not fleet.index:
                self._registry = fleet.index
                self._memory.keep(services.keys())
            failed_at, roots = self._memory.unexplained(services)
        before, after = self._store.read(lambda tx: self._next(tx, fleet, failed_at, healthy, roots))
        if after == before:
            return after

        def move(tx: Tx) -> Storms:
            tx.lock_admission(exclusive=True)
            tx.leases.check(fence)
            now, then = self._next(tx, fleet, failed_at, healthy, roots)
            if then != now:
                tx.facts.put(FACT, then.document())
                _notify(tx, now, then)
            return then

        return self._store.transact("storms", move)

    def _next(
        self, tx: Tx, fleet: Fleet, fell: Mapping[str, Micros], healthy: set[str], roots: tuple[str, ...]
    ) -> tuple[Storms, Storms]:
        """Return the breaker state before and after this observation."""
        storms = known_storms(tx)
        groups = {fleet.services[name].group for name in fell if name in fleet.services}
        groups |= {scope.removeprefix(group_scope("")) for scope in storms.open}
        sizes = {group: len(fleet.index.members[group]) for group in sorted(groups) if group in fleet.index.members}
        found = _unhealthy_counts(tx, fleet.services, fell, storms, sizes)
        after = step(storms, found, self._limits, tx.now(), recovered=healthy)
        return storms, msgspec.structs.replace(after, root_causes=roots if after.open else ())


def _changing(tx: Tx, service: str, at: Micros) -> bool:
    """Whether an observation that began at `at` may show replicas that the plane itself was replacing."""
    record, last = tx.outbox.open_of(service), tx.executions.latest_of_target(service)
    if record is not None and record.state is OutboxState.RUNNING and not record.request.dry_run:
        return True
    return last is not None and last.ok and not last.dry_run and last.at > at


def known_storms(tx: Tx) -> Storms:
    """Return the stored circuit breakers, treating corrupt state as closed (unlike `read_storms`).

    For display and for the next update.
    """
    try:
        return read_storms(tx)
    except msgspec.ValidationError:
        return _CALM


def _unhealthy_counts(
    tx: Tx, services: Mapping[str, Service], fell: Mapping[str, Micros], storms: Storms, sizes: Mapping[str, int]
) -> dict[str, UnhealthyCount]:
    in_flight = {
        record.request.target: record.request.kind
        for record in tx.outbox.in_state(*OPEN_RECORDS)
        if not (record.request.dry_run or record.idle) and record.request.target in services
    }
    return count_unhealthy(services, fell, in_flight, storms, tx.now(), sizes)


def cleared(tx: Tx, services: Mapping[str, Service], *, by: str, reason: str) -> Storms:
    """Close all breakers manually, in the caller's transaction.

    Currently unhealthy services are excused until they recover.
    """
    tx.lock_admission(exclusive=True)
    storms = known_storms(tx)
    after = after_clear(storms, _unhealthy_counts(tx, services, {}, storms, {}), tx.now())
    tx.facts.put(FACT, after.document())
    open_now = ", ".join(describe_scope(scope) for scope in storms.open) or "none was open"
    notice = Notice(
        kind=NoticeKind.STORM,
        reason=NoticeCode.STORM_CLEARED.of(by=by, scopes=open_now, why=reason),
        actor=by,
        severity="warning",
        facts={"storm": sorted(storms.open)},
    )
    tx.journal.notify(notice)
    return after


def severity_in(tx: Tx, severity: str, group: str) -> str:
    """Downgrade critical to error while the group's breaker is open, since the storm has already paged."""
    return "error" if severity == "critical" and known_storms(tx).for_group(group) is not None else severity


def describe_scope(scope: str) -> str:
    """Return a scope's display name."""
    return "the fleet" if scope == FLEET else scope.replace(":", " ", 1)


def _notify(tx: Tx, before: Storms, after: Storms) -> None:
    """Report newly opened breakers, unless the fleet's was already open, and closed ones."""
    opened = {scope: breaker for scope, breaker in after.open.items() if scope not in before.open}
    if opened and FLEET not in before.open:
        summary = "; ".join(_describe_open_breaker(scope, breaker) for scope, breaker in opened.items())
        notice = Notice(
            kind=NoticeKind.STORM,
            reason=NoticeCode.STORM_BEGUN.of(breakers=summary),
            actor="storm breaker",
            severity="warning",
            facts={"incident": INCIDENT, "storm": sorted(opened), **_group(opened)},
        )
        tx.journal.notify(notice)
    if closed := [scope for scope in before.open if scope not in after.open]:
        notice = Notice(
            kind=NoticeKind.STORM,
            reason=NoticeCode.STORM_ENDED.of(scopes=", ".join(map(describe_scope, closed))),
            actor="storm breaker",
            facts={"incident": INCIDENT, "storm": closed, **_group(closed)},
        )
        tx.journal.notify(notice)


def _group(scopes: Collection[str]) -> dict[str, JsonValue]:
    """Return the routing group if the notice concerns exactly one."""
    only = next(iter(scopes)) if len(scopes) == 1 else FLEET
    return {} if only == FLEET else {"group": only.removeprefix(group_scope(""))}


def _describe_open_breaker(scope: str, breaker: Breaker) -> str:
    names = ", ".join(breaker.names[:NAMES_LISTED]) + (
        f" and {breaker.unhealthy - NAMES_LISTED} more" if breaker.unhealthy > NAMES_LISTED else ""
    )
    return (
        f"the circuit breaker opened when {breaker.unhealthy} of {breaker.total} services of {describe_scope(scope)} "
        f"had failed ({names}), with a threshold of {breaker.threshold}"
    )

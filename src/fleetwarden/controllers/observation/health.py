"""Passive health monitoring of the plane's dependencies.

Controllers report their own results; there are no extra probes. A pass acts on a service only if its dependencies are
`healthy`, ignoring observers of other substrates. A rejected policy file with a valid fallback is healthy with a
diagnostic; an unreadable registry is unhealthy.
"""

from collections.abc import Callable, Mapping, Sequence
from threading import Lock

import structlog

from fleetwarden.controllers.observation.collector import Observation
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.health import DependencyHealth, FleetHealthEvidence, HealthStatus, assess, in_scope, trouble
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.policy.document import SHIPPED
from fleetwarden.domain.wall_time import from_wall
from fleetwarden.ports.configuration import Configuration
from fleetwarden.ports.stores import Store

log = structlog.get_logger(__name__)
SIGNALS = "signals"
Envelope = Callable[[], FleetHealthEvidence]


class HealthSnapshot:
    """Fleet-wide and per-substrate health at one instant."""

    def __init__(self, dependencies: Sequence[DependencyHealth], now: Micros, put: FleetHealthEvidence | None) -> None:
        self._dependencies = dependencies
        self._now = now
        self._put = put
        self._known: dict[str, FleetHealthEvidence] = {}
        self.whole = assess(dependencies, now) if put is None else put

    def authorities(self) -> FleetHealthEvidence:
        """Return the health of the store, policy, registry and controllers, without observers and signals."""
        if self._put is not None:
            return self._put
        return assess(
            [dependency for dependency in self._dependencies if not dependency.observer and not dependency.signals],
            self._now,
        )

    def autoscaling_blocked(self) -> str:
        """Return why the autoscaler must not evaluate now, or "".

        Signal sources are not considered, because the autoscaler checks them itself.
        """
        vetoed = self._put is not None and not self._put.autoscaling_ready
        return trouble(self.authorities()) or ("the injected health has autoscaling_ready: false" if vetoed else "")

    def of(self, substrate: str) -> FleetHealthEvidence:
        """Return health for services on this substrate. An injected envelope applies to all substrates."""
        if self._put is not None:
            return self._put
        if substrate not in self._known:
            self._known[substrate] = assess(in_scope(self._dependencies, substrate), self._now)
        return self._known[substrate]


class DependencyHealthMonitor:
    """Collects dependency health. `max_age_s` is two reconciler intervals.

    An injected `envelope` replaces the collected health for all services. If it raises or is older than `max_age_s`,
    health is unavailable.
    """

    def __init__(self, store: Store, *, max_age_s: float, envelope: Envelope | None = None) -> None:
        self._store = store
        self._envelope = envelope
        self._max_age: Micros = int(max_age_s * SECOND)
        self._signals_age = self._max_age
        self._lock = Lock()
        self._known: dict[str, DependencyHealth] = {}
        self._signals: DependencyHealth | None = None
        self._overdue: dict[str, str] = {}

    def record(self, observation: Observation, served: Mapping[str, frozenset[str]], *, whole: bool = True) -> None:
        """Record an observation; see `observed`."""
        self.observed(
            observation.at, served, observation.failed, errors=observation.errors, slow=observation.slow, whole=whole
        )

    def observed(
        self,
        at: Micros,
        served: Mapping[str, frozenset[str]],
        failed: Mapping[str, str],
        *,
        errors: Mapping[str, str] = {},
        slow: Mapping[str, str] = {},
        whole: bool = True,
    ) -> None:
        """Record which observers were queried, and which failed or were `slow`.

        A slow observer is degraded until it recovers. After a whole-fleet observation, observers that were not queried
        are forgotten as unused.
        """
        queried = {f"observer:{name}" for name in served}
        if whole:
            with self._lock:
                self._known = {
                    name: dependency
                    for name, dependency in self._known.items()
                    if not dependency.observer or name in queried
                }
        for name, substrates in served.items():
            failure = failed.get(name)
            self._put(
                f"observer:{name}",
                at,
                failure,
                observer=True,
                substrates=substrates,
                error_class=errors.get(name, "error") if failure is not None else "",
                slow=slow.get(name, ""),
            )

    def signals_every(self, interval_s: float) -> None:
        """Set the signal read interval, which may exceed the reconciler's. Signal health is valid for two intervals."""
        self._signals_age = max(self._max_age, int(2 * interval_s * SECOND))

    def signals(self, at: Micros, trouble: str, *, error_class: str = "") -> None:
        """Record a signal read; `trouble` is "" on success. A failure blocks only the autoscaler."""
        known = self._signals
        self._signals = DependencyHealth(
            name=SIGNALS,
            status=HealthStatus.UNAVAILABLE if trouble else HealthStatus.HEALTHY,
            checked_at=at,
            last_success_at=(known.last_success_at if known else None) if trouble else at,
            max_age_us=self._signals_age,
            signals=True,
            error_class=error_class,
            diagnostics=(trouble,) if trouble else (),
        )

    def no_signals(self) -> None:
        """Forget the last signal read, since no service is autoscaled."""
        self._signals = None

    def configured(self, at: Micros, configuration: Configuration) -> None:
        """Record the health of a configuration snapshot."""
        fleet = configuration.fleet
        notes = tuple(str(problem) for problem in fleet.problems)
        self._put(
            "registry",
            at,
            fleet.error or None,
            authority=True,
            notes=notes,
            error_class="unreadable" if fleet.error else "",
        )
        built_in = configuration.policy.digest == SHIPPED.digest  # no valid file was ever loaded
        fallback = "the shipped default is in force" if built_in else "the last good one stays in force"
        rejected = tuple(f"rejected, {fallback}: {problem}" for problem in configuration.policy_problems)
        self._put("policy", at, None, authority=True, notes=rejected)

    def overdue(self, name: str, why: str) -> None:
        """Record why a controller's thread is late or dead. An empty `why` clears the record."""
        with self._lock:
            if why:
                self._overdue[name] = why
            else:
                self._overdue.pop(name, None)

    def evidence(self) -> FleetHealthEvidence:
        """Return the current fleet-wide health. Never raises; an unreadable store is reported in the result."""
        return self.envelopes().whole

    def envelopes(self) -> HealthSnapshot:
        """Return a snapshot of all health envelopes, at one reading of the store's time. Never raises."""
        now, store = self._store_now()
        with self._lock:
            known = [dependency for dependency in self._known.values() if dependency.name != "store"]
            late = [
                DependencyHealth(
                    name=f"controller:{name}",
                    status=HealthStatus.DEGRADED,
                    checked_at=now,
                    max_age_us=self._max_age,
                    error_class="overdue",
                    diagnostics=(reason,),
                )
                for name, reason in sorted(self._overdue.items())
            ]
        return HealthSnapshot(
            [store, *known, *late, *([] if self._signals is None else [self._signals])],
            now,
            None if self._envelope is None else self._injected_health(self._envelope, now),
        )

    def _injected_health(self, envelope: Envelope, now: Micros) -> FleetHealthEvidence:
        """Call the injected health function, treating an error or stale result as unavailable."""
        try:
            injected = envelope()
        except Exception as error:  # third-party code: fail closed
            log.exception("injected health failed")
            return assess([self._injected_unavailable(now, type(error).__name__, str(error))], now)
        age = now - from_wall(injected.generated_at)
        if age > self._max_age:
            return assess(
                [self._injected_unavailable(now, "stale", f"the injected envelope is {age / SECOND:.0f} s old")], now
            )
        return injected

    def _injected_unavailable(self, now: Micros, error_class: str, why: str) -> DependencyHealth:
        return DependencyHealth(
            name="injected",
            status=HealthStatus.UNAVAILABLE,
            checked_at=now,
            max_age_us=self._max_age,
            error_class=error_class,
            diagnostics=(why,),
        )

    def _store_now(self) -> tuple[Micros, DependencyHealth]:
        try:
            now = self._store.read(lambda tx: tx.now())
        except FleetError as error:
            with self._lock:
                last = self._known.get("store")
                now = max((dependency.checked_at for dependency in self._known.values()), default=0)
            return now, DependencyHealth(
                name="store",
                status=HealthStatus.UNAVAILABLE,
                checked_at=now,
                last_success_at=last.last_success_at if last else None,
                max_age_us=self._max_age,
                authority=True,
                error_class=type(error).__name__,
                diagnostics=(str(error),),
            )
        self._put("store", now, None, authority=True)
        with self._lock:
            return now, self._known["store"]

    def _put(
        self,
        name: str,
        at: Micros,
        trouble: str | None,
        *,
        authority: bool = False,
        observer: bool = False,
        substrates: frozenset[str] | None = None,
        error_class: str = "",
        notes: tuple[str, ...] = (),
        slow: str = "",
    ) -> None:
        """Record the result of a dependency's health check. `trouble` is None if the check succeeded."""
        ok_status = HealthStatus.DEGRADED if slow else HealthStatus.HEALTHY
        messages = tuple(problem for problem in (trouble, slow) if problem)
        with self._lock:
            before = self._known.get(name)
            self._known[name] = DependencyHealth(
                name=name,
                status=ok_status if trouble is None else HealthStatus.UNAVAILABLE,
                checked_at=at,
                last_success_at=at if trouble is None else (before.last_success_at if before else None),
                max_age_us=self._max_age,
                authority=authority,
                observer=observer,
                substrates=substrates,
                error_class=error_class or ("slow" if slow else ""),
                diagnostics=(*messages, *notes),
            )

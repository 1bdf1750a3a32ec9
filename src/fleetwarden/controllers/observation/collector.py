"""Collect observations stamped with store time; for services without an observer, derive them from alerts.

The timestamp is read before any observer is called, so that it can be compared with commits.  A failing observer makes
its services unobserved, never down, and alerts do not replace it.  The latest observation is cached for display only.

Alerts carry no counts or versions, so `Observation.told` keeps them apart.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from threading import Lock

import msgspec
import structlog

from fleetwarden.controllers.observation.allowances import StartAllowances
from fleetwarden.controllers.observation.busy import BusyMonitor
from fleetwarden.controllers.observation.from_alerts import observed_from_events
from fleetwarden.controllers.observation.recycling import without_recycling
from fleetwarden.domain.actions import OutboxRecord
from fleetwarden.domain.errors import FleetError
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.rollouts.coexistence import in_rollout
from fleetwarden.ports.observation import FleetObserver
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
SLOW_MIN_S = 10.0  # minimum threshold for a slow observer, however short the interval


def _condition(observed: ObservedService | None) -> object:
    return observed and (observed.status, observed.ready, observed.existing)


def _rollouts(tx: Tx, services: Sequence[Service]) -> Sequence[OutboxRecord]:
    stepped = [service.name for service in services if service.capabilities.stepped]
    if len(stepped) == 1:
        return list(filter(None, [tx.outbox.rollout_of(stepped[0])]))
    return tx.outbox.rollouts() if stepped else ()


class Observation:
    """One round of observation: its start time (store clock), results, and failed or slow observers.

    `told` holds the status derived from alerts for services without an observer. It is not evidence of counts or
    versions.
    """

    def __init__(
        self,
        at: Micros,
        seen: Mapping[str, ObservedService],
        failed: Mapping[str, str],
        errors: Mapping[str, str] = {},
        told: Mapping[str, ObservedService] = {},
        slow: Mapping[str, str] = {},
    ) -> None:
        self.told = told
        self.at = at
        self.seen = seen
        self.failed = failed
        self.errors = errors
        self.slow = slow

    def of(self, name: str) -> ObservedService | None:
        """Return the service's observed state, falling back to its alert-derived state."""
        return self.seen.get(name) or self.told.get(name)


class ObservationCollector:
    """Queries all of this plane's observers in one call.

    Results older than `max_age_s` are discarded, whatever the cause (a cache, a stuck probe). An observer that takes
    longer than `slow_s` is reported as slow, if a `clock` is given. `published` reads other hosts' observations, in the
    transaction that supplies the time.
    """

    def __init__(
        self,
        store: Store,
        observers: Iterable[FleetObserver],
        *,
        max_age_s: float,
        clock: Clock | None = None,
        slow_s: float = SLOW_MIN_S,
        published: Callable[[Tx, Sequence[Service]], Mapping[str, ObservedService]] | None = None,
        busy: BusyMonitor | None = None,
    ) -> None:
        self._store = store
        self._max_age: Micros = int(max_age_s * SECOND)
        self._published = published
        self._clock = clock
        self._slow_s = max(slow_s, SLOW_MIN_S)
        self.observers = tuple(observers)
        self.allowances = StartAllowances(store)
        self.busy = busy or BusyMonitor()
        self.on_change: Callable[[], None] = lambda: None  # called after a service's condition has changed
        self._lock = Lock()
        self._last: dict[str, ObservedService] = {}
        self._updated: set[str] = set()

    def observe(self, services: Sequence[Service]) -> Observation:
        """Observe these services. If several observers report one, the freshest result wins.

        Raises StoreUnavailable if the store's time cannot be read.
        """
        at, elsewhere, rollouts = self._store.read(
            lambda tx: (tx.now(), self._of_others(tx, services), _rollouts(tx, services))
        )
        seen = {
            name: observed for name, observed in elsewhere.items() if at - self._max_age <= observed.observed_at <= at
        }
        failed: dict[str, str] = {}
        errors: dict[str, str] = {}
        slow: dict[str, str] = {}
        for observer in self.observers:
            covered = [service for service in services if service.substrate in observer.substrates]
            if not covered:
                continue
            began = self._monotonic()
            try:
                results = observer.observe(covered, at)
            except FleetError as error:
                failed[observer.name], errors[observer.name] = str(error), type(error).__name__
                continue
            except Exception as error:  # a third-party observer must not break the others
                log.exception("observer failed", observer=observer.name)
                failed[observer.name] = f"{type(error).__name__}: {error}"
                errors[observer.name] = type(error).__name__
                continue
            if (took := self._monotonic() - began) > self._slow_s:
                slow[observer.name] = f"its last response took {took:.0f} s, more than {self._slow_s:.0f} s"
            for name, observed in self._evidence(observer.name, covered, results, at).items():
                known = seen.get(name)
                if known is None or observed.observed_at > known.observed_at:
                    seen[name] = observed
        seen |= without_recycling(self._store, seen)
        seen |= self.allowances.applied(services, seen)
        rolling = {record.request.target: record for record in rollouts}
        seen |= {name: in_rollout(seen[name], record) for name, record in rolling.items() if name in seen}
        seen |= self.busy.applied(services, seen)
        served = {substrate for observer in self.observers for substrate in observer.substrates}
        from_alerts = self._from_alerts(
            [service for service in services if service.name not in seen and service.substrate not in served], at
        )
        blind = {name for observer in self.observers if observer.name in failed for name in observer.substrates}
        observation = Observation(at, seen, failed, errors, from_alerts, slow)
        if self._remember(services, observation, blind):
            self.on_change()
        return observation

    def _remember(self, services: Sequence[Service], observation: Observation, blind: set[str]) -> bool:
        """Keep each service's result for `last`, and return whether the condition of any has changed."""
        changed = False
        with self._lock:
            for service in services:
                before = self._last.get(service.name)
                if (known := observation.of(service.name)) is not None:
                    self._last[service.name] = known
                elif service.substrate in blind:  # `status` must not go on showing it as up
                    self._last.pop(service.name, None)
                self._updated.add(service.name)
                changed = changed or _condition(before) != _condition(self._last.get(service.name))
        return changed

    def _from_alerts(self, unseen: Sequence[Service], at: Micros) -> Mapping[str, ObservedService]:
        """Derive state from alerts for the services that have no observer.

        This does not cover services whose observer failed. Raises StoreUnavailable.
        """
        if not unseen:
            return {}
        return self._store.read(lambda tx: observed_from_events(tx, unseen, at, self._max_age))

    def _monotonic(self) -> float:
        return 0.0 if self._clock is None else self._clock.monotonic()

    def _of_others(self, tx: Tx, services: Sequence[Service]) -> Mapping[str, ObservedService]:
        return {} if self._published is None else self._published(tx, services)

    def _evidence(
        self, observer: str, services: Sequence[Service], answers: Mapping[str, ObservedService], at: Micros
    ) -> Mapping[str, ObservedService]:
        """Keep results that were requested, are fresh and are dated no later than `at`.

        An invalid result proves nothing, so its service stays unobserved.
        """
        names = {service.name for service in services}
        kept: dict[str, ObservedService] = {}
        for name, observed in answers.items():
            if name in names and observed.name == name and at - self._max_age <= observed.observed_at <= at:
                uncounted = observed.existing < observed.ready  # a custom observer may omit it; a ready replica exists
                kept[name] = msgspec.structs.replace(observed, existing=observed.ready) if uncounted else observed
            else:
                log.warning("no evidence", observer=observer, service=name, age_us=at - observed.observed_at)
        return kept

    def asked(self, services: Sequence[Service]) -> dict[str, frozenset[str]]:
        """Return the observers that cover these services, with their substrates."""
        used = {service.substrate for service in services}
        return {observer.name: observer.substrates for observer in self.observers if observer.substrates & used}

    def observe_one(self, service: Service) -> ObservedService | None:
        """Observe one service, using alerts if it has no observer."""
        return self.observe([service]).of(service.name)

    def seen(self, service: Service) -> ObservedService | None:
        """Observe one service without using alerts, as required for settling outcomes."""
        return self.observe([service]).seen.get(service.name)

    def last(self) -> Mapping[str, ObservedService]:
        """Return each service's cached observation, for display. It may be stale."""
        with self._lock:
            return dict(self._last)

    def take_updated(self) -> set[str]:
        """Return the services whose entry in `last` may have changed since the previous call. It has one caller."""
        with self._lock:
            updated, self._updated = self._updated, set()
        return updated

    def last_of(self, name: str) -> ObservedService | None:
        """Return a service's last observation, without copying all of `last`."""
        return self._last.get(name)

"""Send one critical notification per outage of a service; later ones of the same outage are errors.

An outage ends when a watch succeeds with all replicas ready, or when the service has stayed up for five minutes.  A
crash loop is up for moments, so one healthy observation is not enough.  An outage that lasts pages again every four
hours.
"""

from __future__ import annotations

from collections.abc import Collection

from fleetwarden.controllers.observation.collector import SOURCE as FROM_ALERTS
from fleetwarden.controllers.observation.collector import Observation
from fleetwarden.domain.fleet import ServiceStatus
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.ports.stores import Store, Tx

__all__ = ["OutageTracker", "end_outages", "page_severity"]

FACT = "paged_outages"  # by service: the time of the last critical notification
REPEAT_AFTER: Micros = 4 * 3600 * SECOND
STABLE_AFTER: Micros = 300 * SECOND
SERVICES_MAX = 500  # bounds the stored document; a service that drops out pages once more


def page_severity(tx: Tx, service: str, severity: str = "critical", *, causes: Collection[str] = ()) -> str:
    """The severity for a notification about an outage, which the caller writes in this transaction.

    `causes`: services whose own outage explains this one.
    """
    if severity != "critical":
        return severity
    paged = _paged(tx)
    if not paged.keys().isdisjoint((service, *causes)):
        return "error"
    newest = sorted(paged.items(), key=lambda entry: entry[1])[-SERVICES_MAX:]
    tx.facts.put(FACT, {**dict(newest), service: tx.now()})
    return severity


def end_outages(tx: Tx, services: Collection[str]) -> None:
    """The next failure of these services pages again."""
    paged = _paged(tx)
    if not paged.keys().isdisjoint(services):
        tx.facts.put(FACT, {name: at for name, at in paged.items() if name not in services})


def _paged(tx: Tx) -> dict[str, Micros]:
    return {name: at for name, at in (tx.facts.get(FACT) or {}).items() if tx.now() - at < REPEAT_AFTER}


class OutageTracker:
    """Ends the outages of services that recover without a successful watch."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._up_since: dict[str, Micros] = {}

    def observe(self, observation: Observation) -> None:
        """Raises StoreUnavailable."""
        stable = []
        for name, paged_at in self._store.read(_paged).items():
            observed = observation.of(name)
            if observed is None:
                continue
            if observed.status is not ServiceStatus.UP:
                self._up_since.pop(name, None)
                continue
            since = self._up_since.get(name, 0)
            if since < paged_at:
                self._up_since[name] = observation.at
            elif observation.at - since >= STABLE_AFTER or observed.source == FROM_ALERTS:  # a resolution is sent once
                stable.append(name)
        if stable:
            self._store.transact("end_outages", lambda tx: end_outages(tx, stable))

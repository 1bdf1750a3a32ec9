"""The scope, liveness and retention of shadow runs, which also apply with the autoscaler off."""

from typing import Final

from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.identifiers import Micros
from fleetwarden.ports.shadows import SHADOW_KEPT
from fleetwarden.ports.stores import Store, Tx

SEEN_FACT: Final = "shadow.seen"


def in_shadow(service: Service) -> bool:
    """Whether its scaling block is evaluated without being acted on."""
    return service.scaling is not None and (service.mode is Mode.OBSERVE or service.scaling.controller_mode != NATIVE)


def last_seen(tx: Tx) -> Micros:
    """Return the last liveness mark of the open runs, or 0 if there is none."""
    known = tx.facts.get(SEEN_FACT)
    return known if isinstance(known, int) else 0


def prune(store: Store) -> int:
    """Delete runs past their retention, in batches. An idle pass only reads. Raises StoreUnavailable."""
    due = store.read(_due)
    return store.transact("prune_shadow", lambda tx: tx.shadows.prune(tx.now() - SHADOW_KEPT)) if due else 0


def _due(tx: Tx) -> bool:
    oldest = tx.shadows.oldest()
    return oldest is not None and oldest < tx.now() - SHADOW_KEPT

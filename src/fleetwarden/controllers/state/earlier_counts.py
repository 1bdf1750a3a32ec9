"""Return a service to its earlier replica count after a timed override, if no file declares a count to return to."""

from fleetwarden.domain.fleet import Service
from fleetwarden.domain.reconciliation.overrides import Override
from fleetwarden.ports.desired import OverrideDraft
from fleetwarden.ports.stores import Tx


def lacks_count(service: Service) -> bool:
    """Whether neither a file nor an autoscaler sets the service's count."""
    return service.replicas_unmanaged and service.scaling is None


def earlier_count(tx: Tx, service: Service, observed: int | None) -> int | None:
    """Return the count to remember for a new timed override, if any. It inherits that of the override it replaces."""
    if not lacks_count(service):
        return None
    remembered = [_count_before(tx, each) for each in tx.service_overrides.active([service.name])]
    baseline = tx.baselines.of(service.name)
    counts = (*remembered, baseline and baseline.replicas, observed)
    return next((count for count in counts if isinstance(count, int)), None)


def remember_count(tx: Tx, override: Override, count: int) -> None:
    tx.facts.put(_name(override), {"override": override.seq, "count": count})


def _count_before(tx: Tx, override: Override) -> int | None:
    """Return the count that was remembered for this override, if any."""
    fact = tx.facts.get(_name(override))
    return int(fact["count"]) if fact is not None and fact["override"] == override.seq else None


def return_to_count(tx: Tx, ended: Override) -> None:
    """Let an override of the same author keep the earlier count, as after a scale. Policy judges that scale."""
    count = _count_before(tx, ended)
    if count is None or count == ended.replicas:
        return
    reason = "the count from before a timed override"
    draft = OverrideDraft(service=ended.service, replicas=count, state=None, reason=reason, by=ended.by, until=None)
    tx.service_overrides.put(draft)


def _name(override: Override) -> str:
    return f"count_before:{override.service}"

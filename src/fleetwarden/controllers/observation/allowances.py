"""Apply the start allowance to observations. A fleet without a starting replica that may hold data costs no read."""

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.domain.actions import Kind, Revision
from fleetwarden.domain.availability.allowance import allowance_s, with_allowance
from fleetwarden.domain.fleet import ObservedInstance, ObservedService, Service, ServiceStatus
from fleetwarden.ports.pages import Page
from fleetwarden.ports.stores import Store, Tx

RESTARTS_READ = 10


class StartAllowances:
    """Remembers which services have a volume, since a service is often observed without its dependencies."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._with_volume: set[str] = set()
        self._needs: dict[str, Sequence[str]] = {}

    def needs_volume(self, service: Service) -> bool:
        """Whether a direct or indirect dependency has been seen with a volume."""
        needed = list(service.depends_on)
        for name in needed:  # grows while it is walked
            needed += [each for each in self._needs.get(name, ()) if each not in needed]
        return not self._with_volume.isdisjoint(needed)

    def applied(self, services: Sequence[Service], seen: Mapping[str, ObservedService]) -> dict[str, ObservedService]:
        """Apply the start allowance, and return the affected observations. Raises StoreUnavailable."""
        self._with_volume.update([name for name, observed in seen.items() if observed.has_volume])
        self._needs.update({each.name: each.depends_on for each in services if each.depends_on})
        starting = []
        for service in services:
            if (observed := seen.get(service.name)) is None or observed.status is ServiceStatus.UP:
                continue
            needs = observed.needs_volume or self.needs_volume(service)
            allowed = allowance_s(service.rollout, has_volume=observed.has_volume, needs_volume=needs, release=True)
            if allowed and any(each.starting_since is not None for each in observed.instances):
                starting.append((service, replace(observed, needs_volume=needs)))
        if not starting:
            return {}
        return self._store.read(
            lambda tx: {each.name: _apply_allowance(tx, each, observed) for each, observed in starting}
        )


def _apply_allowance(tx: Tx, service: Service, observed: ObservedService) -> ObservedService:
    history = tx.releases.of(service.name)
    new = history.watched  # its first ready replica does not show that the others have finished migrating
    served = (*(each for each in observed.revisions if not (new and new.revision.matches(each))), *history.ready)
    restarts = tx.outbox.list(Page(target=service.name, kind=Kind.RESTART, limit=RESTARTS_READ))
    observed = with_allowance(service, observed, served, restarts)

    def judged(replica: ObservedInstance) -> ObservedInstance:
        """Let a fix interrupt a start that may never end, unless the replica says that it is making progress."""
        revision = Revision(version=replica.version, definition=observed.template or replica.definition)
        if replica.protected and not replica.reports_recovery and history.is_back_on_changed_data(revision):
            return replace(replica, yields_to_fix=True)
        return replica

    return replace(observed, instances=tuple(map(judged, observed.instances)))

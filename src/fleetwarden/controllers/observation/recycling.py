"""Tell a worker that exits by design from a release that quits: only the first did so in an accepted release too."""

from collections.abc import Mapping

from msgspec.structs import replace

from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.lifecycles import Phase
from fleetwarden.domain.releases.history import History, Release
from fleetwarden.ports.stores import Store

_UNJUDGED = (Phase.ROLLING, Phase.WATCHING, Phase.SUPERSEDED)


def without_recycling(store: Store, seen: Mapping[str, ObservedService]) -> dict[str, ObservedService]:
    """Return the observations of workers that exit by design, counting only crashes as `restarts`.

    Raises StoreUnavailable.
    """
    names = [name for name, observed in seen.items() if observed.recycling]
    histories = store.read(lambda tx: [tx.releases.of(name) for name in names]) if names else ()
    return {
        each.service: _crashes_only(seen[each.service]) for each in histories if _by_design(each, seen[each.service])
    }


def _by_design(history: History, observed: ObservedService) -> bool:
    releases = (each for each in history.effective if any(map(each.revision.matches, observed.recycling)))
    return any(map(_is_accepted, releases))


def _is_accepted(release: Release) -> bool:
    doubtful = release.failure or release.failed_elsewhere or release.phase in _UNJUDGED
    return release.accepted or release.phase is Phase.KEPT or not doubtful


def _crashes_only(observed: ObservedService) -> ObservedService:
    replicas = (each if each.crashes is None else replace(each, restarts=each.crashes) for each in observed.instances)
    return replace(observed, instances=tuple(replicas))

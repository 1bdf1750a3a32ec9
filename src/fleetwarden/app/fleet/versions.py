"""Read-only view of a service's deployable versions, running versions and version history."""

from __future__ import annotations

from collections.abc import Collection

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.fleet.status import FleetViews
from fleetwarden.app.fleet.timeline import TimelineEntry, timeline
from fleetwarden.app.serializers import Item
from fleetwarden.controllers.state.names import version_names
from fleetwarden.controllers.state.versions import redeploy_refusal, rolled_back
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import rfc3339, show_id
from fleetwarden.domain.rollouts import versions
from fleetwarden.domain.rollouts.releases import History
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store
from fleetwarden.ports.versions import RanVersion

__all__ = ["VersionViews"]

HISTORY_MAX = 100


class VersionViews:
    """Looks up one service's versions."""

    def __init__(self, store: Store, configuration: ConfigurationSource, fleet: FleetViews) -> None:
        self._store = store
        self._configuration = configuration
        self._fleet = fleet

    def of(self, caller: Caller, name: str) -> Item:
        """`{service, declared, running, known, note, history}`, history newest first.  Raises Forbidden, NotFound."""
        require(caller, Role.VIEWER)
        service = self._configuration.current().last_good_fleet.services.get(name)
        if service is None:
            raise NotFound(f"no service {name!r} in the registry")
        now, ran, last, released = self._store.read(
            lambda tx: (
                tx.now(),
                tx.versions.of_service(name, HISTORY_MAX),
                rolled_back(tx).get(name),
                tx.releases.of(name),
            )
        )
        seen = self._fleet.seen(name, now)
        older = None if seen is None else versions.older_definition(service, seen)
        refusal = "" if last is None else redeploy_refusal(last, released, service.version)
        return {
            "service": name,
            "declared": service.version or None,
            "running": [] if seen is None else list(versions.running(seen)),
            "known": _known(service, released),
            "note": refusal or older,
            "history": [_ran(row) for row in ran],
            **({"version_names": names} if (names := self.names(caller, [name])) else {}),
        }

    def names(self, caller: Caller, services: Collection[str]) -> dict[str, str]:
        """The short names of these services' versions."""
        require(caller, Role.VIEWER)
        declared = self._configuration.current().last_good_fleet.services
        if not (own := {name for name in services if name in declared and declared[name].capabilities.runs_images}):
            return {}
        found = self._store.read(lambda tx: version_names(tx, own))
        return {version: name for each in found.values() for version, name in each.items()}

    def releases(self, caller: Caller, name: str) -> list[TimelineEntry]:
        require(caller, Role.VIEWER)
        return self._store.read(lambda tx: timeline(tx, name))


def _known(service: Service, released: History) -> list[Item]:
    if service.versions:
        return [{"version": name, "irreversible": version.irreversible} for name, version in service.versions.items()]
    names = dict.fromkeys((service.version, *(revision.version for revision in released.ready)))
    return [{"version": name, "irreversible": False} for name in names if name]


def _ran(version: RanVersion) -> Item:
    return {
        "at": rfc3339(version.at),
        "version": version.version,
        "before": version.before or None,
        "kind": version.kind,
        "complete": version.complete,
        "action_id": show_id("X", version.action_seq),
    }

"""Read-only view of a service's deployable versions, running versions and version history."""

from collections.abc import Callable, Collection, Mapping
from functools import partial

import structlog
from msgspec.structs import replace

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.fleet.release_history import release_entries
from fleetwarden.app.fleet.status import FleetViews
from fleetwarden.app.fleet.timeline import TimelineEntry, timeline
from fleetwarden.app.serializers import Item
from fleetwarden.controllers.state.names import version_names
from fleetwarden.controllers.state.versions import redeploy_refusal, rolled_back
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import FleetError, NotFound
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import rfc3339, show_id
from fleetwarden.domain.releases import versions
from fleetwarden.domain.releases.differences import RevisionSettings
from fleetwarden.domain.releases.history import History, Release
from fleetwarden.domain.releases.rollback import as_observed
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.versions import RanVersion

log = structlog.get_logger(__name__)
HISTORY_MAX = 100


class VersionViews:
    """Looks up one service's versions."""

    def __init__(
        self,
        store: Store,
        configuration: ConfigurationSource,
        fleet: FleetViews,
        settings_of: Callable[[Service, Collection[Revision]], Mapping[Revision, RevisionSettings]],
    ) -> None:
        self._settings_of = settings_of
        self._store = store
        self._configuration = configuration
        self._fleet = fleet

    def of(self, caller: Caller, name: str) -> Item:
        """Return a service's declared, running, known and past versions. Raises Forbidden or NotFound.

        The form is `{service, declared, running, known, note, history}`, with the history newest first.
        """
        require(caller, Role.VIEWER)
        service = self._service(name)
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

    def changes(self, caller: Caller, name: str) -> Item:
        """Return a service's releases by any tool, newest first, as `{service, synced_by, items}`.

        Raises Forbidden or NotFound.
        """
        require(caller, Role.VIEWER)
        service = self._service(name)
        now, history, ran = self._store.read(
            lambda tx: (tx.now(), tx.releases.of(name), tx.versions.of_service(name, HISTORY_MAX))
        )
        seen = self._fleet.seen(name, now)
        releases = history.effective or ([] if seen is None else _unrecorded(history, service, seen))
        return {
            "service": name,
            "synced_by": (seen and seen.synced_by) or None,
            "items": release_entries(releases, ran, partial(self._kept_settings, service)),
        }

    def _kept_settings(self, service: Service, revisions: Collection[Revision]) -> Mapping[Revision, RevisionSettings]:
        """Return the settings of these revisions, or {} on a failure, so that releases can still be listed."""
        try:
            return self._settings_of(service, revisions)
        except FleetError as error:
            log.info("settings not read", service=service.name, error=str(error))
            return {}

    def _service(self, name: str) -> Service:
        service = self._configuration.current().last_good_fleet.services.get(name)
        if service is None:
            raise NotFound(f"no service {name!r} in the registry")
        return service

    def names(self, caller: Caller, services: Collection[str]) -> dict[str, str]:
        """The short names of these services' versions."""
        require(caller, Role.VIEWER)
        declared = self._configuration.current().last_good_fleet.services
        if not (own := {name for name in services if name in declared and declared[name].capabilities.runs_images}):
            return {}
        found = self._store.read(lambda tx: version_names(tx, own))
        return {version: name for each in found.values() for version, name in each.items()}

    def releases(self, caller: Caller, name: str) -> list[TimelineEntry]:
        """The service's versions with their last releases, newest first.  Raises Forbidden, NotFound."""
        require(caller, Role.VIEWER)
        service = self._service(name)

        def read(tx: Tx) -> list[TimelineEntry]:
            history, seen = tx.releases.of(name), self._fleet.seen(name, tx.now())
            if seen is not None and not history.releases:
                history = replace(history, releases=tuple(_unrecorded(history, service, seen)))
            return timeline(tx, history, service, seen)

        return self._store.read(read)


def _unrecorded(history: History, service: Service, seen: ObservedService) -> list[Release]:
    """Return the running release before its first watch has ended, dated by the start of its oldest replica."""
    at = min((each.started_at for each in seen.instances if each.started_at), default=seen.observed_at)
    return [replace(each, at=at) for each in as_observed(history, service, seen).effective]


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

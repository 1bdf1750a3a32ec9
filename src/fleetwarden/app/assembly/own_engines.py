"""Limits the upkeep of images and snapshots to the services of this host.

A service of another host names its engine as that host sees it, usually the local socket. Here that address is this
host's engine, which may run a project of the same name.
"""

from collections.abc import Callable, Collection, Iterator

from fleetwarden.app.assembly.substrates import Substrates
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.fleet import Service
from fleetwarden.ports.substrates import SnapshotKeeper
from fleetwarden.ports.updates import ImageChange


class OwnEngines:
    def __init__(self, substrates: Substrates, is_here: Callable[[Service], bool]) -> None:
        self._substrates, self._is_here = substrates, is_here

    def image_changes(self, verified: Service, released: Collection[Revision]) -> Iterator[ImageChange]:
        return self._substrates.image_changes(verified, released) if self._is_here(verified) else iter(())

    def expired_images(self, service: Service) -> Iterator[ImageChange]:
        return self._substrates.expired_images(service) if self._is_here(service) else iter(())

    def snapshot_keeper(self, service: Service) -> SnapshotKeeper | None:
        return self._substrates.snapshot_keeper(service) if self._is_here(service) else None

    def harmless_changes(self, service: Service, snapshot: str) -> tuple[str, ...] | None:
        keeper = self.snapshot_keeper(service)
        return None if keeper is None else keeper.harmless_changes(service, snapshot)

    def probe_ports(self, service: Service) -> bool:
        return self._is_here(service) and self._substrates.probe_ports(service)

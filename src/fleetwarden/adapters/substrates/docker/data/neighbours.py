"""The containers of an engine that can reach one service's data: its writers, and those that mount a part of it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.data.places import Mount, Places, location, mount_at, mounts_of
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.workloads.configuration import ANONYMOUS_VOLUME
from fleetwarden.adapters.substrates.docker.workloads.container import Container

__all__ = ["Neighbours"]

PROBES = ("fleetwarden-check-", "fleetwarden-locate-")  # the checks of any snapshot, which change no data


class Neighbours:
    """As of the endpoint's latest list. `own` is a container of the service, and `paths` are its data folders.

    `ignored` are the names of the plane's containers that work on this data.
    """

    def __init__(
        self, endpoint: Endpoint, own: Container, paths: Sequence[str], places: Places, ignored: Sequence[str]
    ) -> None:
        self._endpoint, self._places, self._ignored = endpoint, places, ignored
        self._own_mounts = [mount for path in paths if (mount := mount_at(own, path)) is not None]
        self.folders = list(filter(None, (location(own, path) for path in paths)))

    def writers(self, *, stopped_too: bool = False) -> list[Container]:
        def can_write(container: Container) -> bool:
            mounts = (each for each in self._mounts(container) if each.writable)
            return any(self._places.overlaps(each.source, self.folders) for each in mounts)

        return list(filter(can_write, self._containers(stopped_too=stopped_too)))

    def mounted_below(self, mount: Mount) -> Iterator[tuple[str, str]]:
        """Yield each relative path below this mount that a running container has mounted, and the container's name."""
        for container in self._containers():
            for each in self._mounts(container):
                if path := self._places.relative(each.source, mount.source):
                    yield path, container.name

    def mounts_to_locate(self) -> list[Mount]:
        """The service's data mounts, and each local mount of a running container that might be the same place."""
        running = (each for container in self._containers() for each in self._mounts(container))
        candidates = filter(_may_be_an_alias, running)
        return list({each.source: each for each in (*candidates, *self._own_mounts)}.values())

    def _mounts(self, container: Container) -> list[Mount]:
        """A top-level folder of the host counts only if the service mounts it too."""
        own = {each.source for each in self._own_mounts}
        return [each for each in mounts_of(container) if each.source in own or not each.is_top_level]

    def _containers(self, *, stopped_too: bool = False) -> Iterator[Container]:
        for entry in self._endpoint.listed:
            is_probe = labels.ACTION in (entry.labels or {}) and entry.name.startswith(PROBES)
            if is_probe or entry.name in self._ignored or (entry.state == "exited" and not stopped_too):
                continue
            container = self._endpoint.inventory.details(entry)
            if container is not None and (stopped_too or container.alive):
                yield container


def _may_be_an_alias(mount: Mount) -> bool:
    """A bind mount, or a named local volume, which `device=` can put anywhere on the host."""
    named = mount.driver == "local" and not ANONYMOUS_VOLUME.fullmatch(mount.volume)
    return mount.holds_data and (named or not mount.volume)

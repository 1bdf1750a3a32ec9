"""The containers of an engine that can reach one service's data now: its writers, and those that mount a part of it."""

from collections.abc import Iterator, Sequence

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client.own_container import own_container_id
from fleetwarden.adapters.substrates.docker.data.copier import IsMember, Sharing
from fleetwarden.adapters.substrates.docker.data.places import Mount, Places, location, mount_at, mounts_of
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.workloads.configuration import ANONYMOUS_VOLUME
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.protection.layout import within

CHECKS = ("fleetwarden-check-", "fleetwarden-locate-")  # of any snapshot; they change no data


class Neighbours:
    """As of the endpoint's latest list. `own` is a container of the service, and `paths` are its data folders.

    `ignored` are the names of the plane's containers that work on this data.
    """

    def __init__(
        self, endpoint: Endpoint, own: Container, paths: Sequence[str], places: Places, ignored: Sequence[str]
    ) -> None:
        self._endpoint, self._places, self._ignored = endpoint, places, ignored
        self._mounts = {path: mount for path in paths if (mount := mount_at(own, path)) is not None}
        self._plane = own_container_id()  # it may have the folder of all Compose projects mounted
        self._folders = {path: place for path in paths if (place := location(own, path))}
        self._names = {*(each.source for each in self._mounts.values()), *places.resolved}

    def writers(self, sharing: Sharing, is_member: IsMember, *, stopped_too: bool = False) -> list[Container]:
        """Return the containers that can write to the data, but for outsiders in the parts that are known as shared.

        An outsider that mounts a folder around the service's mount is a tool, and no writer.
        """

        def can_write(container: Container, mount: Mount) -> bool:
            if is_member(container):
                return self._places.overlaps(mount.source, self._folders.values())
            if not set(self._inner(mount.source)).isdisjoint(sharing.excluded):
                return False
            exclusive = (path for path in self._folders if path not in sharing.shared)
            reached = (path for path in exclusive if self._places.overlaps(mount.source, [self._folders[path]]))
            return any(not self._places.relative(self._mounts[path].source, mount.source) for path in reached)

        near = ((each, mount) for each, mount in self._near(stopped_too=stopped_too) if mount.writable)
        return list({each.id: each for each, mount in near if can_write(each, mount)}.values())

    def aliases(self) -> dict[str, str]:
        """Return, for each mounted source that is one of the folders or a part of it, its name within that folder."""
        found = {}
        for source in {mount.source for _, mount in self._near()} if self._places.resolved else ():
            for folder in self._folders.values():
                if within(source, folder) or not self._places.overlaps(source, [folder]):
                    continue
                if way := self._places.relative(source, folder):
                    found[source] = f"{folder}/{way}"
                elif not self._places.relative(folder, source):
                    found[source] = folder
        return found

    def _inner(self, source: str) -> list[str]:
        """Return the service's paths for a place of the host that lies within its folders."""
        ways = ((path, self._places.relative(source, place)) for path, place in self._folders.items())
        return [f"{path}/{way}" for path, way in ways if way]

    def mounted_below(self, mount: Mount) -> Iterator[tuple[str, str]]:
        """Yield each relative path below this mount that a running container has mounted, and the container's name."""
        for container, each in self._near():
            if path := self._places.relative(each.source, mount.source):
                yield path, container.name

    def mounts_to_locate(self) -> list[Mount]:
        """The service's data mounts, and each local mount of a running container that might be the same place."""
        running = (each for container in self._containers() for each in mounts_of(container))
        candidates = (each for each in running if _may_be_an_alias(each) and not each.is_top_level)
        return list({each.source: each for each in (*candidates, *self._mounts.values())}.values())

    def _near(self, *, stopped_too: bool = False) -> Iterator[tuple[Container, Mount]]:
        """Yield the mounts that may overlap the data. It is cheap for all others, since a rollout repeats it."""
        for container in self._containers(stopped_too=stopped_too):
            for mount in mounts_of(container):
                if any(within(mount.source, name) or within(name, mount.source) for name in self._names):
                    yield container, mount

    def _containers(self, *, stopped_too: bool = False) -> Iterator[Container]:
        for entry in self._endpoint.listed:
            is_probe = labels.ACTION in (entry.labels or {}) and entry.name.startswith(CHECKS)
            is_ours = is_probe or entry.name in self._ignored or entry.id == self._plane
            if is_ours or (entry.state == "exited" and not stopped_too):
                continue
            container = self._endpoint.inventory.details(entry)
            if container is not None and (stopped_too or container.alive):
                yield container


def _may_be_an_alias(mount: Mount) -> bool:
    """A bind mount, or a named local volume, which `device=` can put anywhere on the host."""
    named = mount.driver == "local" and not ANONYMOUS_VOLUME.fullmatch(mount.volume)
    return mount.holds_data and (named or not mount.volume)

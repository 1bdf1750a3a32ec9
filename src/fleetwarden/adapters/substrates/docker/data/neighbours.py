"""The containers of an engine that can reach one service's data: its writers, and those that mount a part of it."""

from collections.abc import Iterator, Sequence

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client.own_container import own_container_id
from fleetwarden.adapters.substrates.docker.data.copier import IsMember, Sharing
from fleetwarden.adapters.substrates.docker.data.places import Mount, Places, location, mount_at, mounts_of
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.workloads.configuration import ANONYMOUS_VOLUME
from fleetwarden.adapters.substrates.docker.workloads.container import Container

CHECKS = ("fleetwarden-check-", "fleetwarden-locate-")  # of any snapshot; they change no data


class Neighbours:
    """As of the endpoint's latest list. `own` is a container of the service, and `paths` are its data folders.

    `ignored` are the names of the plane's containers that work on this data.
    """

    def __init__(
        self, endpoint: Endpoint, own: Container, paths: Sequence[str], places: Places, ignored: Sequence[str]
    ) -> None:
        self._endpoint, self._places, self._ignored = endpoint, places, ignored
        self._own_mounts = [mount for path in paths if (mount := mount_at(own, path)) is not None]
        self._plane = own_container_id()  # it may have the folder of all Compose projects mounted
        self._folders = {path: place for path in paths if (place := location(own, path))}

    def writers(self, sharing: Sharing, is_member: IsMember, *, stopped_too: bool = False) -> list[Container]:
        """Return the containers that can write to the data, but for outsiders in the parts that are known as theirs."""
        exclusive = [place for path, place in self._folders.items() if path not in sharing.shared]

        def can_write(container: Container) -> bool:
            sources = [each.source for each in self._mounts(container) if each.writable]
            if is_member(container):
                return any(self._places.overlaps(source, self._folders.values()) for source in sources)
            outside = (each for each in sources if set(self._inner(each)).isdisjoint(sharing.excluded))
            return any(self._places.overlaps(source, exclusive) for source in outside)

        return list(filter(can_write, self._containers(stopped_too=stopped_too)))

    def sharing(self, is_member: IsMember) -> Sharing:
        """Divide the data with the running outsiders that can write to it.

        A part that an outsider mounts on its own is that outsider's. A folder that it can write to whole is shared.
        """
        outsiders = (each for each in self._containers() if not is_member(each))
        sources = {mount.source for each in outsiders for mount in self._mounts(each) if mount.writable}
        shared = (
            path
            for path, place in self._folders.items()
            if any(self._places.overlaps(each, [place]) and not self._places.relative(each, place) for each in sources)
        )
        excluded = {path for source in sources for path in self._inner(source)}
        return Sharing(declared=False, shared=tuple(shared), excluded=tuple(sorted(excluded)))

    def _inner(self, source: str) -> list[str]:
        """Return the service's paths for a place of the host that lies within its folders."""
        ways = ((path, self._places.relative(source, place)) for path, place in self._folders.items())
        return [f"{path}/{way}" for path, way in ways if way]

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

"""The facts that protection is decided from: the containers of one engine, and what a probe has seen in them."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto
from functools import cached_property

from fleetwarden.domain.protection import names
from fleetwarden.domain.records import Record

_DEFAULT_NETWORK = "bridge"  # its containers cannot find each other by name


def within(path: str, folder: str) -> bool:
    """Whether an absolute path is the folder, or lies below it."""
    return path == folder or path.startswith(f"{folder.rstrip('/')}/")


def _lineage(path: str) -> Iterator[str]:
    """Yield a path and each folder around it, except the root."""
    while path:
        yield path
        path = path.rpartition("/")[0]


class Mount(Record):
    """A writable volume or bind mount. `source` is its path on the host."""

    destination: str
    source: str
    is_volume: bool = False


class Role(Enum):
    SERVICE = auto()
    JOB = auto()  # it is meant to end
    HELPER = auto()  # one of the plane's own


class Reach(Enum):
    """From where a container's ports can be reached, besides its networks."""

    NOWHERE = auto()
    LOOPBACK = auto()
    OTHER_HOSTS = auto()


class Workload(Record):
    """One container, as it is configured."""

    id: str
    name: str
    image: str
    image_id: str = ""
    project: str = ""
    service: str = ""
    service_name: str = ""  # that it would have in the registry
    selectors: tuple[str, ...] = ()
    project_folder: str = ""
    role: Role = Role.SERVICE
    is_active: bool = True  # it runs, or the plane has stopped it for a moment
    mounts: tuple[Mount, ...] = ()
    depends_on: frozenset[str] = frozenset()  # services of its project
    networks: frozenset[str] = frozenset()
    aliases: frozenset[str] = frozenset()  # its names in those networks
    ports: frozenset[int] = frozenset()  # those that it exposes
    reach: Reach = Reach.NOWHERE
    words: frozenset[str] = frozenset()  # see `names.words_in`
    database_hosts: tuple[str, ...] = ()  # see `names`, also for the next
    indirect_addresses: tuple[str, ...] = ()
    in_host_network: bool = False
    joins: frozenset[str] = frozenset()  # the ids or names of the containers whose namespaces it shares
    is_removed_at_stop: bool = False
    is_protected: bool = False  # by its label

    @property
    def looks_like_server(self) -> bool:
        return names.is_server(self.image, self.service or self.name) or not self.ports.isdisjoint(names.DATABASE_PORTS)

    @property
    def is_proxy(self) -> bool:
        return names.is_proxy(self.image, self.service)


class Examination(Record):
    """What a probe has seen in a container. `failure` says why the probe could not run."""

    is_server: bool = False  # by its programs or its files
    databases: int = 0  # of those that have tables
    ports: tuple[int, ...] = ()
    contacts: frozenset[str] = frozenset()  # the ids of the containers that it is connected to, or lately was
    clients: tuple[str, ...] = ()  # the addresses of connected clients that are no containers
    servers: tuple[str, ...] = ()  # the addresses of database servers that it is connected to, and are no containers
    reach: Reach = Reach.NOWHERE  # by the kind of its networks
    failure: str = ""


class Host:
    """The containers of one engine, indexed so that a question about one costs nothing for unrelated others."""

    def __init__(self, workloads: Iterable[Workload]) -> None:
        self.by_id = {each.id: each for each in workloads}
        self._projects = defaultdict[str, list[Workload]](list)
        self._by_alias = defaultdict[str, list[Workload]](list)
        self._by_word = defaultdict[str, list[Workload]](list)
        self._joining = defaultdict[str, list[Workload]](list)
        self._by_network = defaultdict[str, list[Workload]](list)
        self._mounted = defaultdict[str, list[tuple[Workload, Mount]]](list)  # by each folder around the source
        self._project_folders = defaultdict[str, set[str]](set)  # likewise
        for each in self.by_id.values():
            self._index_workload(each)

    def _index_workload(self, workload: Workload) -> None:
        if workload.project:
            self._projects[workload.project].append(workload)
        keys = (self._by_alias, workload.aliases), (self._by_word, workload.words), (self._joining, workload.joins)
        for index, own in (*keys, (self._by_network, workload.networks - {_DEFAULT_NETWORK})):
            for name in own:
                index[name].append(workload)
        for mount in workload.mounts:
            for folder in _lineage(mount.source):
                self._mounted[folder].append((workload, mount))
        for folder in _lineage(workload.project_folder):
            self._project_folders[folder].add(workload.project_folder)

    def project_of(self, workload: Workload) -> Sequence[Workload]:
        """Return the containers of its Compose project, with itself, or nothing if it has no project."""
        return self._projects.get(workload.project, ())

    def resolved(self, name: str, asker: Workload) -> list[Workload]:
        """Return the containers that a host name stands for. One of the asker's own project hides any other."""
        named = [each for each in self._by_alias.get(name, ()) if each.id != asker.id]
        own = [each for each in named if asker.project and each.project == asker.project]
        return own or [each for each in named if not asker.networks.isdisjoint(each.networks)]

    def named_by(self, workload: Workload) -> list[Workload]:
        """Return the containers that its settings name."""
        return [each for word in sorted(workload.words) for each in self.resolved(word, workload)]

    def naming(self, workload: Workload) -> list[Workload]:
        """Return the containers whose settings name it."""
        mentions = ((alias, each) for alias in sorted(workload.aliases) for each in self._by_word.get(alias, ()))
        return [each for alias, each in mentions if workload in self.resolved(alias, each)]

    def reaching(self, workload: Workload) -> list[Workload]:
        """Return the other containers that can reach it by name."""
        found = (each for network in sorted(workload.networks) for each in self._by_network.get(network, ()))
        return list({each.id: each for each in found if each.id != workload.id}.values())

    @cached_property
    def servers(self) -> list[Workload]:
        """The services whose names or ports are those of a database server."""
        return [each for each in self.by_id.values() if each.role is Role.SERVICE and each.looks_like_server]

    def joining(self, workload: Workload) -> list[Workload]:
        """Return the containers that share one of its namespaces."""
        return [each for name in (workload.id, workload.name) for each in self._joining.get(name, ())]

    def mounting(self, folder: str, aliases: Mapping[str, str] = {}) -> list[tuple[Workload, str]]:
        """Return who has mounted a folder of the host or a part of it, each with the way to that part or "".

        `aliases` gives, for a source that is another name of such a place, the name within the folder.
        """
        found = [(each, mount.source) for each, mount in self._mounted.get(folder, ())]
        for source, name in aliases.items():
            same = (each for each, mount in self._mounted.get(source, ()) if mount.source == source)
            found += [(each, name) for each in same if within(name, folder)]
        return [(each, name.removeprefix(folder).removeprefix("/")) for each, name in found]

    def has_volumes_in(self, folder: str) -> bool:
        """Whether the engine keeps volumes below this folder."""
        return any(mount.is_volume and mount.source != folder for _, mount in self._mounted.get(folder, ()))

    def projects_in(self, folder: str) -> set[str]:
        """Return the folders of the Compose projects at or below this folder."""
        return self._project_folders.get(folder, set())

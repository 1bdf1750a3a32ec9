"""The containers of an engine: one list call, plus an inspection of each container that has changed.

An inspection is reused only while the event stream is connected, no event has named the container, and its list entry
is the same. A whole list is reused only until the next event, and while the engine confirms every state in it.
For a repair or a rollout, the last list is brought up to date from the entries of a few containers.
"""

import json
import re
from collections.abc import Callable, Collection, Iterable, Sequence
from time import monotonic

import msgspec

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client.engine import STREAM_IDLE_S, Engine, Json
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.last_list import LastList

EXITED_S = 30  # an exited container is inspected again, in case somebody has failed to start it
WHOLE_LIST_S = 15.0  # how long a rollout goes without the whole list, in case an event was lost
REREAD_MAX = 32  # entries; a repair that needs more reads the whole list
_FULL_ID = re.compile("[0-9a-f]{64}")
_NOT_RUNNING = '{"status": ["created", "restarting", "removing", "paused", "exited", "dead"]}'
_NOT_HEALTHY = '{"status": ["running"], "health": ["starting", "unhealthy"]}'


class _Network(msgspec.Struct):
    endpoint: str = msgspec.field(name="EndpointID", default="")  # new with every start
    address: str = msgspec.field(name="IPAddress", default="")
    ipv6_address: str = msgspec.field(name="GlobalIPv6Address", default="")
    hardware_address: str = msgspec.field(name="MacAddress", default="")


class _Networks(msgspec.Struct, rename="pascal"):
    networks: dict[str, _Network] | None = None


class _HostConfig(msgspec.Struct, rename="pascal"):
    network_mode: str = ""


class Listed(msgspec.Struct, rename="pascal"):
    """An entry of the container list."""

    id: str
    names: list[str] | None
    image: str
    state: str
    status: str  # such as "Up 3 minutes (healthy)"
    host_config: _HostConfig | None = None  # Podman omits it
    labels: dict[str, str] | None = None
    ports: list[Json] | None = None
    network_settings: _Networks | None = None
    image_id: str = msgspec.field(name="ImageID", default="")

    @property
    def name(self) -> str:
        """The container's own name, ignoring the names of the form /parent/alias that legacy links add."""
        return next((name[1:] for name in self.names or () if name.count("/") == 1), self.id)

    @property
    def spec(self) -> DockerSpec:
        """The spec that selects the container's workload."""
        return labels.specs_of(self.name, self.labels or {})[-1]

    @property
    def condition(self) -> str:
        """The container's health or exit code, as shown in parentheses in its status, or ""."""
        return self.status.partition("(")[2].partition(")")[0]

    @property
    def serving(self) -> bool:
        return self.state == "running" and self.condition in ("", "healthy")

    @property
    def linked_from(self) -> list[str]:
        return [name.split("/")[1] for name in self.names or () if name.count("/") == 2]

    @property
    def addresses(self) -> set[str]:
        networks = self.network_settings.networks if self.network_settings else None
        return {network.address for network in (networks or {}).values()}

    @property
    def all_addresses(self) -> set[str]:
        """The container's IPv4, IPv6 and hardware addresses."""
        networks = (self.network_settings.networks if self.network_settings else None) or {}
        return {
            at for each in networks.values() for at in (each.address, each.ipv6_address, each.hardware_address) if at
        }

    @property
    def is_healer(self) -> bool:
        return self.state == "running" and "autoheal" in self.image.rpartition("/")[2].partition(":")[0]

    @property
    def network_owner(self) -> str:
        """The id or name of the container whose network this container shares, or ""."""
        kind, _, reference = (self.host_config or _HostConfig()).network_mode.partition(":")
        return reference if kind == "container" else ""

    def uses_network_of(self, other: Container) -> bool:
        return self.network_owner in (other.id, other.name)


def jobs_among(listed: Iterable[Listed]) -> set[DockerSpec]:
    """The workloads that are meant to end: those labelled so, and those whose completion a Compose service awaits."""
    jobs: set[DockerSpec] = set()
    for entry in listed:
        found = entry.labels or {}
        needs = labels.dependencies(found)
        jobs.update(spec for spec, condition in needs.items() if condition == labels.COMPLETED)
        if labels.declared_job(found):
            jobs.update(labels.specs_of(entry.name, found))
    return jobs


def _filters_of(spec: DockerSpec) -> Json:
    """Return the filters of a list that has the workload's containers, and may have others."""
    if spec.service:
        return {"label": [f"{labels.COMPOSE}project={spec.project}", f"{labels.COMPOSE}service={spec.service}"]}
    return {"name": [spec.container]}


_LIST = msgspec.json.Decoder(list[Listed])


class Inventory:
    """Lists and inspects an engine's containers, and caches the inspections.

    `with_health` applies a declared health check to every container that is returned, and `version_of` gives its
    version.
    """

    def __init__(
        self,
        engine: Engine,
        with_health: Callable[[Container], Container] = lambda each: each,
        version_of: Callable[[Container], str] = lambda each: each.version,
    ) -> None:
        self._with_health, self._version_of = with_health, version_of
        self._engine = engine
        self._caching = False
        # Invalidation drops the inner dict, so an inspection that raced with an event is stored where nobody reads.
        self._cache: dict[str, dict[str, tuple[object, Container]]] = {}
        self._omitted: dict[str, tuple[_HostConfig, bool]] = {}  # by id; they never change
        self._reusable: dict[object, tuple[float, Sequence[Listed]]] = {}  # by the states that confirm it
        self._last = LastList[Listed]()
        self.probes: Sequence[Listed] = ()  # the helpers of port probes in the last whole list, which omits them

    def confirmed_list(self) -> Sequence[Listed]:
        """List the containers, reusing the previous list if the same ones are stopped or not healthy.

        With the containerd image store, each container that a list returns costs the engine milliseconds of CPU.
        """
        states = frozenset((each.id, each.state, each.condition) for each in self._not_serving())
        if (kept := self._reusable.get(states)) is not None and monotonic() < kept[0]:
            return kept[1]
        slot = self._reusable = {}
        slot[states] = monotonic() + STREAM_IDLE_S, self._list()
        return slot[states][1]

    def list_for_repair(self, own: Collection[str]) -> Sequence[Listed] | None:
        """Return the last list, brought up to date, if one of the containers with these ids is stopped or not healthy.

        The engine is asked for these containers, those that events have named, all that are stopped or not healthy,
        and the newest. So even without its event, a new container or a change of state is seen.
        None means that the caller needs the whole list, as it does after a creation, a removal or a renaming.
        """
        entries, changed = self._last.get()
        known = {entry.id: entry for entry in entries}
        if not self._caching or self._engine.is_podman or not known.keys() >= set(own):
            return None
        if all(known[each].serving and each not in changed for each in own):
            return None
        asked = {*own, *filter(_FULL_ID.fullmatch, changed)}
        if len(asked) > REREAD_MAX:
            return None
        fresh = {entry.id: entry for entry in self._read(filters=json.dumps({"id": sorted(asked)}))}
        if all(fresh[each].serving for each in own if each in fresh):
            return None
        fresh |= {entry.id: entry for entry in (*self._not_serving(), *self._read(limit=1))}
        expected = {entry.id for entry in entries if entry.id in asked or not entry.serving}
        same_names = all(each in known and known[each].names == entry.names for each, entry in fresh.items())
        if not same_names or not expected <= fresh.keys():
            return None
        self._reusable = {}  # no later read may return an older list
        return [fresh.get(entry.id, entry) for entry in entries]

    def list_for_rollout(self, spec: DockerSpec) -> Sequence[Listed]:
        """Return the last list, with this workload's containers and those that events have named as they are now.

        So a turn of a rollout costs the same however many other containers the engine has.
        """
        requested = self._last.begin()
        entries, changed = self._last.get(age_max_s=WHOLE_LIST_S)
        asked = set(filter(_FULL_ID.fullmatch, changed))
        if not (entries and self._caching) or self._engine.is_podman or len(asked) > REREAD_MAX:
            return self.list()
        fresh = {entry.id: entry for entry in self._read(filters=json.dumps(_filters_of(spec)))}
        own = (entry.id for entry in entries if spec in labels.specs_of(entry.name, entry.labels or {}))
        if unread := sorted(asked.union(own) - fresh.keys()):
            fresh |= {entry.id: entry for entry in self._read(filters=json.dumps({"id": unread}))}
        kept = [fresh.pop(each.id, each) for each in entries if each.id in fresh or each.id not in unread]
        listed = [*fresh.values(), *kept]
        self._last.keep(requested, listed, is_whole=False)
        self._reusable = {}  # no later read may return an older list
        return listed

    def _not_serving(self) -> Sequence[Listed]:
        return [*self._read(filters=_NOT_RUNNING), *self._read(filters=_NOT_HEALTHY)]

    def _read(self, **query: object) -> Sequence[Listed]:
        """List the engine's containers, except port probes.

        A port probe joins another container's namespaces for a moment, and must not count as its follower.
        """
        entries = _LIST.decode(self._engine.read("/containers/json", all=1, **query))
        probes = [each for each in entries if labels.PROBED in (each.labels or ())]
        if not query:
            self.probes = probes
        return [each for each in entries if each not in probes] if probes else entries

    def list(self) -> Sequence[Listed]:
        """List all containers afresh, the newest first."""
        try:
            return self._list()
        finally:
            self._reusable = {}  # no later read may return an older list

    def _list(self) -> Sequence[Listed]:
        requested = self._last.begin()
        listed, inspected = self._read(), {}
        for entry in (entry for entry in listed if entry.host_config is None):
            inspected[entry.id] = self._omitted.get(entry.id) or self._omitted_by_podman(entry.id)
            entry.host_config, checked = inspected[entry.id]
            entry.status += " (health check)" * (checked and entry.state == "running")
        self._omitted = inspected
        self._last.keep(requested, listed)
        return listed[::-1] if self._engine.is_podman else listed

    def _omitted_by_podman(self, container_id: str) -> tuple[_HostConfig, bool]:
        """Return what Podman's list omits: a container's network mode, and whether it has a health check."""
        body = self._engine.find(f"/containers/{container_id}/json") or {}
        test = (body.get("Config", {}).get("Healthcheck") or {}).get("Test")
        return msgspec.convert(body.get("HostConfig", {}), _HostConfig), test not in (None, [], ["NONE"])

    def inspect(self, container_id: str) -> Container | None:
        """A fresh inspection, or None if the container has been removed."""
        container = self._inspect(container_id)
        return container and self._with_health(container)

    def _inspect(self, container_id: str) -> Container | None:
        if (body := self._engine.find(f"/containers/{container_id}/json")) is None:
            return None
        container = Container.from_inspection(body)
        if (version := self._version_of(container)) == container.version:
            return container
        return Container.from_inspection(body | {"Config": body["Config"] | {"Image": version}})

    def details(self, entry: Listed) -> Container | None:
        """Return an inspection that is at least as recent as the list entry, from the cache if possible."""
        slot = self._cache.setdefault(entry.id, {}) if self._caching else {}
        period = monotonic() // EXITED_S if entry.state == "exited" else 0
        # Podman lists no endpoint id, so only the uptime shows a restart.
        status = entry.status if self._engine.is_podman else entry.condition
        fingerprint = (entry.names, status, entry.network_settings, period)
        if (cached := slot.get(entry.state)) is not None and cached[0] == fingerprint:
            return self._with_health(cached[1])
        container = self._inspect(entry.id)
        slot.clear()
        # No event announces a failed start.
        if (
            container is not None
            and container.health != "starting"
            and container.state != "created"
            and not container.unpaused
        ):
            slot[container.state] = (fingerprint, container)
        return container and self._with_health(container)

    def invalidate(self, container_id: str) -> None:
        self._cache.pop(container_id, None)
        self._last.changed(container_id)
        self._reusable = {}

    def reset(self, *, caching: bool) -> None:
        self._last.clear()
        self._cache, self._reusable, self._caching = {}, {}, caching

"""Give a replacement the IP addresses of its predecessor, which a proxy such as nginx may have cached.

Requesting an address would store it with the container, whose start would fail after a reboot if another had taken it.
Docker assigns the lowest free one instead, so placeholder containers occupy the lower ones during the start. They only
run `sleep` and remove themselves, also if the plane dies. A failure here never fails the action.
"""

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from ipaddress import IPv4Address, IPv4Interface, ip_network
from itertools import count, islice, takewhile
from threading import Event

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client.engine import READ_TIMEOUT_S, Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.inventory import Listed
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.rollout_state import Rollout

PLACEHOLDERS_MAX = 8  # for one network; each delays the start
IMAGES_MAX = 3  # that are tried for a `sleep` command
SETTLE_S = 10  # Docker ends the backoff of a container that has run this long
START_S = 3  # how long a stop waits for a start; within the slack that the stepper gives a stop
POLL_S = 0.15
_PLACEHOLDER: Json = {
    "Entrypoint": ["sleep", "60"],
    "User": "65534",
    "Healthcheck": {"Test": ["NONE"]},
    # Labels of the image must not make it a replica or a backend.
    "Labels": {labels.PROTECTED: "true", f"{labels.COMPOSE}project": "", "traefik.enable": "false"},
}
_CONFINED: Json = {"AutoRemove": True, "ReadonlyRootfs": True, "CapDrop": ["ALL"]}


def assigned(inspection: Json) -> dict[str, str]:
    """Return a container's dynamic IPv4 addresses, by network.

    The default bridge is left out, because it resolves no names.
    """
    return {
        name: network["IPAddress"]
        for name, network in (inspection["NetworkSettings"]["Networks"] or {}).items()
        if name != "bridge" and network.get("IPAddress") and not (network.get("IPAMConfig") or {}).get("IPv4Address")
    }


def inherited(inspection: Json) -> dict[str, str]:
    """Return the addresses of the container's predecessor, by network, as recorded in a label."""
    return dict(json.loads((inspection["Config"].get("Labels") or {}).get(labels.ADDRESSES, "{}")))


def before_stop(rollout: Rollout, container_id: str) -> dict[str, str]:
    """Return the addresses that a replica had before the rollout stopped it for a snapshot."""
    known = rollout.containers.get(container_id)
    return {} if known is None else dict(known.addresses)


def to_keep(inspection: Json, *, rollback: bool) -> dict[str, str]:
    """Return the addresses that the container's replacement should get, by network.

    A release that has crashed may have lost the addresses that its dependants know, so the inherited addresses are used
    then.
    """
    current = assigned(inspection)
    return current | inherited(inspection) if not current or (rollback and inspection["RestartCount"]) else current


def cached_by(dependants: Collection[str]) -> str:
    names = ", ".join(sorted(dependants)[:5]) + f" and {len(dependants) - 5} more" * (len(dependants) > 5)
    return f"{names} may have cached the old one, and then need{'s' * (len(dependants) == 1)} a restart"


def dependants(container: Container, listed: Sequence[Listed]) -> list[str]:
    """Return the names of the running containers that depend on this container's Compose service."""
    own = labels.specs_of(container.name, container.labels)[-1]
    return [each.name for each in listed if each.state == "running" and own in labels.dependencies(each.labels or {})]


@contextmanager
def reserved(endpoint: Endpoint, wanted: Mapping[str, str], container: Container, wait_s: float) -> Iterator[None]:
    """Reserve addresses: within this block, each network assigns its wanted address next, if it is free."""
    until = endpoint.clock.monotonic() + min(SETTLE_S, wait_s)
    freed_at = _address_freed_at(endpoint, container) if wanted else 0
    with ExitStack() as placeholders:
        for name, address in () if endpoint.engine.is_podman else wanted.items():  # Podman assigns them in turn
            with suppress(EngineError, ValueError):
                _reserve_address(endpoint, name, IPv4Address(address), container, placeholders, until, freed_at)
        yield


@contextmanager
def released(endpoint: Endpoint, container: Container, wait_s: float) -> Iterator[None]:
    """Mark the container as stopping during the block, so that address reservations wait for it.

    Otherwise a container that started meanwhile would take the freed address in place of its own.
    """
    locked = endpoint.addressing.acquire(timeout=max(0, min(START_S, wait_s)))
    endpoint.stopping.add(container.id)
    if locked:
        endpoint.addressing.release()
    try:
        yield
    finally:
        endpoint.stopping.discard(container.id)


def _address_freed_at(endpoint: Endpoint, container: Container) -> Micros:
    """Return the time at which the container or its predecessor last exited, and so freed its address.

    Return 0 if that time is unknown, or if a dependant expects the address.
    """
    last_holder = container.id if container.started_at else container.labels.get(labels.REPLACES)
    entry = next((each for each in endpoint.listed if each.id == last_holder), None)
    found = None if entry is None or dependants(container, endpoint.listed) else endpoint.inventory.details(entry)
    return 0 if found is None or found.alive else found.finished_at


def _may_know_address(endpoint: Endpoint, neighbour: Listed, freed_at: Micros) -> bool:
    """Whether the neighbour may have cached the address that was freed at `freed_at`.

    A container that has started since then, such as a database after its copy, cannot have cached it.
    """
    return not freed_at or (found := endpoint.inventory.details(neighbour)) is None or found.started_at <= freed_at


def _reserve_address(
    endpoint: Endpoint,
    name: str,
    wanted: IPv4Address,
    container: Container,
    placeholders: ExitStack,
    until: float,
    freed_at: Micros,
) -> None:
    """Fill the free addresses below `wanted` with placeholders, so that the network assigns it next.

    Wait for the neighbours that are about to free an address because they are being stopped or keep crashing.
    """
    engine, own, unusable = endpoint.engine, list[str](), set[str]()
    while True:
        stopping = set(endpoint.stopping)
        network = engine.get(f"/networks/{name}")
        holders = _address_holders(network, endpoint.listed)
        neighbours = [each for each in endpoint.listed if each.id in holders.values()]
        is_known = len(neighbours) + len(own) < len(holders)  # by a container that the list lacks
        if not (is_known or any(_may_know_address(endpoint, each, freed_at) for each in neighbours)):
            return
        below = {holder for address, holder in holders.items() if address <= wanted}
        awaited = [each for each in neighbours if each.id in below and endpoint.clock.monotonic() < until]
        leaving = {each.id for each in awaited if each.id in stopping or _just_crashed(endpoint, each)}
        if wanted in holders and holders[wanted] not in (*own, *leaving):
            if not (lost := set(_inherited_by(neighbours, name)) - holders.keys()):
                return
            above = (max(lost) + offset for offset in count(1))  # leave those to the rollbacks of their owners
            wanted = next(each for each in above if each not in holders)
        images = list(dict.fromkeys((container.image_id, *(each.image_id for each in neighbours))))[:IMAGES_MAX]
        image_id = next((each for each in images if each not in unusable), "")
        if image_id and len(own) < PLACEHOLDERS_MAX and _free_addresses_below(network, wanted, holders):
            if placeholder := _occupy(engine, network, len(own), image_id, placeholders):
                own.append(placeholder)
            else:
                unusable.add(image_id)
        elif leaving:
            endpoint.clock.wait(Event(), POLL_S)
        elif holders.get(wanted) in own:  # a neighbour took the lower address first
            _remove(engine, holders[wanted])
            return
        else:
            return


def _address_holders(network: Json, listed: Sequence[Listed]) -> dict[IPv4Address, str]:
    """Return the id of the container that has each address in the network.

    At the end of a container's stop, the engine lists it under its endpoint's id.
    """
    ids = {each.name: each.id for each in listed}
    return {
        IPv4Interface(each["IPv4Address"]).ip: ids.get(each["Name"], key) if key.startswith("ep-") else key
        for key, each in (network.get("Containers") or {}).items()
        if each["IPv4Address"]
    }


def _inherited_by(containers: Sequence[Listed], network: str) -> Iterator[IPv4Address]:
    for each in containers:
        with suppress(KeyError, TypeError, ValueError):
            yield IPv4Address(json.loads((each.labels or {})[labels.ADDRESSES])[network])


def _just_crashed(endpoint: Endpoint, neighbour: Listed) -> bool:
    if (found := endpoint.inventory.details(neighbour)) is None or not found.restart_count:
        return False
    return found.state == "restarting" or endpoint.clock.now() - found.started_at < SETTLE_S * SECOND


def _free_addresses_below(network: Json, wanted: IPv4Address, taken: Collection[IPv4Address]) -> list[IPv4Address]:
    """Return the free addresses that the network would assign before `wanted`.

    The list is empty if there are too many, or if no other container could know the wanted address.
    """
    if network.get("Driver") != "bridge" or not (used := set(map(str, taken))):
        return []
    for pool in network["IPAM"].get("Config") or ():
        if wanted in (dynamic := ip_network(pool.get("IPRange") or pool["Subnet"], strict=False)):
            subnet = ip_network(pool["Subnet"], strict=False)
            used |= {str(subnet[0]), pool.get("Gateway") or str(dynamic[dynamic[0] == subnet[0]])}
            used |= set((pool.get("AuxiliaryAddresses") or {}).values())
            lower = takewhile(lambda each: each != wanted, map(IPv4Address, dynamic))
            free = list(islice((each for each in lower if str(each) not in used), PLACEHOLDERS_MAX + 1))
            return free if len(free) <= PLACEHOLDERS_MAX else []
    return []


def _occupy(engine: Engine, network: Json, number: int, image_id: str, placeholders: ExitStack) -> str:
    """Start a placeholder, which gets the lowest free address. Returns its id, or "" if it cannot run `sleep`."""
    name = f"fleetwarden-placeholder-{network['Id'][:12]}-{number}"
    body = _PLACEHOLDER | {"Image": image_id, "HostConfig": _CONFINED | {"NetworkMode": network["Id"]}}
    _remove(engine, name)  # one that was never started does not remove itself
    placeholders.callback(_remove, engine, name)
    try:
        created = engine.write("POST", "/containers/create", body, {"name": name}, READ_TIMEOUT_S)
        engine.write("POST", f"/containers/{name}/start", None, {}, READ_TIMEOUT_S)
    except EngineError as error:
        if error.status is None:
            raise
        return ""
    return str(created["Id"])


def _remove(engine: Engine, name: str) -> None:
    with suppress(EngineError):
        engine.write("DELETE", f"/containers/{name}", None, {"force": 1, "v": 1}, READ_TIMEOUT_S)

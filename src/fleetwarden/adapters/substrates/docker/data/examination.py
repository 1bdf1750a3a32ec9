"""Probe an application's containers for what no configuration shows: whom they talk to, and which are servers."""

import ipaddress
import json
from collections.abc import Callable, Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.protection import names
from fleetwarden.domain.protection.decision import to_examine
from fleetwarden.domain.protection.facts import Facts
from fleetwarden.domain.protection.layout import Examination, Reach, Workload

PROBE_S, PROBES_AT_ONCE = 30.0, 4


def examined(endpoint: Endpoint, facts: Facts, key: str) -> Mapping[str, Examination]:
    """Probe one replica of each member, and then each container that a member is linked to. This is slow.

    `key` tells these probes from those of another action.
    """
    members = list({each.selectors[-1:]: each for each in facts.members}.values())
    found = probed(endpoint, [*members, *to_examine(facts)], key)
    further = [each for each in to_examine(replace(facts, examined=found)) if each.id not in found]
    return found | probed(endpoint, further, key)


def probed(
    endpoint: Endpoint, workloads: Sequence[Workload], key: str, *, is_urgent: bool = False
) -> dict[str, Examination]:
    """Return what a probe sees in each of these containers, by id. See `helper_containers.run` for `is_urgent`."""
    seen = side_by_side(lambda each: _probed(endpoint, each, key, is_urgent=is_urgent), workloads)
    return {each.id: found for each, found in zip(workloads, seen, strict=True)}


def stand_by(endpoint: Endpoint, workloads: Sequence[Workload], key: str) -> None:
    """Start the probes that an urgent call of `probed` will need."""
    for workload in workloads:
        with suppress(EngineError):
            if (container := endpoint.inventory.inspect(workload.id)) is not None and container.state == "running":
                body = _request(endpoint, workload, container, standby=True)
                helper_containers.launch(endpoint.engine, probe_name(workload.id, key), body)


def probe_name(container_id: str, key: str) -> str:
    return f"fleetwarden-probe-users-{container_id[:12]}-{key[-8:]}"


def _request(endpoint: Endpoint, workload: Workload, container: Container, *, standby: bool = False) -> Json:
    job = {"shared_network": container.shares_ports, "folders": [each.destination for each in workload.mounts]}
    return helper_containers.joining(endpoint.engine, container.id, "users", job | {"standby": standby})


def side_by_side[A, B](work: Callable[[A], B], items: Sequence[A]) -> list[B]:
    """Do the work on several containers at once, since their application may be down. Raises the first error."""
    with ThreadPoolExecutor(PROBES_AT_ONCE, "docker-data") as pool:
        return list(pool.map(work, items))


def _probed(endpoint: Endpoint, workload: Workload, key: str, *, is_urgent: bool) -> Examination:
    """A container that does not run has no connections, and so nothing to show."""
    try:
        container = endpoint.inventory.inspect(workload.id)
        if container is None or container.state != "running":
            return Examination()
        name, body = probe_name(container.id, key), _request(endpoint, workload, container)
        facts, failure = helper_containers.run(endpoint.engine, name, body, PROBE_S, is_urgent=is_urgent)
        if not failure and "peers" in facts:
            return _examination(endpoint, container, facts)
    except EngineError as error:
        failure = str(error)
    with suppress(EngineError):
        after = endpoint.inventory.inspect(workload.id)
        if after is None or after.state != "running":
            return Examination()
    return Examination(failure=failure or "the probe printed nothing")


def _examination(endpoint: Endpoint, container: Container, facts: Json) -> Examination:
    """Name the containers behind the addresses that a probe has reported."""
    networks = [endpoint.engine.get(f"/networks/{name}") for name in _attachments(container) if name != "none"]
    owners = {address: each.id for each in endpoint.listed for address in each.all_addresses}
    called = [(address, port) for address, port in facts["called"] if not _is_own(container, address)]
    addresses = (*facts["peers"], *facts["contacts"], *(address for address, _ in called))
    databases = ((address, port) for address, port in called if port in names.DATABASE_PORTS)
    return Examination(
        is_server=facts["is_server"],
        databases=facts["databases"],
        ports=tuple(facts["ports"]),
        contacts=frozenset(owners[each] for each in addresses if each in owners) - {container.id},
        clients=tuple(each for each in facts["peers"] if each not in owners and _is_outside(each, networks)),
        servers=tuple(f"{at}:{port}" for at, port in databases if at not in owners and _is_outside(at, networks)),
        reach=Reach.NOWHERE if all(each["Driver"] == "bridge" for each in networks) else Reach.OTHER_HOSTS,
    )


def _attachments(container: Container) -> Mapping[str, Json]:
    found: Mapping[str, Json] = json.loads(container.inspection)["NetworkSettings"]["Networks"] or {}
    return found


def _is_own(container: Container, address: str) -> bool:
    """Whether an address leads to the container itself. In a network that it shares, loopback leads to others too."""
    return ipaddress.ip_address(address).is_loopback and not container.shares_ports


def _is_outside(peer: str, networks: Collection[Json]) -> bool:
    """An address of its networks that no container has was that of one that has stopped, such as a member."""
    address = ipaddress.ip_address(peer)
    ranges = [each for network in networks for each in network["IPAM"].get("Config") or ()]
    subnets = ((ipaddress.ip_network(each["Subnet"]), each.get("Gateway")) for each in ranges)
    return not any(address in subnet and peer != (gateway or str(subnet[1])) for subnet, gateway in subnets)

"""Find the database servers that an application uses in its Compose project, and tell whether they are its own.

In doubt a database is shared, since its stop and its restore would harm any other user.
"""

import ipaddress
import json
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.data.awaited_jobs import is_one_shot
from fleetwarden.adapters.substrates.docker.data.default_paths import data_paths
from fleetwarden.adapters.substrates.docker.data.places import mounts_of
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.images import same_tag
from fleetwarden.domain.parsing.spellings import as_boolean
from fleetwarden.domain.records import Record

PREFIX = "/@"  # in a snapshot, the path /data of the Compose service db is /@db/data
PROBE_S = 30.0
_SERVER = re.compile(
    r"(?i)(^|[-_.])(db|database|pg|postgres(ql)?|postgis|pgvector|pgvecto|pgautoupgrade|timescaledb|mysql|mariadb"
    r"|mongo(db)?|redis|valkey|keydb|clickhouse|meilisearch|elasticsearch|opensearch|couchdb|influxdb)\d*($|[-_.])"
)


class Examination(Record):
    """`doubt` says what suggests another user of a database, or is "". `ports` are those that it listens on."""

    doubt: str = ""
    ports: tuple[int, ...] = ()


def service_of(container: Container) -> str:
    return container.labels.get(f"{labels.COMPOSE}service", "")


def used_by(endpoint: Endpoint, members: Sequence[Container]) -> list[Container]:
    """Return the running database servers with data that these containers of one project name or depend on."""
    own = set(map(service_of, members))
    single = (found[0] for name, found in endpoint.project_of(members[0]).items() if name not in own and not found[1:])
    servers = (each for each in single if each.state == "running" and _is_server(each) and data_paths(each))
    return [server for server in servers if any(uses(member, server) for member in members)]


def _is_server(container: Container) -> bool:
    image = container.version.partition("@")[0].rpartition("/")[2].partition(":")[0]
    return bool(_SERVER.search(image) or _SERVER.search(service_of(container)))


def uses(container: Container, database: Container) -> bool:
    """Whether a container depends on the database, or has its name in a variable or in its command."""
    if labels.specs_of(database.name, database.labels)[-1] in labels.dependencies(container.labels):
        return True
    command = json.loads(container.inspection)["Config"].get("Cmd") or ()
    return any(names_host(text, database) for text in (*container.env.values(), *command))


def names_host(text: str, database: Container) -> bool:
    aliases = (alias for network in _networks(database).values() for alias in network.get("Aliases") or ())
    names = "|".join(map(re.escape, {service_of(database), database.name, *aliases}))
    return re.search(rf"(^|//|[@=\s,;'\"])({names})(?![\w.-]|://)", text) is not None


def _networks(container: Container) -> Mapping[str, Json]:
    found: Mapping[str, Json] = json.loads(container.inspection)["NetworkSettings"]["Networks"] or {}
    return found


# Other users


def probably_own(endpoint: Endpoint, own: Container, *, in_set: bool) -> list[Container]:
    """Return the databases of a service that no configuration shows to be shared, before its application is known.

    The members of a set may have any image of the project.
    """
    project = f"{labels.COMPOSE}project"

    def may_be_member(other: Container) -> bool:
        return other.labels.get(project) == own.labels.get(project) and (in_set or same_tag(other.version, own.version))

    def is_shared(database: Container) -> bool:
        others = list(_others(endpoint, database, may_be_member))
        return bool(_own_doubt(database, _inspected_networks(endpoint, database)) or _configured_user(database, others))

    try:
        return [each for each in used_by(endpoint, [own]) if not is_shared(each)]
    except EngineError:  # a proxy may hide networks
        return []


def _inspected_networks(endpoint: Endpoint, database: Container) -> list[Json]:
    return [endpoint.engine.get(f"/networks/{name}") for name in _networks(database) if name != "none"]


def examine(endpoint: Endpoint, database: Container, is_member: Callable[[Container], bool]) -> Examination:
    """Look for other users of a database: in the configurations, in its connections and in its files."""
    try:
        networks = _inspected_networks(endpoint, database)
        others = list(_others(endpoint, database, is_member))
        if doubt := _own_doubt(database, networks) or _configured_user(database, others):
            return Examination(doubt=doubt)
        if database.state != "running":
            return Examination()
        body = helper_containers.joining(endpoint.engine, database.id, "users", {"shared_network": False})
        name = f"fleetwarden-probe-users-{database.id[:12]}"
        facts, failure = helper_containers.run(endpoint.engine, name, body, PROBE_S)
    except EngineError as error:
        return Examination(doubt=f"it cannot be examined ({error})")
    if failure or "peers" not in facts:
        return Examination(doubt=f"it cannot be examined ({failure or 'no output'})")
    if facts["databases"] > 1:
        return Examination(doubt="it has several databases")
    return Examination(doubt=_connected_user(facts, networks, others), ports=tuple(facts["ports"]))


def _others(endpoint: Endpoint, database: Container, is_member: Callable[[Container], bool]) -> Iterator[Container]:
    """Yield the engine's containers, running or not, but for the application's, its jobs and the plane's helpers."""
    entries = (each for each in endpoint.listed if labels.HELPER not in (each.labels or {}) and each.id != database.id)
    containers = list(filter(None, map(endpoint.inventory.details, entries)))
    awaited = {spec for each in containers if is_member(each) for spec in labels.dependencies(each.labels)}
    for container in containers:
        is_awaited = labels.specs_of(container.name, container.labels)[-1] in awaited
        has_run_once = container.labels.get(f"{labels.COMPOSE}oneoff") == "True" and not container.alive
        if not (is_member(container) or has_run_once or (is_awaited and is_one_shot(container, endpoint))):
            yield container


def _own_doubt(database: Container, networks: Sequence[Json]) -> str:
    project = f"{labels.COMPOSE}project"
    if as_boolean(database.labels.get(labels.PROTECTED)):
        return f"it has the label {labels.PROTECTED}"
    if database.published or database.shares_ports:
        return "it publishes a port"
    if database.auto_remove or database.namespaces:
        return "it cannot be stopped alone"
    for network in networks:
        if (network.get("Labels") or {}).get(project) != database.labels[project] or network["Driver"] != "bridge":
            return f"others can reach it in the network {network['Name']}"
    return ""


def _configured_user(database: Container, others: Sequence[Container]) -> str:
    project, networks = f"{labels.COMPOSE}project", _networks(database).keys() - {"none"}
    sources = {each.source for each in mounts_of(database) if each.writable and each.holds_data}
    for other in others:
        is_near = other.labels.get(project) == database.labels[project] or not networks.isdisjoint(_networks(other))
        joins_it = not {database.id, database.name}.isdisjoint(other.namespaces.values())
        if (is_near and uses(other, database)) or joins_it or any(each.source in sources for each in mounts_of(other)):
            return f"{other.name} uses it too"
    return ""


def _connected_user(facts: Json, networks: Sequence[Json], others: Collection[Container]) -> str:
    """Name who else is connected to a database, or has been: a script may connect only for a moment."""
    if stranger := next((peer for peer in facts["peers"] if _is_stranger(peer, networks, others)), ""):
        return f"{stranger} is connected to it"
    for other in others:
        if any(network.get("MacAddress") in facts["contacts"] for network in _networks(other).values()):
            return f"{other.name} has connected to it"
    return ""


def _is_stranger(peer: str, networks: Sequence[Json], others: Collection[Container]) -> bool:
    """An address of its networks that no other container has is a member's, which may have stopped."""
    attachments = (network for each in others for network in _networks(each).values())
    if any(peer in (each.get("IPAddress"), each.get("GlobalIPv6Address")) for each in attachments):
        return True
    address = ipaddress.ip_address(peer)
    ranges = [each for network in networks for each in network["IPAM"].get("Config") or ()]
    subnets = ((ipaddress.ip_network(each["Subnet"]), each.get("Gateway")) for each in ranges)
    return not any(address in subnet and peer != (gateway or str(subnet[1])) for subnet, gateway in subnets)


# Its data as a part of a snapshot


def paths_of(database: Container) -> list[str]:
    """Return the paths that a snapshot has for its data."""
    return [f"{PREFIX}{service_of(database)}{path}" for path in data_paths(database)]


def service_in(path: str) -> str:
    """Return the Compose service of the database that a snapshot's path belongs to, or ""."""
    return path.removeprefix(PREFIX).partition("/")[0] if path.startswith(PREFIX) else ""


def with_mounts_of(own: Container, databases: Sequence[Container]) -> Container:
    """Return the container as if it had mounted its databases' data, so that one snapshot covers it all."""
    if not databases:
        return own
    body = json.loads(own.inspection)
    mounts, declared = list(body["Mounts"] or ()), list(body["HostConfig"].get("Mounts") or ())
    for database in databases:
        its, folder = json.loads(database.inspection), PREFIX + service_of(database)
        mounts += [each | {"Destination": folder + each["Destination"]} for each in its["Mounts"] or ()]
        declared += [each | {"Target": folder + each["Target"]} for each in its["HostConfig"].get("Mounts") or ()]
    body |= {"Mounts": mounts, "HostConfig": body["HostConfig"] | {"Mounts": declared}}
    return replace(own, inspection=json.dumps(body).encode())

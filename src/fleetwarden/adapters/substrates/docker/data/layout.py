"""Describe an engine's containers as the facts that protection is decided from."""

import json
from collections.abc import Collection, Iterable

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client.engine import Json
from fleetwarden.adapters.substrates.docker.client.own_container import own_container_id
from fleetwarden.adapters.substrates.docker.data.awaited_jobs import is_one_shot
from fleetwarden.adapters.substrates.docker.data.places import writable_mounts
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.container import Container, environment_of, is_data_mount
from fleetwarden.adapters.substrates.docker.workloads.inventory import Listed, jobs_among
from fleetwarden.domain.parsing.spellings import as_boolean
from fleetwarden.domain.protection import names
from fleetwarden.domain.protection.layout import Host, Mount, Reach, Role, Workload


def host_of(endpoint: Endpoint) -> Host:
    """Return the containers of the endpoint's latest list. The result is the same object until one of them changes."""
    listed, known = endpoint.listed, endpoint.layout
    if known.listed is listed:
        return known.host
    acting, plane = endpoint.in_action(), own_container_id()
    entries = _one_for_each_replica(each for each in listed if labels.HELPER not in (each.labels or {}))
    states = {
        each.id: (each.name, each.state, frozenset(each.addresses), _is_active(each, acting))
        for each in entries
        if each.id != plane
    }
    if states != known.states:
        jobs, workloads = jobs_among(listed), []
        for entry in (each for each in entries if each.id in states):
            if states[entry.id] == known.states.get(entry.id) and entry.id in known.host.by_id:
                workloads.append(known.host.by_id[entry.id])
            elif (container := endpoint.inventory.details(entry)) is not None:
                role = Role.JOB if _is_job(endpoint, container, jobs) else Role.SERVICE
                workloads.append(replace(workload_of(container), role=role, is_active=_is_active(entry, acting)))
        known = known._replace(host=Host(workloads), states=states, records={})
    endpoint.layout = known._replace(listed=listed)
    return known.host


def _one_for_each_replica(entries: Iterable[Listed]) -> list[Listed]:
    """While a replica is being replaced, it has two containers. The one with its plain name stands for both."""
    by_replica: dict[object, Listed] = {}
    for entry in sorted(entries, key=lambda each: len(each.name), reverse=True):
        number = entry.id if entry.spec.swarm else (entry.labels or {}).get(labels.NUMBER)
        by_replica[entry.spec, number] = entry
    return sorted(by_replica.values(), key=lambda each: each.name)


def _is_active(entry: Listed, acting: Collection[str]) -> bool:
    return entry.state not in ("created", "exited", "dead") or entry.spec.selector in acting


def _is_job(endpoint: Endpoint, container: Container, jobs: Collection[DockerSpec]) -> bool:
    has_run_once = container.labels.get(f"{labels.COMPOSE}oneoff") == "True" and not container.alive
    is_declared = labels.specs_of(container.name, container.labels)[-1] in jobs
    return has_run_once or is_declared or is_one_shot(container, endpoint)


def workload_of(container: Container) -> Workload:
    """Describe one container as an active service."""
    body, marks = json.loads(container.inspection), container.labels
    specs = labels.specs_of(container.name, marks)
    networks: Json = body["NetworkSettings"]["Networks"] or {}
    aliases = {name for each in networks.values() for name in each.get("Aliases") or ()}
    mounts = (each for each in writable_mounts(container) if each.holds_data)
    mounted = [each["Destination"] for each in body.get("Mounts") or ()]
    exposed = (name.partition("/")[0] for name in body["Config"].get("ExposedPorts") or ())
    return Workload(
        id=container.id,
        name=labels.replica_name(container.name),
        image=container.version,
        image_id=container.image_id,
        project=marks.get(f"{labels.COMPOSE}project", "") if f"{labels.COMPOSE}oneoff" in marks else "",
        service=specs[-1].service,
        service_name=specs[-1].name,
        selectors=tuple(each.selector for each in specs),
        project_folder=marks.get(f"{labels.COMPOSE}project.working_dir", ""),
        mounts=tuple(Mount(destination=by.destination, source=by.source, is_volume=bool(by.volume)) for by in mounts),
        depends_on=frozenset(each.service for each in labels.dependencies(marks)),
        networks=frozenset(networks.keys() - {"none", "host"}),
        aliases=frozenset({specs[-1].service, labels.replica_name(container.name), *aliases} - {""}),
        ports=frozenset(int(each) for each in exposed if each.isdecimal()),
        reach=_reach(body["HostConfig"]),
        words=names.words_in(container.env, body["Config"].get("Cmd") or ()),
        database_hosts=names.database_hosts(container.env),
        indirect_addresses=names.indirect_addresses(container.env, mounted),
        in_host_network=body["HostConfig"].get("NetworkMode") == "host",
        joins=frozenset(container.namespaces.values()),
        is_removed_at_stop=container.auto_remove,
        is_protected=bool(as_boolean(marks.get(labels.PROTECTED))),
    )


def _reach(settings: Json) -> Reach:
    addresses = [
        each.get("HostIp", "") for bound in (settings.get("PortBindings") or {}).values() for each in bound or ()
    ]
    if settings.get("PublishAllPorts") or any(not each.startswith("127.") and each != "::1" for each in addresses):
        return Reach.OTHER_HOSTS
    return Reach.LOOPBACK if addresses else Reach.NOWHERE


def workload_of_template(name: str, template: Json) -> Workload:
    """Describe the tasks of a Swarm service."""
    container = template.get("ContainerSpec") or {}
    variables = environment_of(container)
    writable = (each for each in container.get("Mounts") or () if is_data_mount(each) and not each.get("ReadOnly"))
    mounts = (
        Mount(destination=each["Target"], source=each.get("Source", ""), is_volume=each.get("Type") != "bind")
        for each in writable
    )
    return Workload(
        id=name,
        name=name,
        image=container.get("Image", ""),
        mounts=tuple(mounts),
        database_hosts=names.database_hosts(variables),
        indirect_addresses=names.indirect_addresses(
            variables, [each["Target"] for each in container.get("Mounts") or ()]
        ),
    )

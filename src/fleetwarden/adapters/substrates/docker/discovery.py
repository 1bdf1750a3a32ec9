"""List an engine's workloads as registry entries.  They declare no count and no image, so both stay as found."""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path
from time import monotonic

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.client.own_container import own_container_id
from fleetwarden.adapters.substrates.docker.compose.version_sets import version_sets
from fleetwarden.adapters.substrates.docker.label_requests import (
    WATCHTOWER,
    heals,
    requests_of,
)
from fleetwarden.adapters.substrates.docker.narrowing import Candidate, narrowed
from fleetwarden.adapters.substrates.docker.spec import LOCAL, DockerSpec, endpoint_problem
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.followers import owner_among
from fleetwarden.adapters.substrates.docker.workloads.inventory import Inventory, Listed, jobs_among
from fleetwarden.adapters.substrates.docker.workloads.swarm import SwarmService
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import SECOND, Micros, digest, name_problem
from fleetwarden.domain.parsing.spellings import as_boolean
from fleetwarden.domain.reconciliation.dependencies import DEPENDENCIES_MAX, refuse_cycles
from fleetwarden.domain.registry.labels import LabelRequests, settings_among
from fleetwarden.domain.registry.selectors import NARROWING, OPT_IN
from fleetwarden.ports.substrates import Discovery

_TERM = re.compile(r"[\w./-]+(!?=(?!=).*)?")
SERVED: Micros = 60 * SECOND  # a longer run is taken for a server's
_JUST_NOW = "second"  # in the status of a container that has exited within a minute
_ALIVE = ("running", "restarting", "paused")
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


def discover(source: str, environment: Mapping[str, str], options: Mapping[str, str]) -> Discovery:
    if unknown := sorted(options.keys() - {"endpoint", "selector", OPT_IN, *NARROWING}):
        raise Misconfigured(f"{unknown[0]} does not apply to {source}; expected endpoint or selector")
    terms = [term.strip() for term in options["selector"].split(",")] if "selector" in options else []
    if not all(map(_TERM.fullmatch, terms)):
        raise Misconfigured(
            f"invalid selector: {options['selector']!r}; expected KEY, KEY=VALUE or KEY!=VALUE, with commas"
        )
    endpoint = options.get("endpoint", LOCAL)
    connection = _connection_settings(endpoint, environment)
    opt_in, repeated = options[OPT_IN].split(",") if OPT_IN in options else None, bool(terms) or OPT_IN in options
    with closing(Engine(environment, **connection)) as engine:
        listed = [] if source == "swarm" else Inventory(engine).list()
        services = engine.get("/services") if source == "swarm" else []
        candidates = list(
            _swarm_candidates(services) if source == "swarm" else _container_candidates(listed, stopped_too=repeated)
        )
        matching = [each for each in candidates if all(_matches_selector_term(term, each[1]) for term in terms)]
        matching, notes = narrowed(matching, listed, options)
        settings = _label_settings(engine, listed, matching)
        newest = {spec: found for spec, found, reason in reversed(matching) if not reason}
        required = [term.partition("=")[0] for term in terms if "!=" not in term]
        requests = {spec: requests_of(found, opt_in, required) for spec, found in newest.items()}
        chosen, unlabelled = _opted_in(newest, requests, settings, opt_in)
        behind = set() if opt_in is None else (_related_workloads(listed, chosen) & newest.keys()) - chosen
        chosen, dormant = chosen | behind, _dormant_workloads(engine, listed, unlabelled | behind)
        ended = _finished_dependencies(engine, listed, patient=repeated)
        is_local = source == "docker" and endpoint.startswith((LOCAL, "unix:"))
        origin, machine = _origin(engine) if is_local else ("", "")
    entries: dict[str, Json] = {}
    ids, names = {}, {}
    for spec in sorted(chosen, key=lambda spec: spec.selector):
        name = spec.name
        if name in entries or name_problem(name):
            name = f"{name[:54]}-{digest(spec.selector)[-8:]}".lstrip("._-")
        entries[name] = {"name": name, "docker": _block(spec) | connection}
        entries[name]["docker"] |= {} if heals(newest[spec], opt_in) else {"heal": False}
        ids[name], names[spec] = f"{endpoint} {spec.selector}", name
    for name, needed in _dependencies(listed, names, ended).items():
        entries[name]["depends_on"] = needed
    notes |= {f"Skipped {spec.selector}: {reason}." for spec, _, reason in matching if spec not in newest}
    if misplaced := sorted(body["Spec"]["Name"] for body in services if _has_container_labels(body["Spec"])):
        notes.add(f"The labels of a task's containers have no effect; move them under deploy: {', '.join(misplaced)}.")
    if unchecked := sorted({names[each] for entry in listed if (each := _unchecked(entry)) and each in names}):
        notes.add(
            f"Without a health check, a hang goes unnoticed or is blamed on a dependant; "
            f"unless it is a job, add one to: {', '.join(unchecked)}."
        )
    servers = names.keys() - jobs_among(listed)
    sets = version_sets(each for each in listed if each.spec in servers)
    pinned = {"DOCKER_CONTEXT": context} if (context := engine.connection.context) else {}
    return Discovery(
        services=tuple(entries.values()),
        notes=tuple(sorted(notes)),
        ids=ids,
        origin=origin,
        machine=machine,
        variables=pinned,
        labels={name: settings[spec] for spec, name in names.items() if settings.get(spec)},
        images={names[spec]: image for spec, image in _running_images(listed, services) if spec in names},
        requests={name: replace(requests[spec], version_set=sets.get(spec, "")) for spec, name in names.items()},
        dormant={names[spec] for spec in dormant},
    )


def _opted_in(
    found: Mapping[DockerSpec, Mapping[str, str]],
    requests: Mapping[DockerSpec, LabelRequests],
    settings: Mapping[DockerSpec, Mapping[str, str]],
    opt_in: Collection[str] | None,
) -> tuple[set[DockerSpec], set[DockerSpec]]:
    """Return the workloads to heal or update, and the subset that no label has explicitly requested."""
    if opt_in is None:
        return set(found), set()
    labelled, unlabelled = set(), set()
    for spec, asked in requests.items():
        off = as_boolean(settings.get(spec, {}).get("follow")) is False
        if asked.heal or ((asked.update or spec in settings or asked.unhonoured) and not off):  # a mistake is named
            labelled.add(spec)
        elif heals(found[spec], opt_in) or not (asked.no_update or off):
            unlabelled.add(spec)
    return labelled | unlabelled, unlabelled


def _related_workloads(listed: Sequence[Listed], specs: Collection[DockerSpec]) -> set[DockerSpec]:
    """Return the workloads, those in their network namespaces, and the dependencies of both.

    A workload in the network namespace of another loses its network when the owner restarts.
    """
    owners = ((each, owner_among(listed, each.network_owner)) for each in listed if each.network_owner)
    sharers = {each.spec for each, owner in owners if owner is not None and owner.spec in specs}
    return _with_dependencies(listed, {*specs, *sharers})


def _with_dependencies(listed: Sequence[Listed], specs: Collection[DockerSpec]) -> set[DockerSpec]:
    """Return the workloads with their direct and indirect dependencies, except jobs.

    Unless the dependencies are observed, their outage would count against a release.
    """
    needs = [(each.spec, _direct_dependencies(each, listed)) for each in listed]
    found = set(specs)
    while more := {each for spec, declared in needs if spec in found for each in declared} - found:
        found |= more
    return found - jobs_among(listed)


def _direct_dependencies(entry: Listed, listed: Sequence[Listed]) -> dict[DockerSpec, str]:
    """Return a container's dependencies, including the owner of its network, with their conditions."""
    declared = labels.dependencies(entry.labels or {})
    if entry.network_owner and (owner := owner_among(listed, entry.network_owner)):
        declared.setdefault(owner.spec, "")
    return declared


def _dormant_workloads(engine: Engine, listed: Sequence[Listed], specs: Collection[DockerSpec]) -> set[DockerSpec]:
    """Return the workloads that are stopped or look temporary.

    A plain container with neither a restart policy nor a health check, such as a shell, looks temporary.
    """
    alive = [(each.spec, each) for each in listed if each.state in _ALIVE]
    lasting = {
        spec
        for spec, each in alive
        if spec in specs
        if spec.project
        or "health" in each.status
        or ((found := _inspected(_Lookup(each.id, each.state, engine))) and _is_lasting(found))
    }
    return {spec for spec in specs if not spec.swarm} - lasting


def _is_lasting(container: Container) -> bool:
    """Whether a container is meant to keep running: it has a restart policy, or shares a network.

    A container in the network of another has to restart after the owner, unless it is a tool that a person runs.
    """
    casual = container.interactive or container.auto_remove
    return container.restarts or ("network" in container.namespaces and not casual)


@dataclass(frozen=True, slots=True)
class _Lookup:
    """An inspection is reused for a minute, while the container's state stays the same."""

    container_id: str
    state: str
    engine: Engine = field(compare=False)
    minute: int = field(default_factory=lambda: int(monotonic() // 60))


@lru_cache(maxsize=256)
def _inspected(lookup: _Lookup) -> Container | None:
    body = lookup.engine.find(f"/containers/{lookup.container_id}/json")
    return None if body is None else Container.from_inspection(body)


def _running_images(listed: Sequence[Listed], services: Sequence[Json]) -> Iterator[tuple[DockerSpec, str]]:
    for entry in listed:
        if entry.state == "running" and entry.image != entry.image_id:  # it is listed by id once its tag has moved
            yield entry.spec, entry.image
    for service in (SwarmService(body, ()) for body in services):
        yield DockerSpec(swarm=service.spec["Name"]), service.version(service.image)


def _label_settings(
    engine: Engine, listed: Sequence[Listed], found: Sequence[Candidate]
) -> dict[DockerSpec, dict[str, str]]:
    """Return the settings in the labels of each workload's newest container.

    Labels inherited from the image are ignored, because the user did not set them.
    """
    newest = {spec: settings_among(own, labels.RESERVED) for spec, own, reason in reversed(found) if not reason}
    images = {entry.spec: entry.image_id for entry in reversed(listed)}
    inherited: dict[str, dict[str, str]] = {"": {}}
    for image in {images.get(spec, "") for spec, own in newest.items() if own} - {""}:
        try:
            config = (engine.find(f"/images/{image}/json") or {}).get("Config") or {}
        except EngineError as error:
            if error.status not in (401, 403):  # a proxy may hide images
                raise
            config = {}
        inherited[image] = settings_among(config.get("Labels") or {}, labels.RESERVED)
    own = {spec: dict(each.items() - inherited[images.get(spec, "")].items()) for spec, each in newest.items() if each}
    return {spec: each for spec, each in own.items() if each}


def _has_container_labels(spec: Json) -> bool:
    names = (spec["TaskTemplate"].get("ContainerSpec") or {}).get("Labels") or {}
    return any(
        name.startswith((WATCHTOWER, "autoheal", "fleetwarden.follow", "fleetwarden.autoscale", labels.HEAL))
        for name in names
    )


def _unchecked(entry: Listed) -> DockerSpec | None:
    running = entry.state == "running" and "health" not in entry.status
    return entry.spec if running else None


def _dependencies(
    listed: Sequence[Listed], names: Mapping[DockerSpec, str], ended: Collection[str]
) -> dict[str, list[str]]:
    """Return each named workload's dependencies, from Compose's `depends_on` and shared networks.

    Jobs and dependencies that have `ended` are omitted.
    """
    specs = [(entry.spec, entry) for entry in listed]
    lasting = {spec for spec, entry in specs if entry.id not in ended} - jobs_among(listed)
    needs: dict[str, list[str]] = {}
    for spec, entry in specs:
        needed = {names[each] for each in _direct_dependencies(entry, listed) if each in lasting and each in names}
        if needed and spec in names:
            needs[names[spec]] = sorted(needed.union(needs.get(names[spec], ())))[:DEPENDENCIES_MAX]
    cyclic = refuse_cycles(needs)  # labels from different versions of a file
    return {name: needed for name, needed in needs.items() if name not in cyclic}


def _finished_dependencies(engine: Engine, listed: Sequence[Listed], *, patient: bool) -> set[str]:
    """Return the ids of the dependencies that have exited with 0 and seem meant to exit.

    A server also exits with 0 while it is restarted, so a selector waits a minute for it. So does a database when it is
    shut down: if it stopped being a dependency, its outage would count against a release.
    """
    needed = {spec for each in listed for spec in _direct_dependencies(each, listed)}
    exited = (each for each in listed if each.status.startswith("Exited (0)"))
    return {
        each.id
        for each in exited
        if each.spec in needed and not (patient and _JUST_NOW in each.status)
        if (found := _inspected(_Lookup(each.id, each.state, engine))) is None
        or not (found.has_volume and _has_served(found))
    }


def _has_served(container: Container) -> bool:
    endless = container.restart_policy in ("always", "unless-stopped")
    return endless or container.was_healthy or container.run_length >= SERVED


def _origin(engine: Engine) -> tuple[str, str]:
    """Return the origin and the machine of a local engine, or two empty texts if a socket proxy hides them.

    Cloned machines share the engine's host name, and may share its ID, but never the kernel's boot ID.
    """
    try:
        info = engine.get("/info")
    except EngineError as error:
        if error.status not in (401, 403, 404):
            raise
        return "", ""
    boot = _BOOT_ID.read_text(encoding="ascii").strip() if os.access(_BOOT_ID, os.R_OK) else ""
    return f"{info.get('Name')}:{info.get('DockerRootDir')}", f"{info.get('ID')}:{boot}"


def _connection_settings(endpoint: str, environment: Mapping[str, str]) -> dict[str, str]:
    if problem := endpoint_problem(endpoint):
        raise Misconfigured(problem)
    if endpoint.startswith("tcp:") and (certificates := environment.get("DOCKER_CERT_PATH")):
        return {"endpoint": endpoint, "tls": str(Path(certificates).absolute())}
    return {} if endpoint == LOCAL else {"endpoint": endpoint}


def _matches_selector_term(term: str, found: Mapping[str, str]) -> bool:
    key, equals, value = term.partition("=")
    name = key.removesuffix("!")
    actual = found.get(name)
    is_switch = name.startswith(WATCHTOWER) or name == labels.HEAL
    if is_switch and value in ("true", "false") and (flag := as_boolean(actual)) is not None:
        actual = str(flag).lower()
    return (actual == value) == (name == key) if equals else key in found


def _block(spec: DockerSpec) -> Json:
    if spec.project:
        return {"compose": {"project": spec.project, "service": spec.service}}
    return {"swarm": spec.swarm} if spec.swarm else {"container": spec.container}


def _container_candidates(listed: Sequence[Listed], *, stopped_too: bool) -> Iterator[Candidate]:
    """Yield each container as a candidate, with the reason to skip it, if any.

    A selector keeps stopped containers, because a crash must not take a container out of the registry. Stopped jobs are
    always kept.
    """
    own, jobs = own_container_id(), jobs_among(listed)
    for entry in listed:
        found = entry.labels or {}
        spec = labels.specs_of(entry.name, found)[-1]
        reasons = {
            "it is part of the plane": entry.id == own or as_boolean(found.get(labels.PROTECTED)),
            "list it with discover swarm": labels.SWARM_SERVICE in found,
            "it is a one-off container": found.get(f"{labels.COMPOSE}oneoff") == "True"
            or labels.is_on_trial(entry.name, found),
            "it is docker-autoheal; stop it when you go live": entry.is_healer,
            "it is Watchtower; stop it when you go live": found.get(WATCHTOWER[:-1]) == "true",
            "it is not running": not (stopped_too or spec in jobs) and entry.state not in _ALIVE,
        }
        yield spec, found, next(filter(reasons.get, reasons), "")


def _swarm_candidates(services: Sequence[Json]) -> Iterator[Candidate]:
    for body in services:
        spec = body["Spec"]
        found = spec.get("Labels") or {}
        reasons = {
            "it is part of the plane": as_boolean(found.get(labels.PROTECTED)),
            "it is a job": not spec["Mode"].keys() & {"Replicated", "Global"},
        }
        yield DockerSpec(swarm=spec["Name"]), found, next(filter(reasons.get, reasons), "")

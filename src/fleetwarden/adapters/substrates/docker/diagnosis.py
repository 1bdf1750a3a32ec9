"""The checks of `doctor`: connections, names, counts that cannot work, a competing healer, and limited repairs."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from pathlib import Path

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.actions import guards
from fleetwarden.adapters.substrates.docker.actions.images import record_defaults
from fleetwarden.adapters.substrates.docker.client.connection import DEFAULT_CONTEXT
from fleetwarden.adapters.substrates.docker.compose.compose_files import ComposeFiles
from fleetwarden.adapters.substrates.docker.compose.project_cache import CACHE
from fleetwarden.adapters.substrates.docker.data.awaited_jobs import siblings
from fleetwarden.adapters.substrates.docker.observation.checks import missing_route
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.observation.secrets import container_variables, task_variables
from fleetwarden.adapters.substrates.docker.observer import DockerFleetObserver
from fleetwarden.adapters.substrates.docker.side_effects import outdated_file, unconfirmed
from fleetwarden.adapters.substrates.docker.spec import DockerSpec, spec_of
from fleetwarden.adapters.substrates.docker.workloads.container import WITHHELD, Container
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.swarm import read_services
from fleetwarden.domain.availability.crash_loops import LONG_RUN
from fleetwarden.domain.errors import FleetError, Refused
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.images import digest_in
from fleetwarden.domain.secrets.redaction import withheld
from fleetwarden.domain.specs.follow import Track
from fleetwarden.domain.updates.sets import left_behind
from fleetwarden.ports.substrates import Advice, ApprovalAdvice, KeepAdvice
from fleetwarden.wording.speaker import say


def diagnose(services: Sequence[Service], environment: Mapping[str, str]) -> list[str]:
    problems: list[str] = []
    with closing(DockerFleetObserver(environment)) as observer:
        for batch in observer.batches(services):
            spec = spec_of(batch[0])
            if data_dir := environment.get("FLEET_DATA_DIR"):  # the plane has resolved most projects already
                cache = Path(data_dir, DockerSpec.substrate, CACHE)
                observer.endpoint(spec).compose = ComposeFiles(environment, cache, writes=False)
            try:
                problems += _implicit_context_advice(observer.endpoint(spec), batch, environment)
                problems += (_diagnose_swarm if spec.swarm else _diagnose_containers)(observer.endpoint(spec), batch)
            except FleetError as error:
                problems.append(str(error))
    return list(dict.fromkeys(problems))


def _implicit_context_advice(
    endpoint: Endpoint, services: Sequence[Service], environment: Mapping[str, str]
) -> Iterator[str]:
    context = endpoint.engine.connection.context
    if context not in ("", DEFAULT_CONTEXT, environment.get("DOCKER_CONTEXT")):
        names = ", ".join(service.name for service in services)
        yield Advice(
            f"{names}: the engine is that of the current Docker context, {context!r}; "
            f"set DOCKER_CONTEXT in .env to keep it, or to {DEFAULT_CONTEXT} for the default socket"
        )


def _limited_repair_advice(name: str, endpoint: Endpoint, replicas: Sequence[Replica]) -> Iterator[str]:
    for container in (replica.container for replica in replicas):
        if container.retries_max:
            yield Advice(
                f"{name}: it is not repaired once on-failure:{container.retries_max} has used its retries; "
                "remove the limit to keep automatic repairs"
            )
        elif endpoint.may_pass_for_a_job(container):
            yield Advice(
                f"{name}: it has no restart policy or health check, so an exit in its first hour is not repaired; "
                f"label it {labels.JOB}=false if it is a server, or true if it is a job"
            )


def _diagnose_swarm(endpoint: Endpoint, services: Sequence[Service]) -> Iterator[str]:
    found = read_services(endpoint.engine, {spec_of(service).swarm for service in services})
    for service in services:
        spec = spec_of(service)
        if (swarm := found.get(spec.swarm)) and task_variables(swarm.spec["TaskTemplate"], swarm.labels) is None:
            yield Advice(f"{service.name}: {withheld()}")
        if spec.swarm not in found:
            yield f"{service.name}: {endpoint.not_found(spec)}"
        elif found[spec.swarm].replicas is None and not service.count_as_found:
            yield f"{service.name}: {spec.selector} is not in replicated mode; remove replicas and scaling"
        elif found[spec.swarm].on_request_only and not found[spec.swarm].is_job:
            yield Advice(f"{service.name}: it is restarted only on request: {found[spec.swarm].on_request_only}")


def _deploy_risks(
    endpoint: Endpoint, service: Service, replicas: Sequence[Replica], followed: set[str]
) -> Iterator[str]:
    record_defaults(endpoint, replicas, retry=True)
    declared = endpoint.compose.declared(first := replicas[0].container)
    if risk := unconfirmed(service, replicas, declared, endpoint):
        yield (Advice if declared.pending else ApprovalAdvice)(f"{service.name}: a deploy requires approval: {risk}")
    if service.follow and (behind := [each for each in siblings(first, endpoint) if each not in followed]):
        yield (ApprovalAdvice if service.rollout.runs_jobs else Advice)(f"{service.name}: {left_behind(behind)}")
    crashed = first.restart_count and endpoint.clock.now() - first.started_at < LONG_RUN
    if (
        first.serving
        and not crashed
        and _has_changed_tag(service, first)
        and (outdated := outdated_file(service, first, declared))
    ):
        yield KeepAdvice(f"{service.name}: {say(outdated)}")


def _has_changed_tag(service: Service, container: Container) -> bool:
    """Whether the plane may have given the container its tag. Otherwise, another tag in the file is a person's pin."""
    keeps_tag = service.follow is not None and service.follow.track is Track.DIGEST and digest_in(container.version)
    return labels.ACTION in container.labels and not keeps_tag


def _diagnose_containers(endpoint: Endpoint, services: Sequence[Service]) -> Iterator[str]:
    found = endpoint.replicas([spec_of(service).selector for service in services])
    followed = {spec_of(service).selector for service in services if service.follow}
    for service in services:
        spec = spec_of(service)
        replicas = found[spec.selector]
        try:
            if not replicas:
                yield f"{service.name}: {endpoint.not_found(spec)}"
            elif (service.scaling.max if service.scaling else service.replicas) > len(replicas):
                guards.check_scalable(spec, replicas[0].container)
            routes = (missing_route(spec.health, each.container, each.container.address) for each in replicas[:1])
            yield from (f"{service.name}: {problem}" for problem in routes if problem)
            if replicas and (service.version or service.follow):
                yield from _deploy_risks(endpoint, service, replicas, followed)
            if service.mode is Mode.LIVE:
                guards.check_other_healer(endpoint, replicas)
        except Refused as error:
            yield f"{service.name}: {error}"
        if (
            replicas
            and container_variables(endpoint.engine, endpoint.compose, replicas[0].container, fresh=False) is None
        ):
            yield Advice(f"{service.name}: {WITHHELD}")
        yield from _limited_repair_advice(service.name, endpoint, replicas)

"""Find the jobs that `docker compose up` would run with a service's new image. No writes."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.compose.compose_files import Declared
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.workloads.container import JOB_RUN_MAX, Container, ExitCause
from fleetwarden.domain.images import same_repository, same_tag
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.versions import RUN_JOB_BY_HAND
from fleetwarden.domain.specs.follow import FollowBlock

_Project = Mapping[str, Sequence[Container]]  # by service
_BY_COMPOSE = "to run it, back up the service's data and update it with docker compose up instead"
_AWAIT = f"to run it, let the service depend on it with the condition {labels.COMPLETED}; else give it a profile"


class AwaitedJobs(Record):
    """Names of Compose services, in their order."""

    runnable: tuple[str, ...] = ()
    skipped: str = ""  # why the plane does not run another one


def awaited_jobs(
    own: Container,
    declared: Declared | None,
    endpoint: Endpoint,
    brought: Collection[str] = (),
    follow: FollowBlock | None = None,
) -> AwaitedJobs:
    """`brought` are those for which the release has an image of their own.

    One that was pruned is known from the Compose files, or else only from the label of a service that awaits it.
    """
    files, project = Declared() if declared is None else declared, endpoint.project_of(own)
    waiters = _waiters(own, project, endpoint)
    names = dict.fromkeys((*files.jobs, *waiters, *brought))
    names.pop(own.labels.get(f"{labels.COMPOSE}service", ""), None)
    in_set = follow is not None and bool(follow.set)
    followed = names if in_set and follow and follow.of_selector else files.followed
    runnable, skipped, restorable = [], [], []
    for name in names:
        containers, image = project.get(name, ()), files.jobs.get(name, "")
        later = (each for each in containers if each.created_at > own.created_at and labels.ACTION not in each.labels)
        edited = any(not same_tag(image, each.version) for each in later)  # the files, since they were read
        named = not edited and same_tag(image, files.image or own.version)
        same = named or any(_has_image_of(own, each) for each in containers)
        if name in brought or (same and (containers or not files.problem)):
            runnable.append(name)
        elif same:
            skipped.append(f"its job {name} was removed, and {files.problem}")
        elif in_set and containers:
            continue  # see `unrun_jobs`
        elif in_set and name in followed:
            restorable.append(f"its job {name} was removed, and would not run (first run docker compose create {name})")
        elif any(_has_other_tag(own, each) for each in containers) or (
            not containers and same_repository(own.version, image)
        ):
            skipped.append(f"its job {name} has another tag of its image")
        elif not containers and name in followed:
            skipped.append(f"its job {name} was removed, so no new image is known for it")
        elif not containers and name not in files.jobs and any(_has_image_of(own, each) for each in waiters[name]):
            skipped.append(f"its job {name} was removed, and may have the same image")
    skipped = [f"{each} ({RUN_JOB_BY_HAND})" for each in skipped]
    if files.problem and files.has_pre_start:
        skipped.append(f"its pre_start hook cannot run, because {files.problem} ({_BY_COMPOSE})")
    skipped += restorable
    unawaited = (name for name in _one_shots(own, files, project, endpoint) if name not in names)
    skipped += (f"{name} has its image and may be a migration, which is not run ({_AWAIT})" for name in unawaited)

    def depth(name: str, seen: tuple[str, ...] = ()) -> int:
        needs = (spec.service for each in project.get(name, ()) for spec in labels.dependencies(each.labels))
        return max((1 + depth(each, (*seen, name)) for each in needs if each in names and each not in seen), default=0)

    ordered = runnable if files.jobs.keys() >= set(runnable) else sorted(runnable, key=depth)
    return AwaitedJobs(runnable=tuple(ordered), skipped=next(iter(skipped), ""))


def siblings(own: Container, endpoint: Endpoint) -> tuple[str, ...]:
    """The selectors of the other services that run its image, and so may need the schema that its jobs change."""
    project = endpoint.project_of(own)
    others = project.keys() - {own.labels.get(f"{labels.COMPOSE}service"), *_waiters(own, project, endpoint)}
    running = (each for name in others for each in project[name] if each.alive and not is_one_shot(each, endpoint))
    return _selectors(each for each in running if _has_image_of(own, each))


def unrun_jobs(own: Container, endpoint: Endpoint) -> tuple[str, ...]:
    """The selectors of the awaited jobs of other images that an update of its set must bring, or else wait for.

    They are only created, or have another tag of its image.
    """
    project = endpoint.project_of(own)
    jobs = (project.get(name, ()) for name in _waiters(own, project, endpoint))

    def is_unrun(job: Container) -> bool:
        return not _has_image_of(own, job) and (_has_other_tag(own, job) or (_is_unused(job) and not job.is_reset_job))

    return _selectors(each for found in jobs if all(map(is_unrun, found)) for each in found)


def _selectors(containers: Iterator[Container]) -> tuple[str, ...]:
    return tuple(sorted({labels.specs_of(each.name, each.labels)[-1].selector for each in containers}))


def _waiters(own: Container, project: _Project, endpoint: Endpoint) -> dict[str, list[Container]]:
    """By job, the containers that depend on it. One that has run to its end, such as a test, counts only as a job."""
    everyone = (each for containers in project.values() for each in containers)
    active = [each for each in everyone if each.id == own.id or not (_has_ended(each, endpoint) or _is_unused(each))]
    found: dict[str, list[Container]] = {}
    for waiter in active:  # grows while it is walked
        for spec, condition in labels.dependencies(waiter.labels).items():
            containers = project.get(spec.service, ())
            if condition == labels.COMPLETED or any(is_one_shot(each, endpoint) for each in containers):
                found.setdefault(spec.service, []).append(waiter)
                active += [each for each in containers if each not in active]
    return found


def _one_shots(own: Container, files: Declared, project: _Project, endpoint: Endpoint) -> Iterator[str]:
    """The other services of its image that run to their end at each `docker compose up`."""
    for name, containers in project.items():
        ended = (each for each in containers if is_one_shot(each, endpoint) and _has_image_of(own, each))
        if name not in files.inactive and any(each.id != own.id for each in ended):
            yield name
    yield from (name for name, image in files.one_shots.items() if name not in project and same_tag(image, files.image))


def _has_ended(container: Container, endpoint: Endpoint) -> bool:
    by_itself = endpoint.state.exit_cause(container, endpoint.clock.now()) in (ExitCause.EXITED, ExitCause.UNKNOWN)
    return container.state == "exited" and by_itself and container.restart_policy in ("", "on-failure")


def _is_unused(container: Container) -> bool:
    return container.state == "created" and labels.ACTION not in container.labels


def is_one_shot(container: Container, endpoint: Endpoint) -> bool:
    declared = labels.declared_job(container.labels)
    if declared or labels.AWAITED_BY in container.labels:
        return True
    brief = container.run_length < JOB_RUN_MAX and not (container.exit_code or container.health or declared is False)
    return brief and _has_ended(container, endpoint)


def _has_image_of(own: Container, other: Container) -> bool:
    return own.image_id == other.image_id or same_tag(own.version, other.version)


def _has_other_tag(own: Container, job: Container) -> bool:
    """Unless it was run since the service's container was created, as for the next release."""
    return (job.state == "created" or job.created_at < own.created_at) and same_repository(own.version, job.version)

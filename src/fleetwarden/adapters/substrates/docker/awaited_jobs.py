"""Find the jobs that `docker compose up` would run with a service's new image. No writes."""

from __future__ import annotations

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.compose_files import Declared
from fleetwarden.adapters.substrates.docker.container import Container
from fleetwarden.adapters.substrates.docker.endpoint import Endpoint
from fleetwarden.domain.images import same_repository, same_tag
from fleetwarden.domain.records import Record

__all__ = ["AwaitedJobs", "awaited_jobs"]


class AwaitedJobs(Record):
    """Names of Compose services, in their order."""

    runnable: tuple[str, ...] = ()
    skipped: str = ""  # why the plane cannot run another one


def awaited_jobs(own: Container, declared: Declared | None, endpoint: Endpoint) -> AwaitedJobs:
    """One that was pruned is known from the Compose files, or else only from the label of a service that awaits it."""
    files = Declared() if declared is None else declared
    found = dict.fromkeys(files.jobs, ((), ())) | endpoint.awaited_jobs(own)
    found.pop(own.labels.get(f"{labels.COMPOSE}service", ""), None)
    runnable, skipped = [], []
    for name, (containers, waiters) in found.items():
        image = files.jobs.get(name, "")
        same = any(_has_image_of(own, each) for each in containers) or same_tag(image, files.image or own.version)
        if same and (containers or not files.problem):
            runnable.append(name)
        elif same:
            skipped.append(f"its job {name} was removed, and {files.problem}")
        elif any(_has_other_tag(own, each) for each in containers) or (
            not containers and same_repository(own.version, image)
        ):
            skipped.append(f"its job {name} has another tag of its image")
        elif not containers and name not in files.jobs and any(_has_image_of(own, each) for each in waiters):
            skipped.append(f"its job {name} was removed, and may have the same image")
    if files.problem and files.has_pre_start:
        skipped.append(f"its pre_start hook cannot run, because {files.problem}")

    def depth(name: str, seen: tuple[str, ...] = ()) -> int:
        needs = (spec.service for each in found[name][0] for spec in labels.dependencies(each.labels))
        return max((1 + depth(each, (*seen, name)) for each in needs if each in found and each not in seen), default=0)

    ordered = runnable if files.jobs.keys() >= set(runnable) else sorted(runnable, key=depth)
    remedy = " (first run docker compose pull, and docker compose up with the job's service)"
    return AwaitedJobs(runnable=tuple(ordered), skipped=skipped[0] + remedy if skipped else "")


def _has_image_of(own: Container, other: Container) -> bool:
    return own.image_id == other.image_id or same_tag(own.version, other.version)


def _has_other_tag(own: Container, job: Container) -> bool:
    """Unless it was run since the service's container was created, as for the next release."""
    return job.created_at < own.created_at and same_repository(own.version, job.version)

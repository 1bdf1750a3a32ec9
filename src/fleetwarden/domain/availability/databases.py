"""Judge the health of a service's declared database: its dependencies, direct or indirect, that have a volume. Pure."""

from collections.abc import Mapping, Sequence

from fleetwarden.domain.availability.judgement import Availability, judge
from fleetwarden.domain.fleet import InstanceStatus, ObservedService, Service, ServiceStatus


def all_dependencies(service: Service, fleet: Mapping[str, Service]) -> list[Service]:
    """Return the service's declared dependencies, and theirs in turn."""
    names = [name for name in service.depends_on if name in fleet]
    for name in names:  # grows while it is walked
        names += [each for each in fleet[name].depends_on if each in fleet and each not in names]
    return [fleet[name] for name in names]


def database_is_healthy(dependencies: Sequence[Service], seen: Mapping[str, ObservedService]) -> bool:
    """Whether these dependencies are all up and include a database, and each database passes a health check."""
    observed = [seen[each.name] for each in dependencies if each.name in seen]
    if len(observed) < len(dependencies):
        return False
    if any(each.status is not ServiceStatus.UP and not _has_completed(each) for each in observed):
        return False
    databases = [each for each in observed if each.has_volume and not _has_completed(each)]
    return bool(databases) and all(map(_passes_health_check, databases))


def _has_completed(observed: ObservedService) -> bool:
    """Whether the dependency is a job that has ended, such as a migration."""
    return judge(None, observed) in (Availability.COMPLETED, Availability.PRESUMED_JOB)


def _passes_health_check(observed: ObservedService) -> bool:
    replicas = observed.instances
    return bool(replicas) and all(each.status is InstanceStatus.UP and not each.unchecked for each in replicas)

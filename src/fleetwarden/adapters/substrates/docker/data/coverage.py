"""Recognise an application that also keeps data where no snapshot has it, as in a database server."""

import re
from collections.abc import Callable, Sequence

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.data.awaited_jobs import is_one_shot
from fleetwarden.adapters.substrates.docker.data.databases import names_host, uses
from fleetwarden.adapters.substrates.docker.data.places import Places, location, writable_mounts
from fleetwarden.adapters.substrates.docker.observation.endpoint import Endpoint
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.availability.allowance import names_database

_FILE = re.compile(r"\.?/|file:|(jdbc:)?sqlite")  # a setting that names no server,
_INDIRECT = re.compile(r"(?i)(_file|host(name)?)$")  # unless the file has its address, or is its socket


def keeps_data_outside(
    endpoint: Endpoint, own: Container, is_member: Callable[[Container], bool], copied: Sequence[Container]
) -> bool:
    """Whether a service names a database server, or depends on a service with a volume, that takes no part.

    `copied` are the databases that its snapshot has.
    """
    ids = {each.id for each in copied}
    needed = (each for each in endpoint.dependencies_of(own) if not (is_member(each) or each.id in ids))
    return any(each.has_volume and not is_one_shot(each, endpoint) for each in needed) or _names_server(own, copied)


def job_works_elsewhere(
    endpoint: Endpoint, own: Container, key: str, paths: Sequence[str], copied: Sequence[Container]
) -> bool:
    """Whether a job of this action names a database server without a copy, or reaches none of the copied data."""
    found = (each for containers in endpoint.project_of(own).values() for each in containers)
    jobs = (each for each in found if each.labels.get(labels.AWAITED_BY) == key)
    paths = paths or [each.destination for each in writable_mounts(own)]
    folders = list(filter(None, (location(own, path) for path in paths)))

    def reaches_data(job: Container) -> bool:
        has_folder = any(Places({}).overlaps(each.source, folders) for each in writable_mounts(job))
        return has_folder or any(uses(job, each) for each in copied)

    return any(_names_server(job, copied) or not reaches_data(job) for job in jobs)


def _names_server(container: Container, copied: Sequence[Container]) -> bool:
    variables = (each for each in container.env.items() if not any(names_host(each[1], server) for server in copied))
    return names_database(
        {name: value for name, value in variables if _INDIRECT.search(name) or not _FILE.match(value)}
    )

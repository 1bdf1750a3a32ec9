"""Find the services of a Compose project whose different images take their tags from one variable.

The plane cannot write a new tag for one of them alone, so they form a set.
"""

from collections import defaultdict
from collections.abc import Iterable
from functools import lru_cache
from pathlib import Path

from fleetwarden.adapters.substrates.docker.compose.project_cache import stamp_of
from fleetwarden.adapters.substrates.docker.compose.tag_edits import tag_variable
from fleetwarden.adapters.substrates.docker.labels import COMPOSE
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.inventory import Listed

SERVICES_MAX = 4_096  # whose variables are remembered


def version_sets(containers: Iterable[Listed]) -> dict[DockerSpec, str]:
    """Return the name of the set, such as `photos/PHOTOS_VERSION`, of each service that shares its variable."""
    repositories: dict[str, dict[DockerSpec, str]] = defaultdict(dict)
    for container in containers:
        spec, files = container.spec, (container.labels or {}).get(f"{COMPOSE}project.config_files", "").split(",")
        stamps = tuple((file, stamp_of(file)) for file in files)
        if spec.project and all(stamp for _, stamp in stamps):
            repository, variable = _tag_variable(stamps, spec.service)
            if variable:
                repositories[f"{spec.project}/{variable}"][spec] = repository
    return {spec: name for name, found in repositories.items() if len(set(found.values())) > 1 for spec in found}


@lru_cache(maxsize=SERVICES_MAX)
def _tag_variable(stamps: tuple[tuple[str, tuple[int, ...]], ...], service: str) -> tuple[str, str]:
    try:
        files = {file: Path(file).read_bytes() for file, _ in stamps if Path(file).is_file()}
        return tag_variable(files, service) if any(b"$" in each for each in files.values()) else ("", "")
    except OSError, ValueError:  # the tag cannot be written either, which the update then reports
        return "", ""

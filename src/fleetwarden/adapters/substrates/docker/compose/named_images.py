"""The image that a service's Compose files name now, which may differ from the one that its container runs.

A project is resolved again whenever one of its files has changed. That happens in the background, one project at a
time, so that a host with many projects does not stall an observation.
"""

import re
import time
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from threading import Event, Lock, Thread

from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.compose.compose_files import (
    ComposeFiles,
    env_files_of,
    files_of,
)
from fleetwarden.adapters.substrates.docker.compose.project_cache import refers_to_further_files, stamp_of
from fleetwarden.adapters.substrates.docker.compose.tag_edits import missing_assignment
from fleetwarden.adapters.substrates.docker.labels import COMPOSE
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.images import parse_reference

WAIT_S = 2.0  # in all, for the projects that are found changed together
PASS_S = 10.0  # no second wait begins within the time of one observation
REREAD_S = 600.0  # for a project that could not be resolved, or that refers to further files
PROJECTS_MAX = 2_000
_DEFAULT_FILE = re.compile(r"((?:docker-)?compose)\.ya?ml")


@dataclass(slots=True)
class _Reading:
    """One resolution of a project. `images` is by service, and is None until the first result for these files."""

    stamp: tuple[object, ...]
    images: dict[str, str] | None
    expires_at: float = float("inf")
    done: Event = field(default_factory=Event)


class NamedImages:
    """Remembers which images the files of each Compose project name."""

    def __init__(self, compose: ComposeFiles) -> None:
        self._compose = compose
        self._readings: dict[tuple[str, ...], _Reading] = {}
        self._one_at_a_time = Lock()
        self._wait_until = 0.0

    def of(self, container: Container) -> str | None:
        """Return the image that the files name, "" if they cannot be resolved, or None while they are being read."""
        container = _with_new_override(container)
        files = files_of(container)
        if not files or not all(map(stamp_of, files)):
            return ""
        paths = (*files, *env_files_of(container))
        key, stamp = (container.labels.get(f"{COMPOSE}project", ""), *paths), tuple(map(stamp_of, paths))
        reading = self._readings.get(key)
        if reading is None or reading.stamp != stamp:
            reading = self._start_resolving(key, container, _Reading(stamp, None))
        elif time.monotonic() > reading.expires_at:
            reading = self._start_resolving(key, container, _Reading(stamp, reading.images))
        reading.done.wait(max(0.0, self._wait_until - time.monotonic()))
        return None if reading.images is None else reading.images.get(container.labels.get(f"{COMPOSE}service", ""), "")

    def _start_resolving(self, key: tuple[str, ...], container: Container, reading: _Reading) -> _Reading:
        if len(self._readings) >= PROJECTS_MAX:
            self._readings.clear()
        if time.monotonic() > self._wait_until + PASS_S:
            self._wait_until = time.monotonic() + WAIT_S
        self._readings[key] = reading
        Thread(target=self._resolve_project, args=(container, reading), name="compose", daemon=True).start()
        return reading

    def _resolve_project(self, container: Container, reading: _Reading) -> None:
        with self._one_at_a_time:
            project = self._compose.resolved(container)
        if project is None or refers_to_further_files(files_of(container)):
            # The files' stamps show neither a change in further files nor the end of a failure, so read again later.
            reading.expires_at = time.monotonic() + REREAD_S
        reading.images = {} if project is None else dict(project.images)
        reading.done.set()


def shell_variable(container: Container, named: str) -> str:
    """If the files name another tag only because a variable is unset, say how to set that. Otherwise return "".

    The container then got its tag from the shell, as with `TAG=1.2 docker compose up`.
    """
    wanted, running = parse_reference(named), parse_reference(container.version)
    if wanted is None or running is None or wanted.repository != running.repository or wanted.tag == running.tag:
        return ""
    env_files, service = env_files_of(container), container.labels.get(f"{COMPOSE}service", "")
    with suppress(OSError, ValueError):
        files, variables = (
            {file: Path(file).read_bytes() for file in each if Path(file).is_file()}
            for each in (files_of(_with_new_override(container)), env_files)
        )
        if line := missing_assignment(files, variables, service, named, f"{wanted.name}:{running.tag}"):
            return f"set {line} in {env_files[-1]}"
    return ""


def _with_new_override(container: Container) -> Container:
    """Return the container with the override file among its files, if that was written after its creation.

    Its labels list only the files that Compose read then. An older override file was left out on purpose, with `-f`.
    """
    files = files_of(container)
    if len(files) != 1 or not (default := _DEFAULT_FILE.fullmatch(Path(files[0]).name)):
        return container
    for extension in ("yml", "yaml"):
        override = Path(files[0]).with_name(f"{default[1]}.override.{extension}")
        with suppress(OSError):
            if override.stat().st_ctime_ns // 1_000 > container.created_at:
                labels = {**container.labels, f"{COMPOSE}project.config_files": f"{files[0]},{override}"}
                return replace(container, labels=labels)
    return container

"""Reads an unpinned `env_file` at each start, since the configuration learns of an edit only at its next poll."""

from collections.abc import Iterable, Mapping
from pathlib import Path
from threading import Event
from typing import NamedTuple

from msgspec.structs import replace

from fleetwarden.adapters.substrates.process.parser import read_env_file
from fleetwarden.domain.fleet import EnvFileSource, Service
from fleetwarden.domain.parsing.env_file import parse_env
from fleetwarden.domain.parsing.nodes import Findings, Node, located
from fleetwarden.ports.system import Clock

SETTLE_S = 0.2  # how long an edit must be stable


class _Reading(NamedTuple):
    configured: Mapping[str, str]  # what the configuration had at that time
    variables: Mapping[str, str]


class CurrentEnvFiles:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._last: dict[EnvFileSource, _Reading] = {}

    def applied_to(self, service: Service) -> Service:
        """Return the service with the current values of its env files.

        If a file is invalid or still changing, the last valid values are used.
        """
        spec = service.process
        if spec is None or (source := spec.env_file_source) is None:
            return service
        last = self._last.get(source)
        variables = last.variables if last and last.configured == spec.env_file else spec.env_file
        if (current := _read_variables(source)) is not None and current != variables:
            self._clock.wait(Event(), SETTLE_S)  # a file may be half written
            if _read_variables(source) == current:
                variables = current
        self._last[source] = _Reading(spec.env_file, variables)
        return service.with_spec(replace(spec, env_file=variables))


def _read_variables(source: EnvFileSource) -> dict[str, str] | None:
    """Read the variables of the env files.

    Returns None if a file is unreadable or invalid, which the configuration reports.
    """
    try:
        files = _mapping((located(path, path, 0), _parse_assignments(path)) for path in source.paths)
    except OSError, ValueError:
        return None
    findings = Findings()
    variables = read_env_file(findings, files)
    if findings.problems:
        return None
    return {name: value for name, value in variables.items() if name not in source.overridden}


def _parse_assignments(path: str) -> Node:
    """Parse an env file into a mapping node. Raises OSError or ValueError."""
    if not Path(path).is_file():  # reading a pipe would block
        raise FileNotFoundError(path)
    assignments, problems = parse_env(Path(path).read_bytes().decode("utf-8-sig"), path)
    if problems:
        raise ValueError(path)
    return _mapping((located(each.name, path, each.line), located(each.value, path, each.line)) for each in assignments)


def _mapping(pairs: Iterable[tuple[Node, Node]]) -> Node:
    return Node(tuple(pairs), "", 0, mapping=True)

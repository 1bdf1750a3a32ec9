"""The variables and secret files of a process service, so that their values can be masked in its output."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from threading import Lock

from fleetwarden.adapters.substrates.placeholders import expand
from fleetwarden.adapters.substrates.process.inventory import Inventory
from fleetwarden.adapters.substrates.process.proc import MARKER_VARIABLE
from fleetwarden.adapters.substrates.process.revisions import stored_in
from fleetwarden.adapters.substrates.process.secret_digests import SecretDigests
from fleetwarden.adapters.substrates.process.slots import LaunchSpec
from fleetwarden.adapters.substrates.process.spawning import SpawnOrder
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.secrets.values import (
    FILE_BYTES_MAX,
    argument_variables,
    file_variables,
    files_named_in,
    secret_values,
)

CONTENTS_MAX = 128  # of one service's files


class ProcessSecrets:
    """A log outlives an edit, so earlier values count too. Those of files are stored only as digests."""

    def __init__(self, inherited: Mapping[str, str], digests: SecretDigests) -> None:
        self._digests = digests
        self._inherited = inherited
        self._lock = Lock()
        self._unpinned: dict[str, list[tuple[str, str]]] = {}  # by service: variables that no revision stores
        self._contents: dict[str, list[tuple[str, bytes]]] = {}  # by service, the newest first

    def note_start(self, service: Service, order: SpawnOrder) -> None:
        self._note_env_file(service)
        sources = [
            {name: value for name, value in order.environment.items() if name != MARKER_VARIABLE},
            argument_variables(order.argv),
            *(file_variables(*file) for file in self._read_files(service.name, order.cwd, order.environment)),
        ]
        self._digests.add(service.name, {secret for source in sources for secret in secret_values(source)})

    def earlier_in(self, service: str, lines: Sequence[str], variables: Mapping[str, str]) -> dict[str, str]:
        """Return the secrets of earlier starts that occur in these lines, as further variables to mask."""
        found = self._digests.found_in(service, lines, secret_values(variables))
        return {f"earlier {number}/secret": value for number, value in enumerate(found)}

    def _read_files(self, service: str, cwd: str, environment: Mapping[str, str]) -> list[tuple[str, bytes]]:
        found = []
        for path, name in files_named_in(environment).items():
            with suppress(OSError, ValueError):
                file = Path(cwd, path)
                if file.is_file() and file.stat().st_size <= FILE_BYTES_MAX:  # reading a pipe would block
                    with file.open("rb") as opened:
                        found.append((name, opened.read(FILE_BYTES_MAX)))
        with self._lock:
            self._contents[service] = list(dict.fromkeys([*found, *self._contents.get(service, ())]))[:CONTENTS_MAX]
        return found

    def _note_env_file(self, service: Service) -> None:
        spec = service.process
        if spec is not None and not spec.pin_env_file:
            with self._lock:
                current = [(name, expand(value, {})) for name, value in spec.env_file.items()]
                known = dict.fromkeys([*current, *self._unpinned.get(service.name, ())])
                self._unpinned[service.name] = list(known)[: len(current) + CONTENTS_MAX]

    def variables(self, service: Service, inventory: Inventory) -> dict[str, str]:
        """Return the service's variables for masking: inherited, declared, and from each stored revision."""
        launches = [(revision.version, each.launched) for revision, each in stored_in(inventory).items()]
        if spec := service.process:
            launches.append((service.version, LaunchSpec(spec.command, spec.cwd, spec.variables, spec.port)))
        self._note_env_file(service)
        sources = [self._inherited, *({name: value} for name, value in self._unpinned.get(service.name, ()))]
        for version, launch in launches:
            for cwd, environment in _expand_for_slots(launch, version, inventory):
                self._read_files(service.name, cwd, {**self._inherited, **environment})
                sources.append(environment)
            sources.append(argument_variables(launch.command))
        if spec:
            sources.append(argument_variables(spec.health.command))
        sources += [file_variables(name, content) for name, content in self._contents.get(service.name, ())]
        return {f"{number}/{name}": value for number, source in enumerate(sources) for name, value in source.items()}


def _expand_for_slots(launch: LaunchSpec, version: str, inventory: Inventory) -> Sequence[tuple[str, dict[str, str]]]:
    """Return the distinct working folders and environments of the slots, with placeholders filled."""
    found = []
    for slot in inventory.slots:
        port = (slot.record and slot.record.port) or 0
        values: dict[str, str | int] = {
            "index": slot.index,
            "port": port,
            "version": version,
            "name": inventory.service,
        }
        try:
            filled = expand(launch.cwd, values), {name: expand(text, values) for name, text in launch.env.items()}
        except KeyError:
            filled = launch.cwd, dict(launch.env)
        if filled not in found:
            found.append(filled)
    return found

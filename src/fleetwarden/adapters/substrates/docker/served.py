"""The configurations of earlier revisions, for rollbacks. They may hold secrets, so they are kept in memory only."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field

from fleetwarden.adapters.substrates.docker.compose_files import ComposeFiles, may_declare_extras
from fleetwarden.adapters.substrates.docker.container import Container
from fleetwarden.adapters.substrates.docker.copied_files import read_files
from fleetwarden.adapters.substrates.docker.engine import Engine, EngineError
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import Refused

__all__ = ["Served", "ServedRevisions"]


@dataclass(slots=True)
class Served:
    """`files` is an archive of the secrets and configs that Compose had copied in, or None if they are unknown."""

    containers: dict[str, Container] = field(default_factory=dict)  # by the name of the replica
    files: bytes | None = None

    def like(self, replica: str) -> Container:
        return self.containers.get(replica) or next(iter(self.containers.values()))


class ServedRevisions:
    """The revisions that have served since the plane started."""

    def __init__(self, engine: Engine, compose: ComposeFiles) -> None:
        self._engine, self._compose = engine, compose
        self._known: dict[str, dict[Revision, Served]] = {}  # by selector
        self._pool = ThreadPoolExecutor(1, "docker-served")

    def get(self, selector: str, revision: Revision) -> Served | None:
        return self._known.get(selector, {}).get(revision)

    def record(self, selector: str, serving: Mapping[str, Container], kept: Collection[Revision]) -> None:
        """`serving` has the containers by replica. Only the `kept` revisions are remembered."""
        for name, container in serving.items():
            if (served := self.get(selector, container.revision)) is not None:
                served.containers[name] = container
            elif container.revision in kept:
                served, known = Served({name: container}), self._known.get(selector, {})
                self._known[selector] = {each: known[each] for each in kept if each in known}
                self._known[selector][container.revision] = served
                if extras := may_declare_extras(container):
                    with suppress(RuntimeError):  # it is closing
                        self._pool.submit(self._capture, served, container)
                elif extras is not None:
                    served.files = b""

    def close(self) -> None:
        self._pool.shutdown(wait=False, cancel_futures=True)

    def _capture(self, served: Served, container: Container) -> None:
        """Resolving the files now also keeps their hooks, which an edit would hide."""
        declared = self._compose.declared(container)
        with suppress(EngineError, Refused):
            if not declared.problem:
                body = self._engine.get(f"/containers/{container.id}/json")
                served.files = read_files(self._engine, container.id, body, declared.copied) if declared.copied else b""

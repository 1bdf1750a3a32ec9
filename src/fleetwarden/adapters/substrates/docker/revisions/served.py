"""The configurations of the container revisions that have served, for rollbacks."""

from collections.abc import Collection, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from threading import RLock

import msgspec

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError
from fleetwarden.adapters.substrates.docker.compose.compose_files import ComposeFiles, Declared, may_declare_extras
from fleetwarden.adapters.substrates.docker.compose.copied_files import read_files
from fleetwarden.adapters.substrates.docker.revisions.revision_files import RevisionFiles
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.folder_reader import may_copy_out
from fleetwarden.adapters.substrates.docker.workloads.state import REVISIONS_MAX
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import Refused


@dataclass(slots=True)
class Served:
    """The configuration of a revision that has served.

    `files` is an archive of the secrets and configs that Compose had copied in, or None if they are unknown.
    """

    containers: dict[str, Container] = field(default_factory=dict)  # by the name of the replica
    files: bytes | None = None
    declared: Declared | None = None  # with its hooks, which an edit of the Compose files would hide
    examined: bool = False  # this plane has looked for those two
    saved: bool = False

    def like(self, replica: str) -> Container:
        return self.containers.get(replica) or next(iter(self.containers.values()))


class _Stored(msgspec.Struct):
    revision: Revision
    image_id: str
    inspections: dict[str, msgspec.Raw]  # by the name of the replica
    files: bytes | None = None
    declared: Declared | None = None


class ServedRevisions:
    """A workload's files are read when it is first recorded or asked for."""

    def __init__(self, engine: Engine, compose: ComposeFiles, files: RevisionFiles) -> None:
        self._engine, self._compose, self._files = engine, compose, files
        self._lock = RLock()
        self._known: dict[str, dict[Revision, Served]] = {}  # by selector, the latest first
        self._pool = ThreadPoolExecutor(1, "docker-served")

    def get(self, selector: str, revision: Revision) -> Served | None:
        """Return the record of a revision, or None if it is unknown or has no definition.

        If the definition is a prefix, the latest matching revision is returned.
        """
        known = self._records_of(selector) if revision.definition else {}
        return known.get(revision) or next((known[each] for each in known if each.matches(revision)), None)

    def revisions(self, selector: str) -> list[Revision]:
        return list(self._records_of(selector))

    def record(
        self, selector: str, serving: Mapping[str, Container], kept: Collection[Revision], *, store: bool
    ) -> None:
        """Record the configuration of the serving containers, which are given by replica name.

        Only `kept` revisions are added. With `store`, the records are also written to their files.
        """
        with self._lock:
            for revision in dict.fromkeys(each.revision for each in serving.values()):
                own = {name: each for name, each in serving.items() if each.revision == revision}
                if (served := self._records_of(selector).get(revision)) is None:
                    if revision not in kept:
                        continue
                    served = self._add(selector, revision, Served(dict(own)), kept)
                if any(served.like(name).inspection != each.inspection for name, each in own.items()):
                    served.containers, served.saved = served.containers | own, False
                if served.files is None and not served.examined:
                    self._examine(selector, served, next(iter(own.values())), kept, store=store)
                if store and not (served.saved and self._files.exists(selector, revision)):
                    self._save(selector, served, kept)

    def close(self) -> None:
        self._pool.shutdown(wait=False, cancel_futures=True)

    def _records_of(self, selector: str) -> dict[Revision, Served]:
        with self._lock:
            if selector not in self._known:
                stored = self._files.read(selector, _Stored)
                self._known[selector] = {each.revision: self._from_stored(each) for each in stored}
            return self._known[selector]

    def _from_stored(self, stored: _Stored) -> Served:
        containers = {
            name: Container.removed(bytes(body), stored.image_id) for name, body in stored.inspections.items()
        }
        served = Served(containers, stored.files, stored.declared, saved=True)
        if stored.declared is not None:
            self._compose.recall(served.like(""), stored.declared)
        return served

    def _add(self, selector: str, revision: Revision, served: Served, kept: Collection[Revision]) -> Served:
        known = {revision: served, **self._records_of(selector)}
        remaining = sorted(known, key=lambda each: each not in kept)[:REVISIONS_MAX]
        self._known[selector] = {each: known[each] for each in known if each in remaining}
        return served

    def _save(self, selector: str, served: Served, kept: Collection[Revision]) -> None:
        first = served.like("")
        inspections = {name: msgspec.Raw(each.inspection) for name, each in served.containers.items()}
        stored = _Stored(first.revision, first.image_id, inspections, served.files, served.declared)
        served.saved = self._files.write(selector, first.revision, stored, kept)

    def _examine(
        self, selector: str, served: Served, container: Container, kept: Collection[Revision], *, store: bool
    ) -> None:
        """Find its hooks, secrets and configs, in the background if the Compose files may declare any."""

        def capture() -> None:
            declared = self._compose.declared(container)
            served.examined = not declared.pending
            if declared.problem or (declared.copied and not may_copy_out(self._engine, container)):
                return
            files = None
            with suppress(EngineError, Refused):
                body = self._engine.get(f"/containers/{container.id}/json")
                if declared.copied:
                    self._engine.require_sources(container.id)
                files = read_files(self._engine, container.id, body, declared.copied) if declared.copied else b""
            with self._lock:
                served.files, served.declared, served.saved = files, declared, False
                if store:
                    self._save(selector, served, kept)

        served.examined = True
        if extras := may_declare_extras(container):
            with suppress(RuntimeError):  # it is closing
                self._pool.submit(capture)
        elif extras is not None:
            served.files, served.saved = b"", False

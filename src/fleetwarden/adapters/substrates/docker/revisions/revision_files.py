"""Private files with what restores a revision, which may hold secrets.

A workload has a folder, and each revision a file of its own, so that a damaged file costs one revision.
"""

import os
import shutil
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

import msgspec
import structlog

from fleetwarden._fsync import atomic_write
from fleetwarden.adapters.substrates.docker.workloads.state import REVISIONS_MAX
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.identifiers import SECOND, Micros, digest
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
FOLDER = "revisions"
RENEW_S = 3_600.0
EXPIRES_AFTER: Micros = 7 * 86_400 * SECOND  # `docker compose down` may be followed by a bad `up`


class _File(msgspec.Struct):
    checksum: str
    content: msgspec.Raw


class RevisionFiles:
    """The revision files of one endpoint, stored beside its `state_file`.

    Without a state file, nothing is stored. No method raises.
    """

    def __init__(self, state_file: Path | None, clock: Clock) -> None:
        self._state_file, self._clock = state_file, clock
        self._renewed_at: dict[str, Micros] = {}  # by selector
        self._unwritable: set[str] = set()

    def read[T](self, selector: str, kind: type[T]) -> list[T]:
        """The readable files of a workload, the last one written first."""
        found = []
        for path in _files_newest_first(self._folder(selector)) if self._state_file else ():
            try:
                file = msgspec.json.decode(path.read_bytes(), type=_File)
                if digest(bytes(file.content)) == file.checksum:
                    found.append(msgspec.json.decode(file.content, type=kind))
                    continue
                error = "its checksum is wrong"
            except OSError as cause:
                error = str(cause.strerror)
            except ValueError, msgspec.DecodeError:  # the message may quote a secret
                error = "it is truncated or has another format"
            log.warning(
                "ignoring a damaged revision file; a rollback cannot restore that configuration unless it runs again",
                workload=selector,
                path=str(path),
                error=error,
            )
        return found

    def exists(self, selector: str, revision: Revision) -> bool:
        with suppress(OSError):
            return self._state_file is None or self._path(selector, revision).is_file()
        return False

    def write(self, selector: str, revision: Revision, content: object, kept: Collection[Revision]) -> bool:
        """Write a revision's file, and return False if that fails.

        Beyond the limit, the oldest files are deleted, those of `kept` revisions last.
        """
        if self._state_file is None:
            return True
        body, path = msgspec.json.encode(content), self._path(selector, revision)
        try:
            _write_private_file(path, msgspec.json.encode(_File(digest(body), msgspec.Raw(body))))
            needed = {self._path(selector, each) for each in (revision, *kept)}
            files = sorted(_files_newest_first(path.parent), key=lambda each: each not in needed)
            for surplus in (*files[REVISIONS_MAX:], *path.parent.glob("*.new")):
                surplus.unlink(missing_ok=True)
        except OSError as error:
            if selector not in self._unwritable:
                log.warning("cannot store a revision for rollbacks", workload=selector, error=str(error))
            self._unwritable.add(selector)
            return False
        self._unwritable.discard(selector)
        self._renewed_at.pop(selector, None)
        self.renew(selector)
        return True

    def renew(self, selector: str) -> None:
        """Note that the workload is still managed, so that its files do not expire."""
        now = self._clock.now()  # as for the expiry, which must not outrun this after a suspension
        if self._state_file is not None and abs(now - self._renewed_at.get(selector, 0)) >= RENEW_S * SECOND:
            self._renewed_at[selector] = now
            with suppress(OSError):  # it has none yet
                os.utime(self._folder(selector), ns=(now * 1_000,) * 2)

    def _folder(self, selector: str) -> Path:
        assert self._state_file is not None
        return self._state_file.parent / FOLDER / digest([self._state_file.stem, selector])[-16:]

    def _path(self, selector: str, revision: Revision) -> Path:
        return self._folder(selector) / f"{digest([revision.version, revision.definition])[-16:]}.json"


def remove_expired(state_dir: Path, now: Micros) -> None:
    """Remove the files of every workload that has not been renewed for a week, whatever its endpoint."""
    for folder in (state_dir / FOLDER).glob("*"):
        with suppress(OSError):
            if now - folder.stat().st_mtime_ns // 1_000 > EXPIRES_AFTER:
                shutil.rmtree(folder)


def _files_newest_first(folder: Path) -> list[Path]:
    written = {}
    with suppress(OSError):
        for path in folder.glob("*.json"):
            with suppress(OSError):
                written[path] = path.lstat().st_mtime_ns
    return sorted(written, key=written.__getitem__, reverse=True)


def _write_private_file(path: Path, body: bytes) -> None:
    """Write a file atomically with mode 0600, creating its folders if necessary."""
    for folder in reversed(path.parents[:3]):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    with atomic_write(path, concurrent=True) as file:
        file.write(body)

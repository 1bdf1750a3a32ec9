"""Durable process state: one JSON file per instance slot, and one with the revisions that a service has run.

A slot is written before its process is spawned and completed afterwards, so a crash between leaves a plan that names
its action. Writes are atomic (temporary file, fsync, rename, folder fsync). An unreadable file is reported as such: it
never counts as a missing slot or a dead process, and never fails a pass.
"""

import contextlib
import errno
import fcntl
import os
import time
from collections.abc import Callable, Iterator, Mapping
from enum import StrEnum
from pathlib import Path
from threading import Lock

import msgspec

from fleetwarden._fsync import atomic_write, fsync_path
from fleetwarden.adapters.substrates.process.folder_cache import FolderCache
from fleetwarden.adapters.substrates.process.proc import ProcessId
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.fleet import HealthCheck
from fleetwarden.domain.identifiers import Micros

_FORMAT = 1
_EMPTIED = "emptied.json"
_REVISIONS = "revisions.json"
_SPARE = ".spare.json"
_HELD_S = 10.0  # writing a few small files takes milliseconds
_HELD_STEP_S = 0.005
_LOCKS = 64  # striped by service, so that one service's fsync does not delay the others


class SlotState(StrEnum):
    """A slot's state when its file was last written. Liveness is never stored."""

    SPAWNING = "spawning"  # about to be spawned
    RUNNING = "running"  # spawned; identified by pid and ticks
    STOPPING = "stopping"  # being stopped; the slot is removed once the process exits
    REMOVING = "removing"  # as above, by scaling down
    FAILED = "failed"  # a restart could not spawn the new process; see `note`


class EmptiedBy(StrEnum):
    """How a service came to have no slot."""

    STOP = "stop"
    SCALE = "scale"


class LaunchSpec(msgspec.Struct, frozen=True):
    """The fields of a `ProcessSpec` that a process was started from, kept so that a repair can repeat them."""

    command: tuple[str, ...]
    cwd: str
    env: Mapping[str, str]
    port: int | None


class SlotRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The contents of a slot file.

    `key` is the outbox key of the action that spawns the process, and `ended_by` that of the stop or scale-down
    removing the slot. A `fresh` slot never had a process, so an unused plan leaves no slot behind. `note` describes the
    exit or spawn failure.
    """

    service: str
    index: int
    state: SlotState
    key: str
    ended_by: str = ""
    fresh: bool = False
    version: str = ""
    port: int | None = None
    boot: str = ""
    pid: int = 0
    ticks: int = 0
    started_at: Micros | None = None
    note: str = ""
    definition: str = ""  # digest of what the process was made from; see `domain.releases.versions`
    launched: LaunchSpec | None = None
    folder: tuple[str, str] | None = None  # its working folder, and where links led from there, if they did
    draining: bool = False  # it is out of the upstream file, and about to be stopped
    kill_at: Micros | None = None  # a scale-down has signalled it, and it may finish its work until then
    signals_children: bool = False  # its children have not been signalled, and are once it has exited
    format: int = _FORMAT

    @property
    def never_spawned(self) -> bool:
        return self.state is SlotState.SPAWNING

    @property
    def process(self) -> ProcessId | None:
        """The spawned process, whether or not it is alive."""
        return ProcessId(self.pid, self.ticks) if self.pid > 1 else None


class Emptied(msgspec.Struct, frozen=True, kw_only=True):
    """Marker left when all of a service's slots were deliberately removed. `version` is the last that ran."""

    by: EmptiedBy
    key: str
    at: Micros
    version: str = ""
    count: int | None = None  # of the slots that were removed
    format: int = _FORMAT


class StoredRevision(msgspec.Struct, frozen=True, kw_only=True):
    """Everything that replicas of a revision are started and judged from. `health` is None until it is known.

    `folders` has, for each working folder that is reached through a link, the one from which a replica was last ready.
    """

    revision: Revision
    launched: LaunchSpec
    health: HealthCheck | None = None
    folders: Mapping[str, str] = {}
    ports: Mapping[int, int] = {}  # its best answer to the port probe, as in `Listening`


class Revisions(msgspec.Struct, frozen=True, kw_only=True):
    """The revisions that a service has run, the last one started first. See `ObservedService` for `withheld`."""

    stored: tuple[StoredRevision, ...] = ()
    withheld: str = ""
    format: int = _FORMAT


class Unreadable(msgspec.Struct, frozen=True):
    """A file that exists but is unreadable or invalid."""

    reason: str


class ServiceFiles(msgspec.Struct, frozen=True):
    """All files of one service."""

    slots: Mapping[int, SlotRecord | Unreadable]
    emptied: Emptied | Unreadable | None
    revisions: Revisions = Revisions()
    spares: Mapping[int, SlotRecord] = {}  # the second process of a slot, during a start-first replacement


class SlotFiles:
    """The slot files at `<folder>/<service>/<index>.json`.

    Reads never raise. A failed write raises Retryable and leaves the old file intact.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._locks = [Lock() for _ in range(_LOCKS)]
        self.cache = FolderCache(folder, self._read, _readable)

    def services(self) -> tuple[str, ...]:
        """Names of all services that have files here."""
        try:
            return tuple(sorted(entry.name for entry in os.scandir(self.folder) if entry.is_dir()))
        except OSError:
            return ()

    def read(self, service: str) -> ServiceFiles:
        """Read a service's files, from memory if they have not changed."""
        return self.cache.get([service])[service]

    def _read(self, service: str) -> ServiceFiles:
        folder = self.folder / service
        try:
            names = [path.name for path in folder.iterdir()]
        except FileNotFoundError:
            return ServiceFiles({}, None)
        except OSError as error:
            return ServiceFiles({}, Unreadable(f"{folder} cannot be read: {error.strerror}"))
        slots: dict[int, SlotRecord | Unreadable] = {}
        for name in names:
            stem, dot, kind = name.rpartition(".")
            if dot and kind == "json" and stem.isascii() and stem.isdigit():
                found = self._read_slot(service, int(stem))
                if found is not None:
                    slots[int(stem)] = found
        emptied = _decode(folder / _EMPTIED, Emptied) if _EMPTIED in names else None
        decoded = (_decode(folder / name, SlotRecord) for name in names if name.endswith(_SPARE))
        spares = {record.index: record for record in decoded if isinstance(record, SlotRecord)}
        return ServiceFiles(dict(sorted(slots.items())), emptied, self._read_revisions(service), spares)

    def write(self, *records: SlotRecord, spare: bool = False) -> None:
        """Write records of one service. Each write is atomic, but a failure leaves the earlier ones in place."""
        if records:
            with self._alone(records[0].service):
                for record in records:
                    _replace(self._path(record.service, record.index, spare=spare), msgspec.json.encode(record))

    def promote_spare(self, service: str, index: int) -> None:
        """Make the spare the slot's process, atomically."""
        with self._alone(service):
            self._path(service, index, spare=True).replace(self._path(service, index))
            fsync_path(self.folder / service)

    def remove_spare(self, service: str, *indices: int) -> None:
        self._unlink(service, *(self._path(service, index, spare=True) for index in indices))

    def update(self, service: str, index: int, change: Callable[[SlotRecord], SlotRecord | None]) -> None:
        """Read-modify-write one slot, under a lock that also excludes other planes on this host.

        Does nothing if the file is unreadable or `change` returns None.
        """
        if not (self.folder / service).is_dir():
            return
        with self._alone(service):
            current = self._read_slot(service, index)
            changed = change(current) if isinstance(current, SlotRecord) else None
            if changed is not None:
                _replace(self._path(service, index), msgspec.json.encode(changed))

    def remove(self, service: str, *indices: int) -> None:
        """Delete these slot files, readable or not."""
        self._unlink(service, *(self._path(service, index) for index in indices))

    def remove_unchanged(self, record: SlotRecord) -> None:
        """Delete the record's file, unless another process has taken its slot."""
        with self._alone(record.service):
            if self._read_slot(record.service, record.index) == record:
                self._path(record.service, record.index).unlink()

    def write_emptied(self, service: str, emptied: Emptied) -> None:
        """Note that the service has no slots, and through which action."""
        with self._alone(service):
            _replace(self.folder / service / _EMPTIED, msgspec.json.encode(emptied))

    def remove_emptied(self, service: str) -> None:
        """Delete the marker, because the service has slots again."""
        self._unlink(service, self.folder / service / _EMPTIED)

    def update_revisions(self, service: str, change: Callable[[Revisions], Revisions]) -> None:
        """Read-modify-write the service's revisions, under the same lock as `update`."""
        with self._alone(service):
            _replace(self.folder / service / _REVISIONS, msgspec.json.encode(change(self._read_revisions(service))))

    def _read_revisions(self, service: str) -> Revisions:
        """Read the service's stored revisions. An unreadable file counts as empty.

        That is safe: slots record their own revisions, and any other revision is judged as a deploy.
        """
        found = _decode(self.folder / service / _REVISIONS, Revisions)
        return found if isinstance(found, Revisions) else Revisions()

    def _read_slot(self, service: str, index: int) -> SlotRecord | Unreadable | None:
        path = self._path(service, index)
        found = _decode(path, SlotRecord)
        if isinstance(found, SlotRecord) and (found.service, found.index) != (service, index):
            return Unreadable(f"{path} is about {found.service}#{found.index}")
        return found

    def _path(self, service: str, index: int, *, spare: bool = False) -> Path:
        return self.folder / service / f"{index}{_SPARE if spare else '.json'}"

    def _unlink(self, service: str, *paths: Path) -> None:
        if any(path.exists() for path in paths):
            with self._alone(service):
                for path in paths:
                    path.unlink(missing_ok=True)
                fsync_path(self.folder / service)

    @contextlib.contextmanager
    def _alone(self, service: str) -> Iterator[None]:
        """Lock the service's folder for writing."""
        folder = self.folder / service
        with self._locks[hash(service) % _LOCKS]:
            try:
                if not folder.is_dir():
                    folder.mkdir(mode=0o750, parents=True, exist_ok=True)
                    fsync_path(folder.parent)
                with _held(folder):
                    yield
            except OSError as error:
                name = error.filename or folder
                raise Retryable(f"{name} cannot be written: {error.strerror}", code="slot_unwritable") from error


def _readable(files: ServiceFiles) -> bool:
    return not any(isinstance(file, Unreadable) for file in (*files.slots.values(), files.emptied))


def _replace(path: Path, body: bytes) -> None:
    with atomic_write(path) as file:
        file.write(body)


def _decode[R: "SlotRecord | Emptied | Revisions"](path: Path, kind: type[R]) -> R | Unreadable | None:
    """The record in `path`; None if there is no such file (any more)."""
    try:
        body = path.read_bytes()
        found = msgspec.json.decode(body, type=kind)
    except FileNotFoundError:
        return None
    except (OSError, msgspec.DecodeError, UnicodeDecodeError) as error:
        return Unreadable(f"{path} cannot be read: {error}")
    if found.format != _FORMAT:
        return Unreadable(f"{path} has format {found.format}, this version reads format {_FORMAT}")
    return found


@contextlib.contextmanager
def _held(folder: Path) -> Iterator[None]:
    """Lock the folder against other writers and planes. The lock is released if the process dies.

    Raises OSError after `_HELD_S`, for example if the holder is suspended.
    """
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        until = time.monotonic() + _HELD_S
        while True:
            try:
                fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            except BlockingIOError:
                if time.monotonic() > until:
                    reason = f"another plane of this host has held it for {_HELD_S:.0f} s"
                    raise OSError(errno.EAGAIN, reason, str(folder)) from None
            time.sleep(_HELD_STEP_S)
        yield
    finally:
        os.close(descriptor)

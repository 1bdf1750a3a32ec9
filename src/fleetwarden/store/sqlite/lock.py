"""Exclusive ownership of a SQLite database: one process, on a local file system.

The owner holds a `flock` on a file beside the database, which the kernel releases however the process ends.  The file's
content only identifies the owner.  It also holds a record lock, which others can query without taking it and so without
blocking a plane that is starting.  Mounts that Linux reports as network file systems are refused, because SQLite's
locking is unreliable there.
"""

import fcntl
import os
import struct
from pathlib import Path

import msgspec
lazy import psutil

from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import Micros, rfc3339

_OVER_A_NETWORK = frozenset(
    {"afs", "beegfs", "ceph", "cifs", "coda", "glusterfs", "gpfs", "lustre", "ncpfs", "nfs", "nfs4", "orangefs"}
    | {"pvfs2", "smb3", "smbfs"}
    | {"fuse.ceph", "fuse.glusterfs", "fuse.rclone", "fuse.s3fs", "fuse.sshfs", "fuse.gcsfuse", "fuse.goofys"}
)


def network_file_system(path: Path) -> str:
    """Return the type of network file system that contains `path`, or "". The path need not exist."""
    try:
        mounts = psutil.disk_partitions(all=True)
    except OSError:
        return ""
    kinds = {Path(mount.mountpoint): mount.fstype for mount in mounts}  # a later mount hides an earlier one
    real = path.resolve()
    kind = next((kinds[folder] for folder in (real, *real.parents) if folder in kinds), "")
    return kind if kind in _OVER_A_NETWORK else ""


def refuse_network_file_system(database: Path) -> None:
    """Raise Misconfigured if the database is on a network file system."""
    kind = network_file_system(database)
    if kind:
        raise Misconfigured(
            f"the database {database} lies on a network file system ({kind}), where SQLite cannot lock it",
            hint="put FLEET_DATA_DIR on a local disk, or use PostgreSQL: FLEET_STORE_URL=postgresql://…",
        )


_CONTENT_BYTES_MAX = 4096
_FIRST_BYTE = struct.Struct("hhqqi4x")  # struct flock: type, whence, start, length, pid
_ASK = getattr(fcntl, "F_OFD_GETLK", None)  # Linux
_MARK = getattr(fcntl, "F_OFD_SETLK", None)


class LockHolder(msgspec.Struct, frozen=True, kw_only=True):
    """Contents of the lock file. `held` is the current lock state according to the kernel."""

    pid: int
    since: Micros
    host: str
    url: str = ""  # set once the plane is listening
    config: str = ""  # the plane's configuration folder
    held: bool = False

    def __str__(self) -> str:
        return f"process {self.pid} on {self.host}, since {rfc3339(self.since)}"


def lock_path(database: Path) -> Path:
    """The lock file of a database; the same for every path that leads to it."""
    real = database.resolve()
    return real.with_name(real.name + ".lock")


def lock_holder(database: Path) -> LockHolder | None:
    """Return the current or last holder of the database's lock, or None. Takes no lock.

    If the lock is held but its file is unreadable, the holder has pid 0.
    """
    path = lock_path(database)
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise Misconfigured(f"the lock file {path} cannot be read: {error.strerror}") from error
    try:
        held = _is_held(descriptor)
        content = os.pread(descriptor, _CONTENT_BYTES_MAX, 0)
    finally:
        os.close(descriptor)
    try:
        written = msgspec.json.decode(content, type=LockHolder)
    except msgspec.MsgspecError:
        return LockHolder(pid=0, since=0, host="an unknown host", held=True) if held else None
    return msgspec.structs.replace(written, held=held)


def _is_held(descriptor: int) -> bool:
    if _ASK is not None:
        query = _FIRST_BYTE.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 1, 0)
        result: bytes = fcntl.fcntl(descriptor, _ASK, query)
        return bool(_FIRST_BYTE.unpack(result)[0] != fcntl.F_UNLCK)
    try:  # other platforms cannot query a lock, so briefly take it shared
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    fcntl.flock(descriptor, fcntl.LOCK_UN)
    return False


class Ownership:
    """The lock, held from construction to `release`.

    Raises Misconfigured if another process holds it, saying who and what to do.
    """

    def __init__(self, database: Path, since: Micros) -> None:
        self._database = database
        self._path = lock_path(database)
        try:
            self._descriptor = os.open(self._path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            raise Misconfigured(f"the lock file {self._path} cannot be opened: {error.strerror}") from error
        try:
            self._acquire_lock()
            self._holder = LockHolder(pid=os.getpid(), since=since, host=os.uname().nodename)
            self._write()
        except BaseException:
            os.close(self._descriptor)
            raise

    def announce(self, url: str, config: str = "") -> None:
        """Record this process's URL and configuration, for processes that find the database locked."""
        self._holder = msgspec.structs.replace(self._holder, url=url, config=config)
        self._write()

    def release(self) -> None:
        """Release the lock but keep the file: deleting it would let two processes lock different files."""
        os.ftruncate(self._descriptor, 0)
        os.close(self._descriptor)

    def _acquire_lock(self) -> None:
        try:
            fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            raise self._in_use_error() from error
        if _MARK is not None:
            fcntl.fcntl(self._descriptor, _MARK, _FIRST_BYTE.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 1, 0))

    def _in_use_error(self) -> Misconfigured:
        holder = lock_holder(self._database)
        owner = str(holder) if holder is not None else "another process"
        where = f"; its plane answers at {holder.url}" if holder is not None and holder.url else ""
        return Misconfigured(
            f"the database {self._database} is in use by {owner}{where}",
            hint="talk to that plane instead (--url), or end it first (fleetwarden down)",
        )

    def _write(self) -> None:
        body = msgspec.json.encode(self._holder).ljust(_CONTENT_BYTES_MAX)
        os.pwrite(self._descriptor, body, 0)  # a single write, so that readers never see partial content

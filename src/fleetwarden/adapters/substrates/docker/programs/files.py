"""Read, compare and copy one entry of a folder, without ever following a link.

An entry is addressed by its folder's descriptor, so a running service cannot redirect the copier by swapping a folder
for a link. A file's checksum is a sum over its chunks, so that patching a file needs only the chunks that changed.
"""

import ctypes
import errno
import fcntl
import os
import signal
import stat
import zlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import NamedTuple

CHUNK = 65_536
_ZEROS = bytes(CHUNK)
_FICLONE = 0x40049409
_READ = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
_HOST_ATTRIBUTES = ("security.selinux", "security.ima", "security.evm")  # the kernel sets these for each place


class Entry(NamedTuple):
    """A name in an open folder. The entry need not exist."""

    folder: int
    name: str

    @property
    def path(self) -> str:
        return f"/proc/self/fd/{self.folder}/{self.name}"

    def status(self) -> os.stat_result | None:
        try:
            return os.lstat(self.name, dir_fd=self.folder)
        except FileNotFoundError:
            return None

    def target(self) -> str:
        return os.readlink(self.name, dir_fd=self.folder)

    @contextmanager
    def opened(self, flags: int = _READ) -> Iterator[int]:
        descriptor = os.open(self.name, flags | os.O_NOFOLLOW, 0o600, dir_fd=self.folder)
        try:
            yield descriptor
        finally:
            os.close(descriptor)

    def link_to(self, existing: Entry) -> None:
        os.link(existing.name, self.name, src_dir_fd=existing.folder, dst_dir_fd=self.folder, follow_symlinks=False)


def kind(status: os.stat_result | None) -> int:
    """Return the type bits of an entry, or 0 if it does not exist."""
    return 0 if status is None else stat.S_IFMT(status.st_mode)


def signature(status: os.stat_result) -> str:
    """Return what every change of an entry changes. A program cannot put the ctime back."""
    return f"{status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def metadata(entry: Entry, status: os.stat_result) -> str:
    """Return all that a faithful copy has in common with the entry, but for a file's content."""
    owner = f"{status.st_mode:o} {status.st_uid}:{status.st_gid}"
    if stat.S_ISLNK(status.st_mode):
        return f"{owner} {entry.target()!a}"
    detail = f"{status.st_size} {status.st_mtime_ns}" if stat.S_ISREG(status.st_mode) else status.st_rdev
    return f"{owner} {detail} {sorted(_attributes(entry).items())!a}"


def _attributes(entry: Entry) -> dict[str, bytes]:
    """Return the extended attributes, which include ACLs and file capabilities."""
    try:
        names = os.listxattr(entry.path, follow_symlinks=False)
    except OSError as error:
        if error.errno != errno.ENOTSUP:
            raise
        return {}
    own = (name for name in names if name.startswith(("user.", "system.posix_acl", "security.")))
    return {name: os.getxattr(entry.path, name, follow_symlinks=False) for name in own if name not in _HOST_ATTRIBUTES}


def apply_metadata(source: Entry, status: os.stat_result, target: Entry) -> None:
    """Give the target the source's owner, attributes, mode and time. A change of owner clears the set-id bits."""
    os.chown(target.name, status.st_uid, status.st_gid, dir_fd=target.folder, follow_symlinks=False)
    if not stat.S_ISLNK(status.st_mode):
        wanted = _attributes(source)
        for name in _attributes(target).keys() - wanted.keys():
            os.removexattr(target.path, name, follow_symlinks=False)
        for name, value in wanted.items():
            os.setxattr(target.path, name, value, follow_symlinks=False)
        os.chmod(target.name, stat.S_IMODE(status.st_mode), dir_fd=target.folder)
    times = (status.st_atime_ns, status.st_mtime_ns)
    os.utime(target.name, ns=times, dir_fd=target.folder, follow_symlinks=False)


def _offsets(*descriptors: int) -> Iterable[int]:
    """Return the offsets of the chunks in which any of these files has data, in order."""
    statuses = [os.fstat(each) for each in descriptors]
    if any(stat.S_IFMT(each.st_mode) != stat.S_IFREG for each in statuses):
        raise FileNotFoundError(errno.ENOENT, "it was replaced while it was read")
    size = max(each.st_size for each in statuses)
    is_dense = size <= CHUNK or any(each.st_blocks * 512 >= size for each in statuses)
    return range(0, size, CHUNK) if is_dense else _offsets_with_data(descriptors, size)


def _offsets_with_data(descriptors: tuple[int, ...], size: int) -> Iterator[int]:
    offset = 0
    while offset < size:
        starts = [size]
        for descriptor in descriptors:
            try:
                starts.append(os.lseek(descriptor, offset, os.SEEK_DATA))
            except OSError as error:
                if error.errno != errno.ENXIO:  # which means that only a hole follows
                    raise
        if min(starts) >= size:
            return
        offset = min(starts) // CHUNK * CHUNK
        yield offset
        offset += CHUNK


def _is_zero(chunk: bytes) -> bool:
    return _ZEROS.startswith(chunk)


def _weight(chunk: bytes, offset: int) -> int:
    """Return a chunk's part of the checksum. Zeros weigh nothing, so holes need not be read."""
    return 0 if _is_zero(chunk) else zlib.crc32(chunk, offset // CHUNK + 1)


def _checksum(descriptor: int) -> int:
    return sum(_weight(os.pread(descriptor, CHUNK, offset), offset) for offset in _offsets(descriptor))


def checksum(entry: Entry) -> int:
    with entry.opened() as descriptor:
        return _checksum(descriptor)


def same_content(one: Entry, status: os.stat_result, other: Entry) -> bool:
    """Whether `other` exists, and has the type and the bytes or link target of `one`."""
    others = other.status()
    if others is None or kind(status) != kind(others):
        return False
    if stat.S_ISLNK(status.st_mode):
        return one.target() == other.target()
    if not stat.S_ISREG(status.st_mode):
        return True
    if status.st_size != others.st_size:
        return False
    with one.opened() as left, other.opened() as right:
        return all(os.pread(left, CHUNK, at) == os.pread(right, CHUNK, at) for at in _offsets(left, right))


def create(source: Entry, status: os.stat_result, target: Entry) -> int:
    """Copy an entry that is no folder to a free name, and return its checksum."""
    total = 0
    if stat.S_ISREG(status.st_mode):
        with source.opened() as reading, target.opened(os.O_RDWR | os.O_CREAT | os.O_EXCL) as writing:
            total = _checksum(writing) if _cloned(reading, writing, status) else _fill(reading, writing, status)
    elif stat.S_ISLNK(status.st_mode):
        os.symlink(source.target(), target.name, dir_fd=target.folder)
    else:
        os.mknod(target.name, status.st_mode, status.st_rdev, dir_fd=target.folder)
    apply_metadata(source, status, target)
    return total


def _cloned(reading: int, writing: int, status: os.stat_result) -> bool:
    """Share the file's blocks, where the file system has reflinks."""
    if status.st_size > CHUNK:
        with suppress(OSError):
            fcntl.ioctl(writing, _FICLONE, reading)
            return True
    return False


def _fill(reading: int, writing: int, status: os.stat_result) -> int:
    """Write a new file of exactly the size in `status`, even if its source is changing. A sparse file stays sparse."""
    total, is_sparse = 0, status.st_blocks * 512 < status.st_size
    for offset in _offsets(reading):
        if offset >= status.st_size:
            break
        length = min(CHUNK, status.st_size - offset)
        chunk = os.pread(reading, length, offset).ljust(length, b"\0")
        if not (is_sparse and _is_zero(chunk)):
            _write(writing, chunk, offset)
            total += _weight(chunk, offset)
    os.ftruncate(writing, status.st_size)
    return total


def _write(descriptor: int, chunk: bytes, offset: int) -> None:
    while chunk:
        written = os.pwrite(descriptor, chunk, offset)
        chunk, offset = chunk[written:], offset + written


def patch(source: Entry, status: os.stat_result, target: Entry) -> int:
    """Overwrite the chunks of a file that differ from its source, and return by how much its checksum has changed."""
    change = 0
    with source.opened() as reading, target.opened(os.O_RDWR) as writing:
        for offset in _offsets(reading, writing):
            length = max(0, min(CHUNK, status.st_size - offset))
            new, old = os.pread(reading, length, offset).ljust(length, b"\0"), os.pread(writing, CHUNK, offset)
            if new != old:
                change += _weight(new, offset) - _weight(old, offset)
                if new != old.ljust(length, b"\0"):
                    _write(writing, new, offset)
        os.ftruncate(writing, status.st_size)
    apply_metadata(source, status, target)
    return change


def remove(entry: Entry) -> None:
    """Remove an entry with all that it contains, if it exists."""
    if kind(entry.status()) == stat.S_IFDIR:
        with entry.opened() as folder:
            for name in os.listdir(folder):
                remove(Entry(folder, name))
        os.rmdir(entry.name, dir_fd=entry.folder)
    else:
        with suppress(FileNotFoundError):
            os.unlink(entry.name, dir_fd=entry.folder)


def flush(path: str) -> None:
    """Write out the file system of a path. A later write through a memory map then changes its file's ctime."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    try:
        if ctypes.CDLL(None, use_errno=True).syncfs(descriptor):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    finally:
        os.close(descriptor)


def is_open_elsewhere(entry: Entry) -> bool:
    """Whether another program may have a file open. The kernel grants a write lease only if none has."""
    signal.signal(signal.SIGIO, signal.SIG_IGN)  # it would announce that somebody opens the file meanwhile
    try:
        with entry.opened() as descriptor:
            fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_WRLCK)
    except OSError:
        return True
    return False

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
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from itertools import batched
from typing import NamedTuple
lazy from concurrent.futures import ThreadPoolExecutor

CHUNK = 65_536
_PART_CHUNKS, _THREADS_MAX = 128, 4  # a thread patches this many chunks of a large file at a time
_ZEROS = bytes(CHUNK)
_FICLONE = 0x40049409
_READ = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
_CREATE = os.O_RDWR | os.O_CREAT | os.O_EXCL
# The other attributes of `security.` belong to the host or its file server, and the copier may not write them.
_COPIED_ATTRIBUTES = ("user.", "system.posix_acl", "security.capability")
_PROBE_NS = 10**18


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
        descriptor = os.open(self.name, flags | os.O_NOFOLLOW, dir_fd=self.folder)
        try:
            yield descriptor
        finally:
            os.close(descriptor)

    def link_to(self, existing: Entry) -> None:
        os.link(existing.name, self.name, src_dir_fd=existing.folder, dst_dir_fd=self.folder, follow_symlinks=False)

    def replace_with(self, other: Entry) -> None:
        os.rename(other.name, self.name, src_dir_fd=other.folder, dst_dir_fd=self.folder)


class Access(NamedTuple):
    """An entry's owner, and its type and permissions."""

    user: int
    group: int
    mode: int


def access(status: os.stat_result) -> Access:
    return Access(status.st_uid, status.st_gid, status.st_mode)


def kind(status: os.stat_result | None) -> int:
    """Return the type bits of an entry, or 0 if it does not exist."""
    return 0 if status is None else stat.S_IFMT(status.st_mode)


def signature(status: os.stat_result) -> str:
    """Return what every change of an entry changes. A program cannot put the ctime back."""
    return f"{status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def is_unchanged(folder: int, name: str, known: str | None) -> bool:
    """Whether the entry is a file with one link and the known signature: the fast path for most entries."""
    if not known:
        return False
    try:
        status = os.lstat(name, dir_fd=folder)
    except FileNotFoundError:
        return False
    return status.st_nlink == 1 and stat.S_ISREG(status.st_mode) and signature(status) == known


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
    copied = (name for name in names if name.startswith(_COPIED_ATTRIBUTES))
    return {name: os.getxattr(entry.path, name, follow_symlinks=False) for name in copied}


def apply_metadata(source: Entry, status: os.stat_result, target: Entry) -> None:
    """Give the target the source's owner, attributes, mode and time."""
    attributes = {} if stat.S_ISLNK(status.st_mode) else _attributes(source)
    _set_metadata(target, access(status), attributes, (status.st_atime_ns, status.st_mtime_ns))


def _set_metadata(target: Entry, wanted: Access, attributes: Mapping[str, bytes], times_ns: tuple[int, int]) -> None:
    """Set an entry's owner, extended attributes, mode and times.

    Only what is wrong is changed: a share may refuse `chown` or `chmod`, or drop a file's ACL at a `chmod`. The order
    matters: a change of owner clears the set-id bits and capabilities, and an ACL changes the mode.
    """
    present = os.lstat(target.name, dir_fd=target.folder)
    if (present.st_uid, present.st_gid) != (wanted.user, wanted.group):
        os.chown(target.name, wanted.user, wanted.group, dir_fd=target.folder, follow_symlinks=False)
    if not stat.S_ISLNK(wanted.mode):
        existing = _attributes(target)
        for name in existing.keys() - attributes.keys():
            os.removexattr(target.path, name, follow_symlinks=False)
        for name, value in attributes.items() - existing.items():
            os.setxattr(target.path, name, value, follow_symlinks=False)
        if os.lstat(target.name, dir_fd=target.folder).st_mode != wanted.mode:
            os.chmod(target.name, stat.S_IMODE(wanted.mode), dir_fd=target.folder)
    os.utime(target.name, ns=times_ns, dir_fd=target.folder, follow_symlinks=False)


def make(target: Entry, mode: int, device: int = 0) -> None:
    """Make an empty entry that is no link. It has its permissions from the start, so that it needs no `chmod`."""
    permissions, mask = mode & 0o1777, os.umask(0)
    try:
        if stat.S_ISDIR(mode):
            os.mkdir(target.name, permissions, dir_fd=target.folder)
        elif stat.S_ISREG(mode):
            os.close(os.open(target.name, _CREATE, permissions, dir_fd=target.folder))
        else:
            os.mknod(target.name, stat.S_IFMT(mode) | permissions, device, dir_fd=target.folder)
    finally:
        os.umask(mask)


def can_write_back(probe: Entry, wanted: Access) -> bool:
    """Whether a restore's calls can make such an entry in the probe's folder. A file stands in for a link or pipe."""
    if not stat.S_ISDIR(wanted.mode):
        permissions = 0o644 if stat.S_ISLNK(wanted.mode) else stat.S_IMODE(wanted.mode)
        wanted = wanted._replace(mode=stat.S_IFREG | permissions)
    unfinished = probe._replace(name=f"{probe.name}-partial")
    try:
        remove(unfinished)
        remove(probe)
        make(unfinished, wanted.mode)
        _set_metadata(unfinished, wanted, {}, (0, _PROBE_NS))
        probe.replace_with(unfinished)
        with probe.opened(os.O_RDWR if stat.S_ISREG(wanted.mode) else _READ) as descriptor:
            status = os.fstat(descriptor)
    except OSError:
        return False
    finally:
        for entry in (unfinished, probe):
            with suppress(OSError):
                remove(entry)
    return (access(status), status.st_mtime_ns) == (wanted, _PROBE_NS)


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
    if stat.S_ISLNK(status.st_mode):
        os.symlink(source.target(), target.name, dir_fd=target.folder)
    else:
        make(target, status.st_mode, status.st_rdev)
    if stat.S_ISREG(status.st_mode):
        with source.opened() as reading, target.opened(os.O_RDWR) as writing:
            total = _checksum(writing) if _try_reflink(reading, writing, status) else _fill(reading, writing, status)
    apply_metadata(source, status, target)
    return total


def _try_reflink(reading: int, writing: int, status: os.stat_result) -> bool:
    """Clone a large file's blocks if the file system has reflinks, and return whether this succeeded."""
    if status.st_size > CHUNK:
        with suppress(OSError):
            fcntl.ioctl(writing, _FICLONE, reading)
            return True
    return False


def _is_sparse(status: os.stat_result) -> bool:
    return status.st_blocks * 512 < status.st_size


def _fill(reading: int, writing: int, status: os.stat_result) -> int:
    """Write a new file of exactly the size in `status`, even if its source is changing. A sparse file stays sparse."""
    total, is_sparse = 0, _is_sparse(status)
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


def patch(source: Entry, status: os.stat_result, target: Entry, *, in_order: bool = False) -> int:
    """Overwrite the chunks of a file that differ from its source, and return by how much its checksum has changed.

    The service is down meanwhile, so threads share a large file, unless its chunks have to be written `in_order`.
    """
    with source.opened() as reading, target.opened(os.O_RDWR) as writing:
        patch_part, offsets = partial(_patch_chunks, reading, writing, status.st_size), _offsets(reading, writing)
        if in_order or status.st_size <= _PART_CHUNKS * CHUNK:
            change = patch_part(offsets)
        else:
            threads = min(os.process_cpu_count() or 1, _THREADS_MAX)
            with ThreadPoolExecutor(threads) as pool:
                parts = batched(offsets, _PART_CHUNKS, strict=False)
                change = sum(pool.map(patch_part, parts, buffersize=2 * threads))
        os.ftruncate(writing, status.st_size)
    apply_metadata(source, status, target)
    return change


def _patch_chunks(reading: int, writing: int, size: int, offsets: Iterable[int]) -> int:
    change = 0
    for offset in offsets:
        length = max(0, min(CHUNK, size - offset))
        new, old = os.pread(reading, length, offset).ljust(length, b"\0"), os.pread(writing, CHUNK, offset)
        if new != old:
            change += _weight(new, offset) - _weight(old, offset)
            if new != old.ljust(length, b"\0"):
                _write(writing, new, offset)
    return change


def overwrite(source: Entry, status: os.stat_result, target: Entry) -> None:
    """Make an existing file equal to its source. It keeps its inode, and so its mounts and the host's own ACLs."""
    if not (_is_sparse(status) or _is_sparse(os.lstat(target.path))):
        patch(source, status, target, in_order=True)  # an interrupted restore must leave no hole
        return
    with source.opened() as reading, target.opened(os.O_RDWR) as writing:
        os.ftruncate(writing, 0)  # a patch would neither open nor fill holes
        _fill(reading, writing, status)
    apply_metadata(source, status, target)


def is_half_overwritten(target: Entry, source: Entry, before: Entry) -> bool:
    """Whether each chunk of a file begins as the source's, and goes on as it was `before`."""
    with target.opened() as present, source.opened() as new, before.opened() as old:
        for offset in _offsets(present):
            chunk, wanted, earlier = (os.pread(each, CHUNK, offset) for each in (present, new, old))
            if not wanted.startswith(chunk) and chunk != earlier:
                common = range(min(len(chunk), len(wanted)))
                written = next((at for at in common if chunk[at] != wanted[at]), len(common))
                if chunk[written:] != earlier[written:]:
                    return False
    return True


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

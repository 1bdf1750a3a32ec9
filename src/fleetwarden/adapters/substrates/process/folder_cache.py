"""A cache of values read from subfolders, invalidated by inotify.

The kernel queues an event before the call that causes it returns, so a lookup sees every earlier change by any process.
A folder that cannot be watched is read at every lookup.
"""

import ctypes
import errno
import os
import struct
import weakref
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from threading import Lock

import structlog

log = structlog.get_logger(__name__)
_LIBC = ctypes.CDLL(None, use_errno=True)
_CHANGES = 0xFC6  # IN_MODIFY, IN_ATTRIB, IN_MOVED_FROM, IN_MOVED_TO, IN_CREATE, IN_DELETE, IN_DELETE_SELF, IN_MOVE_SELF
_EVENT = struct.Struct("iIII")  # watch, mask, cookie, and the length of the name that follows
_OVERFLOW = -1  # the watch of the event that reports lost events


class FolderCache[T]:
    """Caches `read(name)` until `root / name` changes, if the value is `cacheable`. Thread-safe."""

    def __init__(self, root: Path, read: Callable[[str], T], cacheable: Callable[[T], bool]) -> None:
        self._root, self._read, self._cacheable = root, read, cacheable
        self._lock = Lock()
        self._values: dict[str, T] = {}
        self._readers: dict[str, object] = {}  # by name: the read in progress, unless a change has overtaken it
        self._watched: dict[int, str] = {}
        self._root_inode = 0
        self._warned = False
        self._inotify: int = _LIBC.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
        self._release = weakref.finalize(self, os.close, self._inotify) if self._inotify >= 0 else lambda: None

    def get(self, names: Iterable[str]) -> dict[str, T]:
        """Return the current value of each folder."""
        with self._lock:
            self._drop_changed_entries()
        cached = self._values.get
        return {name: value if (value := cached(name)) is not None else self._read_and_cache(name) for name in names}

    def close(self) -> None:
        """Stop watching, and therefore caching."""
        with self._lock:
            self._inotify, self._warned = -1, True
            self._forget_all()
            self._release()

    def _read_and_cache(self, name: str) -> T:
        reader = object()
        with self._lock:
            watch = _LIBC.inotify_add_watch(self._inotify, os.fsencode(self._root / name), _CHANGES)
            if watch >= 0:
                self._watched[watch], self._readers[name] = name, reader
            elif not self._warned and ctypes.get_errno() in (errno.EBADF, errno.ENOSPC):
                self._warned = True
                log.warning("slot files are not cached; raise fs.inotify.max_user_watches and max_user_instances")
        value = self._read(name)
        with self._lock:
            if self._readers.get(name) is reader and self._cacheable(value):
                self._values[name] = value
        return value

    def _drop_changed_entries(self) -> None:
        inode = 0
        with suppress(OSError):
            inode = self._root.stat().st_ino
        if inode != self._root_inode:  # moving a folder causes no event in its subfolders
            self._root_inode = inode
            self._forget_all()
        with suppress(BlockingIOError):
            while self._inotify >= 0:
                events, offset = os.read(self._inotify, 65536), 0
                while offset < len(events):
                    watch, _, _, length = _EVENT.unpack_from(events, offset)
                    offset += _EVENT.size + length
                    if watch == _OVERFLOW:
                        self._forget_all()
                    elif (name := self._watched.pop(watch, None)) is not None:
                        self._values.pop(name, None)
                        self._readers.pop(name, None)

    def _forget_all(self) -> None:
        for known in (self._values, self._readers, self._watched):
            known.clear()

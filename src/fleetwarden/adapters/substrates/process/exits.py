"""Immediate detection of process exits.

One thread waits on a pidfd for each spawned or adopted process, detecting an exit in under a millisecond. Children are
reaped by pid, never as "any child", which would steal other code's children. Only a parent can read an exit status, so
adopted processes report `exit unknown`. Without pidfds, the thread polls five times a second.
"""

import contextlib
import os
import select
import signal
import time
from collections import OrderedDict
from collections.abc import Callable
from threading import Lock, Thread

import msgspec
import structlog

from fleetwarden._pidfd import pidfd_open
from fleetwarden.adapters.substrates.process.proc import ProcessId, stat_of
from fleetwarden.domain.errors import FleetError

log = structlog.get_logger(__name__)
EXIT_UNKNOWN = "exit unknown"
_REMEMBERED_MAX = 4096  # exits remembered; the oldest is evicted first
_POLL_S = 0.2  # for processes without a pidfd


class ProcessExit(msgspec.Struct, frozen=True):
    """A watched process's exit, with its slot and a description."""

    service: str
    index: int
    process: ProcessId
    how: str


class _Watched(msgspec.Struct):
    service: str
    index: int
    pidfd: int | None


class ExitWatcher:
    """Watches processes until they end.  `on_end` is called once for each, from the watching thread."""

    def __init__(self, on_end: Callable[[ProcessExit], None], *, pidfds: bool = True) -> None:
        self._on_end = on_end
        self._pidfds = pidfds
        self._lock = Lock()
        self._watched: dict[ProcessId, _Watched] = {}
        self._by_pidfd: dict[int, ProcessId] = {}
        self.alive: set[ProcessId] = set()  # those that are `pinned`
        self._known: OrderedDict[ProcessId, str] = OrderedDict()
        self._news: list[ProcessExit] = []
        self._unpinned: set[ProcessId] = set()
        self._poll = select.epoll()
        self._wake = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        self._poll.register(self._wake, select.EPOLLIN)
        self._thread: Thread | None = None
        self._closing = False

    def watch(self, process: ProcessId, service: str, index: int) -> None:
        """Start watching a process. Idempotent; one that has already exited is reported as usual."""
        if process in self._watched:
            return
        with self._lock:
            if self._closing or process in self._watched or process in self._known:
                return
            pidfd = self._open_verified_pidfd(process)
            self._watched[process] = _Watched(service, index, pidfd)
            if pidfd is None:
                self._unpinned.add(process)
            else:
                self._by_pidfd[pidfd] = process
                self.alive.add(process)
                self._poll.register(pidfd, select.EPOLLIN)
            if self._thread is None:
                self._thread = Thread(target=self._watch_until_closed, name="process-exits", daemon=True)
                self._thread.start()
        if pidfd is None:
            self._nudge()

    def __len__(self) -> int:
        return len(self._watched)

    def collect(self) -> None:
        """Record the exits that pidfds show now, without waiting for the thread. Raises Retryable."""
        with self._lock:
            ready = [] if self._closing else self._poll.poll(0, len(self._by_pidfd) + 1)
            exited = [self._by_pidfd[fd] for fd, _ in ready if fd in self._by_pidfd]
            if exited:
                os.eventfd_write(self._wake, 1)
            for process in exited:
                self._record_exit(process)

    def pinned(self, process: ProcessId) -> bool:
        """Whether a pidfd showed the process to be alive at the last `collect`."""
        return process in self.alive

    def running(self) -> list[tuple[str, int, int]]:
        """Return the service, slot index and pid of each watched process."""
        with self._lock:
            return [(watched.service, watched.index, process.pid) for process, watched in self._watched.items()]

    def how(self, process: ProcessId) -> str | None:
        """Describe a process's exit, or return None if it is alive or unwatched.

        Checks without waiting for the thread.
        """
        with self._lock:
            if process in self._watched:
                self._record_exits([process])
            description = self._known.get(process)
        if description is not None:
            self._nudge()
        return description

    def close(self) -> None:
        """Stop watching.  Ends no process."""
        with self._lock:
            if self._closing:
                return
            self._closing = True
        self._nudge()
        if self._thread is not None:
            self._thread.join(timeout=5)
        with self._lock:
            for watched in self._watched.values():
                if watched.pidfd is not None:
                    os.close(watched.pidfd)
            self._watched.clear()
            self._by_pidfd.clear()
            self.alive.clear()
            self._poll.close()
            os.close(self._wake)
            self._wake = -1

    def _watch_until_closed(self) -> None:
        while True:
            ready = self._poll.poll(_POLL_S if self._unpinned else None)
            with self._lock:
                if self._closing:
                    return
                with contextlib.suppress(BlockingIOError):
                    os.eventfd_read(self._wake)
                found = [self._by_pidfd[fd] for fd, _ in ready if fd in self._by_pidfd]
                found += self._unpinned
                blind = not self._record_exits(found)
                exits, self._news = self._news, []
            for ended in exits:
                self._tell(ended)
            if blind:
                time.sleep(_POLL_S)  # the pidfd stays readable: without a pause this would spin

    def _record_exits(self, processes: list[ProcessId]) -> bool:
        """Check each process, returning False if /proc is unreadable. Called with the lock held."""
        try:
            for process in processes:
                self._record_exit(process)
        except FleetError as error:
            log.warning("process exits cannot be read", error=str(error))
            return False
        return True

    def _tell(self, ended: ProcessExit) -> None:
        try:
            self._on_end(ended)
        except Exception:  # a failing callback must not stop this thread
            log.exception("listener failed", service=ended.service, index=ended.index)

    def _nudge(self) -> None:
        with self._lock:
            if self._wake >= 0:
                os.eventfd_write(self._wake, 1)

    def _open_verified_pidfd(self, process: ProcessId) -> int | None:
        if not self._pidfds:
            return None
        try:
            pidfd = pidfd_open(process.pid)
        except OSError:  # an old kernel, a sandbox, or no descriptor left
            return None
        with contextlib.suppress(FleetError):
            stat = stat_of(process.pid)
            if stat is not None and stat.id == process:
                return pidfd
        os.close(pidfd)  # the pid may have been reused; polling will find out
        return None

    def _record_exit(self, process: ProcessId) -> None:
        """Record the process's exit, if any. Called with the lock held."""
        description = _ending_of(process)
        if description is None:
            return
        watched = self._watched.pop(process)
        self._unpinned.discard(process)
        self.alive.discard(process)
        if watched.pidfd is not None:
            del self._by_pidfd[watched.pidfd]
            self._poll.unregister(watched.pidfd)
            os.close(watched.pidfd)
        self._known[process] = description
        while len(self._known) > _REMEMBERED_MAX:
            self._known.popitem(last=False)
        self._news.append(ProcessExit(watched.service, watched.index, process, description))


def _ending_of(process: ProcessId) -> str | None:
    """Describe the exit, reaping the process if it is our child, or return None if it is alive."""
    stat = stat_of(process.pid)
    if stat is None or stat.id != process:
        return EXIT_UNKNOWN
    if stat.lives:
        return None
    try:
        pid, status = os.waitpid(process.pid, os.WNOHANG)
    except ChildProcessError:  # not our child
        return EXIT_UNKNOWN
    if pid == 0:  # a thread is still exiting; check again later
        return None
    code = os.waitstatus_to_exitcode(status)
    if code >= 0:
        return f"exited with code {code}"
    try:
        name = f" ({signal.Signals(-code).name})"
    except ValueError:  # a real-time signal
        name = ""
    return f"killed by signal {-code}{name}"

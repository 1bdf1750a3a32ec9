"""An incremental index of /proc, from which the processes of one service are looked up.

A process is read when it first appears in a listing of /proc. It may still call exec or setsid, so it is read again
each time its age has doubled. A lookup reads the current status of just the service's processes, and not even that for
a session leader whose pidfd shows it to be alive.
"""

import heapq
import math
import time
from collections.abc import Callable, Iterable, Mapping
from threading import Lock

from fleetwarden.adapters.substrates.process import proc
from fleetwarden.adapters.substrates.process.proc import Marked, Marker, ProcessId, Stat

_YOUNG_S = 1.0  # a process is read again at every refresh until it is this old


class ProcessTable:
    """A snapshot of some processes, indexed by pid, session and marker."""

    def __init__(self, stats: Iterable[Stat], marked: Iterable[Marked], outputs: Mapping[int, str] = {}) -> None:
        self.outputs = outputs  # by pid: the file name of stdout, for processes whose session leader has exited
        self._stats = {stat.pid: stat for stat in stats}
        self._sessions: dict[int, list[Stat]] = {}
        self._marked: dict[tuple[str, int], list[Marked]] = {}
        for stat in self._stats.values():
            if stat.lives:
                self._sessions.setdefault(stat.session, []).append(stat)
        for process in marked:
            self._marked.setdefault((process.marker.service, process.marker.slot), []).append(process)

    def living(self, who: ProcessId | None) -> Stat | None:
        """Return the process if its identity matches and it is running."""
        stat = self.present(who)
        return stat if stat is not None and stat.lives else None

    def present(self, who: ProcessId | None) -> Stat | None:
        """Return the process's stat like `living`, but also for a zombie, whose pid cannot have been reused."""
        stat = self._stats.get(who.pid) if who is not None else None
        return stat if stat is not None and stat.id == who else None

    def session(self, leader: int) -> list[Stat]:
        """All live processes of that session."""
        return self._sessions.get(leader, [])

    def marked(self, service: str, index: int) -> list[Marked]:
        """All live processes that carry the marker of that slot, whatever the key."""
        return self._marked.get((service, index), [])

    def of_key(self, key: str, *, own: bool) -> ProcessTable:
        """Return a copy that marks only the processes with this key or, without `own`, only the others."""
        marked = (each for found in self._marked.values() for each in found if (each.marker.key == key) is own)
        return ProcessTable(self._stats.values(), marked, self.outputs)

    def indices(self, service: str) -> frozenset[int]:
        """Return the service's slot indices that occur in the markers of live processes."""
        return frozenset(index for name, index in self._marked if name == service)


class ProcessIndex:
    """The host's processes by session, and those of `fleet` by service. Methods raise Retryable if /proc is unreadable.

    `pinned` tells whether a pidfd shows a process to be alive.
    """

    def __init__(self, fleet: str, pinned: Callable[[ProcessId], bool] = lambda _: False) -> None:
        self._fleet = fleet
        self._pinned = pinned
        self._lock = Lock()
        self._listing: dict[str, int] = {}
        self._listed_at = -math.inf
        self._stats: dict[int, Stat] = {}
        self._markers: dict[int, Marker] = {}
        self._sessions: dict[int, set[int]] = {}
        self._services: dict[str, set[int]] = {}
        self._keys: dict[str, frozenset[tuple[int, str]]] = {}  # caches `keys`
        self._due: dict[int, float] = {}  # by pid: the monotonic time of its next read
        self._queue: list[tuple[float, int]] = []  # `_due` as a heap, with outdated entries

    def refresh(self, max_age_s: float = 0.0) -> None:
        """Discover new processes, unless a listing began at most `max_age_s` before this call."""
        wanted = time.monotonic() - max_age_s
        if self._listed_at >= wanted:
            return
        with self._lock:
            if self._listed_at >= wanted:
                return
            began, listing = time.monotonic(), proc.listing()
            gone = dict(self._listing)
            changed = [name for name, inode in listing.items() if gone.pop(name, None) != inode]
            for name in filter(str.isdigit, gone):
                self._forget(int(name))
            for name in filter(str.isdigit, changed):
                self._read(int(name))
            self._listing = listing
            while self._queue and self._queue[0][0] < began:
                due, pid = self._queue[0]
                if self._due.get(pid) == due:
                    self._read(pid)
                heapq.heappop(self._queue)
            if len(self._queue) > 2 * len(self._due):
                self._queue = sorted((due, pid) for pid, due in self._due.items())
            self._listed_at = began

    def add(self, pid: int) -> None:
        """Index a process without waiting for the next listing."""
        with self._lock:
            self._read(pid)
            self._listing[str(pid)] = 0  # so that the next listing removes or rereads it

    def services(self) -> frozenset[str]:
        """The services that markers named at the last refresh."""
        with self._lock:
            return frozenset(self._services)

    def keys(self, service: str) -> frozenset[tuple[int, str]]:
        """The slots and action keys that the service's markers named at the last refresh."""
        if (keys := self._keys.get(service)) is None:
            with self._lock:
                pids = self._services.get(service, ())
                keys = self._keys[service] = frozenset(self._markers[pid][2:] for pid in pids)
        return keys

    def table(self, service: str, recorded: Iterable[int] = ()) -> ProcessTable:
        """Snapshot the service's marked processes, the `recorded` pids, and the sessions that any of them leads."""
        with self._lock:
            markers = {pid: self._markers[pid] for pid in self._services.get(service, ())}
            heads = {*markers, *recorded}
            pids = heads.union(*(self._sessions.get(pid, ()) for pid in heads))
            indexed = {pid: self._stats.get(pid) for pid in pids}
        stats, marked = {}, []
        for pid, known in indexed.items():
            stat = known if known is not None and known.leads and self._pinned(known.id) else proc.stat_of(pid)
            if stat is None:
                continue
            stats[pid] = stat
            if pid in markers and known is not None and stat.ticks == known.ticks and stat.lives:
                marked.append(Marked(stat, markers[pid]))
        orphans = {pid: proc.output_of(pid) for pid, stat in stats.items() if stat.session not in stats}
        return ProcessTable(stats.values(), marked, orphans)

    def _read(self, pid: int) -> None:
        stat = proc.stat_of(pid)
        marker = proc.marker_of(pid, self._fleet) if stat is not None and stat.lives else None
        if marker is not None and stat is not None:
            again = proc.stat_of(pid)  # the pid may have been reused between the two reads
            stat = again if again is not None and again.id == stat.id else None
        self._forget(pid)
        if stat is None:
            return
        self._stats[pid] = stat
        self._sessions.setdefault(stat.session, set()).add(pid)
        if marker is not None:
            self._markers[pid] = marker
            self._keys.pop(marker.service, None)
            self._services.setdefault(marker.service, set()).add(pid)
        if marker is None or not stat.leads or not self._pinned(stat.id):
            age_s = proc.age_s(stat.ticks)
            self._due[pid] = time.monotonic() + (age_s if age_s >= _YOUNG_S else 0.0)
            heapq.heappush(self._queue, (self._due[pid], pid))

    def _forget(self, pid: int) -> None:
        self._due.pop(pid, None)
        if (stat := self._stats.pop(pid, None)) is not None:
            self._sessions[stat.session].discard(pid)
            if not self._sessions[stat.session]:
                del self._sessions[stat.session]
        if (marker := self._markers.pop(pid, None)) is not None:
            self._keys.pop(marker.service, None)
            self._services[marker.service].discard(pid)
            if not self._services[marker.service]:
                del self._services[marker.service]

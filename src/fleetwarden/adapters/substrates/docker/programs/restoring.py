"""Compare a folder of live data with its snapshot, and put back the entries that differ.

A restore can be killed and run again. It changes an entry only if the set-aside copy has that entry. It writes into a
file that has one name, so that the file keeps its ACL, and replaces any other by a rename once the new one is whole.
So whatever is in neither copy was written by somebody else, and is left alone.
"""

import errno
import os
import stat
from collections.abc import Collection, Iterator
from contextlib import suppress

from fleetwarden.adapters.substrates.docker.programs import files
from fleetwarden.adapters.substrates.docker.programs.copies import Copy
from fleetwarden.adapters.substrates.docker.programs.facts import Failure
from fleetwarden.adapters.substrates.docker.programs.files import Entry, kind
from fleetwarden.adapters.substrates.docker.programs.folders import Folder, entry_at, joined, opened_if_folder, within

PARTIAL = ".fleetwarden-restore"  # the name of a file while it is written
OVERWRITING = "overwriting"  # in the set-aside copy: a file may be half written


def _names(folder: Folder, path: str, *descriptors: int | None) -> list[str]:
    listed = (folder.scope.names(path, each) for each in descriptors if each is not None)
    return sorted({name for names in listed for name in names})


def _names_to_compare(folder: Folder, snapshot: Copy, path: str, live: int | None, stored: int | None) -> list[str]:
    """Return the names in a folder that may differ from the snapshot.

    Unchanged files are left out, so that each costs only one system call.
    """
    unchanged = snapshot.unchanged(joined(folder.number, path), live)
    return [name for name in _names(folder, path, live, stored) if name not in unchanged]


def _has_content_of(live: Entry, status: os.stat_result, stored: Entry, copy: Copy, path: str) -> bool:
    """Whether a live entry has the content of its stored copy, whose path in `copy` is `path`."""
    row = copy.row(path)
    return (row is not None and row.signature == files.signature(status)) or files.same_content(live, status, stored)


def differences(folder: Folder, snapshot: Copy) -> Iterator[tuple[str, int]]:
    """Yield each path whose existence, content, owner or mode differs from the snapshot, with its live size in kB.

    Times and sockets do not count, since any start of a service changes them.
    """

    def visit(live: Entry | None, stored: Entry | None, path: str) -> Iterator[tuple[str, int]]:
        folder.check_depth(path)
        now, then = live and live.status(), stored and stored.status()
        if {kind(now), kind(then)} <= {0, stat.S_IFSOCK}:
            return
        if live is None or stored is None or now is None or then is None:
            yield path, now.st_blocks // 2 if now else 0
        elif files.access(now) != files.access(then) or not _has_content_of(
            live, now, stored, snapshot, joined(folder.number, path)
        ):
            yield path, now.st_blocks // 2
        with opened_if_folder(live) as left, opened_if_folder(stored) as right:
            for name in _names_to_compare(folder, snapshot, path, left, right):
                yield from visit(within(left, name), within(right, name), joined(path, name))

    if folder.scope.is_empty:
        return
    if not os.path.lexists(folder.real):
        yield "", 0
        return
    with entry_at(folder.real) as live, entry_at(snapshot.path(folder.number)) as stored:
        yield from visit(live, stored, "")


class Restore:
    """Makes `folder` equal to `snapshot`. `aside` has the present data.

    `mounted` are the copier's paths that containers have mounted on their own, whose inodes have to stay.
    """

    def __init__(self, folder: Folder, snapshot: Copy, aside: Copy, mounted: Collection[str]) -> None:
        self._folder, self._snapshot, self._aside, self._mounted = folder, snapshot, aside, mounted
        self._first_names: dict[int, str] = {}  # by the inode in the snapshot of a file with several names
        self._claimed: set[tuple[int, int]] = set()  # the live inodes with several names that stay
        self._resumes_overwrite = aside.has(OVERWRITING)

    def run(self) -> None:
        folder = self._folder
        if folder.scope.is_empty:
            return
        os.makedirs(os.path.dirname(folder.real), exist_ok=True)
        with (
            entry_at(folder.real) as live,
            entry_at(self._snapshot.path(folder.number)) as stored,
            entry_at(self._aside.path(folder.number)) as aside,
        ):
            self._restore_entry(live, stored, aside, "")
        for path in folder.mount_points():
            files.flush(joined(folder.real, path))

    def _restore_entry(self, live: Entry, stored: Entry | None, aside: Entry | None, path: str) -> None:
        now, then = live.status(), stored and stored.status()
        try:
            if stored is None or then is None:
                self._remove(live, aside, path)
            elif stat.S_ISDIR(then.st_mode):
                if kind(now) == stat.S_IFDIR or self._remove(live, aside, path):
                    self._restore_folder(live, stored, then, aside, path)
            else:
                self._restore_file(live, stored, then, aside, path)
        except OSError as error:
            raise Failure(f"{self._folder.name(path)}: {error.strerror}") from error

    def _restore_folder(self, live: Entry, stored: Entry, then: os.stat_result, aside: Entry | None, path: str) -> None:
        with suppress(FileExistsError):
            files.make(live, then.st_mode)
        with live.opened() as folder, stored.opened() as source, opened_if_folder(aside) as kept:
            files.remove(Entry(folder, PARTIAL))
            names = _names_to_compare(self._folder, self._snapshot, path, folder, source)
            wanted = set(os.listdir(source))
            for name in sorted(names, key=wanted.__contains__):  # removals first, to make room
                self._restore_entry(Entry(folder, name), Entry(source, name), within(kept, name), joined(path, name))
        if files.metadata(live, os.lstat(live.path)) != files.metadata(stored, then):
            files.apply_metadata(stored, then, live)

    def _restore_file(self, live: Entry, stored: Entry, then: os.stat_result, aside: Entry | None, path: str) -> None:
        """Restore any entry but a folder."""
        now, own = live.status(), joined(self._folder.number, path)
        row = self._snapshot.row(own)
        is_linked = then.st_nlink > 1 if row is None else row.linked
        first = self._first_names.get(then.st_ino) if is_linked else None
        is_mounted = not path or joined(self._folder.real, path) in self._mounted
        is_file = kind(now) == kind(then) == stat.S_IFREG
        if now is not None and is_file and (is_mounted or (now.st_nlink == 1 and first is None)):
            self._overwrite(live, now, stored, then, aside, path)
        elif first is not None:
            if now is None or not os.path.samestat(now, os.lstat(first)):
                os.link(first, PARTIAL, dst_dir_fd=live.folder, follow_symlinks=False)
                self._put_in_place(live, stored, aside, path)
        elif not self._stays(live, now, stored, then, own):
            files.create(stored, then, Entry(live.folder, PARTIAL))
            self._put_in_place(live, stored, aside, path)
        if is_linked:
            self._first_names.setdefault(then.st_ino, joined(self._folder.real, path))

    def _put_in_place(self, live: Entry, stored: Entry, aside: Entry | None, path: str) -> None:
        """Give the partial file its name, unless that has content which no copy has."""
        now, partial = live.status(), Entry(live.folder, PARTIAL)
        if now is None or kind(now) in (stat.S_IFDIR, stat.S_IFSOCK):
            is_free = self._remove(live, aside, path)
        else:
            is_free = self._is_in_a_copy(live, now, stored, aside, path)
        if is_free:
            live.replace_with(partial)
        files.remove(partial)

    def _is_intact(
        self, live: Entry, now: os.stat_result | None, stored: Entry, then: os.stat_result, own: str
    ) -> bool:
        """Whether the live entry equals the snapshot's in all but its other names."""
        if now is None or files.metadata(live, now) != files.metadata(stored, then):
            return False
        return _has_content_of(live, now, stored, self._snapshot, own)

    def _stays(self, live: Entry, now: os.stat_result | None, stored: Entry, then: os.stat_result, own: str) -> bool:
        """Whether the live entry is intact, and is not also the file of another name, which the snapshot has apart."""
        if now is None or (now.st_dev, now.st_ino) in self._claimed:
            return False
        if not self._is_intact(live, now, stored, then, own):
            return False
        if now.st_nlink > 1:
            self._claimed.add((now.st_dev, now.st_ino))
        return True

    def _overwrite(
        self, live: Entry, now: os.stat_result, stored: Entry, then: os.stat_result, aside: Entry | None, path: str
    ) -> None:
        if now.st_nlink > 1:
            self._claimed.add((now.st_dev, now.st_ino))
        if self._is_intact(live, now, stored, then, joined(self._folder.number, path)):
            return
        if not (self._is_in_a_copy(live, now, stored, aside, path) or self._was_interrupted(live, stored, aside)):
            return
        if not self._aside.has(OVERWRITING):
            self._aside.write(OVERWRITING)
        try:
            files.overwrite(stored, then, live)
        except OSError as error:
            if error.errno != errno.ETXTBSY:  # another container runs this program
                raise
            files.create(stored, then, Entry(live.folder, PARTIAL))
            self._put_in_place(live, stored, aside, path)

    def _was_interrupted(self, live: Entry, stored: Entry, aside: Entry | None) -> bool:
        if not self._resumes_overwrite or aside is None or kind(aside.status()) != stat.S_IFREG:
            return False
        return files.is_half_overwritten(live, stored, aside)

    def _is_in_a_copy(self, live: Entry, now: os.stat_result, stored: Entry, aside: Entry | None, path: str) -> bool:
        own = joined(self._folder.number, path)
        return self._is_set_aside(live, now, aside, path) or _has_content_of(live, now, stored, self._snapshot, own)

    def _is_set_aside(self, live: Entry, now: os.stat_result, aside: Entry | None, path: str) -> bool:
        own = joined(self._folder.number, path)
        return aside is not None and _has_content_of(live, now, aside, self._aside, own)

    def _remove(self, live: Entry, aside: Entry | None, path: str) -> bool:
        """Remove what the set-aside copy has of an entry, and return whether the name is free."""
        if (now := live.status()) is None:
            return True
        if stat.S_ISDIR(now.st_mode):
            with live.opened() as folder, opened_if_folder(aside) as kept:
                for name in _names(self._folder, path, folder):
                    self._remove(Entry(folder, name), within(kept, name), joined(path, name))
            with suppress(OSError):  # it is a mount point or not empty, which the comparison reports afterwards
                os.rmdir(live.name, dir_fd=live.folder)
        elif stat.S_ISSOCK(now.st_mode) or self._is_set_aside(live, now, aside, path):
            files.remove(live)
        return live.status() is None

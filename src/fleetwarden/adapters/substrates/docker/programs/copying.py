"""One pass that brings a copy up to date with a folder of live data.

The first pass runs beside the service. The last one runs after its stop, and reads only the entries whose signature has
changed, or cannot be trusted. A signature is trusted if any later write must change it:

- The file system was flushed before the pass. A write to a mapped page that is already dirty would move no timestamp.
- The entry's ctime is older than the pass by more than the coarsest timestamp.
- The file system is known to keep those two rules.
"""

import errno
import os
import stat
import time
from contextlib import suppress

from fleetwarden.adapters.substrates.docker.programs import files
from fleetwarden.adapters.substrates.docker.programs.copies import Copy, Row
from fleetwarden.adapters.substrates.docker.programs.facts import Failure
from fleetwarden.adapters.substrates.docker.programs.files import Entry, kind
from fleetwarden.adapters.substrates.docker.programs.folders import Folder, entry_at, joined, opened_if_folder

TRUSTED_FILE_SYSTEMS = ("ext4", "xfs")
TIMESTAMP_NS = 2 * 10**9
_REPLACED = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EISDIR, errno.EINVAL, errno.ENXIO, errno.ENODATA)


class Pass:
    """Copies `folder` into `copy`, and shares the files that `earlier` has too.

    `disturbed` collects the paths that were changed during the pass, so the copy may not be of one moment.
    If it `trusts_earlier`, a file that has not changed since the earlier copy is shared without being read.
    """

    def __init__(self, folder: Folder, copy: Copy, earlier: Copy | None, *, trusts_earlier: bool = False) -> None:
        self._folder, self._copy, self._earlier = folder, copy, earlier
        self._trusted_copy = earlier if trusts_earlier else None
        self._began_ns = time.time_ns()
        self._trusted_devices: set[int] = set()
        self._first_names: dict[tuple[int, int], str] = {}  # by live inode with several names: its path in the copy
        self._claimed: set[int] = set()  # the inodes with several names that stand for a live inode in this copy
        self.disturbed: list[str] = []

    def trust_signatures(self) -> None:
        """Flush the live data, so that the signatures of this pass show any later write."""
        for path, file_system in self._folder.mount_points().items():
            point = joined(self._folder.real, path)
            if file_system in TRUSTED_FILE_SYSTEMS and os.path.exists(point):
                files.flush(point)
                self._trusted_devices.add(os.stat(point).st_dev)

    def run(self) -> None:
        folder, number = self._folder, self._folder.number
        self._copy.write(f"{number}.place", folder.real.removeprefix("data/") + "\n")
        if folder.scope.is_empty and folder.is_copied_once(""):
            return
        with entry_at(self._copy.path(number)) as target:
            if folder.scope.is_empty or not os.path.lexists(folder.real):  # a release may have removed it
                self._drop(target, "")
                os.mkdir(target.name, dir_fd=target.folder)
                status = os.lstat(target.path)
                self._copy.put(number, Row("", files.metadata(target, status), 0, linked=False, kb=0))
                return
            has_earlier = self._earlier is not None and self._earlier.has("complete")
            with entry_at(folder.real) as live, entry_at((self._earlier or self._copy).path(number)) as earlier:
                row = self._copy.row(number)
                self._visit(live, target, earlier if has_earlier else None, "", row and row.signature)

    def _visit(self, live: Entry, target: Entry, earlier: Entry | None, path: str, known: str | None) -> None:
        """Bring the copy of one entry up to date, including everything below it.

        `known` is the entry's signature in the manifest, or None if the copy lacks the entry.
        """
        self._folder.check_depth(path)
        try:
            status = live.status()
            if status is None:
                if known is not None:
                    self._drop(target, path)
            elif stat.S_ISDIR(status.st_mode):
                self._visit_folder(live, status, target, earlier, path, known)
            else:
                self._visit_file(live, status, target, earlier, path, known)
        except OSError as error:
            if error.errno not in _REPLACED:
                raise Failure(f"{self._folder.name(path)}: {error.strerror}") from error
            self._drop(target, path)
            self.disturbed.append(path)

    def _visit_folder(
        self, live: Entry, status: os.stat_result, target: Entry, earlier: Entry | None, path: str, known: str | None
    ) -> None:
        if known is None or kind(target.status()) != stat.S_IFDIR:
            self._drop(target, path)
            os.mkdir(target.name, 0o700, dir_fd=target.folder)
        own = joined(self._folder.number, path)
        recorded = self._copy.signatures(own)
        with (
            live.opened(os.O_RDONLY | os.O_DIRECTORY) as source,
            target.opened() as folder,
            opened_if_folder(earlier) as before,
        ):
            names = self._folder.scope.names(path, source)
            if before is not None and not recorded:
                names = self._share_unchanged(names, source, before, folder, own)
            for name in names:
                signature = recorded.pop(os.fsencode(name), None)
                if not files.is_unchanged(source, name, signature):
                    shared = None if before is None else Entry(before, name)
                    self._visit(Entry(source, name), Entry(folder, name), shared, joined(path, name), signature)
            for name in map(os.fsdecode, recorded):
                if not self._folder.is_copied_once(joined(path, name)):
                    self._drop(Entry(folder, name), joined(path, name))
        if known != files.signature(status):
            files.apply_metadata(live, status, target)
            self._record_in_manifest(live, status, target, path, 0, kb=4)

    def _share_unchanged(self, names: list[str], live: int, earlier: int, target: int, parent: str) -> list[str]:
        """Hard-link a folder's files that are unchanged since a trusted earlier copy. Return the other names."""
        if self._trusted_copy is None:
            return names
        rows, shared = self._trusted_copy.rows(parent), set()
        for name in names:
            if (row := rows.get(name)) is not None and files.is_unchanged(live, name, row.signature):
                with suppress(OSError):  # the earlier copy is in another volume, or has lost the file
                    Entry(target, name).link_to(Entry(earlier, name))
                    shared.add(name)
        self._copy.put_shared(parent, {name: rows[name] for name in shared})
        return [name for name in names if name not in shared]

    def _visit_file(
        self, live: Entry, status: os.stat_result, target: Entry, earlier: Entry | None, path: str, known: str | None
    ) -> None:
        """Copy any entry but a folder."""
        inode, own = (status.st_dev, status.st_ino), joined(self._folder.number, path)
        first = self._first_names.get(inode) if status.st_nlink > 1 else None
        if first is not None and (row := self._copy.row(first)) is not None:
            self._drop(target, path)
            os.link(self._copy.path(first), target.name, dst_dir_fd=target.folder, follow_symlinks=False)
            self._copy.put(own, row._replace(kb=0))
            return
        if known != files.signature(status):
            self._refresh(live, status, target, earlier, path, None if known is None else self._copy.row(own))
        if status.st_nlink > 1:
            self._first_names[inode] = own

    def _refresh(
        self, live: Entry, status: os.stat_result, target: Entry, earlier: Entry | None, path: str, row: Row | None
    ) -> None:
        """Bring the copy of a changed or new entry up to date, in the cheapest way that leaves other copies intact."""
        present, kb = None if row is None else target.status(), status.st_blocks // 2
        if row is not None and present is not None and kind(status) == kind(present) == stat.S_IFREG:
            if present.st_nlink == 1:
                self._record_in_manifest(
                    live, status, target, path, row.checksum + files.patch(live, status, target), kb=kb
                )
                return
            if self._can_stand_for(live, status, target):
                self._record_in_manifest(live, status, target, path, row.checksum, kb=row.kb)
                return
        if row is not None:
            self._drop(target, path)
        if (
            earlier is not None
            and stat.S_ISREG(status.st_mode)
            and self._try_link_to_earlier(live, status, target, earlier)
        ):
            self._record_in_manifest(live, status, target, path, files.checksum(target), kb=0)
        else:
            self._record_in_manifest(live, status, target, path, files.create(live, status, target), kb=kb)

    def _try_link_to_earlier(self, live: Entry, status: os.stat_result, target: Entry, earlier: Entry) -> bool:
        """Hard-link to an earlier copy's file if that is identical, and return whether this succeeded.

        The bytes are compared, so damage in the earlier copy does not spread.
        """
        with suppress(OSError):  # the earlier copy is in another volume, or is being removed
            if self._can_stand_for(live, status, earlier):
                target.link_to(earlier)
                return True
        return False

    def _can_stand_for(self, live: Entry, status: os.stat_result, stored: Entry) -> bool:
        """Whether a stored file equals the live one, and does not stand for another live file already."""
        present = stored.status()
        if present is None or present.st_ino in self._claimed:
            return False
        if files.metadata(live, status) != files.metadata(stored, present):
            return False
        if not files.same_content(live, status, stored):
            return False
        self._claimed.add(present.st_ino)
        return True

    def _record_in_manifest(
        self, live: Entry, status: os.stat_result, target: Entry, path: str, checksum: int, *, kb: int
    ) -> None:
        after = live.status()
        if after is None or self._began_ns < after.st_ctime_ns <= time.time_ns():
            self.disturbed.append(path)
        is_trusted = status.st_dev in self._trusted_devices and status.st_ctime_ns < self._began_ns - TIMESTAMP_NS
        metadata = files.metadata(target, os.lstat(target.name, dir_fd=target.folder))
        signature = files.signature(status) if is_trusted else ""
        self._copy.put(joined(self._folder.number, path), Row(signature, metadata, checksum, status.st_nlink > 1, kb))

    def _drop(self, target: Entry, path: str) -> None:
        files.remove(target)
        self._copy.forget(joined(self._folder.number, path))

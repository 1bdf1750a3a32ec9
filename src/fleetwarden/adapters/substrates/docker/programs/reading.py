"""List a folder of a stored copy for a person."""

import os
import stat

from fleetwarden.adapters.substrates.docker.programs.facts import Job, report
from fleetwarden.adapters.substrates.docker.programs.files import Entry

_KINDS = {stat.S_IFDIR: "folder", stat.S_IFREG: "file", stat.S_IFLNK: "link"}


def listing(job: Job) -> None:
    """Report the entries of the folder `path` in the copy `source`, or that entry itself if it is no folder.

    Nothing is reported if the path does not exist, or leads through a link.
    """
    entry = Entry(os.open(job["source"], os.O_RDONLY), "")
    for name in job["path"].split("/"):
        if entry.name and not _is_folder(entry):
            return
        entry = Entry(os.open(entry.name or ".", os.O_RDONLY, dir_fd=entry.folder), name)
    if _is_folder(entry):
        with entry.opened() as folder:
            names = sorted(os.listdir(folder))
            report(total=len(names), entries=[_describe_entry(Entry(folder, name)) for name in names[: job["limit"]]])
    elif entry.status() is not None:
        report(total=1, entries=[_describe_entry(entry) | {"name": ""}])


def _is_folder(entry: Entry) -> bool:
    return (status := entry.status()) is not None and stat.S_ISDIR(status.st_mode)


def _describe_entry(entry: Entry) -> dict[str, object]:
    status = os.lstat(entry.name, dir_fd=entry.folder)
    return {
        "name": os.fsencode(entry.name).decode(errors="replace"),
        "kind": _KINDS.get(stat.S_IFMT(status.st_mode), "other"),
        "size": status.st_size if stat.S_ISREG(status.st_mode) else 0,
        "modified_at": status.st_mtime_ns // 1000,
    }

"""The copier's tasks. Each can be killed and run again. `data.copier.Job` describes their input.

The working directory has the service's mounts as `data/N`, and the volume with all copies as `store`.
"""

import itertools
import os
import stat
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress

from fleetwarden.adapters.substrates.docker.programs import files, selection
from fleetwarden.adapters.substrates.docker.programs.copies import Copy
from fleetwarden.adapters.substrates.docker.programs.copying import Pass
from fleetwarden.adapters.substrates.docker.programs.facts import (
    DIFFERS,
    NO_SOURCE,
    UNTOUCHED,
    Failure,
    Job,
    report,
)
from fleetwarden.adapters.substrates.docker.programs.folders import Folder, Scope, entry_at, joined, walk
from fleetwarden.adapters.substrates.docker.programs.reading import listing
from fleetwarden.adapters.substrates.docker.programs.restoring import Restore, differences
from fleetwarden.adapters.substrates.docker.programs.selection import Survey, free_kb, is_of_database

STORE = "store"
ORPHAN_S = 3_600  # a younger folder without a volume may belong to a rollout that has only just begun
RESERVE_KB_MAX = 2 * 2**20  # for the plane's store and the next image; on a small disk, a tenth of that disk
LEFT_OUT_MAX, SEARCHED_MAX, TAKE_ATTEMPTS = 20, 100_000, 20


def _folders(job: Job) -> list[Folder]:
    return [Folder(number, each) for number, each in enumerate(job["folders"], 1)]


def _earlier(job: Job) -> Copy | None:
    return Copy(job["earlier"]) if job["earlier"] and os.path.isdir(job["earlier"]) else None


# Before a deploy


def stage(job: Job) -> None:
    """Choose what to copy, prove that there is room, and make the first pass while the service runs."""
    os.nice(19)
    folders, copy = _folders(job), Copy(job["target"])
    copy.clear()
    _remove_orphans(job["known"])
    left_out = _select(job, folders)
    with _removed_on_failure(copy):
        copy.record_scopes(folders, left_out=left_out)
        for folder in folders:
            first = Pass(folder, copy, _earlier(job))
            first.trust_signatures()
            first.run()
        copy.close()
        files.flush(copy.root)
        copy.write("staged")
    report(left_out=_named(folders, left_out))


def _select(job: Job, folders: Sequence[Folder]) -> dict[str, dict[str, str]]:
    """Narrow the folders' scopes, and return the reason for each path that is left out, by folder."""
    declared, surveys = job["declared"], [Survey(folder, os.stat(STORE)) for folder in folders]
    for survey in surveys:
        _survey(survey, declared=declared)
    size_kb = sum(survey.size_kb for survey in surveys)
    if declared and size_kb > job["max_kb"]:
        raise Failure(f"it has {size_kb // 1024} MB, which is over max_mb ({job['max_kb'] // 1024})")
    if not declared:
        selection.leave_out_bulk(surveys, min(job["max_kb"], free_kb(STORE) // 4))
    for survey in surveys:
        survey.prove_restorable(declared=declared)
    shortage = _make_room(job, 2 * sum(survey.size_kb for survey in surveys))
    if shortage and not declared:
        for survey in surveys:
            survey.leave_out("", selection.TOO_LARGE, databases_too=survey.folder.shared)
        shortage = _make_room(job, 2 * sum(survey.size_kb for survey in surveys))
    if shortage:
        raise Failure(shortage)
    if declared:
        report(folders=[each.name() for each in folders], links=[link for each in surveys for link in each.links])
    return {survey.folder.number: survey.left_out for survey in surveys}


def _survey(survey: Survey, *, declared: bool) -> None:
    folder = survey.folder
    is_data = os.path.isdir(folder.real) or (os.path.isfile(folder.real) and not declared)
    try:
        if is_data:
            survey.run()
    except OSError as error:
        if declared or (survey.databases and not folder.shared):
            raise Failure(f"{folder.name()} cannot be read: {error.strerror}") from error
        survey.leave_out("", selection.UNFAITHFUL, databases_too=True)
        return
    if declared and not is_data:
        raise Failure(f"{folder.name()} is not a folder")
    if not is_data:  # a socket or a device
        folder.scope = Scope({"": False})
    elif folder.shared:
        survey.leave_out("", selection.SHARED)


def _make_room(job: Job, needed_kb: int) -> str:
    """Remove expendable copies, the oldest first, until this much fits. Describe the shortage, or return "".

    None is removed if all of them together are too small.
    """
    if not needed_kb:
        return ""
    disk = os.statvfs(STORE)
    needed_kb += min(RESERVE_KB_MAX, disk.f_blocks * disk.f_frsize // 10_240)
    evicted = []
    lacking_kb = needed_kb - free_kb(STORE)
    can_help = lacking_kb > 0 and _stored_kb(job["expendable"]) >= lacking_kb
    for snapshot in job["expendable"] if can_help else ():
        if free_kb(STORE) >= needed_kb:
            break
        evicted.append(snapshot)
        report(evicted=evicted)
        _remove(snapshot)
    if (free := free_kb(STORE)) >= needed_kb:
        return ""
    return f"it needs {needed_kb // 1024 + 1} MB for the copy, its restore and a reserve, and {free // 1024} are free"


def _stored_kb(snapshots: Sequence[str]) -> int:
    """Return the most that the removal of these copies can free. Other copies may share their files."""
    blocks = 0
    for snapshot in snapshots:
        with entry_at(f"{STORE}/{snapshot}") as root:
            blocks += sum(status.st_blocks for _, _, status in walk(root, Scope({})))
    return blocks // 2


def _named(folders: Sequence[Folder], left_out: Mapping[str, Mapping[str, str]]) -> dict[str, str]:
    reasons = ((each.name(path), why) for each in folders for path, why in left_out.get(each.number, {}).items())
    return dict(itertools.islice(reasons, LEFT_OUT_MAX))


@contextmanager
def _removed_on_failure(copy: Copy) -> Iterator[None]:
    """A partial copy would only take up the room that the next attempt needs."""
    try:
        yield
    except Exception:
        try:
            copy.close()
        finally:
            copy.clear()
        raise


def copy(job: Job) -> None:
    """Make the last pass, after the service has stopped."""
    folders, target = _folders(job), Copy(job["target"])
    if not target.has("complete"):
        if not (job["declared"] or target.has("scope.json")):
            raise Failure("its first pass was lost")
        target.apply_scopes(folders)
        left_out = target.about().get("left_out") or {folder.number: {} for folder in folders}
        if target.has("staged"):
            os.unlink(target.path("staged"))
        else:  # this pass was interrupted, so its manifest cannot be relied on
            target.clear(but="scope.json")
        with _removed_on_failure(target):
            for folder in folders:
                left_out[folder.number] |= _leave_out_open_databases(folder)
            target.record_scopes(folders, left_out=left_out, inodes=_inodes(folders, left_out), at_ns=time.time_ns())
            _complete(job, folders, target, _earlier(job))
    with closing(target):
        report(copied=target.size_kb(), left_out=_named(folders, target.about().get("left_out", {})))


def take(job: Job) -> None:
    """Copy the data of a running service. A pass counts only if nothing vital has changed during it."""
    stage(job)
    folders, target = _folders(job), Copy(job["target"])
    target.apply_scopes(folders)
    with _removed_on_failure(target):
        for attempt in range(1, TAKE_ATTEMPTS + 1):
            try:
                _complete(job, folders, target, None, beside_writers=True)
                break
            except _Disturbed as error:
                if attempt == TAKE_ATTEMPTS:
                    raise Failure(f"{error.path} keeps changing: stop the service, and take the copy then") from error
                time.sleep(0.3)
    os.unlink(target.path("staged"))
    with closing(target):
        report(copied=target.size_kb())


class _Disturbed(Failure):
    def __init__(self, path: str) -> None:
        super().__init__(f"{path} differs from its copy: stop the program that writes to it")
        self.path = path


def _open_databases(folder: Folder) -> list[str]:
    """Return the databases of a shared folder that a program has open. The service itself is stopped."""
    databases = [path for path, included in folder.scope.rules.items() if included] if folder.shared else []
    return [
        database
        for database in databases
        if any(stat.S_ISREG(each[2].st_mode) and files.is_open_elsewhere(each[1]) for each in folder.entries(database))
    ]


def _leave_out_open_databases(folder: Folder) -> dict[str, str]:
    in_use = _open_databases(folder)
    parts = (part for database in in_use for part in selection.parts_of(database))
    folder.scope = Scope(folder.scope.rules | dict.fromkeys(parts, False))
    return dict.fromkeys(in_use, selection.IN_USE)


def _inodes(folders: Sequence[Folder], left_out: Mapping[str, Mapping[str, str]]) -> dict[str, dict[str, int]]:
    return {
        folder.number: {path: _inode(joined(folder.real, path)) or 0 for path in left_out[folder.number]}
        for folder in folders
    }


def _inode(path: str) -> int | None:
    try:
        return os.lstat(path).st_ino
    except OSError:
        return None


def _complete(
    job: Job,
    folders: Sequence[Folder],
    target: Copy,
    earlier: Copy | None,
    *,
    beside_writers: bool = False,
    sets_aside: bool = False,
) -> None:
    """Make a last pass over all folders, and mark the copy as complete."""
    passes = [
        Pass(folder, target, earlier, trusts_earlier=sets_aside) for folder in folders
    ]  # they share one beginning
    for last in passes if beside_writers else ():
        last.trust_signatures()
    is_vital = bool if job["declared"] else is_of_database
    for folder, last in zip(folders, passes, strict=True):
        last.run()
        if changed := next(filter(is_vital, map(folder.name, last.disturbed)), ""):
            raise _Disturbed(changed)
    target.write("mounted", "".join(f"{_inode(path) or 'gone'} {path}\n" for path in job["mounted"]))
    target.close()
    files.flush(target.root)
    target.write("complete")
    files.flush(target.root)


# Restores


def _source(job: Job, folders: Sequence[Folder], *, verify: bool, changed_only: bool = False) -> Copy:
    """Return the snapshot to restore, and limit the folders to its scope."""
    source = Copy(job["source"])
    if not (job["source"] and source.has("complete")):
        raise Failure("the snapshot was removed, or is incomplete", NO_SOURCE)
    source.apply_scopes(folders)
    if verify and (damaged := source.damage(folders, changed_only=changed_only)):
        raise Failure(f"the snapshot is damaged: its copy of {damaged} is missing or was changed", NO_SOURCE)
    for folder in folders:
        if source.read(f"{folder.number}.place") not in (None, folder.real.removeprefix("data/") + "\n"):
            raise Failure(f"{folder.name()} leads to another folder than when it was copied")
        _spare_renamed_bulk(folder, source.about().get("inodes", {}).get(folder.number, {}))
    return source


def _spare_renamed_bulk(folder: Folder, inodes: Mapping[str, int]) -> None:
    """Keep a folder that was left out beyond the restore's reach, also if the release has renamed it."""
    moved = {inode for path, inode in inodes.items() if _inode(joined(folder.real, path)) != inode}
    for path, _, status in folder.entries() if moved else ():
        if status.st_ino in moved and stat.S_ISDIR(status.st_mode):
            folder.scope.rules[path] = False


def check_restore(job: Job) -> None:
    """Prove that the snapshot is whole and can be put back, while the service still runs."""
    folders = _folders(job)
    with closing(_source(job, folders, verify=True)) as source:
        for folder in (each for each in folders if each.is_database):
            _prove_same_major(folder, source)
        aside_kb = sum(kb for folder in folders for _, kb in differences(folder, source))
        for folder in (each for each in folders if os.path.lexists(each.real) and not each.scope.is_empty):
            with entry_at(source.path(folder.number)) as stored:
                _prove_fit(folder, [status for _, _, status in walk(stored, folder.scope) if status.st_blocks])
    if (free := free_kb(STORE)) < aside_kb:
        raise Failure(f"it needs {aside_kb // 1024 + 1} MB to set the newer files aside, and {free // 1024} are free")


def _prove_same_major(folder: Folder, source: Copy) -> None:
    """A restore leaves the database server at its version, and PostgreSQL reads the files of only one major version."""
    stored, live = _postgresql_major(source.path(folder.number)), _postgresql_major(folder.real)
    if stored and live and stored != live:
        raise Failure(
            f"the snapshot has the files of PostgreSQL {stored}, which the present PostgreSQL {live} cannot read: "
            f"return the database to {stored} first, or roll back with --keep-data"
        )


def _postgresql_major(root: str) -> int:
    """Return the highest major version that has a data folder below `root`, or 0."""
    majors = [0]
    for parent, folders, names in os.walk(root):
        if "PG_VERSION" in names:
            folders.clear()
            with suppress(OSError, ValueError), open(f"{parent}/PG_VERSION") as file:
                majors.append(int(file.read(10).partition(".")[0]))
    return max(majors)


def _prove_fit(folder: Folder, stored: Sequence[os.stat_result]) -> None:
    owners = set(itertools.islice(set(map(files.access, stored)), selection.OWNERS_MAX))
    for point in filter(lambda point: not point or folder.scope.includes(point), folder.mount_points()):
        if cause := selection.unrestorable(folder, point, {os.stat(folder.real).st_dev: owners}):
            raise Failure(cause)
    growth_kb = (sum(each.st_blocks for each in stored) - sum(each[2].st_blocks for each in folder.entries())) // 2
    if growth_kb > (free := free_kb(folder.real)) + 1024:
        disk = f"the disk of {folder.name()}"
        raise Failure(f"a restore needs {growth_kb // 1024} MB more on {disk}, and {free // 1024} are free")


def restore(job: Job) -> None:
    """Set the data aside, put the snapshot back, and compare the result with it."""
    aside = Copy(job["target"])
    has_begun = aside.has("complete")
    try:
        folders = _folders(job)
        source = _source(job, folders, verify=not (has_begun or job["verified"]), changed_only=True)
        if in_use := [folder.name(path) for folder in folders for path in _open_databases(folder)]:
            raise Failure(f"another program has {in_use[0]} open: stop that program")
        _set_aside(job, folders, aside, source)
    except (Failure, OSError) as error:
        code = NO_SOURCE if isinstance(error, Failure) and error.code == NO_SOURCE else UNTOUCHED
        raise Failure(str(error), 1 if has_begun else code) from error
    latest = Copy(job["target"], f"repeat-{job['repeats']}.") if job["repeats"] else aside
    _set_aside(job, folders, latest, source)
    with closing(source), closing(aside), closing(latest):
        report(copied=aside.size_kb(), differing=aside.about().get("differing"))
        for folder in folders:
            Restore(folder, source, latest, job["mounted"]).run()
        for folder in folders:
            for path, _ in differences(folder, source):
                raise Failure(f"{folder.name(path)} differs from the snapshot after the restore", DIFFERS)
        report(cut=list(_cut_off(job["mounted"], source)), changed=list(_changed_without_copy(folders, source)))


def _set_aside(job: Job, folders: Sequence[Folder], aside: Copy, source: Copy) -> None:
    """Copy the present data. The files that equal the snapshot's take no space."""
    if not aside.has("complete"):
        aside.clear()
        with _removed_on_failure(aside):
            differing = sum(1 for folder in folders for _ in differences(folder, source))
            left_out = source.about().get("left_out", {})
            aside.record_scopes(folders, left_out=left_out, differing=differing, at_ns=time.time_ns())
            _complete(job, folders, aside, source, sets_aside=True)


def _cut_off(mounted: Sequence[str], source: Copy) -> Iterator[str]:
    """Yield the mounts that a restore cannot keep valid: the release has replaced their inode, or the copy lacks it."""
    before = {line.partition(" ")[2]: line.partition(" ")[0] for line in (source.read("mounted") or "").split("\n")}
    for path in mounted:
        inode = _inode(path)
        if inode is None or before.get(path, str(inode)) != str(inode):
            yield path


def _changed_without_copy(folders: Sequence[Folder], source: Copy) -> Iterator[str]:
    """Yield the paths that were left out, and have changed since. Only the beginning of a huge folder is searched."""
    about = source.about()
    for folder in folders:
        for path, reason in about.get("left_out", {}).get(folder.number, {}).items():
            if reason in (selection.TOO_LARGE, selection.UNFAITHFUL) and _has_changed(folder, path, about["at_ns"]):
                yield folder.name(path)


def _has_changed(folder: Folder, start: str, since_ns: int) -> bool:
    if not os.path.lexists(joined(folder.real, start)):
        return True
    with entry_at(joined(folder.real, start)) as root:
        entries = itertools.islice(walk(root, Scope({}), start), SEARCHED_MAX)
        uncopied = ((path, status) for path, _, status in entries if not folder.scope.includes(path))
        return any(status.st_ctime_ns > since_ns and not folder.scope.leads_in(path) for path, status in uncopied)


def compare(job: Job) -> None:
    """Report whether the live data still equals a snapshot."""
    folders = _folders(job)
    with closing(_source(job, folders, verify=False)) as source:
        differs = any(True for folder in folders for _ in differences(folder, source))
        report(differing=int(differs or any(_changed_without_copy(folders, source))))


# Stored copies


def _remove(snapshot: str) -> None:
    if snapshot.isalnum() and os.path.isdir(root := f"{STORE}/{snapshot}"):
        Copy(root).clear()
        os.rmdir(root)


def _remove_orphans(known: Sequence[str]) -> None:
    """Remove the ordinary copies whose volume somebody has removed. Data that was set aside stays."""
    for snapshot in set(os.listdir(STORE)).difference(known):
        orphan = Copy(f"{STORE}/{snapshot}")
        with suppress(OSError, ValueError):  # another helper is removing it, or it is no copy
            if os.stat(orphan.root).st_mtime < time.time() - ORPHAN_S and _is_ordinary(orphan):
                _remove(snapshot)


def _is_ordinary(stored: Copy) -> bool:
    """Whether a deploy has made it, or nothing has come of it."""
    about = stored.about()
    return ("rules" in about and "differing" not in about) or not os.listdir(stored.root)


def remove(job: Job) -> None:
    os.nice(19)
    for snapshot in job["expendable"]:
        _remove(snapshot)


TASKS: Mapping[str, Callable[[Job], None]] = {
    each.__name__: each for each in (stage, copy, take, check_restore, restore, compare, listing, remove)
}

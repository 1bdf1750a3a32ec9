"""The copier's tasks. Each can be killed and run again. `data.copier.Job` describes their input.

The working directory has the service's mounts as `data/N`, and the volume with all copies as `store`.
"""

import itertools
import os
import stat
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress

from fleetwarden.adapters.substrates.docker.programs import files, selection, uncopied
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
ROOM, ROOM_KB_MIN, ROOM_S_MAX = "room", 64 * 2**10, 86_400  # the file with which a copy holds space for its restore
LEFT_OUT_MAX, TAKE_ATTEMPTS = 20, 20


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
    if (earlier := _earlier(job)) is not None and job.get("holds_room"):  # this release takes over from that one
        _free_room(earlier)
    surveys = _select_content(job, folders)
    left_out = {each.folder.number: each.left_out for each in surveys}
    for survey in surveys:
        survey.folder.first_scope, survey.folder.scope = survey.folder.scope, survey.restored_scope()
    with _removed_on_failure(copy):
        first = {each.number: each.first_scope and each.first_scope.rules for each in folders}
        with_databases = [each.folder.number for each in surveys if each.databases]
        copy.record_scopes(folders, left_out=left_out, first_rules=first, with_databases=with_databases)
        for folder in folders:
            _run_first_pass(job, folder, copy)
        copy.close()
        files.flush(copy.root)
        copy.write("staged")
    report(left_out=_named(folders, left_out))


def _run_first_pass(job: Job, folder: Folder, copy: Copy) -> None:
    restored, folder.scope = folder.scope, folder.first_scope or folder.scope
    first = Pass(folder, copy, _earlier(job))
    first.trust_signatures()
    first.run()
    folder.scope = restored


def _apply_scopes(stored: Copy, folders: Sequence[Folder]) -> None:
    """Limit the folders to what a restore of this copy puts back, and note what its first pass had besides."""
    stored.apply_scopes(folders)
    first = stored.about().get("first_rules", {})
    for folder in folders:
        folder.first_scope = Scope(first[folder.number]) if folder.number in first else None


def _select_content(job: Job, folders: Sequence[Folder]) -> list[Survey]:
    """Narrow the folders' scopes to what is copied. Raises Failure if that does not fit on the disk."""
    declared, store = job["declared"], os.stat(STORE)
    surveys = [Survey(folder, given, store) for folder, given in zip(folders, job["folders"], strict=True)]
    for survey in surveys:
        _survey_folder(survey, declared=declared)
    size_kb = sum(survey.size_kb for survey in surveys)
    if declared and size_kb > job["max_kb"]:
        raise Failure(f"it has {size_kb // 1024} MB, which is over max_mb ({job['max_kb'] // 1024})")
    if not declared:
        selection.leave_out_bulk(surveys, job["max_kb"])
    for survey in surveys:
        survey.find_databases_by_content()
        survey.prove_restorable(declared=declared)
    dispensable = [each for each in surveys if not declared and (each.is_disposable or each.folder.shared)]
    while shortage := _make_room(job, 2 * sum(survey.size_kb for survey in surveys)):
        largest = max(dispensable, key=lambda survey: survey.sizes.total(), default=None)
        if largest is None or not largest.sizes.total():
            raise Failure(shortage)
        largest.leave_out("", selection.DISK_SHORT)
        dispensable.remove(largest)
    if declared:
        report(folders=[each.name() for each in folders], links=[link for each in surveys for link in each.links])
    return surveys


def _survey_folder(survey: Survey, *, declared: bool) -> None:
    folder = survey.folder
    is_data = os.path.isdir(folder.real) or (os.path.isfile(folder.real) and not declared)
    if declared and not is_data:
        raise Failure(f"{folder.name()} is not a folder")
    if not is_data:  # a socket or a device
        folder.scope = Scope({"": False})
        return
    if not declared and survey.holds_no_data:
        survey.leave_out("", selection.IN_MEMORY)
        return
    try:
        survey.run()
    except OSError as error:
        if declared or folder.is_database:
            raise Failure(f"{folder.name()} cannot be read: {error.strerror}") from error
        survey.leave_out("", selection.UNREADABLE, databases_too=True)


def _make_room(job: Job, needed_kb: int) -> str:
    """Remove expendable copies, the oldest first, until this much fits. Describe the shortage, or return "".

    None is removed if all of them together are too small.
    """
    if not needed_kb:
        return ""
    needed_kb += _reserve_kb()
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


def _reserve_kb() -> int:
    disk = os.statvfs(STORE)
    return min(RESERVE_KB_MAX, disk.f_blocks * disk.f_frsize // 10_240)


def _hold_room(target: Copy, size_kb: int) -> bool:
    """Take the disk space that a restore will need, so that a release cannot use it up. Return whether that worked."""
    room_kb = size_kb + min(ROOM_KB_MIN, _reserve_kb() // 2)
    try:
        with open(target.path(ROOM), "wb") as room:
            os.posix_fallocate(room.fileno(), 0, 1024 * room_kb)
    except OSError:
        _free_room(target)
    return target.has(ROOM)


def _free_room(stored: Copy) -> None:
    with suppress(OSError):  # a copy of the first format is read-only
        os.unlink(stored.path(ROOM))


def _stored_kb(snapshots: Sequence[str]) -> int:
    """Return the most that the removal of these copies can free. Other copies may share their files."""
    blocks = 0
    for snapshot in snapshots:
        with entry_at(f"{STORE}/{snapshot}") as root:
            blocks += sum(status.st_blocks for _, _, status in walk(root, Scope({})))
    return blocks // 2


def _named(folders: Sequence[Folder], left_out: Mapping[str, Mapping[str, str]]) -> dict[str, str]:
    """Return the first reasons by the service's paths. Those of the places without any protection come first."""
    reasons = ((each.name(path), why) for each in folders for path, why in left_out.get(each.number, {}).items())
    return dict(sorted(reasons, key=lambda each: each[1] not in selection.WITHOUT_PROTECTION)[:LEFT_OUT_MAX])


@contextmanager
def _removed_on_failure(copy: Copy) -> Iterator[None]:
    """Delete the copy if the block fails, because a partial copy takes up room that a retry needs."""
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
        _apply_scopes(target, folders)
        left_out = target.about().get("left_out") or {folder.number: {} for folder in folders}
        with _removed_on_failure(target):
            if target.has("staged"):
                os.unlink(target.path("staged"))
            else:  # this pass was interrupted, so its manifest cannot be relied on
                target.clear(but="scope.json")
                for folder in (each for each in folders if each.first_scope is not None):
                    _run_first_pass(job, folder, target)
            for folder in folders:
                left_out[folder.number] |= _leave_out_open_databases(folder)
            at_ns, names = time.time_ns(), {each.number: uncopied.names_on_ways(each) for each in folders}
            for folder, last in zip(folders, _last_passes(job, folders, target, _earlier(job)), strict=True):
                left_out[folder.number] |= _spare_others_files(folder, last.disturbed)
            inodes = _inodes(folders, left_out)
            target.record_scopes(folders, left_out=left_out, inodes=inodes, names=names, at_ns=at_ns)
            _mark_complete(job, target)
    with closing(target):
        holds_room = job.get("holds_room", False) and _hold_room(target, target.size_kb())
        left_out = target.about().get("left_out", {})
        report(copied=target.size_kb(), left_out=_named(folders, left_out), holds_room=holds_room)


def _spare_others_files(folder: Folder, disturbed: Sequence[str]) -> dict[str, str]:
    """Exclude the files that another program has written while the service was stopped."""
    paths = [path for path in disturbed if os.path.isfile(joined(folder.real, path))][:LEFT_OUT_MAX]
    folder.scope = Scope(folder.scope.rules | dict.fromkeys(paths, False))
    return dict.fromkeys(paths, selection.WRITTEN_BY_OTHER)


def take(job: Job) -> None:
    """Copy the data of a running service. A pass counts only if nothing vital has changed during it."""
    stage(job)
    folders, target = _folders(job), Copy(job["target"])
    _apply_scopes(target, folders)
    with _removed_on_failure(target):
        target.record_scopes(folders, at_ns=time.time_ns())
        for attempt in range(1, TAKE_ATTEMPTS + 1):
            try:
                _last_passes(job, folders, target, None, beside_writers=True)
                _mark_complete(job, target)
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


def _last_passes(
    job: Job,
    folders: Sequence[Folder],
    target: Copy,
    earlier: Copy | None,
    *,
    beside_writers: bool = False,
    sets_aside: bool = False,
) -> list[Pass]:
    """Make a last pass over each folder. Raises _Disturbed if another program has changed something vital."""
    passes = [Pass(folder, target, earlier, trusts_earlier=sets_aside) for folder in folders]  # with one beginning
    for last in passes if beside_writers else ():
        last.trust_signatures()
    is_vital = bool if job["declared"] else is_of_database
    for folder, last in zip(folders, passes, strict=True):
        last.run()
        if changed := next(filter(is_vital, map(folder.name, last.disturbed)), ""):
            raise _Disturbed(changed)
    return passes


def _mark_complete(job: Job, target: Copy) -> None:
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
    _apply_scopes(source, folders)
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
        _free_room(source)
        aside_kb = sum(kb for folder in folders for _, kb in differences(folder, source))
        for folder in (each for each in folders if os.path.lexists(each.real) and not each.scope.is_empty):
            with entry_at(source.path(folder.number)) as stored:
                _require_restore_fits(
                    folder, [status for _, _, status in walk(stored, folder.scope) if status.st_blocks]
                )
    if (free := free_kb(STORE)) < aside_kb:
        raise Failure(f"it needs {aside_kb // 1024 + 1} MB to set the newer files aside, and {free // 1024} are free")


def _prove_same_major(folder: Folder, source: Copy) -> None:
    """Raise Failure if the snapshot is of another major version of PostgreSQL than the live data.

    A restore leaves the database server at its version, and PostgreSQL reads the files of only one major version.
    """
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


def _require_restore_fits(folder: Folder, stored: Sequence[os.stat_result]) -> None:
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
        _free_room(source)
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
        changed, spared = uncopied.changed(folders, source), uncopied.spared(folders, source)
        report(cut=list(_cut_off(job["mounted"], source)), changed=[name for _, name in changed], spared=list(spared))
        report(left_out=_named(folders, source.about().get("left_out", {})))


def _set_aside(job: Job, folders: Sequence[Folder], aside: Copy, source: Copy) -> None:
    """Copy the present data. The files that equal the snapshot's take no space."""
    if not aside.has("complete"):
        aside.clear()
        with _removed_on_failure(aside):
            differing = sum(1 for folder in folders for _ in differences(folder, source))
            left_out = source.about().get("left_out", {})
            aside.record_scopes(folders, left_out=left_out, differing=differing, at_ns=time.time_ns())
            _last_passes(job, folders, aside, source, sets_aside=True)
            _mark_complete(job, aside)


def _cut_off(mounted: Sequence[str], source: Copy) -> Iterator[str]:
    """Yield the mounts that a restore cannot keep valid: the release has replaced their inode, or the copy lacks it."""
    before = {line.partition(" ")[2]: line.partition(" ")[0] for line in (source.read("mounted") or "").split("\n")}
    for path in mounted:
        inode = _inode(path)
        if inode is None or before.get(path, str(inode)) != str(inode):
            yield path


def compare(job: Job) -> None:
    """Report whether the live data still equals a snapshot. Logs and caches without a database may differ."""
    folders = _folders(job)
    with closing(_source(job, folders, verify=False)) as source:
        with_databases = source.about().get("with_databases", [each.number for each in folders])
        disposable = (each for each, given in zip(folders, job["folders"], strict=True) if given.get("disposable"))
        harmless = [each for each in disposable if each.number not in with_databases]
        differing = [(each, each.name()) for each in folders if any(differences(each, source))]
        changed = [*differing, *uncopied.changed(folders, source)]
        if any(folder not in harmless for folder, _ in changed):
            report(differing=1)
        else:
            report(differing=0, changed=[name for _, name in changed], spared=list(uncopied.spared(folders, source)))


# Stored copies


def _remove(snapshot: str) -> None:
    if snapshot.isalnum() and os.path.isdir(root := f"{STORE}/{snapshot}"):
        Copy(root).clear()
        os.rmdir(root)


def _remove_orphans(known: Sequence[str]) -> None:
    """Remove the ordinary copies whose volume somebody has removed, and any room that no plane has given back.

    Data that was set aside stays.
    """
    for stored in (Copy(f"{STORE}/{snapshot}") for snapshot in known):
        with suppress(OSError):
            if os.stat(stored.path(ROOM)).st_mtime < time.time() - ROOM_S_MAX:
                _free_room(stored)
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


def free(job: Job) -> None:
    """Give back the room that these copies hold for their restores."""
    for snapshot in filter(str.isalnum, job["expendable"]):
        _free_room(Copy(f"{STORE}/{snapshot}"))


TASKS: Mapping[str, Callable[[Job], None]] = {
    each.__name__: each for each in (stage, copy, take, check_restore, restore, compare, listing, remove, free)
}

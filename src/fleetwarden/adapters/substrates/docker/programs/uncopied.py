"""Find out whether the files that a restore does not put back have changed since their snapshot."""

import itertools
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any

from fleetwarden.adapters.substrates.docker.programs import selection
from fleetwarden.adapters.substrates.docker.programs.copies import Copy
from fleetwarden.adapters.substrates.docker.programs.folders import Folder, Scope, entry_at, joined, walk
from fleetwarden.adapters.substrates.docker.programs.restoring import differences

SEARCHED_MAX = 1_000_000  # entries of a listed folder; a larger one is not known to be unchanged
_NOT_LISTED = (selection.IN_MEMORY, selection.WRITTEN_BY_OTHER, *selection.WITHOUT_PROTECTION)


def names_on_ways(folder: Folder) -> dict[str, list[str]]:
    """List the uncopied folders that lead to copied files. A restore changes their times, so their names count."""
    scope = folder.first_scope or folder.scope
    copied = (path for path, included in scope.rules.items() if included and path)
    ways = {"/".join(parts[:depth]) for parts in (path.split("/") for path in copied) for depth in range(len(parts))}
    return {path: _uncopied_names(folder, scope, path) for path in sorted(ways) if not scope.includes(path)}


def _uncopied_names(folder: Folder, scope: Scope, path: str) -> list[str]:
    with suppress(OSError):
        names = os.listdir(joined(folder.real, path))
        return sorted(name for name in names if not scope.includes(joined(path, name)))
    return []


def changed(folders: Sequence[Folder], source: Copy) -> Iterator[tuple[Folder, str]]:
    """Yield each path that was only listed, and is not known to be unchanged."""
    about = source.about()
    for folder in folders:
        for path, reason in about.get("left_out", {}).get(folder.number, {}).items():
            if reason not in _NOT_LISTED and _may_have_changed(folder, path, about):
                yield folder, folder.name(path)


def _may_have_changed(folder: Folder, start: str, about: Mapping[str, Any]) -> bool:
    if not os.path.lexists(joined(folder.real, start)):
        return True
    scope, listed = folder.first_scope or folder.scope, about.get("names", {}).get(folder.number, {})
    with entry_at(joined(folder.real, start)) as root:
        entries = walk(root, Scope({}), start)
        for path, _, status in itertools.islice(entries, SEARCHED_MAX):
            if scope.includes(path):
                continue
            if not scope.leads_in(path) and status.st_ctime_ns > about["at_ns"]:
                return True
            if path in listed and listed[path] != _uncopied_names(folder, scope, path):
                return True
        return next(entries, None) is not None


def spared(folders: Sequence[Folder], source: Copy) -> Iterator[str]:
    """Yield each path that was copied, that a restore leaves to its other writers, and that differs from its copy."""
    for folder in folders:
        restored, first = folder.scope, folder.first_scope
        if first is None:
            continue
        left = [path for path, included in restored.rules.items() if not included and first.includes(path)]
        folder.scope = first
        try:
            paths = (path for path, _ in differences(folder, source) if not restored.includes(path)) if left else ()
            found = {min((each for each in left if _is_within(path, each)), key=len, default="") for path in paths}
        finally:
            folder.scope = restored
        yield from map(folder.name, sorted(found))


def _is_within(path: str, folder: str) -> bool:
    return not folder or f"{path}/".startswith(f"{folder}/")

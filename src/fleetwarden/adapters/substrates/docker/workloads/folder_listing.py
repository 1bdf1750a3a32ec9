"""Read a bind mount without the archive API, which would create its source while a person is moving it."""

import os
import re
import subprocess
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from fleetwarden.domain.identifiers import Micros

_TIMEOUT_S = 5
# ext4, XFS, Btrfs, ZFS, F2FS, NFS and tmpfs. Others may renumber their inodes at each mount.
_STABLE_INODES = {"ef53", "58465342", "9123683e", "2fc12fc1", "f2f52010", "6969", "1021994"}
_OVERLAY = "794c7630"
_ENTRY = re.compile(r"^(\d+) (\S*) (\d+) (\d+) \S+ [\d:]+\.(\d{6})[^.\n]*\.(?:/(.+))?$", re.MULTILINE)
# The folder itself is listed only if all the tools work. Database files tend to lie near the top.
_SCRIPT = """exec 2>/dev/null; set -f; wanted=$1; shift; IFS='
'
[ -e "$0" ] && [ ! -d "$0" ] && echo file
cd "$0" && [ -r . ] && stat -fc %t . || exit
first=$(for depth in 1 2 3 99; do find . -maxdepth $depth "$@" ! -type d -print | head -n 40; done)
stat -c '%i %W %s %Y %y %n' -- $wanted $first $(find . -maxdepth 0 | head -n 1)"""

# Only the first entries down to each level are examined. A read in procfs or sysfs may have effects.
_SMALL_FILES_SCRIPT = """cd "$0" && kind=$(stat -fc %t .) || exit
case $kind in 9fa0 | 62656572 | "$2") exit ;; esac
for depth in $(seq "$1"); do find . -xdev -maxdepth $depth -name .git -prune -o -print | head -n 500; done |
  tr '\\n' '\\0' | xargs -0 stat -c '%d %F %s %n'"""
_REGULAR_FILE = re.compile(r"^(\d+) regular file (\d+) \./(.+)$", re.MULTILINE)


class File(NamedTuple):
    size: int
    modified_at: Micros


class Listing(NamedTuple):
    file_system: str = ""  # "" if the mount is a single file
    identity: tuple[int, int] = (0, 0)  # its inode and birth time, each 0 if unknown
    modified_at: Micros = 0
    files: Mapping[str, File] = {}  # by relative path: the wanted ones that exist, and then a sample


def is_same(one: tuple[int, int], other: tuple[int, int]) -> bool | None:
    """Whether two folder identities are the same, or None if either is unknown."""
    return all(a == b for a, b in zip(one, other, strict=True) if a and b) if one[0] and other[0] else None


def list_command(path: str, wanted: Iterable[str], skipped: Iterable[str]) -> tuple[str, ...]:
    patterns = (re.sub(r"[][*?\\]", r"\\\g<0>", each) for each in skipped)
    pruned = (word for each in patterns for word in ("-path", f"./{each}", "-prune", "-o"))
    return "sh", "-c", _SCRIPT, path, "\n".join(f"./{name}" for name in wanted), *pruned


def parse_listing(output: bytes) -> Listing | None:
    """Parse the output of `list_command`. Return None if the command has failed or was cut short."""
    kind, _, rest = output.decode(errors="replace").partition("\n")
    entries = {each[6]: each for each in _ENTRY.finditer(rest)}
    if (own := entries.pop(None, None)) is None:
        return Listing() if kind == "file" else None
    identity = (int(own[1]), int(own[2]) if own[2].isdigit() else 0) if kind in _STABLE_INODES else (0, 0)
    files = {name: File(int(each[3]), int(each[4] + each[5])) for name, each in entries.items()}
    return Listing(kind, identity, int(own[4] + own[5]), files)


def list_here(path: str, wanted: Iterable[str] = (), skipped: Iterable[str] = ()) -> Listing | None:
    """List a folder if the plane has it at the same path. Otherwise return None.

    A folder on an overlay does not count, because it belongs to the plane's own image.
    """
    found = parse_listing(_run(list_command(path, wanted, skipped)))
    return None if found and found.file_system == _OVERLAY else found


def read_here(path: str, bytes_max: int) -> bytes:
    """The beginning of a regular file that the plane has at the same path, or b""."""
    script = '[ -f "$0" ] && stat -fc %t "$0" && exec head -c "$1" "$0"'
    kind, _, content = _run(("sh", "-c", script, path, str(bytes_max))).partition(b"\n")
    return b"" if kind == _OVERLAY.encode() else content


def small_files_here(folder: str, depth: int, bytes_max: int) -> list[str]:
    """List a folder's small files, if the plane has the folder at the same path.

    The paths are relative, and those near the top come first.
    """
    listed = os.fsdecode(_run(("sh", "-c", _SMALL_FILES_SCRIPT, folder, str(depth), _OVERLAY)))
    own_device = listed.partition(" ")[0]
    files = _REGULAR_FILE.findall(listed)
    return list(dict.fromkeys(name for device, size, name in files if device == own_device and int(size) <= bytes_max))


def exist_here(paths: Sequence[str]) -> bool:
    return not paths or bool(_run(("sh", "-c", 'stat -L "$0" "$@" >/dev/null && echo yes', *paths)))


def _run(command: Sequence[str]) -> bytes:
    try:
        return subprocess.run(command, capture_output=True, timeout=_TIMEOUT_S, env={}, check=False).stdout  # noqa: S603
    except OSError, subprocess.TimeoutExpired:
        return b""

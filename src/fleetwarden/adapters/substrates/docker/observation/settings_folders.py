"""Reads the small settings files of a mounted folder, within limits that hold for a large data folder too."""

import io
import re
import tarfile
from contextlib import suppress

from fleetwarden.adapters.substrates.docker.workloads.folder_listing import read_here, small_files_here
from fleetwarden.domain.secrets.values import FILE_BYTES_MAX

FOLDER_BYTES_MAX = 256 * 1024
FOLDER_FILES_MAX, DEPTH_MAX = 32, 3
SETTINGS_FOLDER = re.compile(r"(?i)/etc(?:/|$)|(?<![a-z])(?:conf|config|configuration|settings)s?(?![a-z])")
# Source code is left out: with its names masked, a traceback would be unreadable.
_SETTINGS_FILE = re.compile(r"(?i)\.(?:conf|config|cnf|cfg|ini|ya?ml|toml|json|env|properties|xml|acl|hcl|txt)(?:\.|$)")


def settings_here(folder: str) -> dict[str, bytes]:
    """Read a folder's settings files, by relative path, if the plane has the folder at the same path.

    Files with a settings extension are read first.
    """
    names = [name for name in small_files_here(folder, DEPTH_MAX, FILE_BYTES_MAX) if _may_be_settings(name)]
    names.sort(key=lambda name: not _SETTINGS_FILE.search(name))
    files: dict[str, bytes] = {}
    for name in names[:FOLDER_FILES_MAX]:
        if sum(map(len, files.values())) < FOLDER_BYTES_MAX:
            files[name] = read_here(f"{folder}/{name}", FILE_BYTES_MAX + 1)
    return files


def settings_in_archive(start: bytes) -> dict[str, bytes]:
    """Extract the settings files from the start of the engine's archive of a mounted folder or file."""
    files: dict[str, bytes] = {}
    with suppress(tarfile.TarError), tarfile.open(fileobj=io.BytesIO(start), mode="r:") as archive:
        for member in archive:
            depth = member.name.count("/")
            is_wanted = depth == 0 or (depth <= DEPTH_MAX and _may_be_settings(member.name))
            if (
                is_wanted
                and member.isfile()
                and len(files) < FOLDER_FILES_MAX
                and (file := archive.extractfile(member))
            ):
                files[member.name] = file.read()
    return files


def _may_be_settings(path: str) -> bool:
    name = path.rpartition("/")[2]
    return "." not in name[1:] or _SETTINGS_FILE.search(name) is not None

"""The variables, arguments and secret files of a container or task, so that their values can be masked in its output.

The result is None for a workload that has secrets which cannot be read, unless its label allows output all the same.
"""

import io
import json
import posixpath
import re
import tarfile
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import lru_cache
from pathlib import PurePosixPath
from typing import NamedTuple

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.compose.compose_files import (
    ComposeFiles,
    Declared,
    files_of,
    may_declare_extras,
)
from fleetwarden.adapters.substrates.docker.compose.copied_files import SECRETS
from fleetwarden.adapters.substrates.docker.labels import PRE_UPDATE
from fleetwarden.adapters.substrates.docker.observation.settings_folders import (
    FOLDER_BYTES_MAX,
    SETTINGS_FOLDER,
    settings_here,
    settings_in_archive,
)
from fleetwarden.adapters.substrates.docker.workloads.container import Container, environment_of
from fleetwarden.adapters.substrates.docker.workloads.folder_listing import read_here
from fleetwarden.adapters.substrates.docker.workloads.folder_reader import creatable_folders, may_copy_out
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.parsing.spellings import as_boolean
from fleetwarden.domain.secrets.redaction import OUTPUT_LABEL
from fleetwarden.domain.secrets.values import (
    FILE_BYTES_MAX,
    FILES_MAX,
    argument_variables,
    file_variables,
    files_named_in,
    is_secret_name,
    settings_variables,
)

ARCHIVE_BYTES_MAX = 1 << 20
LINKS_MAX = 3
_SECRET_PATH = re.compile(r"(?i)(?<![a-z])(?:secret|password|credential|token)s?(?![a-z])[^/]*(?:/[^/]+)?$|\.env$")
_FILE_PATH = re.compile(r"(?:\.(?!sock$|d$)\w+|file|/config)$")  # spares a request for most folders


class _Mount(NamedTuple):
    container_id: str
    path: str
    source: str
    by_engine: bool  # whether the engine may be asked for a file that the plane does not see


def task_variables(template: Json, labels: Mapping[str, str]) -> Mapping[str, str] | None:
    """Return a task's variables and arguments for masking, or None if its output must be withheld.

    Swarm's secrets cannot be read for masking: in a task's container, the engine serves each as an empty file.
    """
    spec = template.get("ContainerSpec", {})
    if spec.get("Secrets") and not as_boolean(labels.get(OUTPUT_LABEL)):
        return None
    command = [*(spec.get("Command") or ()), *(spec.get("Args") or ())]
    return {**environment_of(spec), **argument_variables(command, _health_check(spec))}


def container_variables(
    engine: Engine, compose: ComposeFiles, container: Container, *, fresh: bool = True, also: Sequence[str] = ()
) -> Mapping[str, str] | None:
    """Return the values to mask in a container's output, or None if its secrets cannot be read.

    Each file counts as it was first read in this run, and with `fresh` also as it is now. `also` is a further command
    that runs in the container. Podman serves a mounted file only while its container runs.
    """
    body = json.loads(container.inspection or b"{}")
    config = body.get("Config") or {}
    command = [*(config.get("Entrypoint") or ()), *(config.get("Cmd") or ())]
    declared = compose.known(container)  # an observation must not wait for files that have been resolved before
    if declared is None or declared.pending:
        declared = compose.declared(container) if may_declare_extras(container) else Declared()
    variables = {
        **container.env,
        **argument_variables(command, _health_check(config), *_hook_commands(container, declared), also),
    }
    files = _files(container, body) | dict.fromkeys(declared.secrets, "secret")
    variables |= _mounted_settings(engine, container, body, files.keys(), fresh=fresh)
    mounts = {each["Destination"]: each.get("Source", "") for each in body.get("Mounts") or ()}
    from_host = engine.address.startswith("unix:") and creatable_folders(engine, container)
    for path in sorted(files.keys() & mounts) if from_host else ():
        if content := _first_read_here(container.id, container.started_at, mounts[path]):
            name, source = files.pop(path), mounts.pop(path)
            for when, each in (("", content), ("now", read_here(source, FILE_BYTES_MAX + 1) if fresh else b"")):
                variables |= {f"{when}{path}/{key}": value for key, value in file_variables(name, each).items()}
    outside = {path: name for path, name in files.items() if not PurePosixPath(path).is_relative_to(SECRETS)}
    has_folder = engine.is_podman or _may_have_secrets_folder(container, declared, (*files, *mounts))
    unread = ({SECRETS: "secret"} if has_folder else {}) | outside
    for path, name in list(unread.items()) if unread and may_copy_out(engine, container) else ():
        with suppress(EngineError):
            if (first := _first_read(engine, container.id, container.started_at, path, name)) is not None:
                now = _read_file_variables(engine, container.id, path, name) if fresh and first else {}
                variables |= {**first, **{f"now/{key}": value for key, value in now.items()}}
                del unread[path]
    missing = (name for path, name in files.items() if (path if path in outside else SECRETS) in unread)
    emptied = (files.get(path, "") for path in mounts if engine.is_podman and container.state != "running")
    incomplete = declared.pending or any(map(is_secret_name, (*missing, *emptied)))
    return None if incomplete and not as_boolean(container.labels.get(OUTPUT_LABEL)) else variables


def _health_check(config: Json) -> Sequence[str]:
    test: Sequence[str] = (config.get("Healthcheck") or {}).get("Test") or ()
    return test[1:] if test and test[0] == "CMD" else test


def _hook_commands(container: Container, declared: Declared) -> list[Sequence[str]]:
    """Return each hook's variables and command, because hooks may write to the container's log."""
    hooks = (*declared.post_start, *declared.pre_stop)
    commands: list[Sequence[str]] = [(*hook.environment, *hook.command) for hook in hooks]
    return [*commands, ("sh", "-c", container.labels.get(PRE_UPDATE, ""))]


def _mounted_settings(
    engine: Engine, container: Container, body: Json, secret_files: Collection[str], *, fresh: bool
) -> dict[str, str]:
    """Return the values in the mounted files and folders other than `secret_files`.

    The secrets of a mount that cannot be read are masked only by their shape.
    """
    sources = {
        each["Destination"]: each.get("Source", "")
        for each in body.get("Mounts") or ()
        if each["Type"] == "bind" or (each["Type"] == "volume" and SETTINGS_FOLDER.search(each["Destination"]))
    }
    variables: dict[str, str] = {}
    for path in sorted(sources.keys() - secret_files)[:FILES_MAX]:
        # A read through the engine creates the missing source of any mount, which must not happen to a data folder.
        may_ask = (engine.acting or engine.is_podman) and not creatable_folders(engine, container)
        is_settings = bool(_FILE_PATH.search(path) or SETTINGS_FOLDER.search(path))
        mount = _Mount(container.id, path, sources[path], by_engine=may_ask and is_settings)
        first = _first_read_mounted(engine, container.started_at, mount)
        now = _read_mounted(engine, mount) if fresh and first else {}
        for when, found in (("", first), ("now", now)):
            variables |= {f"{when}{mount.path}/{key}": value for key, value in found.items()}
    return variables


@lru_cache(maxsize=512)
def _first_read_mounted(engine: Engine, _run: Micros, mount: _Mount) -> Mapping[str, str]:
    return _read_mounted(engine, mount)


def _read_mounted(engine: Engine, mount: _Mount) -> dict[str, str]:
    files: dict[str, bytes] = {}
    if engine.address.startswith("unix:") and mount.source:
        content = read_here(mount.source, FILE_BYTES_MAX + 1)
        files = {"": content} if content else settings_here(mount.source)
    if not files and mount.by_engine:
        with suppress(EngineError):
            engine.require_sources(mount.container_id)
            start = engine.read_start(f"/containers/{mount.container_id}/archive", FOLDER_BYTES_MAX, path=mount.path)
            files = settings_in_archive(start)
    return {f"{name}/{key}": value for name, each in files.items() for key, value in settings_variables(each).items()}


def _may_have_secrets_folder(container: Container, declared: Declared, paths: Iterable[str]) -> bool:
    """Whether the container may have the folder `SECRETS`, so that reading it is worthwhile.

    A needless read could create the source of a bind mount just as a person moves it.
    """
    known = (PurePosixPath(each.removeprefix("/var")) for each in paths)
    is_named = any(each.is_relative_to(SECRETS) or each == PurePosixPath(SECRETS).parent for each in known)
    extras = bool(files_of(container)) and may_declare_extras(container)
    return is_named or extras is None or (extras and bool(declared.problem or declared.copied))


def _files(container: Container, body: Json) -> dict[str, str]:
    """The paths that may hold secrets, each with the name of its content."""
    folder = (body.get("Config") or {}).get("WorkingDir") or "/"
    named = {posixpath.join(folder, path): name for path, name in files_named_in(container.env).items()}
    bound = (each for each in body.get("Mounts") or () if each["Type"] == "bind")
    mounted = [
        each["Destination"]
        for each in bound
        if _SECRET_PATH.search(each["Destination"]) or (not each["RW"] and _SECRET_PATH.search(each.get("Source", "")))
    ]
    return named | dict.fromkeys(mounted, "secret")


@lru_cache(maxsize=512)
def _first_read_here(_container_id: str, _run: Micros, source: str) -> bytes:
    return read_here(source, FILE_BYTES_MAX + 1)


@lru_cache(maxsize=512)
def _first_read(engine: Engine, container_id: str, _run: Micros, path: str, name: str) -> Mapping[str, str] | None:
    """Read the values under a path once per run of the container.

    A forbidden read returns None instead of raising, so that the request is not repeated in every pass.
    """
    try:
        return _read_file_variables(engine, container_id, path, name)
    except EngineError as error:
        if error.status == 403:
            return None
        raise


def _read_file_variables(
    engine: Engine, container_id: str, path: str, name: str, links: int = LINKS_MAX
) -> dict[str, str]:
    try:
        engine.require_sources(container_id)
        content = engine.read_start(f"/containers/{container_id}/archive", ARCHIVE_BYTES_MAX, path=path)
    except EngineError as error:
        if error.status == 404:
            return {}
        raise
    variables: dict[str, str] = {}
    with suppress(tarfile.TarError), tarfile.open(fileobj=io.BytesIO(content), mode="r:") as archive:
        for member in archive:
            if member.issym() and links and "/" not in member.name:
                target = posixpath.join(posixpath.dirname(path), member.linkname)
                return _read_file_variables(engine, container_id, target, name, links - 1)
            if member.isfile() and (file := archive.extractfile(member)):
                found = file_variables(name, file.read())
                variables |= {f"{path}/{member.name}/{key}": value for key, value in found.items()}
    return variables

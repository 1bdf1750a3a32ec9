"""Write the tag of a deployed image into the user's Compose file or env file, so that `compose up` keeps that image.

Compose resolves a copy with the edit before the file is replaced, and the project again afterwards. The edit stays only
if it changes this service's image and nothing else.
"""

from __future__ import annotations

import copy
import os
import stat
import tempfile
import time
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from itertools import islice
from pathlib import Path
from threading import Lock, Thread
from typing import Any

import structlog
from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.compose.compose_files import (
    ComposeFiles,
    env_files_of,
    files_of,
    image_named,
)
from fleetwarden.adapters.substrates.docker.compose.tag_edits import Edit, NotUtf8, tag_edits
from fleetwarden.adapters.substrates.docker.labels import COMPOSE
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.images import parse_reference, same_repository, same_tag

__all__ = ["NotWritten", "write_tag"]

log = structlog.get_logger(__name__)
WRITE_S = 12.0  # within a step, which has 20 s
RETRY_S = 300.0
EDITS_MAX = 3  # that Compose is asked about
_LOCK = Lock()  # the services of a project share its files
_LATEST: dict[tuple[str, ...], str] = {}  # by service: the version to write, so that a late attempt undoes no rollback


class NotWritten(Exception):
    """The files are as they were. The message says why. `file` is the one that supplies the tag, if that is known."""

    def __init__(self, reason: str, file: str = "") -> None:
        super().__init__(reason)
        self.file = file


class _TooSlow(NotWritten):
    """The attempt may succeed with more time."""


def write_tag(compose: ComposeFiles, container: Container, replaceable: Collection[str]) -> str:
    """Make the files name the container's tag. Return the changed file, or "" if they name that tag already.

    Only the tag of one of the `replaceable` versions is overwritten, since any other is a person's choice.
    Raises NotWritten. If the time has run out, as on a busy host, one more attempt follows in the background.
    """
    _LATEST[_service_of(container)] = container.version
    try:
        return _attempt(compose, container, replaceable, WRITE_S)
    except _TooSlow as error:
        Thread(target=_retry, args=(compose, container, replaceable), name="write-tag", daemon=True).start()
        raise NotWritten("Compose was too slow (one more attempt follows)") from error


def _retry(compose: ComposeFiles, container: Container, replaceable: Collection[str]) -> None:
    try:
        log.info("tag written late", container=container.name, file=_attempt(compose, container, replaceable, RETRY_S))
    except NotWritten as reason:
        log.warning("tag not written", container=container.name, reason=str(reason))


def _attempt(compose: ComposeFiles, container: Container, replaceable: Collection[str], within_s: float) -> str:
    until = time.monotonic() + within_s
    if not _LOCK.acquire(timeout=within_s / 2):
        raise _TooSlow("another tag was still being written")
    try:
        if _LATEST[_service_of(container)] != container.version:
            raise NotWritten("the service has moved to another version")
        return _write(compose, container, replaceable, until)
    except NotWritten as error:
        if time.monotonic() >= until:
            raise _TooSlow(str(error)) from error
        raise
    except OSError as error:
        raise NotWritten(f"the file cannot be replaced ({(error.strerror or 'unknown error').lower()})") from error
    except NotUtf8 as error:
        raise NotWritten(str(error)) from error
    except ValueError as error:
        raise NotWritten("the file cannot be parsed") from error
    finally:
        _LOCK.release()


def _service_of(container: Container) -> tuple[str, ...]:
    return (*files_of(container), container.labels.get(f"{COMPOSE}service", ""))


def _write(compose: ComposeFiles, container: Container, replaceable: Collection[str], until: float) -> str:
    service = container.labels.get(f"{COMPOSE}service", "")
    # These are read before Compose reads them, so that any later change by a person is noticed.
    files, env_files = _contents(files_of(container)), _contents(env_files_of(container))
    project = compose.project(container, until)
    if project is None:
        raise NotWritten("docker compose config fails, or cannot read the files")
    old = image_named(project, service)
    if same_tag(old, container.version) and "@" not in old:
        return ""
    new = _with_tag(old, container.version, replaceable)
    expected = copy.deepcopy(project)
    expected["services"][service]["image"] = new
    problem = "the tag is not in an image: value of this service or in a line of its env file, or is behind an anchor"
    for edit in islice(tag_edits(files, env_files, service, old, new), EDITS_MAX):
        with _copy_beside(edit.file, edit.after) as draft:
            result = compose.project(_reading(container, edit.file, draft), until)
            if result == expected:
                _replace(edit.file, edit.before, draft)
                _confirm(edit, compose.project(container, until), expected)
                return edit.file
        if result is None:
            problem = "docker compose config could not check the edit"
        elif image_named(result, service) == new:
            raise NotWritten("something else in the project uses the same value", edit.file)
    raise NotWritten(problem)


def _contents(files: Collection[str]) -> dict[str, bytes]:
    return {file: Path(file).read_bytes() for file in files if Path(file).is_file()}


def _with_tag(old: str, version: str, replaceable: Collection[str]) -> str:
    """Return the file's reference `old` with the tag of `version`. Raises NotWritten if `old` has to stay."""
    named, deployed = parse_reference(old), parse_reference(version)
    if named is None or deployed is None or not deployed.tag or not same_repository(old, version):
        raise NotWritten("the file names another repository, or the image has no tag")
    if named.digest:
        raise NotWritten("the file pins a digest")
    if not any(same_tag(old, each) for each in replaceable):
        raise NotWritten(f"the file names {named.tag}, which this service has not run")
    return f"{named.name}:{deployed.tag}"


def _reading(container: Container, file: str, draft: Path) -> Container:
    """Return the container with labels that make Compose read `draft` in place of `file`."""
    if file in files_of(container):
        label, paths = f"{COMPOSE}project.config_files", files_of(container)
    else:
        label, paths = f"{COMPOSE}project.environment_file", env_files_of(container)
    swapped = ",".join(str(draft) if each == file else each for each in paths)
    return replace(container, labels={**container.labels, label: swapped})


def _confirm(edit: Edit, result: Mapping[str, Any] | None, expected: Mapping[str, Any]) -> None:
    """Take the edit back and raise NotWritten, unless the project resolves as expected.

    The copy cannot show that the project also reads the file by its name, as an `env_file` or through `extends`.
    """
    if result == expected:
        return
    with _copy_beside(edit.file, edit.before) as original:
        _replace(edit.file, edit.after, original)
    if result is None:
        raise NotWritten("docker compose config could not check the edit")
    raise NotWritten("something else in the project reads the same file, such as an env_file", edit.file)


@contextmanager
def _copy_beside(file: str, content: bytes) -> Iterator[Path]:
    """Yield a new file in the folder of `file`, with this content and its owner, mode and extended attributes."""
    status = os.lstat(file)
    if not stat.S_ISREG(status.st_mode) or status.st_nlink > 1:
        raise NotWritten(f"{file} is a link")
    if not status.st_mode & stat.S_IWUSR:
        raise NotWritten(f"{file} is read-only")
    descriptor, name = tempfile.mkstemp(prefix=".fleetwarden-", dir=Path(file).parent)
    try:
        with os.fdopen(descriptor, "wb") as draft:
            draft.write(content)
            draft.flush()
            _copy_attributes(file, descriptor)
            os.fchmod(descriptor, stat.S_IMODE(status.st_mode))
            os.fchown(descriptor, status.st_uid, status.st_gid)  # last, since only the owner may change the others
            os.fsync(descriptor)
        yield Path(name)
    finally:
        Path(name).unlink(missing_ok=True)


def _copy_attributes(file: str, descriptor: int) -> None:
    """Give the open file exactly the extended attributes of `file`, which include its ACL and its SELinux label."""
    try:
        wanted = {name: os.getxattr(file, name) for name in os.listxattr(file)}
        inherited = {name: os.getxattr(descriptor, name) for name in os.listxattr(descriptor)}
    except (OSError, AttributeError):  # this file system or platform has none
        return
    for name in inherited.keys() - wanted.keys():
        os.removexattr(descriptor, name)
    for name, value in wanted.items() - inherited.items():
        os.setxattr(descriptor, name, value)


def _replace(file: str, expected: bytes, draft: Path) -> None:
    """Put `draft` in the place of `file` in one step, if `file` still has the `expected` content."""
    if Path(file).read_bytes() != expected:
        raise NotWritten(f"{file} was edited meanwhile")
    draft.replace(file)

"""Write the tag of a deployed image into the user's Compose file or env file, so that `compose up` keeps that image.

Compose resolves a copy with the edit before the file is replaced, and the project again afterwards. The edit stays only
if it changes no service but those that move together.
"""

import os
import stat
import tempfile
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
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
from fleetwarden.domain.images import parse_reference, same_repository, same_tag, unpinned
from fleetwarden.domain.records import Record

log = structlog.get_logger(__name__)
WRITE_S = 12.0  # within a step, which has 20 s
CHECK_S, RETRY_S = 120.0, 300.0
EDITS_MAX = 3  # that Compose is asked about
_LOCK = Lock()  # the services of a project share its files
_LATEST: dict[tuple[str, ...], str] = {}  # by service: the version to write, so that a late attempt undoes no rollback


class NotWritten(Exception):
    """The files are as they were. The message says why."""


class Unresolved(NotWritten):
    """Compose cannot read the files, or not in time, so it is unknown whether they could be written."""


class _TooSlow(Unresolved):
    """The attempt may succeed with more time."""


class Change(Record):
    """A service's move to another tag. `container` is one of its own, and shows its project.

    Only the tag of one of the `replaceable` versions is overwritten, since any other is a person's choice.
    `members` are the Compose services that move with it, so that they may share the line. `jobs` get their tags too.
    A service that runs the new tag already may share the line too, as after its own rollback.
    """

    container: Container
    version: str
    replaceable: Collection[str]
    members: Collection[str] = ()
    jobs: Mapping[str, str] = {}  # by Compose service: its version
    running: Mapping[str, Collection[str]] = {}  # by Compose service of the project: the versions that it runs

    @property
    def service(self) -> str:
        return self.container.labels.get(f"{COMPOSE}service", "")

    @property
    def versions(self) -> Mapping[str, str]:
        return {self.service: self.version, **self.jobs}


def write_tag(compose: ComposeFiles, change: Change) -> str:
    """Make the files name the new tags. Return a changed file, or "" if they name those tags already.

    Raises NotWritten. If the time has run out, as on a busy host, one more attempt follows in the background.
    """
    _LATEST[_service_of(change.container)] = change.version
    try:
        return _edit_files(compose, change, WRITE_S)
    except _TooSlow as error:
        Thread(target=_retry, args=(compose, change), name="write-tag", daemon=True).start()
        raise NotWritten("Compose was too slow (one more attempt follows)") from error


def check_tag(compose: ComposeFiles, change: Change) -> dict[str, str]:
    """Test `write_tag` on a copy of the files, and return the service's variables that it would change.

    Raises NotWritten.
    """
    variables: dict[str, str] = {}
    with _attempt(CHECK_S) as until:
        for service in change.versions:
            with _checked_edit(compose, change, service, until) as checked:
                variables |= {} if checked is None else checked.variables_of(change.service)
    return variables


def edit_by_hand(container: Container, named: str, versions: Sequence[str]) -> str:
    """Say what a person has to edit. The files name the image `named`. The first version is the service's own."""
    tags, files = list(dict.fromkeys(map(unpinned, versions))), files_of(container)
    with suppress(OSError, ValueError, NotWritten):
        service = container.labels.get(f"{COMPOSE}service", "")
        new = _with_tag(named, tags[0], [named])
        for edit in tag_edits(_contents(files), _contents(env_files_of(container)), service, named, new):
            if edit.variable:
                return f"set {edit.variable}={edit.new} in {edit.file}"
            return f"put {' and '.join(tags)} into {edit.file}"
    return f"put {' and '.join(tags)} into {', '.join(files)}"


def _retry(compose: ComposeFiles, change: Change) -> None:
    try:
        log.info("tag written late", container=change.container.name, file=_edit_files(compose, change, RETRY_S))
    except NotWritten as reason:
        log.warning("tag not written", container=change.container.name, reason=str(reason))


@contextmanager
def _attempt(within_s: float) -> Iterator[float]:
    """Yield the deadline. Whatever fails within the block raises NotWritten."""
    until = time.monotonic() + within_s
    try:
        yield until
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


@contextmanager
def _locked(timeout_s: float) -> Iterator[None]:
    if not _LOCK.acquire(timeout=timeout_s):
        raise _TooSlow("another tag was still being written")
    try:
        yield
    finally:
        _LOCK.release()


def _service_of(container: Container) -> tuple[str, ...]:
    return (*files_of(container), container.labels.get(f"{COMPOSE}service", ""))


def _edit_files(compose: ComposeFiles, change: Change, within_s: float) -> str:
    written = ""
    with _attempt(within_s) as until, _locked(within_s / 2):
        if _LATEST[_service_of(change.container)] != change.version:
            raise NotWritten("the service has moved to another version")
        for service in change.versions:
            with _checked_edit(compose, change, service, until) as checked:
                if checked is not None:
                    _replace(checked.edit.file, checked.edit.before, checked.draft)
                    _confirm(checked, compose.project(change.container, until))
                    written = written or checked.edit.file
    return written


class _Checked(Record):
    """An edit, the copy of its file that has it, and the project as Compose resolves it without and with that copy."""

    edit: Edit
    draft: Path
    before: Mapping[str, Any]
    after: Mapping[str, Any]

    def variables_of(self, service: str) -> dict[str, str]:
        """Return the service's variables that the edit changes.

        The edited variable is added explicitly, since the copy cannot show that the edited file is the service's
        `env_file`.
        """
        old, new = (_environment(project, service) for project in (self.before, self.after))
        changed = {name: value for name, value in new.items() if value is not None and value != old.get(name)}
        return changed | ({self.edit.variable: self.edit.new} if old.get(self.edit.variable) == self.edit.old else {})


@contextmanager
def _checked_edit(compose: ComposeFiles, change: Change, service: str, until: float) -> Iterator[_Checked | None]:
    """Yield the edit that gives one service its new tag, or None if the files name that tag already."""
    container, version = change.container, change.versions[service]
    # These are read before Compose reads them, so that any later change by a person is noticed.
    files, env_files = _contents(files_of(container)), _contents(env_files_of(container))
    project = compose.project(container, until)
    if project is None:
        raise Unresolved("docker compose config fails, or cannot read the files")
    old = image_named(project, service)
    if same_tag(old, version) and "@" not in old:
        yield None
        return
    new = _with_tag(old, version, change.replaceable if service == change.service else [old])
    problem = "the tag is not in an image: value of this service or in a line of its env file"
    for edit in islice(tag_edits(files, env_files, service, old, new), EDITS_MAX):
        with _copy_beside(edit.file, edit.after) as draft:
            result = compose.project(_reading(container, edit.file, draft), until)
            if result is not None and image_named(result, service) == new:
                _check_others(change, project, result)
                yield _Checked(edit=edit, draft=draft, before=project, after=result)
                return
        if result is None:
            problem = "docker compose config could not check the edit"
    raise NotWritten(problem)


def _check_others(change: Change, before: Mapping[str, Any], after: Mapping[str, Any]) -> None:
    """Raise NotWritten if an edit changes more of the project than the services that move."""
    retagged = {name for name in after["services"] if image_named(after, name) != image_named(before, name)}
    running = {name: change.running[name] for name in retagged & change.running.keys()}
    moved = {name for name, own in running.items() if all(same_tag(each, image_named(after, name)) for each in own)}
    moving = {*change.members, *change.versions, *moved}
    if behind := sorted(retagged - moving):
        raise NotWritten(f"{behind[0]} uses the same value, and is not on this version (see follow.set)")
    if _without_tags(after, moving) != _without_tags(before, moving):
        raise NotWritten("something else in the project uses the same value")


def _without_tags(project: Mapping[str, Any], moving: Collection[str]) -> dict[str, Any]:
    """Return the project without what a new tag may change: its members' images and variables, and its anchors."""
    own = {key: value for key, value in project.items() if not key.startswith("x-")}
    services = {
        name: {**each, "image": None, "environment": None} if name in moving else each
        for name, each in project["services"].items()
    }
    return own | {"services": services}


def _environment(project: Mapping[str, Any], service: str) -> Mapping[str, str | None]:
    found: Mapping[str, str | None] = project["services"].get(service, {}).get("environment") or {}
    return found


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


def _confirm(checked: _Checked, result: Mapping[str, Any] | None) -> None:
    """Take the edit back and raise NotWritten, unless the project resolves as it did with the copy.

    The copy cannot show that the project also reads the file by its name. As an `env_file`, that only passes the
    edited variable on. Through `extends`, it may move another service.
    """
    edit = checked.edit
    if result is not None and _without_variable(result, edit) == _without_variable(checked.after, edit):
        return
    with _copy_beside(edit.file, edit.before) as original:
        _replace(edit.file, edit.after, original)
    if result is None:
        raise NotWritten("docker compose config could not check the edit")
    raise NotWritten("something else in the project reads the same file")


def _without_variable(project: Mapping[str, Any], edit: Edit) -> dict[str, Any]:
    services = {
        name: {**each, "environment": {**_environment(project, name), edit.variable: None}}
        for name, each in project["services"].items()
    }
    return {**project, "services": services}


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
    except OSError, AttributeError:  # this file system or platform has none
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

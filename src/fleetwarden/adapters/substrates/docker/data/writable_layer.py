"""Search a container's writable layer for a database, which its replacement would delete."""

import hashlib
import io
import json
import re
import tarfile
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.client.engine import READ_TIMEOUT_S, Engine, EngineError
from fleetwarden.adapters.substrates.docker.programs.facts import DATABASE_FILE
from fleetwarden.adapters.substrates.docker.workloads.container import Container

SEARCH_S, TRIES = 600.0, 2
UNLISTED = "the engine did not list its changed files, so a database outside its volumes may be lost with its container"
_AT_RISK = "is in no volume, so a new container would start without it"
_DISPOSABLE = re.compile(
    r"^/(dev|run|usr/(lib|share)|var/(log|run))/|^/etc/(aliases|mail/|pki/|postfix/|sasl)"
    r"|/tmp/|/nssdb/|(?i:cache|celerybeat)"
)
_JOURNAL = re.compile(r"(.+)(-wal|-journal|\.wal)")
_MODIFIED, _DELETED = 0, 2
COMPARED_BYTES_MAX = 64 * 2**20
NOT_OFFERED = (401, 403, 404, 501)  # as by a proxy


def database_in_layer(engine: Engine, container: Container, timeout_s: float) -> str:
    """The risk in words, or ""."""
    try:
        changes = engine.changes(container.id, timeout_s)
    except EngineError as error:
        return "" if error.status in NOT_OFFERED else UNLISTED
    mounts = {each["Destination"] for each in json.loads(container.inspection)["Mounts"] or ()}
    kinds = {each["Path"]: each["Kind"] for each in changes if each["Kind"] != _DELETED and each["Path"] not in mounts}
    databases = sorted(each for each in kinds if DATABASE_FILE.search(each) and not _DISPOSABLE.search(each))
    written = (each for each in databases if kinds[each] != _MODIFIED or not _is_as_in_image(engine, container, each))
    if journal := next(_journals_of_mounted_files(kinds, mounts), ""):
        remedy = "mount the database's folder instead of its file"
        return f"its database's journal {journal[:200]} {_AT_RISK} ({remedy})"
    found = next(written, "")
    remedy = "move it to a volume, or to a tmpfs if it is disposable"
    return found and f"its database {found[:200]} {_AT_RISK} ({remedy})"


def _journals_of_mounted_files(paths: Iterable[str], mounts: Collection[str]) -> Iterator[str]:
    """A database that is mounted alone keeps its journal beside it, in the layer. That may have committed rows."""
    return (path for path in sorted(paths) if (found := _JOURNAL.fullmatch(path)) and found[1] in mounts)


def _is_as_in_image(engine: Engine, container: Container, path: str) -> bool:
    """Whether only the owner, mode or time of an image's file has changed. False if that is unknown.

    The engine shows an image's files only through a container, which is never started.
    """
    name = f"fleetwarden-image-of-{container.id[:12]}"
    host, marks = {"NetworkMode": "none"}, {labels.PROTECTED: "true"}
    body = {"Image": container.image_id, "Entrypoint": ["none"], "Labels": marks, "HostConfig": host}
    try:
        engine.require_sources(container.id)
        if (present := _digest(engine, container.id, path)) is None:
            return False
        if engine.find(f"/containers/{name}/json") is None:  # else a plane was killed here
            engine.write("POST", "/containers/create", body, {"name": name}, READ_TIMEOUT_S)
        try:
            return present == _digest(engine, name, path)
        finally:
            engine.write("DELETE", f"/containers/{name}", None, {"v": 1}, READ_TIMEOUT_S)
    except EngineError:
        return False


def _digest(engine: Engine, container: str, path: str) -> bytes | None:
    """That of a file's content, or None if it is too large or no regular file."""
    archive = engine.read_start(f"/containers/{container}/archive", COMPARED_BYTES_MAX, path=path)
    with suppress(tarfile.TarError), tarfile.open(fileobj=io.BytesIO(archive)) as files:
        member = files.next()
        if member is not None and member.isfile() and (content := files.extractfile(member)) is not None:
            return hashlib.sha256(content.read()).digest()
    return None


def search_layer(engine: Engine, container: Container) -> str:
    """`database_in_layer`, with a second try. This can take minutes."""
    risks = (database_in_layer(engine, container, SEARCH_S) for _ in range(TRIES))
    return next((risk for risk in risks if risk != UNLISTED), UNLISTED)

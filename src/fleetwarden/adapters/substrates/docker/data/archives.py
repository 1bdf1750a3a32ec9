"""Pass files between containers and people as tar streams, without holding them in memory."""

import hashlib
import posixpath
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError

END = bytes(2 * tarfile.BLOCKSIZE)  # follows the last member of an archive
CHUNK = 2**18


def members_of(engine: Engine, container_id: str, path: str, name: str) -> Iterator[bytes]:
    """Yield the tar members of a container's file or folder, with `name` in place of its own. Raises EngineError."""

    def renamed(original: str) -> str:
        return "/".join([name, *original.split("/")[1:]])

    with _opened(engine, container_id, path) as archive:
        for member in _members(archive):
            member.name = renamed(member.name)
            member.linkname = renamed(member.linkname) if member.islnk() else member.linkname
            member.pax_headers = {k: v for k, v in member.pax_headers.items() if k not in ("path", "linkpath")}
            yield member.tobuf()
            if member.isreg():
                yield from _content(archive, member)
                yield bytes(-member.size % tarfile.BLOCKSIZE)


def digests_of(engine: Engine, container_id: str, path: str) -> dict[str, bytes]:
    """Return, by path, a digest of the content of each file and link at or below a path. Raises EngineError."""
    digests = {}
    with _opened(engine, container_id, path) as archive:
        for member in (each for each in _members(archive) if not each.isdir()):
            digest = hashlib.sha256(member.type + member.linkname.encode(errors="surrogateescape"))
            for chunk in _content(archive, member):
                digest.update(chunk)
            digests[posixpath.join(posixpath.dirname(path), member.name)] = digest.digest()
    return digests


@contextmanager
def _opened(engine: Engine, container_id: str, path: str) -> Iterator[tarfile.TarFile]:
    try:
        with engine.download(container_id, path) as stream, tarfile.open(fileobj=stream, mode="r|") as archive:
            yield archive
    except tarfile.TarError as error:
        raise EngineError(f"the engine's archive of {path} is cut short: {error}") from error


def _members(archive: tarfile.TarFile) -> Iterator[tarfile.TarInfo]:
    while (member := archive.next()) is not None:
        yield member
        vars(archive)["members"].clear()  # it would remember them all


def _content(archive: tarfile.TarFile, member: tarfile.TarInfo) -> Iterator[bytes]:
    if member.isreg() and (content := archive.extractfile(member)) is not None:
        while chunk := content.read(CHUNK):
            yield chunk

"""Pass files between containers and people as tar streams, without holding them in memory."""

import tarfile
from collections.abc import Iterator

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError

END = bytes(2 * tarfile.BLOCKSIZE)  # follows the last member of an archive
CHUNK = 2**18


def members_of(engine: Engine, container_id: str, path: str, name: str) -> Iterator[bytes]:
    """Yield the tar members of a container's file or folder, with `name` in place of its own. Raises EngineError."""

    def renamed(original: str) -> str:
        return "/".join([name, *original.split("/")[1:]])

    try:
        with engine.download(container_id, path) as stream, tarfile.open(fileobj=stream, mode="r|") as archive:
            while (member := archive.next()) is not None:
                member.name = renamed(member.name)
                member.linkname = renamed(member.linkname) if member.islnk() else member.linkname
                member.pax_headers = {k: v for k, v in member.pax_headers.items() if k not in ("path", "linkpath")}
                yield member.tobuf()
                if member.isreg() and (content := archive.extractfile(member)) is not None:
                    while chunk := content.read(CHUNK):
                        yield chunk
                    yield bytes(-member.size % tarfile.BLOCKSIZE)
                vars(archive)["members"].clear()  # it would remember them all
    except tarfile.TarError as error:
        raise EngineError(f"the engine's archive of {path} is cut short: {error}") from error

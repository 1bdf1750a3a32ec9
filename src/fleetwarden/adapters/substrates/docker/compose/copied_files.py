"""Read the secrets and configs that Compose copies into a container instead of mounting them."""

import io
import tarfile
from collections.abc import Iterable
from pathlib import PurePosixPath

from fleetwarden.adapters.substrates.docker.client.engine import Engine, EngineError, Json
from fleetwarden.domain.errors import Refused

SECRETS = "/run/secrets"  # their usual place, which is known without the Compose files
# Without the padding that tarfile adds: Podman stops reading here, and may fail the upload if more follows.
_END_OF_ARCHIVE = bytes(2 * tarfile.BLOCKSIZE)


def read_files(engine: Engine, container_id: str, into: Json, paths: Iterable[str]) -> bytes:
    """Return a tar archive of a container's secrets and the given paths, or b"" if it would be empty.

    Files that the inspection `into` has mounts for are left out.
    """
    host = into["HostConfig"]
    if host["ReadonlyRootfs"]:
        return b""
    mounts = [*(mount["Destination"] for mount in into["Mounts"]), *(host.get("Tmpfs") or ())]
    wanted = [PurePosixPath(SECRETS), *(path for path in map(PurePosixPath, paths) if not path.is_relative_to(SECRETS))]
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as target:
        for top in wanted:
            if any(map(top.is_relative_to, mounts)) or not (content := _read_archive(engine, container_id, top)):
                continue
            with tarfile.open(fileobj=io.BytesIO(content)) as source:
                for member in source.getmembers():
                    path = top.parent / member.name
                    if member.isfile() and not any(map(path.is_relative_to, mounts)):
                        member.name, member.pax_headers = str(path)[1:], {}
                        target.addfile(member, source.extractfile(member))
        members = archive.getvalue()
    return members + _END_OF_ARCHIVE if members else b""


def _read_archive(engine: Engine, container_id: str, path: PurePosixPath) -> bytes:
    try:
        return engine.read(f"/containers/{container_id}/archive", path=path)
    except EngineError as error:
        if error.status == 404:
            return b""
        if error.status is None:
            raise
        raise Refused(f"cannot read {path} of the original container: {error}", code="engine_error") from error

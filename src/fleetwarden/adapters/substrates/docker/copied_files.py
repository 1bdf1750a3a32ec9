"""Pass on the secrets and configs that Compose copies into a container instead of mounting them."""

from __future__ import annotations

import io
import tarfile
from collections.abc import Iterable
from pathlib import PurePosixPath

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.operation import Operation
from fleetwarden.domain.errors import Refused

__all__ = ["copy_files"]

SECRETS = "/run/secrets"  # their usual place, which is known without the Compose files


def copy_files(operation: Operation, clone: Json, paths: Iterable[str]) -> None:
    """Copy them from the container that `clone`, an inspection, was derived from.  Repeating it is harmless."""
    found, host = clone["Config"]["Labels"], clone["HostConfig"]
    if labels.NUMBER not in found or labels.SOURCE not in found or host["ReadonlyRootfs"]:
        return
    mounts = [*(mount["Destination"] for mount in clone["Mounts"]), *(host.get("Tmpfs") or ())]
    wanted = [PurePosixPath(SECRETS), *(path for path in map(PurePosixPath, paths) if not path.is_relative_to(SECRETS))]
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as target:
        for top in wanted:
            if any(map(top.is_relative_to, mounts)) or not (content := _read(operation, found[labels.SOURCE], top)):
                continue
            with tarfile.open(fileobj=io.BytesIO(content)) as source:
                for member in source.getmembers():
                    path = top.parent / member.name
                    if member.isfile() and not any(map(path.is_relative_to, mounts)):
                        member.name, member.pax_headers = str(path)[1:], {}
                        target.addfile(member, source.extractfile(member))
        needed = bool(target.getmembers())
    if needed:
        operation.write(f"/containers/{clone['Id']}/archive", archive.getvalue(), method="PUT", path="/")


def _read(operation: Operation, container_id: str, path: PurePosixPath) -> bytes:
    try:
        return operation.engine.read(f"/containers/{container_id}/archive", path=path)
    except EngineError as error:
        if error.status == 404:
            return b""
        if error.status is None:
            raise
        raise Refused(f"cannot read {path} of the original container: {error}", code="engine_error") from error

"""Pass on the secrets that Compose copies into a container instead of mounting them: those from `environment:`."""

from __future__ import annotations

import io
import tarfile
from pathlib import PurePosixPath

from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.engine import EngineError, Json
from fleetwarden.adapters.substrates.docker.operation import Operation
from fleetwarden.domain.errors import Refused

__all__ = ["copy_secrets"]

FOLDER = PurePosixPath("/run/secrets")


def copy_secrets(operation: Operation, clone: Json) -> None:
    """Copy them from the container that `clone`, an inspection, was derived from.  Repeating it is harmless."""
    found, host = clone["Config"]["Labels"], clone["HostConfig"]
    mounts = [*(mount["Destination"] for mount in clone["Mounts"]), *(host.get("Tmpfs") or ())]
    copies = labels.NUMBER in found and labels.SOURCE in found and not host["ReadonlyRootfs"]
    if not copies or any(map(FOLDER.is_relative_to, mounts)):
        return
    try:
        content = operation.engine.read(f"/containers/{found[labels.SOURCE]}/archive", path=FOLDER)
    except EngineError as error:
        if error.status == 404:
            return
        if error.status is None:
            raise
        raise Refused(f"cannot read {FOLDER} of the original container: {error}", code="engine_error") from error
    archive = io.BytesIO()
    with tarfile.open(fileobj=io.BytesIO(content)) as source, tarfile.open(fileobj=archive, mode="w") as target:
        for member in source.getmembers():
            path = FOLDER.parent / member.name
            if member.isfile() and not any(map(path.is_relative_to, mounts)):
                member.name, member.pax_headers = str(path)[1:], {}
                target.addfile(member, source.extractfile(member))
        needed = bool(target.getmembers())
    if needed:
        operation.write(f"/containers/{clone['Id']}/archive", archive.getvalue(), method="PUT", path="/")

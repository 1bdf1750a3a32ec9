"""Resolve an endpoint to an address and certificates as the docker CLI does, its contexts included."""

import hashlib
import json
from collections.abc import Mapping
from pathlib import Path

from fleetwarden.adapters.docker_config import config_file
from fleetwarden.adapters.substrates.docker.spec import LOCAL
from fleetwarden.domain.records import Record

DEFAULT_ADDRESS = "unix:///var/run/docker.sock"
DEFAULT_CONTEXT = "default"


class Connection(Record):
    address: str = ""
    context: str = ""  # set if a context selected the address
    tls: bool = False
    verify: bool = True
    ca: str = ""  # without one, the usual public CAs
    client_certificate: tuple[str, str] | None = None  # with its key
    problem: str = ""  # why there is no address


def resolve(environment: Mapping[str, str], endpoint: str, tls: str) -> Connection:
    """Resolve an endpoint to the engine's address and certificates.

    `local` is DOCKER_HOST, else DOCKER_CONTEXT, else the current context, else the default socket.
    """
    if endpoint != LOCAL:
        return _with_folder(endpoint, Path(tls), verify=True) if tls else Connection(address=endpoint)
    config, host = config_file(environment), environment.get("DOCKER_HOST")
    context = "" if host else environment.get("DOCKER_CONTEXT") or _current_context(config)
    if context not in ("", DEFAULT_CONTEXT):
        return _read_context(config.parent / "contexts", context)
    folder, verify = environment.get("DOCKER_CERT_PATH"), bool(environment.get("DOCKER_TLS_VERIFY"))
    if (folder or verify) and host and not host.startswith("unix:"):
        return _with_folder(host, Path(folder or config.parent), verify=verify)
    return Connection(address=host or DEFAULT_ADDRESS, context=context)


def _with_folder(address: str, folder: Path, *, verify: bool) -> Connection:
    pair = str(folder / "cert.pem"), str(folder / "key.pem")
    return Connection(address=address, tls=True, verify=verify, ca=str(folder / "ca.pem"), client_certificate=pair)


def _current_context(config: Path) -> str:
    try:
        return str(json.loads(config.read_bytes())["currentContext"] or DEFAULT_CONTEXT)
    except OSError, ValueError, KeyError, TypeError:  # the CLI also goes on without the file
        return DEFAULT_CONTEXT


def _read_context(store: Path, name: str) -> Connection:
    """Return the connection that a Docker context defines.

    An unreadable context never falls back to the default socket, which may be another engine.
    """
    key = hashlib.sha256(name.encode()).hexdigest()
    try:
        endpoint = json.loads((store / "meta" / key / "meta.json").read_bytes())["Endpoints"]["docker"]
        address, verify = str(endpoint["Host"]), not endpoint.get("SkipTLSVerify")
        files = {file.stem: str(file) for file in (store / "tls" / key / "docker").glob("*.pem")}
    except OSError, ValueError, KeyError, TypeError:
        remedy = "check docker context ls, or set DOCKER_CONTEXT or DOCKER_HOST, and restart"
        return Connection(context=name, problem=f"cannot read the Docker context {name!r} in {store}; {remedy}")
    return Connection(
        address=address,
        context=name,
        tls=address.startswith("tcp:") and (bool(files) or not verify),
        verify=verify,
        ca=files.get("ca", ""),
        client_certificate=(files["cert"], files["key"]) if {"cert", "key"} <= files.keys() else None,
    )

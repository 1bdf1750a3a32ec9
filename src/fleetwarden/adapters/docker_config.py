"""The Docker client's configuration: where it is, and the registry logins that it has."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

lazy from docker import auth


class StoredLogin(NamedTuple):
    fields: dict[str, str]  # by the engine's names; empty without a login
    problem: str = ""  # why a login may have been missed


def config_file(environment: Mapping[str, str]) -> Path:
    home = Path(environment.get("HOME") or "~", ".docker")
    return Path(environment.get("DOCKER_CONFIG") or home, "config.json").expanduser()


def read_login(file: Path, environment: Mapping[str, str], registry: str) -> StoredLogin:
    """Look up the `docker login` for a registry, in the file or through its credential helper.

    A failed lookup does not raise, because a public image needs no login.
    """
    try:
        file.open("rb").close()  # the SDK takes a file that it cannot read for an empty one
    except PermissionError:
        return StoredLogin({}, f"user {os.geteuid()} may not read {file}")
    except IsADirectoryError:
        return StoredLogin({}, f"{file} is a folder, as after mounting a file that did not exist")
    except OSError:
        return StoredLogin({})
    try:
        load_config = auth.load_config  # the first use imports the SDK
    except ImportError:
        return StoredLogin({}, f"install fleetwarden with its docker extra to read {file}")
    in_file: dict[str, str] = {}
    try:
        config = load_config(str(file), credstore_env=dict(environment))
        in_file = auth.AuthConfig({"auths": config.auths}).resolve_authconfig(registry) or {}
        return StoredLogin(config.resolve_authconfig(registry) or {})
    except Exception as error:  # noqa: BLE001 - the SDK raises many kinds for a broken file or helper
        return StoredLogin(in_file, f"cannot read the login for {registry} from {file}: {str(error)[:200]}")

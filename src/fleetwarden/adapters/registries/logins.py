"""The user's `docker login` for a registry, from the Docker configuration or its credential helper."""

from __future__ import annotations

import os
import time
from collections.abc import Mapping
from concurrent.futures import Future
from pathlib import Path
from threading import Lock, Thread
from typing import NamedTuple

from fleetwarden.ports.updates import RegistryError

__all__ = ["Login", "Logins"]

KEPT_S = 30.0  # a helper is run once for a round of requests, and a renewed login is soon used
HELPER_S = 20.0


class Login(NamedTuple):
    username: str = ""
    password: str = ""
    identity_token: str = ""


class Logins:
    """`file` is Docker's config.json."""

    def __init__(self, file: Path, environment: Mapping[str, str]) -> None:
        self._file, self._environment = file, dict(environment)
        self._lock = Lock()
        self._known: dict[str, tuple[float, Future[Login | None]]] = {}

    def of(self, registry: str) -> Login | None:
        """Raises RegistryError."""
        with self._lock:
            at, future = self._known.get(registry, (0.0, None))
            if future is None or (future.done() and time.monotonic() - at > KEPT_S):
                future = Future()
                self._known[registry] = time.monotonic(), future
                Thread(target=self._read, args=(registry, future), name="registry-login", daemon=True).start()
        try:
            return future.result(HELPER_S)
        except TimeoutError:
            raise RegistryError(f"the credential helper for {registry} did not answer in {HELPER_S:g} s") from None

    def unreadable(self) -> str:
        """Why the file cannot be read, or "". The SDK takes it for an empty one then."""
        try:
            self._file.open("rb").close()
        except PermissionError:
            return f"user {os.geteuid()} may not read {self._file}"
        except IsADirectoryError:
            return f"{self._file} is a folder, as after mounting a file that did not exist"
        except OSError:
            pass
        return ""

    def forget(self, registry: str) -> None:
        """Read it again for the next request, since the registry has refused it."""
        with self._lock:
            if registry in self._known and self._known[registry][1].done():
                del self._known[registry]

    def _read(self, registry: str, future: Future[Login | None]) -> None:
        try:
            future.set_result(self._login(registry))
        except Exception as error:  # noqa: BLE001 - the SDK raises many kinds, and a waiting thread must learn of each
            cause = "install fleetwarden with its docker extra" if isinstance(error, ImportError) else str(error)[:200]
            future.set_exception(RegistryError(f"cannot read the login for {registry} from {self._file}: {cause}"))

    def _login(self, registry: str) -> Login | None:
        if not self._file.is_file():
            return None
        from docker import auth

        found = auth.load_config(str(self._file), credstore_env=self._environment).resolve_authconfig(registry) or {}
        fields = {name.lower(): value or "" for name, value in found.items()}
        login = Login(*(fields.get(name, "") for name in ("username", "password", "identitytoken")))
        return login if login.password or login.identity_token else None

"""The user's `docker login` for a registry, from the Docker configuration or its credential helper."""

import time
from collections.abc import Mapping
from concurrent.futures import Future
from pathlib import Path
from threading import Lock, Thread
from typing import NamedTuple

from fleetwarden.adapters.docker_config import StoredLogin, read_login

KEPT_S = 30.0  # a helper is run once for a round of requests, and a renewed login is soon used
HELPER_S = 20.0


class Login(NamedTuple):
    username: str = ""
    password: str = ""
    identity_token: str = ""


class Logins:
    """A cache of the registry logins from `file`, which is Docker's config.json."""

    def __init__(self, file: Path, environment: Mapping[str, str]) -> None:
        self._file, self._environment = file, dict(environment)
        self._lock = Lock()
        self._known: dict[str, tuple[float, Future[StoredLogin]]] = {}

    def of(self, registry: str) -> Login | None:
        """Return the registry's login, or None if there is no login or the lookup has failed."""
        fields = {name.lower(): value or "" for name, value in self._cached_lookup(registry).fields.items()}
        login = Login(*(fields.get(name, "") for name in ("username", "password", "identitytoken")))
        return login if login.password or login.identity_token else None

    def problem(self, registry: str) -> str:
        """Return the reason why the lookup of the registry's login has failed, or ""."""
        return self._cached_lookup(registry).problem

    def forget(self, registry: str) -> None:
        """Drop a cached login that the registry has refused, so that the next request reads it again."""
        with self._lock:
            if registry in self._known and self._known[registry][1].done():
                del self._known[registry]

    def _cached_lookup(self, registry: str) -> StoredLogin:
        with self._lock:
            began, future = self._known.get(registry, (0.0, None))
            if future is None or (future.done() and time.monotonic() - began > KEPT_S):
                began, future = self._known[registry] = time.monotonic(), Future()
                Thread(target=self._read, args=(registry, future), name="registry-login", daemon=True).start()
        try:
            return future.result(max(0.0, began + HELPER_S - time.monotonic()))
        except TimeoutError:
            return StoredLogin({}, f"the credential helper for {registry} did not answer in {HELPER_S:g} s")

    def _read(self, registry: str, future: Future[StoredLogin]) -> None:
        future.set_result(read_login(self._file, self._environment, registry))

"""Authenticated HTTP requests to a source, bounded in time as a whole and in bytes."""

import base64
import time
from collections.abc import Mapping
from pathlib import Path
from threading import Lock

import httpx2

from fleetwarden.adapters.signal_sources.credentials import Credentials, failure
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.signals.sources import SourceSpec


class HttpClient:
    """Thread-safe. It follows no redirect and uses no proxy."""

    def __init__(self, spec: SourceSpec, folder: Path) -> None:
        self._spec = spec
        self._credentials = Credentials(spec, folder)
        self._lock = Lock()
        self._client: httpx2.Client | None = None
        self._client_of: tuple[int, ...] = ()

    def fetch(
        self, path: str, form: Mapping[str, str] | None = None, *, within_s: float, bytes_max: int
    ) -> tuple[int, bytes]:
        """GET a path, or POST a form to it, and return the status and the whole body. Raises Retryable."""
        name, end = self._spec.name, time.monotonic() + within_s
        late = f"{name} did not respond within {within_s:g} s"
        try:
            request = self._session().stream(
                "GET" if form is None else "POST",
                f"{self._spec.url}{path}",
                data=form,
                headers=dict(self._spec.headers) | self._auth_headers(),
                timeout=within_s,
            )
            with request as response:
                body = bytearray()
                for chunk in response.iter_bytes():
                    body += chunk
                    if len(body) > bytes_max:
                        raise Retryable(f"{name} returned more than {bytes_max} bytes")
                    if time.monotonic() > end:
                        raise Retryable(late, code="timed_out")
                return response.status_code, bytes(body)
        except httpx2.TimeoutException as error:
            raise Retryable(late, code="timed_out") from error
        except (httpx2.HTTPError, httpx2.InvalidURL, OSError, ValueError) as error:
            raise failure(name, error) from error

    def close(self) -> None:
        with self._lock:
            client, self._client = self._client, None
        if client is not None:
            client.close()

    def _session(self) -> httpx2.Client:
        """The shared client, rebuilt when a file of its certificates has changed."""
        state = self._credentials.certificates_state()
        with self._lock:
            if self._client is None or state != self._client_of:
                self._client = httpx2.Client(verify=self._credentials.tls(), trust_env=False, follow_redirects=False)
                self._client_of = state
            return self._client

    def _auth_headers(self) -> dict[str, str]:
        if (token := self._credentials.secret(self._spec.bearer_file)) is not None:
            return {"Authorization": f"Bearer {token}"}
        if (password := self._credentials.secret(self._spec.password_file)) is not None:
            pair = base64.b64encode(f"{self._spec.username}:{password}".encode()).decode()
            return {"Authorization": f"Basic {pair}"}
        return {}

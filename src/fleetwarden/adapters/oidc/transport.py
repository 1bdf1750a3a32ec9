"""HTTP requests to an identity provider, limited in time, size and concurrency.

Redirects are not followed, so credentials reach only the discovered endpoints. Errors never quote a response.
"""

import ssl
import threading
import time
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

import httpx2
import msgspec

from fleetwarden.adapters.tls import accept_older_ca
from fleetwarden.domain.errors import Retryable
from fleetwarden.domain.oidc import ProviderUnavailable, is_loopback

TIMEOUT_S = 5.0
RESPONSE_BYTES_MAX = 1024 * 1024
CONCURRENT_MAX = 3  # fewer than the threads of any bulkhead that serves callers, so a hung provider cannot fill one
SLOT_WAIT_S = 0.5
_OBJECT = msgspec.json.Decoder(dict[str, Any])


class Transport:
    """A circuit breaker: after a connection failure only a `probe` is sent, until one succeeds."""

    def __init__(self, ca_file: str) -> None:
        self._ca_file = ca_file
        self._slots = threading.BoundedSemaphore(CONCURRENT_MAX)
        self._tls: ssl.SSLContext | None = None
        self.failure = ""

    def request(
        self,
        url: str,
        *,
        form: Mapping[str, str] | None = None,
        authorization: str = "",
        probe: bool = False,
    ) -> tuple[int, dict[str, Any]]:
        """GET, or POST a form. Return a status below 500 and the JSON object, if any. Raises Retryable."""
        if self.failure and not probe:
            raise ProviderUnavailable(self.failure)
        if not self._slots.acquire(timeout=SLOT_WAIT_S):
            raise Retryable("the identity provider is responding slowly", hint="try again")
        host = urlsplit(url).netloc
        try:
            status, content = self._exchange(url, form, authorization)
        except (httpx2.HTTPError, httpx2.InvalidURL, OSError, UnicodeError) as error:
            untrusted = "CERTIFICATE_VERIFY_FAILED" in str(error)
            cause = "its certificate is not trusted; set ca_file" if untrusted else type(error).__name__
            self.failure = f"the identity provider at {host} cannot be reached: {cause}"
            raise ProviderUnavailable(self.failure) from None
        finally:
            self._slots.release()
        self.failure = ""
        if status >= 500 or status == 429:
            raise ProviderUnavailable(f"the identity provider at {host} responded with status {status}")
        try:
            return status, _OBJECT.decode(content)
        except msgspec.MsgspecError, UnicodeError, RecursionError:
            return status, {}

    def _exchange(self, url: str, form: Mapping[str, str] | None, authorization: str) -> tuple[int, bytes]:
        headers = {"Accept": "application/json", "Accept-Encoding": "identity"}
        headers |= {"Authorization": authorization} if authorization else {}
        deadline, content = time.monotonic() + TIMEOUT_S, bytearray()
        with (
            httpx2.Client(timeout=TIMEOUT_S, verify=self._tls_context(url), trust_env=not is_loopback(url)) as client,
            client.stream("GET" if form is None else "POST", url, headers=headers, data=form) as response,
        ):
            for part in response.iter_bytes():
                content += part
                if time.monotonic() > deadline:
                    raise TimeoutError
                if len(content) > RESPONSE_BYTES_MAX:
                    raise ProviderUnavailable("the identity provider's response is larger than 1 MiB")
            return response.status_code, bytes(content)

    def _tls_context(self, url: str) -> ssl.SSLContext:
        if url.startswith("http:"):
            return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # unused; loading the certificates is slow
        if self._tls is None:
            try:
                context = ssl.create_default_context(cafile=self._ca_file or None)
            except OSError as error:
                raise ProviderUnavailable(f"the ca_file {self._ca_file} cannot be loaded: {error.strerror}") from None
            self._tls = accept_older_ca(context) if self._ca_file else context
        return self._tls

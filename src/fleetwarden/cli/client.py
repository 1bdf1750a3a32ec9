"""HTTP client for a running plane, which converts error responses to domain errors.

It uses only the standard library, for fast startup, and ignores proxy variables, which could leak a loopback token.
Requests are never retried; a lost response to a write is reported as an unknown outcome. The token is sent only in the
Authorization header.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode, urlsplit
lazy import ssl
lazy from email.utils import parsedate_to_datetime
lazy from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
lazy from ssl import SSLContext

from fleetwarden.cli.responses import PLANE_HEADER, NotAPlane, decoded
from fleetwarden.domain.errors import (
    Conflict,
    FleetError,
    Misconfigured,
    NotFound,
    OutcomeUnknown,
    Problem,
    Refused,
    Retryable,
    StoreUnavailable,
)

PREFIX = "/api/fleet"
TIMEOUT_S = 30.0
ANSWER_MAX = 64 * 1024 * 1024  # bytes; a page of 500 items is far below


class Unreachable(Retryable):
    """The plane could not be reached."""

    code = "unreachable"


class Answered(NamedTuple):
    """A response: its status, JSON body and the plane's timestamp (UTC), if any."""

    status: int
    body: Any
    at: Any


def quoted(segment: str) -> str:
    """Percent-encode a name for use as one segment of a URL path."""
    return quote(segment, safe="")


class PlaneClient:
    """Talks to one plane.  `url`: `http://host:port` or https; `token`: a secret, "", or a function for one.

    `certificate` is the file that a local plane serves, under whatever name.
    """

    def __init__(
        self, url: str, token: str | Callable[[], str], *, timeout_s: float = TIMEOUT_S, certificate: Path | None = None
    ) -> None:
        self._certificate = certificate
        parts = urlsplit(url if "//" in url else f"http://{url}")
        try:
            port = parts.port
        except ValueError:
            port = -1
        if parts.scheme not in ("http", "https") or not parts.hostname or port == -1:
            raise Misconfigured(f"{url!r} is not a valid plane URL", hint="such as http://127.0.0.1:8800")
        self.url = f"{parts.scheme}://{parts.netloc}{parts.path.rstrip('/')}"
        self._secure = parts.scheme == "https"
        self._host, self._port, self._path = parts.hostname, port, parts.path.rstrip("/")
        self._token = token
        self._timeout_s = timeout_s

    def get(self, path: str, query: Mapping[str, object] | None = None) -> Any:
        """GET a path below the API prefix and return its JSON. Raises Unreachable or the error from `as_error`."""
        return self.ask("GET", path, query=query).body

    def post(self, path: str, body: Mapping[str, object] | bytes) -> Any:
        """POST a change. Raises like `get`, and OutcomeUnknown if the response is lost."""
        return self.ask("POST", path, body=body).body

    def delete(self, path: str) -> Any:
        return self.ask("DELETE", path).body

    def ask(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, object] | None = None,
        body: Mapping[str, object] | bytes | None = None,
    ) -> Answered:
        """Send one request."""
        target, headers = self._target(path, query), self._headers()
        sent = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        if sent is not None:
            headers["Content-Type"] = "application/json"
        status, content, date = self._exchange(method, target, sent, headers)
        payload = decoded(content, self.url)
        if status >= 400:
            raise as_error(status, payload, self.url)
        if payload is None and status != 204:
            raise NotAPlane(self.url, f"status {status}, not JSON")
        return Answered(status, payload, date)

    def download(self, path: str, query: Mapping[str, object]) -> Iterator[bytes]:
        """GET a body of any size. Raises like `get`, also if the body is cut short."""
        with self._response("GET", self._target(path, query), None, self._headers()) as response:
            if response.status >= 400:
                raise as_error(response.status, decoded(response.read(ANSWER_MAX), self.url), self.url)
            while chunk := response.read(2**18):
                yield chunk

    def _target(self, path: str, query: Mapping[str, object] | None) -> str:
        wanted = {name: value for name, value in (query or {}).items() if value is not None}
        return f"{self._path}{PREFIX}{path}" + (f"?{urlencode(wanted)}" if wanted else "")

    def _headers(self) -> dict[str, str]:
        headers = {"Accept": "application/json"}
        if token := (self._token if isinstance(self._token, str) else self._token()).strip():
            if not (token.isascii() and token.isprintable()):
                raise Misconfigured("the token contains a line break or an invalid character", hint="copy it again")
            headers["Authorization"] = f"Bearer {token}"
        return headers

    def _exchange(
        self, method: str, target: str, sent: bytes | None, headers: dict[str, str]
    ) -> tuple[int, bytes, Any]:
        with self._response(method, target, sent, headers) as response:
            content = response.read(ANSWER_MAX + 1)
            if len(content) > ANSWER_MAX:
                raise FleetError(
                    f"the response of {self.url} is over {ANSWER_MAX // 2**20} MiB", hint="narrow the request"
                )
            return response.status, content, _date(response.getheader("Date"))

    @contextmanager
    def _response(
        self, method: str, target: str, sent: bytes | None, headers: dict[str, str]
    ) -> Iterator[HTTPResponse]:
        connection = self._connection()
        connected = False
        try:
            connection.connect()
            connected = True
            connection.request(method, target, body=sent, headers=headers)
            response = connection.getresponse()
            if response.status < 400 and response.getheader(PLANE_HEADER) is None:  # an error may come from a proxy
                raise NotAPlane(self.url, f"status {response.status}, no header {PLANE_HEADER}")
            yield response
        except TimeoutError as error:
            raise self._error_for_no_response(method, connected, f"no answer within {self._timeout_s:.0f} s") from error
        except (OSError, HTTPException) as error:
            raise self._error_for_no_response(method, connected, _why(error)) from error
        finally:
            connection.close()

    def _connection(self) -> HTTPConnection:
        if self._secure:
            return HTTPSConnection(self._host, self._port, timeout=self._timeout_s, context=self._tls_context())
        return HTTPConnection(self._host, self._port, timeout=self._timeout_s)

    def _tls_context(self) -> SSLContext | None:
        if self._certificate is None:
            return None
        context = ssl.create_default_context()
        with suppress(OSError):
            context.load_verify_locations(self._certificate)
            context.check_hostname, context.verify_flags = False, ssl.VERIFY_X509_PARTIAL_CHAIN
        return context

    def _error_for_no_response(self, method: str, begun: bool, why: str) -> FleetError:
        if begun and method != "GET":
            return OutcomeUnknown(
                f"{self.url} received the request and did not respond: {why}",
                hint="check whether it took effect before retrying",
            )
        return Unreachable(f"no plane answers at {self.url}: {why}", hint="is it running?  fleetwarden up starts one")


def _why(error: Exception) -> str:
    if isinstance(error, OSError) and error.strerror:
        return error.strerror.lower()
    return str(error) or type(error).__name__


def _date(header: str | None) -> Any:
    try:
        return None if header is None else parsedate_to_datetime(header)
    except ValueError:
        return None


def as_error(status: int, body: Any, url: str) -> FleetError:
    """Convert an error response to the exception that an in-process call would have raised."""
    payload = body if isinstance(body, Mapping) else {}
    detail = str(
        payload.get("detail")
        or payload.get("title")
        or _describe_batch_errors(payload)
        or f"refused with status {status}"
    )
    hint = str(payload.get("hint") or "")
    code = str(payload.get("code") or "") or None
    if status in (404, 405, 501) and code is None:  # other statuses may come from a proxy in front of a plane
        return NotAPlane(url, f"status {status}: {detail[:200]}")
    if status == 401:
        hint = _LOCKED_OUT if not hint or "Authorization:" in hint else hint  # the header is no advice for the CLI
        return Refused(f"{url} does not know this token: {detail}", code=code, hint=hint)
    if status == 403:
        return Refused(f"not allowed: {detail}", code=code, hint=hint or "use a token with that role")
    if status == 404:
        return NotFound(detail, code=code, hint=hint)
    if status == 409:
        return Conflict(detail, code=code, hint=hint)
    if status in (400, 413, 422):
        return Misconfigured(detail, _findings(payload), hint=hint)
    if status == 503:
        return StoreUnavailable(detail, code=code, hint=hint or "nothing was changed; try again")
    return FleetError(f"the plane failed: {detail}" if status >= 500 else detail, code=code, hint=hint)


def _describe_batch_errors(problem: Mapping[str, Any]) -> str:
    """Summarise the per-item errors of a rejected batch."""
    errors = problem.get("errors")
    listed = [entry for entry in errors if isinstance(entry, dict)] if isinstance(errors, list) else []
    several = len(listed) > 1
    return "; ".join(
        f"{entry.get('reason')} ({entry.get('code')})" + (f" at {entry.get('index')}" if several else "")
        for entry in listed
    )


def _findings(problem: Mapping[str, Any]) -> list[Problem]:
    errors = problem.get("errors")
    listed = [entry for entry in errors if isinstance(entry, dict)] if isinstance(errors, list) else []
    return [Problem(str(entry.get("where", "")), 0, str(entry.get("reason", ""))) for entry in listed]


_LOCKED_OUT = (
    "give --token, FLEET_TOKEN or FLEET_TOKEN_FILE, or FLEET_OIDC_AUDIENCE in GitHub Actions; "
    "on the plane's machine: fleetwarden token create --local"
)

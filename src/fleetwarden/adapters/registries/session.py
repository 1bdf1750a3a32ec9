"""Authenticated requests to one registry, each bounded in time and bytes."""

import base64
import ipaddress
import re
import ssl
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
from urllib.request import parse_http_list, parse_keqv_list

import httpx2
import msgspec

from fleetwarden.adapters.registries.logins import Login, Logins
from fleetwarden.adapters.retry_after import retry_after_s
from fleetwarden.adapters.tls import accept_older_ca, for_threads
from fleetwarden.domain.images import HUB
from fleetwarden.domain.secrets.redaction import redact
from fleetwarden.ports.updates import RegistryError

BYTES_MAX = 16 * 1024 * 1024
RETRY_AFTER_MAX_S = 86_400.0
REDIRECTS_MAX = 5
RESERVED_SHARE = 0.2  # of a pull quota, for deploys, rollbacks and the user's own pulls
USUAL_QUOTA = 100


class Reply(NamedTuple):
    status: int
    headers: httpx2.Headers
    body: bytes
    next_query: str
    url: httpx2.URL  # after any redirects


class _Token(msgspec.Struct):
    token: str | None = None
    access_token: str | None = None
    expires_in: float | None = None


class RegistrySession:
    """Like the Docker engine, it uses plain HTTP only for a loopback or `insecure` registry that does not speak TLS.

    `certificates` is that registry's folder under certs.d. Every method raises RegistryError.
    """

    def __init__(self, registry: str, logins: Logins, certificates: Path, *, insecure: bool, timeout_s: float) -> None:
        self._name, self._logins, self._timeout_s = registry, logins, timeout_s
        self._host = f"registry-1.{HUB}" if registry == HUB else registry
        local = _is_loopback(re.sub(r":\d+$", "", registry))
        self._insecure, self._scheme = insecure or local, "https"
        self._challenge: tuple[str, Mapping[str, str]] = ("", {})
        self._tokens: dict[str, tuple[float, str]] = {}  # by repository: when it expires, and the header
        self._quota: tuple[int, int] | None = None  # pulls left and in all, by the last response for a manifest
        try:
            verifies = not self._insecure or certificates.is_dir()
            verify = for_threads(_tls_context(certificates) if verifies else httpx2.create_ssl_context(verify=False))
            self._client = httpx2.Client(verify=verify, trust_env=not local, headers={"User-Agent": "fleetwarden"})
        except (OSError, ValueError) as error:
            raise RegistryError(f"cannot use the certificates or the proxy for {registry}: {error}") from error

    def request(self, method: str, repository: str, path: str, accept: str = "*/*") -> Reply:
        """Send an authenticated request for a path below the repository.

        Raises RegistryError unless the request succeeds.
        """
        path = f"/v2/{repository}/{path}"
        sent = self._authorization(repository)
        reply = self._to_registry(method, path, {"Accept": accept, **sent})
        if reply.status == 401 and not self._is_elsewhere(reply):
            self._challenge = _challenge(reply.headers.get("www-authenticate", ""))
            self._tokens.pop(repository, None)
            if (renewed := self._authorization(repository)) != sent:
                reply = self._to_registry(method, path, {"Accept": accept, **renewed})
        if reply.status == 401 and self._is_elsewhere(reply):
            return self._authenticate_after_redirect(method, reply, repository, accept)
        if "/manifests/" in path and reply.status == 200:
            self._quota = _quota(reply.headers)
        return self._checked(reply, self._name, repository)

    def require_pulls(self, count: int) -> None:
        """Refuse to touch the reserve of a pull quota. A poll's HEAD requests are free, and renew the figures."""
        if (quota := self._quota) is not None and quota[0] - count < quota[1] * RESERVED_SHARE:
            reason = f"the pull quota of {self._name} is down to {quota[0]}, which is kept for deploys and rollbacks"
            raise RegistryError(f"{reason}: wait, or run docker login for a higher one", status=503)

    def close(self) -> None:
        self._client.close()

    def _is_elsewhere(self, reply: Reply) -> bool:
        return reply.url.netloc != httpx2.URL(f"{reply.url.scheme}://{self._host}").netloc

    def _authenticate_after_redirect(self, method: str, reply: Reply, repository: str, accept: str) -> Reply:
        """Repeat a redirected request, authenticating with the new host's own login or anonymously."""
        host, (scheme, parameters) = reply.url.netloc.decode(), _challenge(reply.headers.get("www-authenticate", ""))
        if there := re.fullmatch(r"/v2/(.+)/(?:tags|manifests|blobs)/[^/]+", reply.url.path):
            repository = there[1]
        headers = _basic(self._logins.of(host))
        if scheme == "bearer" and "realm" in parameters:
            headers = {"Authorization": self._fetch_token(parameters, host, repository)[1]}
        return self._checked(self._send(method, str(reply.url), {"Accept": accept, **headers}), host, repository)

    def _to_registry(self, method: str, path: str, headers: Mapping[str, str]) -> Reply:
        scheme = self._scheme
        try:
            return self._send(method, f"{scheme}://{self._host}{path}", headers)
        except RegistryError as error:
            if not (self._insecure and isinstance(error.__cause__, httpx2.ConnectError)):
                raise
        other = "http" if scheme == "https" else "https"
        reply = self._send(method, f"{other}://{self._host}{path}", headers)
        self._scheme = other
        return reply

    def _send(self, method: str, url: str, headers: Mapping[str, str], form: Mapping[str, str] | None = None) -> Reply:
        """Send a request and follow its redirects, within the time limit.

        The client drops the credentials when a redirect leaves the host.
        """
        end, host = time.monotonic() + self._timeout_s, self._name
        try:
            request = self._client.build_request(method, url, headers=headers, data=form, timeout=self._timeout_s)
            for _ in range(REDIRECTS_MAX):
                host = request.url.netloc.decode()
                if request.url.scheme != "https" and not self._insecure:
                    raise RegistryError(f"{self._name} referred to {host} without TLS", status=400)
                response = self._client.send(request, stream=True)
                try:
                    if response.next_request is None or form is not None:
                        body = _read_bounded_body(response, end)
                        return Reply(response.status_code, response.headers, body, _next_query(response), request.url)
                    request = response.next_request
                finally:
                    response.close()
        except httpx2.TimeoutException as error:
            raise RegistryError(f"{host} did not respond within {self._timeout_s:g} s") from error
        except (httpx2.HTTPError, httpx2.InvalidURL, OSError, ValueError) as error:
            cause = re.sub(r"^\[Errno -?\d+\] ", "", redact(str(error)))
            raise RegistryError(f"cannot reach {host}: {_with_remedy(cause, self._name)}") from error
        raise RegistryError(f"{self._name} redirected more than {REDIRECTS_MAX} times", status=400)

    def _authorization(self, repository: str) -> dict[str, str]:
        """Return the Authorization header that satisfies the registry's last challenge.

        Sending the header in advance saves a request for each repository.
        """
        scheme, parameters = self._challenge
        if scheme == "basic":
            return _basic(self._logins.of(self._name))
        if scheme != "bearer" or "realm" not in parameters:
            return {}
        expires, header = self._tokens.get(repository, (0.0, ""))
        if time.monotonic() >= expires:
            expires, header = self._tokens[repository] = self._fetch_token(parameters, self._name, repository)
        return {"Authorization": header}

    def _fetch_token(self, challenge: Mapping[str, str], host: str, repository: str) -> tuple[float, str]:
        login, realm, began = self._logins.of(host), challenge["realm"], time.monotonic()
        query = {"scope": f"repository:{repository}:pull"} | {k: challenge[k] for k in ("service",) if k in challenge}
        try:
            if login is not None and login.identity_token:
                grant = {"grant_type": "refresh_token", "refresh_token": login.identity_token}
                reply = self._send("POST", realm, {}, {**query, **grant, "client_id": "fleetwarden"})
            else:
                reply = self._send("GET", str(httpx2.URL(realm).copy_merge_params(query)), _basic(login))
            found = msgspec.json.decode(self._checked(reply, host, repository).body, type=_Token)
        except (msgspec.DecodeError, httpx2.InvalidURL) as error:
            raise RegistryError(f"the token service of {host} gave an invalid answer", status=502) from error
        if not re.fullmatch(r"[\x21-\x7e]+", token := found.token or found.access_token or ""):
            raise RegistryError(f"the token service of {host} gave no token", status=502)
        return began + 0.9 * (found.expires_in or 60), f"Bearer {token}"

    def _checked(self, reply: Reply, host: str, repository: str) -> Reply:
        status, name = reply.status, f"{host}/{repository}"
        if status == 200:
            return reply
        if status in (401, 403):
            refused = "its login was refused" if self._logins.of(host) else "the plane has no login"
            login = f"run docker login {host} as the plane's user, or mount ~/.docker into the plane's container"
            remedy = self._logins.problem(host) or f"check the name, or {login} (on Kubernetes, the pull secret)"
            self._logins.forget(host)
            raise RegistryError(f"access to {name} is denied (HTTP {status}), and {refused}: {remedy}", status=status)
        meaning = {404: f"{name} was not found", 429: f"{host} limits the rate of requests"}
        message = f"{meaning.get(status, f'{host} failed')} (HTTP {status})"
        raise RegistryError(message, status=status, retry_after_s=retry_after_s(reply.headers, RETRY_AFTER_MAX_S))


def _read_bounded_body(response: httpx2.Response, end: float) -> bytes:
    body = bytearray()
    for chunk in response.iter_bytes():
        body += chunk
        if len(body) > BYTES_MAX:
            raise RegistryError(f"{response.url.host} sent more than {BYTES_MAX >> 20} MB", status=400)
        if time.monotonic() > end:
            raise httpx2.ReadTimeout("the body is too slow")
    return bytes(body)


def _next_query(response: httpx2.Response) -> str:
    """Return the query string of the link to the next page, or "" on the last page.

    The rest of the link is ignored: its host must not be followed, and a virtual repository gives a wrong path.
    """
    # The relation is searched for, because a header may end with a comma, which `links` leaves in its last key.
    following = (link for link in response.links.values() if "next" in link.get("rel", "").lower())
    return next((link["url"].partition("?")[2] for link in following), "")


def _quota(headers: httpx2.Headers) -> tuple[int, int] | None:
    left, limit = (re.match(r"[0-9]{1,9}", headers.get(f"ratelimit-{name}", "")) for name in ("remaining", "limit"))
    return (int(left[0]), int(limit[0]) if limit else USUAL_QUOTA) if left else None


def _challenge(header: str) -> tuple[str, Mapping[str, str]]:
    scheme, _, rest = header.strip().partition(" ")
    pairs = parse_keqv_list([each for each in parse_http_list(rest) if each.partition("=")[2]])
    return scheme.lower(), {name.strip().lower(): value for name, value in pairs.items()}


def _basic(login: Login | None) -> dict[str, str]:
    if login is None:
        return {}
    return {"Authorization": f"Basic {base64.b64encode(f'{login.username}:{login.password}'.encode()).decode()}"}


def _is_loopback(host: str) -> bool:
    with suppress(ValueError):
        return ipaddress.ip_address(host.strip("[]")).is_loopback
    return host == "localhost"


def _tls_context(folder: Path) -> ssl.SSLContext:
    context = ssl.create_default_context()
    for authority in sorted(folder.glob("*.crt")):
        accept_older_ca(context).load_verify_locations(authority)
    for certificate in sorted(folder.glob("*.cert"))[:1]:
        context.load_cert_chain(certificate, certificate.with_suffix(".key"))
    return context


def _with_remedy(cause: str, registry: str) -> str:
    if "CERTIFICATE_VERIFY_FAILED" in cause:
        return f"its certificate is not trusted; put its CA in certs.d/{registry}/ca.crt, under /etc/docker"
    if "SSL" in cause and ("WRONG_VERSION_NUMBER" in cause or "record layer" in cause):
        return "it does not speak TLS; if that is intended, add it to FLEET_INSECURE_REGISTRIES"
    return cause[:200]

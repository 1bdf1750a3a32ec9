"""Requests to one API server, with its errors mapped to ours.

Refused: a permanent rejection.  Conflict: a failed precondition.  Retryable: nothing was changed.
OutcomeUnknown: a write may have been applied.
"""

import time
from collections.abc import Mapping
from contextlib import closing, suppress
from threading import Lock
from typing import Any

import httpx2
import msgspec

from fleetwarden.adapters.retry_after import retry_after_s
from fleetwarden.adapters.substrates.kubernetes.kubeconfig import Context, Kubeconfig
from fleetwarden.adapters.substrates.kubernetes.objects import FIELD_MANAGER, Fields, Resource
from fleetwarden.domain.errors import Conflict, FleetError, NotFound, OutcomeUnknown, Refused, Retryable, Throttled

PAGE_SIZE = 500
READ_TIMEOUT_S = 8.0
WRITE_TIMEOUT_S = 15.0
RETRY_AFTER_MAX_S = 300.0
ERROR_BYTES_MAX = 2**20
RETIRE_S = 60.0  # a replaced client stays open until its requests have ended
_NOT_SENT = (httpx2.ConnectError, httpx2.ConnectTimeout, httpx2.PoolTimeout)


class _PageMetadata(Fields):
    resource_version: str = ""
    next: str = msgspec.field(name="continue", default="")


class _Page[T](Fields):
    metadata: _PageMetadata
    items: list[T] | None


class _Status(Fields):
    message: str


def decode[T](content: bytes | str | msgspec.Raw, model: type[T]) -> T:
    try:
        return msgspec.json.decode(content, type=model)
    except msgspec.DecodeError as error:
        raise Retryable(f"unexpected response from the Kubernetes API: {error}") from error


class Api:
    """The API server of one context.  With `cluster`, every request checks that the context still leads there."""

    def __init__(self, environment: Mapping[str, str], context: str = "", cluster: str = "") -> None:
        self._environment = environment
        self._kubeconfig = Kubeconfig(environment)
        self._context = context
        self._cluster = cluster
        self._lock = Lock()
        self._connection: tuple[Context, httpx2.Client] | None = None
        self._retired: list[tuple[float, httpx2.Client]] = []

    def context(self) -> Context:
        context = self._kubeconfig.context(self._context)
        if self._cluster and context.cluster_name != self._cluster:
            raise Refused(
                f"context {context.name!r} points at cluster {context.cluster_name!r}, not {self._cluster!r}",
                code="wrong_cluster",
                hint="correct the kubeconfig, or kubernetes.context and kubernetes.cluster",
            )
        return context

    def get[T](self, resource: Resource[T], namespace: str, name: str) -> T:
        return decode(self.request("GET", resource.path(namespace, name)).content, resource.model)

    def list[T](self, resource: Resource[T], namespace: str, selector: str = "") -> tuple[list[T], str]:
        """All items, read in pages, and the resourceVersion to watch from ("" if the resource is not installed)."""
        items: list[T] = []
        params = {"limit": str(PAGE_SIZE), **({"labelSelector": selector} if selector else {})}
        model: type[_Page[T]] = _Page[resource.model]  # type: ignore[name-defined]
        while True:
            try:
                page = decode(self._fetch_page(resource.path(namespace), params), model)
            except Refused as error:
                if self.not_installed(resource, error):
                    return [], ""
                raise
            items += page.items or ()
            if not page.metadata.next:
                return items, page.metadata.resource_version
            params["continue"] = page.metadata.next

    def not_installed[T](self, resource: Resource[T], error: Refused) -> bool:
        """Whether a request failed because the cluster lacks a custom resource.

        RBAC answers 403 before the server would answer 404.  API discovery, which every user may read, tells which.
        """
        if resource.optional and error.code == "missing_permission":
            try:
                self.request("GET", resource.api)
            except Refused as discovery:
                error = discovery
        return resource.optional and isinstance(error, NotFound)

    def _fetch_page(self, path: str, params: Mapping[str, str]) -> bytes:
        """Fetch one page of a list.

        The body is streamed, because a response is in a reference cycle and would retain its body until the next
        collection.
        """
        response = self.request("GET", path, params=params, stream=True)
        try:
            return b"".join(response.iter_bytes())
        except httpx2.HTTPError as error:
            raise Retryable(f"incomplete response from the Kubernetes API: {error}") from error
        finally:
            response.close()

    def patch[T](
        self, resource: Resource[T], namespace: str, name: str, patch: Mapping[str, Any], *, dry_run: bool = False
    ) -> T:
        response = self.request(
            "PATCH",
            resource.path(namespace, name),
            params={
                "fieldManager": FIELD_MANAGER,
                "timeout": f"{WRITE_TIMEOUT_S:g}s",
                **({"dryRun": "All"} if dry_run else {}),
            },
            headers={"Content-Type": "application/strategic-merge-patch+json"},
            json=patch,
            timeout=WRITE_TIMEOUT_S,
        )
        try:
            return decode(response.content, resource.model)
        except Retryable as error:
            raise OutcomeUnknown(str(error)) from error

    def request(self, method: str, path: str, *, stream: bool = False, **options: Any) -> httpx2.Response:
        """Send one request.  Only after a 401 is it sent again, once, with fresh credentials."""
        context, client = self.context(), None
        options.setdefault("timeout", READ_TIMEOUT_S)
        if name := context.cluster.get("tls-server-name"):
            options["extensions"] = {"sni_hostname": name}
        while True:
            retried, client = client is not None, self._client_for(context, rejected=client)
            try:
                response = client.send(client.build_request(method, path, **options), stream=stream)
                if response.is_success:
                    return response
                body = _beginning_of(response)
            except httpx2.HTTPError as error:
                failure = Retryable if method == "GET" or isinstance(error, _NOT_SENT) else OutcomeUnknown
                raise failure(f"no response from the Kubernetes API of context {context.name!r}: {error}") from error
            if retried or response.status_code != 401:
                raise _error_for_response(response, body, context)

    def _client_for(self, context: Context, rejected: httpx2.Client | None) -> httpx2.Client:
        with self._lock:
            while self._retired and self._retired[0][0] < time.monotonic():
                self._retired.pop(0)[1].close()
            old = self._connection
            if old is not None and old[0] == context and old[1] is not rejected:
                return old[1]
            self._connection = context, context.connect(self._environment)
            if old is not None:
                self._retired.append((time.monotonic() + RETIRE_S, old[1]))
            return self._connection[1]

    def close(self) -> None:
        with self._lock:
            for _, client in self._retired:
                client.close()
            if self._connection is not None:
                self._connection[1].close()
            self._connection, self._retired = None, []


def _beginning_of(response: httpx2.Response) -> bytes:
    """Read only as much of an error as a message needs. Through the proxy, its size is up to a pod."""
    with closing(response):
        return next(response.iter_bytes(ERROR_BYTES_MAX), b"")


def _error_for_response(response: httpx2.Response, body: bytes, context: Context) -> FleetError:
    status, message = response.status_code, response.reason_phrase
    with suppress(Retryable):
        message = decode(body, _Status).message[:600]
    if status == 403 and " cannot " in message:  # admission control also uses 403
        return Refused(message, code="missing_permission", hint="grant it with RBAC; see fleetwarden docs kubernetes")
    if status == 404:
        return NotFound(message)
    if status == 409:
        return Conflict(message)
    message = f"HTTP {status} from the Kubernetes API of context {context.name!r}: {message}"
    pause_s = retry_after_s(response.headers, RETRY_AFTER_MAX_S)
    if response.request.method == "GET" and status in (429, 503) and pause_s:
        return Throttled(message, pause_s)
    if status >= 500 or status == 408:
        return Retryable(message) if response.request.method == "GET" else OutcomeUnknown(message)
    if status in (401, 410, 429):
        return Retryable(message, hint="renew the credentials" if status == 401 else "")
    return Refused(message, code="rejected")

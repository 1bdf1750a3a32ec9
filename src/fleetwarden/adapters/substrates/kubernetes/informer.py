"""A cache of one collection, kept current by list and watch.

Any error empties the cache until a new list succeeds, so that no deletion is missed.

A watch lasts five to ten minutes. TCP keep-alives expose a dead connection. The server sends a bookmark every minute,
so a longer silence is followed by a new list.
"""

import copy
import secrets
import socket
import time
from collections.abc import Callable
from contextlib import closing, suppress
from threading import Event, Lock, Thread

import httpx2
import msgspec
import structlog

from fleetwarden.adapters.substrates.kubernetes.api import READ_TIMEOUT_S, Api, decode
from fleetwarden.adapters.substrates.kubernetes.objects import Fields, Object, Resource
from fleetwarden.domain.errors import FleetError, Retryable, Throttled

log = structlog.get_logger(__name__)
WATCH_S = 300
SILENCE_S = 75.0
SHORTEST_S = 5.0  # a watch that ends sooner has failed
_KEEP_ALIVE = {"TCP_KEEPIDLE": 6, "TCP_KEEPINTVL": 3, "TCP_KEEPCNT": 3}
BACKOFF_S, BACKOFF_MAX_S = 0.5, 15.0
NOT_INSTALLED_S = 30.0


class _WatchEvent(Fields):
    type: str
    object: msgspec.Raw


class Informer[T: Object]:
    """Runs on its own thread, which calls `on_update` with the old and new state of each modified object."""

    def __init__(self, api: Api, resource: Resource[T], namespace: str, on_update: Callable[[T, T], None]) -> None:
        self._api = api
        self._resource = resource
        self._namespace = namespace
        self._on_update = on_update
        self._lock = Lock()
        self._objects: dict[str, T] = {}  # by uid
        self._index: dict[str, dict[tuple[str, str], dict[str, T]]] = {}  # by namespace, `Object.index` and uid
        self._socket: socket.socket | None = None
        self._stopped = Event()
        self.error: FleetError | None = Retryable(f"still listing {resource.plural}")
        self.attempted = Event()  # the first list and watch have succeeded or failed
        self.thread = Thread(target=self._list_and_watch, name=f"kubernetes-{resource.plural}", daemon=True)
        self.thread.start()

    def find(self, namespace: str, index: tuple[str, str] | None = None) -> list[T]:
        """Return the cached objects of a namespace, limited to `index` if given.

        Raises the error that interrupted the watch.
        """
        with self._lock:
            if (error := self.error) is not None:
                raise copy.copy(error)  # raising one instance again would grow its traceback
            groups = self._index.get(namespace, {})
            chosen = groups.values() if index is None else [groups.get(index, {})]
            return [item for group in chosen for item in group.values()]

    def stop(self) -> None:
        self._stopped.set()
        if (connection := self._socket) is not None:
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    def _list_and_watch(self) -> None:
        backoff_s = BACKOFF_S
        while not self._stopped.is_set():
            try:
                version = self._reload_cache()
                if not version:
                    self._report(None)
                    self._stopped.wait(NOT_INSTALLED_S)
                while version and not self._stopped.is_set():
                    version = self._watch(version)
                    backoff_s = BACKOFF_S
            except Exception as error:  # noqa: BLE001 -- a dead thread would serve its last state for ever
                failure = Retryable(f"the watch of {self._resource.plural} was interrupted: {error}")
                self._report(error if isinstance(error, FleetError) else failure)
                self._stopped.wait(max(backoff_s, error.retry_after_s if isinstance(error, Throttled) else 0))
                backoff_s = min(2 * backoff_s, BACKOFF_MAX_S)

    def _report(self, error: FleetError | None) -> None:
        if error is not None and str(error) != str(self.error) and not self._stopped.is_set():
            log.warning("watch failed", resource=self._resource.path(self._namespace), error=str(error))
        self.error = error
        self.attempted.set()

    def _reload_cache(self) -> str:
        items, version = self._api.list(self._resource, self._namespace)
        with self._lock:
            self._objects, self._index = {}, {}
            for item in items:
                self._add(item)
        return version

    def _watch(self, version: str) -> str:
        """Apply events until the watch ends, and return the version to continue from."""
        seconds = WATCH_S + secrets.randbelow(WATCH_S)  # so that watches do not all end together
        params = {"watch": "1", "resourceVersion": version, "allowWatchBookmarks": "true", "timeoutSeconds": seconds}
        path, began = self._resource.path(self._namespace), time.monotonic()
        timeout = httpx2.Timeout(READ_TIMEOUT_S, read=SILENCE_S)
        with closing(self._api.request("GET", path, params=params, stream=True, timeout=timeout)) as response:
            self._socket = _enable_keep_alive(response.extensions["network_stream"].get_extra_info("socket"))
            self._report(None)
            pending = b""
            try:
                for chunk in () if self._stopped.is_set() else response.iter_bytes():
                    *lines, pending = (pending + chunk).split(b"\n")
                    for line in lines:
                        version = self._apply_event(decode(line, _WatchEvent))
            except httpx2.TransportError:  # proxies cut idle connections; if the server is gone, the list fails
                if time.monotonic() - began < SHORTEST_S or self._stopped.is_set():
                    raise
                return self._reload_cache()
            finally:
                self._socket = None
        if pending or time.monotonic() - began < SHORTEST_S:
            raise ConnectionError("the stream ended early")
        return version

    def _apply_event(self, event: _WatchEvent) -> str:
        if event.type == "ERROR":  # 410 Gone arrives this way, under HTTP 200
            status = decode(event.object, dict)
            raise ConnectionError(f"{status.get('code')} {status.get('message')}")
        if event.type == "BOOKMARK":
            return decode(event.object, Object).metadata.resource_version
        item = decode(event.object, self._resource.model)
        with self._lock:
            old = self._remove(item.metadata.uid)
            if event.type != "DELETED":
                self._add(item)
        if old is not None:
            self._on_update(old, item)
        return item.metadata.resource_version

    def _add(self, item: T) -> None:
        self._objects[item.metadata.uid] = item
        self._index.setdefault(item.metadata.namespace, {}).setdefault(item.index, {})[item.metadata.uid] = item

    def _remove(self, uid: str) -> T | None:
        if (old := self._objects.pop(uid, None)) is not None:
            groups = self._index[old.metadata.namespace]
            del groups[old.index][uid]
            if not groups[old.index]:
                del groups[old.index]
        return old


def _enable_keep_alive(connection: socket.socket) -> socket.socket:
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in _KEEP_ALIVE.items():
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
    return connection

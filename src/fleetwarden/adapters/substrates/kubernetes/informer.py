"""A cache of one collection, kept current by list and watch.

Any error empties the cache until a new list succeeds, so that no deletion is missed.  The server ends each watch after
WATCH_S, which exposes a connection that has died silently.
"""

from __future__ import annotations

import copy
import socket
import time
from collections.abc import Callable
from contextlib import closing, suppress
from threading import Event, Lock, Thread
from typing import Generic, TypeVar

import msgspec
import structlog

from fleetwarden.adapters.substrates.kubernetes.api import Api, decode
from fleetwarden.adapters.substrates.kubernetes.objects import Fields, Object, Resource
from fleetwarden.domain.errors import FleetError, Retryable

__all__ = ["Informer"]

log = structlog.get_logger(__name__)
T = TypeVar("T", bound=Object)
WATCH_S = 10
SILENCE_S = 15.0
BACKOFF_S, BACKOFF_MAX_S = 0.5, 15.0
NOT_INSTALLED_S = 30.0


class _WatchEvent(Fields):
    type: str
    object: msgspec.Raw


class Informer(Generic[T]):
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
        self.thread = Thread(target=self._run, name=f"kubernetes-{resource.plural}", daemon=True)
        self.thread.start()

    def find(self, namespace: str, index: tuple[str, str] | None = None) -> list[T]:
        """The objects of a namespace, or those with this index.  Raises the error that interrupted the watch."""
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

    def _run(self) -> None:
        backoff_s = BACKOFF_S
        while not self._stopped.is_set():
            try:
                version = self._list()
                if not version:
                    self._report(None)
                    self._stopped.wait(NOT_INSTALLED_S)
                while version and not self._stopped.is_set():
                    version = self._watch(version)
                    backoff_s = BACKOFF_S
            except Exception as error:  # noqa: BLE001 -- a dead thread would serve its last state for ever
                failure = Retryable(f"the watch of {self._resource.plural} was interrupted: {error}")
                self._report(error if isinstance(error, FleetError) else failure)
                self._stopped.wait(backoff_s)
                backoff_s = min(2 * backoff_s, BACKOFF_MAX_S)

    def _report(self, error: FleetError | None) -> None:
        if error is not None and str(error) != str(self.error) and not self._stopped.is_set():
            log.warning("watch failed", resource=self._resource.path(self._namespace), error=str(error))
        self.error = error
        self.attempted.set()

    def _list(self) -> str:
        items, version = self._api.list(self._resource, self._namespace)
        with self._lock:
            self._objects, self._index = {}, {}
            for item in items:
                self._add(item)
        return version

    def _watch(self, version: str) -> str:
        """Apply events until the server ends the watch, and return the version to continue from."""
        params = {"watch": "1", "resourceVersion": version, "allowWatchBookmarks": "true", "timeoutSeconds": WATCH_S}
        path, began = self._resource.path(self._namespace), time.monotonic()
        with closing(self._api.request("GET", path, params=params, stream=True, timeout=SILENCE_S)) as response:
            self._socket = response.extensions["network_stream"].get_extra_info("socket")
            self._report(None)
            pending = b""
            for chunk in () if self._stopped.is_set() else response.iter_bytes():
                *lines, pending = (pending + chunk).split(b"\n")
                for line in lines:
                    version = self._apply(decode(line, _WatchEvent))
            self._socket = None
        if pending or time.monotonic() - began < WATCH_S / 2:
            raise ConnectionError("the stream ended early")
        return version

    def _apply(self, event: _WatchEvent) -> str:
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

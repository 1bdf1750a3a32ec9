"""Follow the engine's event stream, to trigger a pass at once and to tell why a container has exited.

Events are never evidence of health: the triggered pass reads the containers.  After a gap, exits that the engine does
not replay are unknown, and those containers are left alone.

An engine that shuts down stops its containers with the same events as `docker stop`, but it closes its listener first.
So a stop is an operator's only if the same engine process serves a new connection afterwards.
"""

from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from threading import Event, Lock, Thread
from time import monotonic
from zlib import crc32

import structlog
lazy from docker.types import CancellableStream

from fleetwarden.adapters.substrates.docker.client.engine import STREAM_IDLE_S, Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.labels import SWARM_SERVICE, specs_of
from fleetwarden.adapters.substrates.docker.workloads.inventory import Inventory
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState
from fleetwarden.domain.wall_time import from_wall
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
RECONNECT_S = 1.0
QUIET_S = 20.0  # changes come in bursts, and their events lag
_ACTIONS = ("start", "kill", "stop", "die", "destroy", "update", "unpause", "health_status", "create", "rename")
_SIGINT, _SIGKILL = "2", "9"


class EventWatcher:
    """One thread, started by the first `watch`.  `on_change` receives the name of a service to reconcile.

    `on_event` receives the name and the labels of a container that has started, ended or changed its health.
    """

    def __init__(
        self,
        engine: Engine,
        inventory: Inventory,
        state: EndpointState,
        clock: Clock,
        on_change: Callable[[str], None],
        on_event: Callable[[str, Mapping[str, str]], None] = lambda *_: None,
    ) -> None:
        self._on_event = on_event
        self._clock = clock
        self._engine = engine
        self._inventory = inventory
        self._state = state
        self._on_change = on_change
        self._lock = Lock()
        self._closed = Event()
        self._attempted = Event()
        self._thread: Thread | None = None
        self._cancel: Callable[[], None] = lambda: None
        self._services: dict[str, str] = {}  # by selector
        self._connected = False
        self._heard = deque[tuple[int, str, str]](maxlen=256)  # as many as the engine replays
        self._changed_s = self._images_changed_s = clock.monotonic()
        self._tag_removals = 0  # a gap in the stream counts as one

    @property
    def unchanged_s(self) -> float:
        """Return the seconds since any container changed other than in health, or 0 while disconnected."""
        return self._clock.monotonic() - self._changed_s if self._connected else 0.0

    @property
    def announces(self) -> bool:
        """Whether the next change would be announced. Podman omits some."""
        return self._connected and not self._engine.is_podman

    @property
    def quiet(self) -> bool:
        """Whether nothing has changed lately, and the next change would be announced."""
        return self.announces and self.unchanged_s > QUIET_S

    def image_epoch(self, image: str) -> int:
        """Return a cache key that changes when the image may have changed, but at most once a minute."""
        heard = min(self._clock.monotonic(), self._images_changed_s + 60)
        return max(int(heard // 60), self._due_minute(image))

    def tag_epoch(self, owner: str) -> object:
        """Return a cache key that changes when a tag may have been removed."""
        return self._tag_removals, self._due_minute(owner)

    def _due_minute(self, key: str) -> int:
        """Return the latest minute in which the key was due to be read again, in case an event was lost.

        The keys are spread over the hour.
        """
        minute = int(self._clock.monotonic() // 60)
        return minute - (minute + crc32(key.encode())) % 60 if self.announces else minute

    def watch(self, services: Mapping[str, str]) -> None:
        """Report changes of these services, given by selector."""
        with self._lock:
            self._services = {**self._services, **services}
            if self._thread is not None:
                return
            self._thread = Thread(target=self._run, name="docker-events", daemon=True)
            self._thread.start()
        self._attempted.wait(RECONNECT_S)

    def close(self) -> None:
        with self._lock:
            self._closed.set()
        self._disconnect()
        if self._thread is not None:
            self._thread.join(RECONNECT_S)

    def _run(self) -> None:
        while not self._closed.is_set():
            try:
                with self._engine.events(_ACTIONS) as stream:
                    if self._follow(stream):
                        continue
            except Exception as error:  # noqa: BLE001 -- the SDK leaks transport errors; the observer reports outages
                report = log.debug if self._attempted.is_set() else log.warning
                report("Docker event stream failed", error=str(error))
            self._resync(connected=False)
            self._attempted.set()
            self._closed.wait(RECONNECT_S)

    def _follow(self, stream: CancellableStream[Json]) -> bool:
        """Return whether it has ended only because it was idle."""
        last_event_s = monotonic()
        try:
            with self._lock:
                self._cancel = stream.close
                if self._closed.is_set():
                    return False
            self._resync(connected=True)
            self._attempted.set()
            for event in stream:
                last_event_s = monotonic()
                self._handle(event)
        finally:
            self._disconnect()
            idle = monotonic() - last_event_s >= STREAM_IDLE_S
            self._resolve_doubts(shutdown=not idle)
        return idle

    def _resolve_doubts(self, *, shutdown: bool) -> None:
        for container_id in () if shutdown else self._state.doubtful:
            self._state.update(container_id, by_shutdown=False)
        self._state.doubtful.clear()

    def _disconnect(self) -> None:
        with suppress(Exception):  # the SDK's close() fails in several ways once the stream has ended
            self._cancel()

    def _resync(self, *, connected: bool) -> None:
        self._inventory.reset(caching=connected)
        if connected == self._connected:
            return
        self._changed_s = self._images_changed_s = self._clock.monotonic()
        self._tag_removals += 1
        self._connected = connected
        if self._attempted.is_set() and not self._closed.is_set():
            for service in self._services.values():
                self._on_change(service)

    def _handle(self, event: Json) -> None:
        kind, actor = event["Type"], event["Actor"]
        self._inventory.invalidate(actor["Attributes"].get("container", "") if kind == "network" else actor["ID"])
        replayed = (identity := (event["timeNano"], actor["ID"], event["Action"])) in self._heard
        if not replayed:
            self._heard.append(identity)
            if kind == "image":
                self._images_changed_s = self._clock.monotonic()
                self._tag_removals += event["Action"] in ("untag", "delete")
            elif not event["Action"].startswith("health_status"):
                self._changed_s = self._clock.monotonic()
        if kind == "container":
            self._record_container_event(event, replayed=replayed)
            if event["Action"].startswith(("start", "die", "unpause", "health_status")):
                self._on_event(actor["Attributes"].get("name", ""), actor["Attributes"])

    def _record_container_event(self, event: Json, *, replayed: bool) -> None:
        action, container_id, attributes = event["Action"], event["Actor"]["ID"], event["Actor"]["Attributes"]
        at, history = from_wall(event["timeNano"] // 1000), self._state.history(container_id)
        if SWARM_SERVICE in attributes:  # Swarm replaces its own tasks
            return
        if action == "destroy":
            self._state.forget([container_id])
        elif action in ("kill", "stop") and (at > history.signalled_at or history.by_shutdown):
            self._signalled(container_id, event)
        elif action == "die" and at > history.died_at:
            self._state.record_exit(container_id, at, int(attributes.get("exitCode", 0)))
        elif action in ("start", "unpause"):
            self._state.advance(container_id, "started_at" if action == "start" else "unpaused_at", at)
        elif action == "health_status: healthy":
            self._state.advance(container_id, "healthy_run", at)
        if not replayed and (action == "health_status: unhealthy" or (action == "die" and at > history.died_at)):
            for spec in specs_of(attributes.get("name", ""), attributes):
                if spec.selector in self._services:
                    self._on_change(self._services[spec.selector])

    def _signalled(self, container_id: str, event: Json) -> None:
        """Record a stop.  Any other signal, such as one that reloads or rotates logs, says nothing about an exit."""
        at = from_wall(event["timeNano"] // 1000)
        sent = event["Actor"]["Attributes"].get("signal")  # a stop event has none
        with suppress(EngineError):  # a signal that cannot be judged counts as a stop
            container = self._inventory.inspect(container_id)
            interrupted = container and container.auto_remove and sent == _SIGINT  # Ctrl-C on `docker run`
            if container and not interrupted and sent not in (None, _SIGKILL, str(container.stop_signal)):
                return
        if self._engine.remembers(event):
            self._resolve_doubts(shutdown=False)  # a burst had displaced their events, or a request failed
            self._state.update(container_id, signalled_at=at, by_shutdown=False)
        elif sent is not None:
            self._state.doubtful.add(container_id)
            self._state.update(container_id, signalled_at=at, by_shutdown=True)

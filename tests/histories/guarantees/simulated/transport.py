"""Connect the real Docker adapter to a simulated engine: only its sockets and threads are replaced."""

from concurrent.futures import Future
from importlib import import_module
from importlib.util import find_spec
from unittest.mock import patch

import msgspec

from fleetwarden.adapters.substrates.docker import observer
from fleetwarden.adapters.substrates.docker.actions import background
from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import Engine
from fleetwarden.adapters.substrates.docker.compose import compose_files
from fleetwarden.adapters.substrates.docker.data import saved_files, snapshot_tasks
from fleetwarden.adapters.substrates.docker.observation import endpoint, port_probes
from fleetwarden.adapters.substrates.docker.observation.events import EventWatcher
from fleetwarden.adapters.substrates.docker.workloads import folder_listing
from fleetwarden.adapters.substrates.health import probes
from fleetwarden.adapters.substrates.health.history import ProbeResult
from tests.histories.guarantees.simulated import engine as simulated
from tests.histories.guarantees.simulated.engine import refusal
from tests.histories.guarantees.simulated.snapshots import Copier

REPLAYED_S = 200  # the engine keeps 256 events, and each probe makes three


class InlineThread:
    def __init__(self, target, args=(), **_):
        self.start = lambda: target(*args)
        self.join = self.is_alive = lambda *_: None


def _submit(_pool, probe):
    future = Future()
    future.set_result(probe())
    return future


def _in_turn(work, items):
    return [work(each) for each in items]


class Client(Engine):
    def __init__(self, transport):
        super().__init__({}, "unix:///simulated")
        self._transport, self._engine = transport, transport.engine

    def read(self, path, /, **query):
        body = self._engine.request("GET", path, None, query)
        return body if isinstance(body, bytes) else msgspec.json.encode(body)

    def read_start(self, path, _bytes_max, /, **query):
        return self.read(path, **query)

    def modified_at(self, container_id, path):
        return self._engine.request("HEAD", f"/containers/{container_id}/archive", None, {"path": path})

    def changes(self, container_id, _timeout_s):
        return self.get(f"/containers/{container_id}/changes")

    def write(self, method, path, body, query, *_):
        self._transport.at_write(path)
        self._transport.rejection.check(f"{method} {path} {query.get('name', '')}", self._engine)
        response = self._engine.request(method, path, msgspec.json.decode(msgspec.json.encode(body)), query)
        self._transport.at_write(path)
        self._transport.deliver()
        return response or {}

    def attach(self, path, _timeout_s):
        return self._engine.request("POST", path, None, {})

    def pull(self, image, platform=""):
        yield {"status": self._engine.pull(image)}

    def registry_digest(self, image):
        return self._engine.registry.resolve(image)

    def remembers(self, event):
        return self._engine.listening


class Stream(EventWatcher):
    position = None  # in the engine's events, while it is connected

    def watch(self, services):
        self._services |= services
        self.deliver()

    def deliver(self):
        engine = self._engine._engine
        if self._closed.is_set():
            return
        if engine.reachable == (self.position is None):
            forgotten = sum(event["timeNano"] / 1e9 < engine.now() - REPLAYED_S for event in engine.events)
            self.position = forgotten if engine.reachable else None
            self._resync(connected=engine.reachable)
            self._attempted.set()
        while self.position is not None and self.position < len(engine.events):
            self.position += 1
            event = engine.events[self.position - 1]
            error_s = round(simulated.by_host_clock(at := event["timeNano"] / 1e9) - at)
            self._handle(event | {"timeNano": event["timeNano"] + error_s * 10**9})


class Rejection:
    """Of the write with this number among those that contain the text, and of its repeats for some seconds."""

    def __init__(self, number=0, lasts_s=0, text=""):
        self._writes_left, self._lasts_s, self._text, self._until, self.write = number, lasts_s, text, 0, ""

    def check(self, write, engine):
        now, named = engine.now(), write
        for container in engine.containers if self._text else ():
            named = named.replace(container.id, container.name)
        counts = self._text in named and "/tag " not in write  # any observation may renew a tag
        self._writes_left -= counts
        if first := counts and self._writes_left == 0:
            self.write, self._until = write, now + self._lasts_s
        if first or (write == self.write and now < self._until):
            raise refusal(500, "internal error")


def _shared_databases(applications):
    """A dependency with a volume is a database that others use too, unless it is a companion."""
    if find_spec("fleetwarden.adapters.substrates.docker.data.databases"):  # released versions decide there
        return [patch("fleetwarden.adapters.substrates.docker.data.databases._is_server", lambda _: False)]
    servers = import_module("fleetwarden.domain.protection.servers")
    own_obstacle = servers.Servers._obstacle

    def obstacle(own, server):
        is_companion = server.service in applications and applications[server.service].shape.is_companion
        return own_obstacle(own, server) if is_companion else own._facts.uncopied or servers.Cause.SEVERAL_DATABASES

    return [
        patch.object(servers.Servers, "_is_server", lambda _, workload: bool(workload.mounts)),
        patch.object(servers.Servers, "_obstacle", obstacle),
        patch("fleetwarden.adapters.substrates.docker.data.examination.stand_by", lambda *_: None),
        patch.object(helper_containers, "_poll", lambda is_over, *_, **__: is_over()),  # time stands still meanwhile
        patch("fleetwarden.adapters.substrates.docker.data.companions.side_by_side", _in_turn),
        patch("fleetwarden.adapters.substrates.docker.data.companions.Companions._await_ready", lambda *_: None),
        patch("fleetwarden.adapters.substrates.docker.data.examination.side_by_side", _in_turn),
    ]


class Transport:
    def __init__(self, engine):
        self.engine, self._stream, self.rejection = engine, None, Rejection()
        self.at_write = lambda path: None  # before a write reaches the engine, and before its response returns

    def patches(self):
        return (
            patch.object(observer, "Engine", lambda *_: Client(self)),
            patch.object(endpoint, "EventWatcher", self._connect),
            patch.object(background, "Thread", InlineThread),
            patch.object(helper_containers, "helper_image", lambda _: "helper"),
            patch.object(helper_containers, "run", self._run_helper),
            patch.object(snapshot_tasks, "Thread", InlineThread),
            *_shared_databases(getattr(self.engine, "applications", {})),
            patch.object(saved_files, "save", lambda *_: ""),
            patch.object(port_probes, "is_probed", self._listens),
            patch.object(port_probes.PortProbes, "_begin", lambda _probes, _container, work: work()),
            patch.object(port_probes.PortProbes, "_probe", self._probe_ports),
            patch.object(folder_listing, "_run", getattr(self.engine, "list_on_host", None)),
            patch.object(compose_files, "Thread", InlineThread),
            patch.object(probes.ProbePool, "submit", _submit),
            patch.object(probes, "http_probe", self._probe),
            patch.object(probes, "has_route", self._has_route, create=True),  # released versions have none
        )

    def _listens(self, service):
        application = getattr(self.engine, "applications", {}).get(service.name)  # recorded replies have none
        return application is not None and application.shape.listens

    def _probe_ports(self, container, *_, **__):
        process = next(each.process for each in self.engine.containers if each.id == container.id)
        ports = {"80": 500 if process.build.behaviour == "errors" else 200} if process.responds else {}
        return {"ports": ports, "listened": process.responds} if process.alive else {}

    def _run_helper(self, _engine, name, body, _timeout_s, **_):
        """A snapshot's volume stands for its files, so only a helper that takes a copy has any effect."""
        if body["Entrypoint"][-1] == "users" and any(
            each.shape.is_companion for each in self.engine.applications.values()
        ):
            return {"ports": [], "peers": [], "called": [], "contacts": [], "databases": 1, "is_server": False}, ""
        return Copier(self.engine, name, body).take() if body["Entrypoint"][-1] == "take" else {}, ""

    def discovery_patches(self):
        yield patch("fleetwarden.adapters.substrates.docker.discovery.Engine", lambda *_, **__: Client(self))
        yield patch("fleetwarden.adapters.substrates.docker.discovery._origin", lambda _: ("simulated", "machine"))
        yield patch("fleetwarden.app.config.selection.Thread", InlineThread)

    def deliver(self):
        if self._stream is not None:
            self._stream.deliver()

    def _connect(self, *parts):
        self._stream = Stream(*parts)
        return self._stream

    def _has_route(self, address, *_):
        return "lost_route" not in self.engine.at_address(address).process.application.faults

    def _probe(self, url, _timeout_s):
        passed = self._has_route(url) and self.engine.at_address(url).process.responds
        return ProbeResult(passed, "HTTP 200" if passed else "no answer within 2 s")

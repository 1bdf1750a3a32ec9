"""Probe the ports of containers, with a helper that joins their namespaces.

A probe runs before an update, until the new container listens, and at the end of its watch. An idle plane runs one only
to learn a revision that publishes ports, and to see whether a release that did not answer has recovered. Between
releases, the plane itself polls the containers without a health check, where it has a route.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future, wait
from contextlib import suppress
from functools import partial
from threading import Lock, Thread

import structlog
from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker.client import helper_containers
from fleetwarden.adapters.substrates.docker.client.engine import READ_TIMEOUT_S, Engine, EngineError, Json
from fleetwarden.adapters.substrates.docker.observation.routes import routes_to, runs_the_plane
from fleetwarden.adapters.substrates.docker.spec import spec_of
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.adapters.substrates.docker.workloads.inventory import Inventory
from fleetwarden.adapters.substrates.docker.workloads.replicas import Replica
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState, PortWait
from fleetwarden.adapters.substrates.health.port_polls import Poll, PortPolls, Routes, is_probed
from fleetwarden.domain.fleet import Listening, ObservedService, Service
from fleetwarden.domain.identifiers import seconds
from fleetwarden.domain.records import Record
from fleetwarden.domain.sentences import listed
from fleetwarden.domain.specs.watch import WINDOW_S
from fleetwarden.domain.watches.serving import FIRST_EPHEMERAL, SERVER_ERROR, regression
from fleetwarden.ports.system import Clock

log = structlog.get_logger(__name__)
FRESH_S = 15.0  # how long an answer is reused
CONFIRM_S = 10.0  # how long a closed port or a server error has to last
LISTEN_S, SLACK_S = 600.0, 120.0
START_S_MIN = 10.0  # the time to open a port is otherwise the length of the watch
SETTLED_S = 900.0  # a run of this age has to answer as its revision did
LEAD_S = 45.0  # how long before the end of its watch a new revision is probed unasked
RECHECKED_FOR_S = 86_400.0


class _Answer(Record):
    """The last probe of one container. `ports` is None if the probe could not run."""

    run: str
    at_s: float
    ports: Mapping[int, int] | None


class PortProbes:
    """The probes on one engine. Each runs on a thread of its own, and at most one for a container."""

    def __init__(
        self,
        engine: Engine,
        state: EndpointState,
        clock: Clock,
        inventory: Callable[[], Inventory],
        on_change: Callable[[str], None],
        on_answer: Callable[[Container], None],
    ) -> None:
        self._on_answer = on_answer
        self._engine, self._state, self._clock, self._inventory = engine, state, clock, inventory
        self.window_s = WINDOW_S  # of a watch, unless its service sets one
        self.polls = PortPolls(on_change)
        self._lock = Lock()
        self._running: dict[str, Future[None]] = {}  # by container id, like the next
        self._answers: dict[str, _Answer] = {}
        self._listeners: set[str] = set()  # the containers whose running probe waits for their first port
        self._ended_s: dict[str, float] = {}  # by the id of a helper: since when it is known not to run

    def _window_s(self, service: Service) -> float:
        return (service.watch and service.watch.window_s) or self.window_s

    # Before an update, and at the end of its watch

    def ask(self, service: Service, container: Container, *, confirm_s: float = CONFIRM_S) -> bool:
        """Probe a container unless that was just done, and return whether its answer is still to come."""
        if not (self._engine.acting and is_probed(service)) or container.state != "running":
            return False
        last = self._last(container)
        if last is not None and self._clock.monotonic() - last.at_s < FRESH_S:
            return False
        selector = spec_of(service).selector
        if container.id in self._listeners and not any(each.ports for each in self._state.listened(selector)):
            return False  # like its predecessors it has opened no port, so that probe would run until its time limit
        self._begin(container, lambda: self._probe_and_record(selector, container, confirm_s))
        return container.id in self._running

    def await_probe(self, container: Container) -> None:
        """Wait for the end of the container's running probe, but not for long, since it may be waiting for a port."""
        if (running := self._running.get(container.id)) is not None:
            wait([running], READ_TIMEOUT_S / 2)

    def _probe_and_record(self, selector: str, container: Container, confirm_s: float) -> None:
        known = self._state.listened(selector)
        own = next((each for each in known if each.revision == container.revision), None)
        spoke_http = {port for each in known for port, status in each.ports.items() if status}
        silent = [port for each in known for port in each.ports if port not in spoke_http]
        awaited = [port for port in container.published if any(port in each.ports for each in known)]
        should_listen = container.published or any(each.ports for each in known)
        wait_s, http = confirm_s if should_listen else 0, sorted(spoke_http) if confirm_s else []
        facts = self._probe(container, "ask", wait_s=wait_s, awaited=awaited, silent=silent, http=http)
        ports = {int(port): status for port, status in facts["ports"].items()} if "ports" in facts else None
        self._answers[container.id] = _Answer(run=container.identity, at_s=self._clock.monotonic(), ports=ports)
        if ports is not None and (own is None or not regression(own, ports)):  # a revision keeps its best answer
            found = Listening(revision=container.revision, ports=ports, published=container.published)
            self._state.record_listening(selector, found)

    def _last(self, container: Container) -> _Answer | None:
        answer = self._answers.get(container.id)
        return answer if answer is not None and answer.run == container.identity else None

    # The start of a new container

    def expect(self, service: Service, old: Container, new: Container) -> None:
        """Make the new container count as starting until it listens, if the old container listened.

        `old` and `new` may be the same container.
        """
        answer = self._answers.get(old.id)
        if answer is not None and answer.ports and is_probed(service) and not old.health:
            before = Listening(revision=old.revision, ports=answer.ports, published=old.published)
            limit_s = max(START_S_MIN, self._window_s(service))
            self._state.update(new.id, port_wait=PortWait(before.awaited, limit_s))

    def applied_to(self, container: Container) -> Container:
        """The container with the health `starting`, while it has yet to listen."""
        wait = self._state.history(container.id).port_wait
        if wait is None or container.health or not container.alive:
            return container
        ports = f"port {listed([str(each) for each in wait.ports])}" if wait.ports else "any port that others can reach"
        output = f"it does not listen on {ports}, as the previous release did"
        return replace(container, health="starting", probe_output=output, startup_s=wait.limit_s)

    def has_listened(self, service: Service, container: Container) -> bool:
        """Watch a new container until it listens, and return whether it has done so in any run."""
        history = self._state.history(container.id)
        is_due = history.port_wait is not None or not (history.listened or container.id in self._answers)
        if container.state == "running" and is_due and is_probed(service):
            self._begin(container, lambda: self._wait_until_listening(container))
        elif container.state != "running":
            self.await_probe(container)  # its helper has ended with it
        return self._state.history(container.id).listened

    def _wait_until_listening(self, container: Container) -> None:
        port_wait = self._state.history(container.id).port_wait
        awaited = () if port_wait is None else port_wait.ports
        self._listeners.add(container.id)
        try:
            facts = self._probe(container, "listen", wait_s=LISTEN_S, awaited=awaited)
        finally:
            self._listeners.discard(container.id)
        if facts.get("listened"):
            self._state.update(container.id, listened=True)
        if "ports" in facts:
            ports = set(map(int, facts["ports"]))
            if ports.intersection(awaited) if awaited else ports:
                self._state.update(container.id, port_wait=None)
        elif self._still_runs(container):  # so the probe itself has failed, and there is no evidence
            self._state.update(container.id, port_wait=None)
            self._answers[container.id] = _Answer(run="", at_s=0.0, ports=None)

    def _still_runs(self, container: Container) -> bool:
        try:
            fresh = self._inventory().inspect(container.id)
        except EngineError:
            return False
        return fresh is not None and fresh.state == "running" and fresh.identity == container.identity

    # Observations

    def keep_up(self, services: Sequence[Service], found: Mapping[str, Sequence[Replica]], ids: Iterable[str]) -> None:
        """Begin the probes that are due, and remove the helpers of a killed plane. `found` is by selector."""
        if not self._engine.acting:
            return
        for gone in self._answers.keys() - set(ids) if self._answers else ():
            self._answers.pop(gone, None)
        self._remove_abandoned()
        for service in filter(is_probed, services):
            for container in (each.container for each in found[spec_of(service).selector]):
                if container.health == "starting" and self._state.history(container.id).port_wait is not None:
                    self.has_listened(service, container)
                elif container.health in ("", "healthy") and not self._running and self._is_due(service, container):
                    self.ask(service, container)
        for service in services:
            for replica in found[spec_of(service).selector]:
                self._keep_polling(service, replica)

    def _keep_polling(self, service: Service, replica: Replica) -> None:
        container = replica.container
        if container.health or container.state != "running" or not is_probed(service):
            self.polls.end(replica.name)
        elif container.address and self.polls.of(replica.name, container.identity) is None:
            selector = spec_of(service).selector
            is_settled = seconds(self._clock.now() - container.started_at) > SETTLED_S
            statuses = self._known_port_statuses(selector, container) if is_settled else {}
            expected = [port for port, status in statuses.items() if 0 < status < SERVER_ERROR]
            locate = partial(self._routes, selector, container)
            self.polls.begin(
                replica.name, Poll(service=service.name, run=container.identity, locate=locate, expected=expected)
            )

    def _known_port_statuses(self, selector: str, container: Container) -> Mapping[int, int]:
        """Return the recorded HTTP status of each port of the container's revision, except ephemeral ports."""
        known = (each.ports for each in self._state.listened(selector) if each.revision == container.revision)
        return {port: status for port, status in next(known, {}).items() if port < FIRST_EPHEMERAL}

    def _routes(self, selector: str, container: Container) -> Routes | None:
        """Return the addresses at which the plane can reach the container's ports directly, or None.

        The addresses on another machine's engine mean nothing here, and may belong to unrelated hosts.
        """
        try:
            is_neighbour = runs_the_plane(self._engine)
        except EngineError:
            return None
        if not (is_neighbour or self._engine.address.startswith("unix:")):
            return None
        statuses = self._known_port_statuses(selector, container)
        http, silent = ([port for port in statuses if bool(statuses[port]) is spoke] for spoke in (True, False))
        return routes_to(container, http, silent, is_neighbour=is_neighbour)

    def _remove_abandoned(self) -> None:
        """Remove the probe helpers that ended a while ago.

        They are abandoned, because whoever starts a helper reads its result and removes it within moments of its end.
        """
        now_s, ended = self._clock.monotonic(), (each for each in self._inventory().probes if each.state != "running")
        self._ended_s = {each.id: self._ended_s.get(each.id, now_s) for each in ended}
        for helper in [each for each, since_s in self._ended_s.items() if now_s - since_s > SLACK_S]:
            with suppress(EngineError):
                self._engine.write("DELETE", f"/containers/{helper}", None, {"v": 1}, READ_TIMEOUT_S)

    def _is_due(self, service: Service, container: Container) -> bool:
        """Whether its revision has yet to be probed, or answers worse than another revision did."""
        known, last = self._state.listened(spec_of(service).selector), self._last(container)
        if not (known or container.published):
            return False
        own = next((each for each in known if each.revision == container.revision), None)
        age_s = seconds(self._clock.now() - container.started_at)
        if own is None and known:  # a watch on another host's plane cannot ask for the probe
            window_s = self._window_s(service)
            return last is None and window_s > 2 * LEAD_S and age_s > window_s - LEAD_S
        if own is None:
            return last is None
        ports = own.ports if last is None or last.ports is None else last.ports
        if not any(regression(each, ports) for each in known[:2]):
            return False
        return age_s < RECHECKED_FOR_S and (last is None or self._clock.monotonic() - last.at_s > age_s / 10)

    def applied(self, service: Service, observed: ObservedService, replicas: Sequence[Replica]) -> ObservedService:
        """Return the observation with the answers of the probes."""
        if not is_probed(service):
            return observed
        polls = ((each.name, self.polls.of(each.name, each.container.identity)) for each in replicas)
        problems = {name: poll.problem for name, poll in polls if poll is not None and poll.problem}
        if not ((listened := self._state.listened(spec_of(service).selector)) or problems):
            return observed
        ports = {each.name: last.ports for each in replicas if (last := self._last(each.container)) is not None}
        instances = tuple(
            replace(each, ports=ports.get(each.id), unanswered=problems.get(each.id, "")) for each in observed.instances
        )
        return replace(observed, instances=instances, listened=tuple(listened))

    # Running a helper

    def _begin(self, container: Container, work: Callable[[], None]) -> None:
        def run() -> None:
            try:
                work()
            finally:
                self._running.pop(container.id).set_result(None)
                self._on_answer(container)

        with self._lock:
            if container.id in self._running:
                return
            self._running[container.id] = Future()
        Thread(target=run, name="docker-probe", daemon=True).start()

    def _probe(self, container: Container, task: str, *, wait_s: float, **job: object) -> Json:
        """Return what the helper has reported, which has no `ports` if it has failed."""
        try:
            facts, failure = self._run_helper(container, task, {"wait_s": wait_s, **job}, wait_s + SLACK_S)
        except EngineError as error:
            facts, failure = {}, str(error)
        if failure:
            log.info("the port probe has no result", container=container.name, cause=failure)
        return facts

    def _run_helper(self, container: Container, task: str, job: Json, timeout_s: float) -> tuple[Json, str]:
        body = helper_containers.joining(
            self._engine, container.id, task, job | {"shared_network": container.shares_ports}
        )
        if container.shares_ports and body["HostConfig"]["PidMode"] != f"container:{container.id}":
            return {}, "it shares both its network and its processes, so its own sockets are unknown"
        name = f"fleetwarden-probe-{task}-{container.id[:12]}"
        return helper_containers.run(self._engine, name, body, timeout_s, is_urgent=task == "listen")

"""Request `GET /` from running replicas every few minutes, to find a server that runs and no longer answers.

The polls keep their own schedule, since observations may be minutes apart. They only report, and cause no repair.
"""

import math
import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from functools import partial
from threading import Condition, Thread

from fleetwarden.adapters.substrates.health import port_requests
from fleetwarden.adapters.substrates.health.history import ProbeResult
from fleetwarden.adapters.substrates.health.port_requests import CLOSED, HUNG_UP, NO_ANSWER, OTHER_PROTOCOL
from fleetwarden.adapters.substrates.health.probes import ProbePool
from fleetwarden.domain.fleet import Mode, Service
from fleetwarden.domain.watches.serving import SERVER_ERROR

INTERVAL_S = 285.0  # so that even a slow answer arrives within five minutes of the last
RETRY_S, FAILURES = 22.0, 3  # an outage: this many failed polls, which end within a minute
FIRST_RETRY_S = 2.0  # doubles while a new replica has not answered yet
SILENT_POLLS_MAX = 3  # of a port that has never answered, and so may speak another protocol
FRESH_S, CONFIRM_S = 15.0, 10.0  # how long an answer is reused, and how long a bad one has to last
FORGOTTEN_S = 3_600.0  # after its last observation
UNTIL_ASKED_S = 1e9
THREADS_MAX = 32

# By a replica's own port: the address and port at which to reach it, or None if it listens and must not be asked.
type Routes = Mapping[int, tuple[str, int] | None]


def is_probed(service: Service) -> bool:
    return service.mode is Mode.LIVE and (service.watch is None or service.watch.port)


@dataclass(kw_only=True)
class Poll:
    """The polls of one run of a replica. `locate` returns its routes, or None if no poll could prove anything."""

    service: str
    run: str
    locate: Callable[[], Routes | None]
    repeats: bool = True  # otherwise it ends with the first good answer, since a health check takes over
    expected: Collection[int] = ()  # the ports that answered before this plane knew the run

    ports: Mapping[int, int] | None = None  # the last lasting answer, as in `Listening`
    problem: str = ""  # how a port that has answered keeps failing

    due_s: float = 0.0  # infinite while a poll is under way
    asked_s: float = -math.inf
    observed_s: float = 0.0
    routes: Routes | None = None
    answered: set[int] = field(default_factory=set)
    silences: dict[int, int] = field(default_factory=dict)
    failures: int = 0
    unproven: int = 0  # consecutive polls without a good answer, before the first one
    bad_since_s: float | None = None

    def ask(self) -> float:
        """Poll once, and return the time from its start to the next one."""
        began_s = time.monotonic()
        if not any((self.routes or {}).values()) or self.bad_since_s is not None:
            self.routes = self.locate()
        if self.routes is None:
            self.ports, self.problem, self.failures, self.asked_s = None, "", 0, began_s
            return INTERVAL_S
        results = {port: self._poll_port(port, route) for port, route in self.routes.items()}
        self.answered |= {port for port, result in results.items() if self._has_worked(port, result)}
        failing = [port for port in sorted(self.answered) if not 0 < results.get(port, CLOSED) < SERVER_ERROR]
        self.failures = self.failures + 1 if failing else 0
        is_outage = self.repeats and self.failures >= FAILURES
        self.problem = _outage_message(failing[0], results.get(failing[0], CLOSED)) if is_outage else ""
        is_mute = bool(results) and all(self.silences.get(port, 0) >= SILENT_POLLS_MAX for port in results)
        is_good = not failing and (bool(self.answered) or is_mute)
        self.bad_since_s = None if is_good else self.bad_since_s or began_s
        if self.bad_since_s is None or began_s - self.bad_since_s >= CONFIRM_S:
            self.ports = {port: max(0, result) for port, result in results.items() if result != CLOSED}
            self.asked_s = time.monotonic()
        return self._pause_s(is_good=is_good)

    def _poll_port(self, port: int, route: tuple[str, int] | None) -> int:
        if route is None or self.silences.get(port, 0) >= SILENT_POLLS_MAX:
            self.silences[port] = SILENT_POLLS_MAX
            return OTHER_PROTOCOL
        spoke_http = port in self.answered or port in self.expected
        result = port_requests.status_of(*route, spoke_http=spoke_http)
        if not spoke_http and result in (OTHER_PROTOCOL, HUNG_UP, NO_ANSWER):
            self.silences[port] = self.silences.get(port, 0) + (SILENT_POLLS_MAX if result == OTHER_PROTOCOL else 1)
        return result

    def _has_worked(self, port: int, result: int) -> bool:
        """Whether a poll result shows that the port has worked, so that later failures count.

        An `expected` port counts once a connection has shown that the plane has a route to it.
        """
        return 0 < result < SERVER_ERROR or (port in self.expected and result != CLOSED)

    def _pause_s(self, *, is_good: bool) -> float:
        if is_good:
            return INTERVAL_S if self.repeats and self.answered else UNTIL_ASKED_S
        if self.answered:
            return RETRY_S
        self.unproven += 1
        is_silent = any(0 < count < SILENT_POLLS_MAX for count in self.silences.values())  # as a server that warms up
        return (
            INTERVAL_S
            if is_silent and self.unproven > 1
            else min(INTERVAL_S, FIRST_RETRY_S * 2 ** min(self.unproven, 10))
        )


def _outage_message(port: int, result: int) -> str:
    if result == CLOSED:
        return f"it runs, but no longer accepts connections on port {port}"
    if SERVER_ERROR <= result < NO_ANSWER:
        return f"it runs, but answers with HTTP {result} on port {port}"
    return f"it runs, but no longer answers on port {port}"


class PortPolls:
    """Runs the polls, by replica. `on_change` gets a service's name when its problem begins or ends. Thread-safe."""

    def __init__(self, on_change: Callable[[str], None]) -> None:
        self._on_change = on_change
        self._changed = Condition()
        self._polls: dict[str, Poll] = {}
        self._pool = ProbePool(THREADS_MAX)
        self._thread: Thread | None = None
        self._wakes_s = math.inf  # when the scheduler looks next
        self._closed = False

    def of(self, replica: str, run: str) -> Poll | None:
        """Return the polls of this run, and note that it is still observed."""
        if (poll := self._polls.get(replica)) is None or poll.run != run:
            return None
        poll.observed_s = time.monotonic()
        return poll

    def begin(self, replica: str, poll: Poll) -> None:
        """Start polling a replica's new run. If the last run had a problem, the same ports must respond."""
        with self._changed:
            if (before := self._polls.get(replica)) is not None and before.problem:
                poll.answered |= before.answered
            poll.observed_s = time.monotonic()
            self._polls[replica] = poll
            if self._thread is None:
                self._thread = Thread(target=self._run_scheduler, name="port-polls", daemon=True)
                self._thread.start()
            self._changed.notify()

    def end(self, replica: str) -> None:
        """Stop polling a replica that does not run. Its problem is kept for its next run."""
        if (poll := self._polls.get(replica)) is not None:
            poll.run = ""

    def refresh(self, poll: Poll) -> bool:
        """Poll at once unless the answer is recent, and return whether that answer is still to come."""
        with self._changed:
            if (now_s := time.monotonic()) - poll.asked_s < FRESH_S:
                return False
            if not math.isinf(poll.due_s):
                poll.due_s = min(poll.due_s, now_s + FIRST_RETRY_S * (poll.bad_since_s is not None))
                self._changed.notify()
        return True

    def close(self) -> None:
        with self._changed:
            self._closed = True
            self._changed.notify()
        self._pool.close()

    def _run_scheduler(self) -> None:
        with self._changed:
            while not self._closed:
                now_s = time.monotonic()
                self._polls = {key: each for key, each in self._polls.items() if now_s - each.observed_s < FORGOTTEN_S}
                running = [each for each in self._polls.values() if each.run]
                for poll in running:
                    if poll.due_s <= now_s + _batching_slack_s(poll):
                        poll.due_s = math.inf
                        self._pool.submit(partial(self._run_poll, poll))
                self._wakes_s = min([now_s + FORGOTTEN_S, *(each.due_s for each in running)])
                self._changed.wait(self._wakes_s - now_s)

    def _run_poll(self, poll: Poll) -> ProbeResult:
        before, began_s, pause_s = poll.problem, time.monotonic(), INTERVAL_S
        try:
            pause_s = poll.ask()
        finally:
            with self._changed:
                poll.due_s = began_s + pause_s
                if poll.due_s < self._wakes_s:
                    self._changed.notify()
        if poll.problem != before:
            self._on_change(poll.service)
        return ProbeResult(not poll.problem, poll.problem)


def _batching_slack_s(poll: Poll) -> float:
    """How much earlier a routine poll may run, so that an idle plane wakes for many at once."""
    return INTERVAL_S / 10 if poll.bad_since_s is None else 0.0

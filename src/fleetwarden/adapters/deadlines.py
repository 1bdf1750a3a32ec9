"""Timeout wrappers for ports, in case an adapter hangs past its own deadline.

Each call runs on a daemon thread and is abandoned on timeout, so it cannot block the scheduler or shutdown. An
abandoned action has an unknown outcome, since it may still take effect, and blocks its target until its thread exits.
An abandoned observation is retried later.
"""

from collections.abc import Callable, Mapping, Sequence
from threading import Event, Lock, Thread

import structlog

from fleetwarden.domain.actions import ActionRequest, Outcome
from fleetwarden.domain.errors import NotCalled, Retryable
from fleetwarden.domain.fleet import ObservedService, Service
from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.messages.parser import Target
from fleetwarden.ports.actuation import ActuationCall, FleetActuator
from fleetwarden.ports.evidence import EvidenceSource, InstanceEvidence
from fleetwarden.ports.notices import Channel, Message
from fleetwarden.ports.observation import FleetObserver
from fleetwarden.ports.system import Clock, Notice, Notifier

log = structlog.get_logger(__name__)


class _Call[T]:
    """One call on a thread of its own."""

    def __init__(self, name: str, function: Callable[[], T], ended: Callable[[_Call[T]], None]) -> None:
        self.done = Event()
        self.ended = False  # set by `ended`'s owner, under its lock
        self.error: BaseException | None = None
        self._result: list[T] = []
        self._function = function
        self._ended = ended
        self._thread = Thread(target=self._run, name=name, daemon=True)

    def start(self) -> None:
        """Start the thread. Raises RuntimeError, without making the call, at the thread limit."""
        self._thread.start()

    def _run(self) -> None:
        try:
            self._result.append(self._function())
        except BaseException as error:  # noqa: BLE001 - re-raised in the caller's thread
            self.error = error
        self._ended(self)
        self.done.set()

    def answer(self) -> T:
        """Return the finished call's result, or raise its exception."""
        if self.error is not None:
            raise self.error
        return self._result[0]


class SharedCall[T]:
    """A check that concurrent callers share, so that one which hangs holds only one thread."""

    def __init__(self, clock: Clock, name: str, function: Callable[[], T], *, bound_s: float) -> None:
        self._clock = clock
        self._name = name
        self._function = function
        self._bound_s = bound_s
        self._lock = Lock()
        self._running: _Call[T] | None = None
        self._deadline = 0.0  # monotonic

    def result(self) -> T | None:
        """Return None once the check has been running for `bound_s`."""
        with self._lock:
            running = self._running
            if running is None or running.done.is_set():
                running = _Call(self._name, self._function, lambda _: None)
                running.start()
                self._running, self._deadline = running, self._clock.monotonic() + self._bound_s
            left_s = self._deadline - self._clock.monotonic()
        return running.answer() if self._clock.wait(running.done, max(0.0, left_s)) else None


class DeadlineActuator:
    """A FleetActuator with a hard timeout.

    A call is abandoned after its deadline plus the adapter's lateness bound plus `slack_s`. `refusal` and `deadline_s`
    are delegated directly.
    """

    def __init__(self, clock: Clock, inner: FleetActuator, *, slack_s: float = 1.0) -> None:
        self._clock = clock
        self._inner = inner
        self._slack_s = slack_s
        self._lock = Lock()
        self._running: dict[str, _Call[Outcome]] = {}
        self.substrate = inner.substrate
        self.kinds = inner.kinds
        self.simulates = inner.simulates
        self.lateness_s = inner.lateness_s
        self.acknowledged_is_final = inner.acknowledged_is_final
        self.in_process: bool = getattr(inner, "in_process", False)

    def deadline_s(self, request: ActionRequest, service: Service) -> float:
        return self._inner.deadline_s(request, service)

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        return self._inner.refusal(request, service)

    def actuate(self, call: ActuationCall) -> Outcome:
        """See FleetActuator. Also raises NotCalled while an abandoned call on this target is still running."""
        target = call.request.target
        with self._lock:
            if target in self._running:
                raise NotCalled(f"an earlier action on {target} timed out and is still running")
            running = _Call(f"actuate-{target}", lambda: self._inner.actuate(call), lambda _: self._end(target))
            try:
                running.start()
            except RuntimeError as error:
                raise NotCalled(f"no thread is left for an action on {target}: {error}") from error
            self._running[target] = running
        left = call.deadline + (self._inner.lateness_s or 0.0) + self._slack_s - self._clock.monotonic()
        if self._clock.wait(running.done, max(0.0, left)):
            return running.answer()
        log.error("action timed out", target=target, kind=call.request.kind, key=call.key)
        detail = f"{call.request.kind} {target} timed out; it may or may not have been executed"
        return Outcome(ok=False, unknown_outcome=True, code="deadline", detail=detail)

    def _end(self, target: str) -> None:
        with self._lock:
            del self._running[target]


class DeadlineObserver:
    """A FleetObserver that times out after `bound_s`.

    To bound thread use, new calls are refused while `abandoned_max` abandoned ones are still running.
    """

    def __init__(self, clock: Clock, inner: FleetObserver, *, bound_s: float = 10.0, abandoned_max: int = 2) -> None:
        self._clock = clock
        self._inner = inner
        self._bound_s = bound_s
        self._abandoned_max = abandoned_max
        self._lock = Lock()
        self._abandoned: set[_Call[Mapping[str, ObservedService]]] = set()
        self.name = inner.name
        self.substrates = inner.substrates

    def observe(self, services: Sequence[Service], at: Micros) -> Mapping[str, ObservedService]:
        """See FleetObserver. Raises Retryable on timeout."""
        with self._lock:
            if len(self._abandoned) >= self._abandoned_max:
                raise Retryable(f"observer {self.name} has {len(self._abandoned)} calls hanging", code="deadline")
        running = _Call(f"observe-{self.name}", lambda: self._inner.observe(services, at), self._end)
        try:
            running.start()
        except RuntimeError as error:
            raise Retryable(f"no thread is left for observer {self.name}: {error}") from error
        if self._clock.wait(running.done, self._bound_s):
            return running.answer()
        with self._lock:
            if not running.ended:
                self._abandoned.add(running)
        log.warning("observation timed out", observer=self.name, services=len(services))
        raise Retryable(f"observer {self.name} did not respond within {self._bound_s:g} s", code="deadline")

    def _end(self, call: _Call[Mapping[str, ObservedService]]) -> None:
        with self._lock:
            call.ended = True
            self._abandoned.discard(call)


class DeadlineEvidence:
    """An EvidenceSource that times out after `bound_s`, letting the action proceed without evidence.

    New calls are refused while `abandoned_max` abandoned ones are still running.
    """

    def __init__(self, clock: Clock, inner: EvidenceSource, *, bound_s: float = 1.0, abandoned_max: int = 4) -> None:
        self._clock = clock
        self._inner = inner
        self._bound_s = bound_s
        self._abandoned_max = abandoned_max
        self._lock = Lock()
        self._abandoned: set[_Call[Sequence[InstanceEvidence]]] = set()
        self.substrate = inner.substrate

    def capture(
        self, service: Service, only: frozenset[str] | None, *, lines_max: int, bytes_max: int
    ) -> Sequence[InstanceEvidence]:
        """See EvidenceSource. Raises Retryable on timeout."""
        with self._lock:
            if len(self._abandoned) >= self._abandoned_max:
                raise Retryable(f"{len(self._abandoned)} captures of {self.substrate} are hanging", code="deadline")
        running = _Call(
            f"capture-{service.name}",
            lambda: self._inner.capture(service, only, lines_max=lines_max, bytes_max=bytes_max),
            self._end,
        )
        try:
            running.start()
        except RuntimeError as error:
            raise Retryable(f"no thread is left for a capture of {service.name}: {error}") from error
        if self._clock.wait(running.done, self._bound_s):
            return running.answer()
        with self._lock:
            if not running.ended:
                self._abandoned.add(running)
        raise Retryable(f"the output of {service.name} could not be read within {self._bound_s:g} s", code="deadline")

    def _end(self, call: _Call[Sequence[InstanceEvidence]]) -> None:
        with self._lock:
            call.ended = True
            self._abandoned.discard(call)


class DeadlineChannel:
    """A Channel that times out after `bound_s`. A timed-out message may still arrive.

    A target with `abandoned_max` abandoned sends still running gets no new ones. This bounds thread use without
    affecting other targets.
    """

    def __init__(self, clock: Clock, inner: Channel, *, bound_s: float = 10.0, abandoned_max: int = 2) -> None:
        self._clock = clock
        self._inner = inner
        self._bound_s = bound_s
        self._abandoned_max = abandoned_max
        self._lock = Lock()
        self._abandoned: dict[str, set[_Call[str | None]]] = {}

    def send(self, target: Target, message: Message) -> str | None:
        """See Channel. Raises Retryable on timeout."""
        with self._lock:
            hanging = len(self._abandoned.get(target.name, ()))
        if hanging >= self._abandoned_max:
            raise Retryable(f"{target.name} has {hanging} messages hanging", code="deadline")
        running = _Call(
            f"message-{target.name}",
            lambda: self._inner.send(target, message),
            lambda call: self._end(target.name, call),
        )
        try:
            running.start()
        except RuntimeError as error:
            raise Retryable(f"no thread is left for a message to {target.name}: {error}") from error
        if self._clock.wait(running.done, self._bound_s):
            return running.answer()
        with self._lock:
            if not running.ended:
                self._abandoned.setdefault(target.name, set()).add(running)
        raise Retryable(f"{target.name} did not respond within {self._bound_s:g} s", code="deadline")

    def _end(self, name: str, call: _Call[str | None]) -> None:
        with self._lock:
            call.ended = True
            self._abandoned.get(name, set()).discard(call)


class DeadlineNotifier:
    """A Notifier with a timeout. A timed-out notice counts as undelivered and is retried.

    New notices are refused while an abandoned one is still running.
    """

    def __init__(self, clock: Clock, inner: Notifier, *, bound_s: float = 10.0) -> None:
        self._clock = clock
        self._inner = inner
        self._bound_s = bound_s
        self._hanging: _Call[bool] | None = None
        self.name = inner.name

    def notify(self, notice: Notice) -> bool:
        """See Notifier."""
        if self._hanging is not None and not self._hanging.done.is_set():
            return False
        running = _Call(f"notify-{self.name}", lambda: self._inner.notify(notice), lambda _: None)
        running.start()
        if self._clock.wait(running.done, self._bound_s):
            self._hanging = None
            return running.answer()
        self._hanging = running
        log.warning("notification timed out", notifier=self.name)
        return False

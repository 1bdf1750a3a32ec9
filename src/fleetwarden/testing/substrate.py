"""In-memory observer and actuator with fault injection.

A `Delivery` can make a call be refused, lose its response, arrive late or twice, or apply partially. The port contract
still holds: no effect exceeds the declared lateness, a refusal changes nothing, a call with a final acknowledgement is
not redelivered, and observations carry the caller's start time. `log` records the ground truth, for tests only.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from functools import partial
from threading import Event, RLock
from typing import Any

from fleetwarden.domain.actions import ActionRequest, Kind, Outcome
from fleetwarden.domain.errors import NotCalled, Retryable
from fleetwarden.domain.fleet import (
    InstanceStatus,
    ObservedInstance,
    ObservedService,
    Presence,
    Service,
    ServiceStatus,
)
from fleetwarden.domain.identifiers import JsonValue, Micros
from fleetwarden.domain.records import Record
from fleetwarden.domain.releases.versions import NOT_UP, ROLLOUTS
from fleetwarden.ports.actuation import ActuationCall
from fleetwarden.ports.evidence import InstanceEvidence
from fleetwarden.ports.system import Clock

type _Step = tuple[int, Callable[[], object]]  # the instance, and what happens to it
KINDS = frozenset({Kind.RESTART, Kind.SCALE, Kind.STOP, Kind.START, Kind.DEPLOY, Kind.ROLLBACK})


class Answer(StrEnum):
    """The response to the caller, if the request arrives in time."""

    OK = "ok"
    REFUSED = "refused"
    LOST = "lost"  # the caller times out


class Delivery(Record):
    """Fault plan for one call. By default it is executed immediately and acknowledged.

    `travel_s` delays the request, which stays in flight even if the caller dies. `lands=False` drops it. `doubled_s`
    redelivers it after that delay. `instances` stops the effect after that many instances. Arrival times are capped at
    the call's deadline plus the substrate's lateness.
    """

    answer: Answer = Answer.OK
    travel_s: float = 0.0
    lands: bool = True
    doubled_s: float | None = None
    instances: int | None = None


class Effect(Record):
    """A ground-truth log entry.

    `what` is called, refused, touched (one instance), landed (fully applied), missed (nothing to act on), cut (partly
    applied), not_up (a rollout hit a broken version), dropped (request lost) or answered (response in `detail`).

    `at` is monotonic time in seconds. `late` marks arrival after the caller stopped waiting.
    """

    at: float
    what: str
    key: str
    kind: str
    target: str
    params: Mapping[str, JsonValue]
    instance: int | None = None
    late: bool = False
    detail: str = ""


@dataclass(slots=True)
class _Instance:
    identity: str
    key: str
    started_at: Micros
    ready_at: float
    version: str = ""
    alive: bool = True
    well: bool = True


@dataclass(slots=True)
class _State:
    presence: Presence = Presence.NEVER_STARTED
    slots: dict[int, _Instance] = field(default_factory=dict)
    stop_key: str = ""
    version: str = ""  # last version started; the default for new instances
    writer: str = ""  # last external writer


@dataclass(slots=True, eq=False)
class _InFlight:
    """A request in flight."""

    due: float
    call: ActuationCall
    delivery: Delivery
    waited_for: bool
    arrived: bool = False
    end: str = ""  # how it ended: landed, cut, missed or not_up
    double: _InFlight | None = None  # its duplicate delivery


class FakeSubstrate:
    """Serves the services with a matching `substrate` ("" for those without a substrate block).

    `lateness_s`, `acknowledged_is_final` and `deadline_s` are its declared actuator properties. `start_s` is an
    instance's startup time. `deliver` returns each call's fault plan. `at` is called at every preemption point
    ("observe", "observed", "call", "effect", "sent", "answer"), where a test may block or raise. `told` receives each
    log entry.
    """

    simulates = False
    kinds: frozenset[str] = KINDS

    def __init__(
        self,
        clock: Clock,
        substrate: str = "",
        *,
        lateness_s: float | None = 0.0,
        acknowledged_is_final: bool = True,
        deadline_s: float = 5.0,
        start_s: float = 0.0,
        deliver: Callable[[ActuationCall], Delivery] | None = None,
        at: Callable[[str], None] | None = None,
        told: Callable[[Effect], None] | None = None,
    ) -> None:
        self.name = f"fake-{substrate or 'injected'}"
        self.substrate = substrate
        self.substrates = frozenset({substrate})
        self.lateness_s = lateness_s
        self.acknowledged_is_final = acknowledged_is_final
        self.start_s = start_s
        self.log: list[Effect] = []
        self.hidden: set[str] = set()  # left out of every observation
        self.blurred: set[str] = set()  # observed with unknown health
        self.failing = ""  # if set, observation fails with this reason
        self.broken: set[str] = set()  # versions whose instances end as soon as they are started
        self.said: dict[tuple[str, int], Sequence[str]] = {}  # the output of a service's slot
        self.mute = ""  # if set, capture fails with this reason
        self._clock = clock
        self._deadline_s = deadline_s
        self._deliver = deliver or (lambda _: Delivery())
        self._at = at or (lambda _: None)
        self._told = told or (lambda _: None)
        self._lock = RLock()
        self._states: dict[str, _State] = {}
        self._wire: list[_InFlight] = []
        self._made = 0
        self._never = Event()

    # ------------------------------------------------------------------------------------------------ observer
    def observe(self, services: Sequence[Service], at: Micros) -> Mapping[str, ObservedService]:
        self._at("observe")
        if self.failing:
            raise Retryable(f"{self.name} cannot be observed: {self.failing}")
        with self._lock:
            self.arrive()
            visible = [
                service
                for service in services
                if service.substrate == self.substrate and service.name not in self.hidden
            ]
            seen = {service.name: self._seen(service, at) for service in visible}
        self._at("observed")
        return seen

    def _seen(self, service: Service, at: Micros) -> ObservedService:
        state = self._state(service.name)
        instances = tuple(
            self._observed_instance(service.name, index, state.slots[index]) for index in sorted(state.slots)
        )
        ready = sum(instance.status is InstanceStatus.UP for instance in instances)
        starting = any(instance.status is InstanceStatus.STARTING for instance in instances)
        if service.name in self.blurred:
            status = ServiceStatus.UNKNOWN
        elif state.presence is not Presence.STARTED:
            status = ServiceStatus.DOWN
        elif ready == len(instances):
            status = ServiceStatus.UP
        else:
            status = ServiceStatus.DEGRADED if ready or starting else ServiceStatus.DOWN
        versions = {instance.version for instance in state.slots.values()} or {state.version}
        return ObservedService(
            name=service.name,
            observed_at=at,
            source=self.name,
            status=status,
            presence=state.presence,
            ready=ready,
            existing=sum(instance.alive for instance in state.slots.values()),
            total=len(instances),
            version=next(iter(versions)) if len(versions) == 1 else "",
            instances=instances,
            stop_key=state.stop_key,
            writer=state.writer,
        )

    def _observed_instance(self, name: str, index: int, instance: _Instance) -> ObservedInstance:
        if name in self.blurred:
            status = InstanceStatus.UNKNOWN
        elif not instance.alive or not instance.well:
            status = InstanceStatus.DOWN
        else:
            status = InstanceStatus.UP if self._clock.monotonic() >= instance.ready_at else InstanceStatus.STARTING
        return ObservedInstance(
            id=str(index),
            status=status,
            started_at=instance.started_at,
            identity=instance.identity,
            key=instance.key,
            version=instance.version,
        )

    # ------------------------------------------------------------------------------------------------ evidence
    def capture(
        self, service: Service, only: frozenset[str] | None, *, lines_max: int, bytes_max: int
    ) -> Sequence[InstanceEvidence]:
        """Implement `EvidenceSource.capture`, using `said` as each slot's output."""
        if self.mute:
            raise Retryable(f"{self.name} gives no evidence: {self.mute}")
        with self._lock:
            slots = sorted(self._state(service.name).slots.items())
            return [
                InstanceEvidence(
                    id=str(index),
                    status="alive" if instance.alive else "gone",
                    version=instance.version,
                    started_at=instance.started_at,
                    ended="" if instance.alive else "exited",
                    lines=tuple(line[-bytes_max:] for line in self.said.get((service.name, index), ()))[-lines_max:],
                )
                for index, instance in slots
                if only is None or str(index) in only
            ]

    # ------------------------------------------------------------------------------------------------ actuator
    def deadline_s(self, request: ActionRequest, service: Service) -> float:  # noqa: ARG002 - required by the port
        return self._deadline_s

    def refusal(self, request: ActionRequest, service: Service) -> str | None:
        if service.substrate != self.substrate:
            return f"{service.name} is not served by {self.name}"
        if request.kind in ROLLOUTS and not request.params.get("version"):
            return f"{request.kind} {service.name} needs the param 'version'"
        return None if request.kind in self.kinds else f"{request.kind} is not served by {self.name}"

    def actuate(self, call: ActuationCall) -> Outcome:
        self._note(call, "called")
        self._at("call")
        if self._clock.monotonic() >= call.deadline:
            self._note(call, "answered", detail="not_called")
            raise NotCalled(f"the deadline of {call.key} had passed before it started")
        try:
            delivery = self._deliver(call)
        except Exception:
            self._note(call, "answered", detail="exception")
            raise
        if delivery.doubled_s is not None and self.acknowledged_is_final:
            raise ValueError(f"{self.name} declares that an acknowledged call is not delivered again")
        if delivery.answer is Answer.REFUSED:
            self._note(call, "refused")
            outcome = Outcome(ok=False, code="refused", detail=f"{self.name} refuses")
        else:
            outcome = self._send(call, delivery)
        self._at("answer")
        self._note(call, "answered", detail="ok" if outcome.ok else outcome.code)
        return outcome

    def _send(self, call: ActuationCall, delivery: Delivery) -> Outcome:
        if not delivery.lands:
            self._note(call, "dropped")
            return _timed_out()
        pending = self._post(call, delivery, delivery.travel_s, waited_for=True)
        if delivery.doubled_s is not None:
            after_s = delivery.travel_s + delivery.doubled_s
            pending.double = self._post(call, delivery, after_s, waited_for=False)
        if delivery.travel_s > 0:
            self._at("sent")
            self._wait_for(pending, call.deadline)
        else:
            self._land(pending, pausing=True)
        pending.waited_for = False
        if not pending.arrived or delivery.answer is Answer.LOST:
            return _timed_out()
        if pending.end == "missed":
            return Outcome(ok=False, code="nothing_there", detail="there was nothing to act on")
        if pending.end == "cut":
            return Outcome(ok=False, code="partial", detail="it stopped part of the way")
        if pending.end == NOT_UP:
            return Outcome(ok=False, code="partial", detail="it did not come up", evidence={"failures": [NOT_UP]})
        started = self._state(call.request.target).version if call.request.kind == Kind.START else ""
        return Outcome(ok=True, detail="done", evidence={"version": started} if started else {})

    def _post(self, call: ActuationCall, delivery: Delivery, after_s: float, *, waited_for: bool) -> _InFlight:
        due = self._clock.monotonic() + after_s
        if self.lateness_s is not None:
            due = min(due, call.deadline + self.lateness_s)
        pending = _InFlight(due, call, delivery, waited_for)
        with self._lock:
            self._wire.append(pending)
        return pending

    def _wait_for(self, parcel: _InFlight, deadline: float) -> None:
        while not parcel.arrived:
            now = self._clock.monotonic()
            if now >= min(parcel.due, deadline):
                self.arrive()
                return
            self._clock.wait(self._never, min(parcel.due, deadline) - now)

    def arrive(self) -> None:
        """Deliver the in-flight requests that are due. Runs on every observation, and tests may call it."""
        if not self._wire:
            return
        with self._lock:
            now = self._clock.monotonic()
            for pending in [queued for queued in self._wire if queued.due <= now]:
                self._land(pending, pausing=False)

    @property
    def on_its_way(self) -> Sequence[str]:
        """Return the keys of in-flight requests, once per delivery."""
        with self._lock:
            return [pending.call.key for pending in self._wire]

    def _land(self, parcel: _InFlight, *, pausing: bool) -> None:
        with self._lock:
            if parcel not in self._wire:
                return
            self._wire.remove(parcel)
            call, late = parcel.call, not parcel.waited_for
            steps = self._steps(call)
            parcel.arrived = True
        limit = parcel.delivery.instances
        parcel.end = "landed" if steps else "missed"
        for done, (index, change) in enumerate(steps):
            if pausing and done:
                self._at("effect")  # between two instances: a caller in the same process can die here
            too_late = pausing and self._clock.monotonic() >= call.deadline
            if too_late or (limit is not None and done >= limit):
                parcel.end = "cut"
                break
            with self._lock:
                change()
                self._note(call, "touched", instance=index, late=late)
            if call.request.kind in ROLLOUTS and not self._states[call.request.target].slots[index].alive:
                parcel.end = NOT_UP
                break
        with self._lock:
            if parcel.end != "landed" and parcel.double in self._wire:
                self._wire.remove(parcel.double)  # a reported failure is final
        self._note(call, parcel.end, late=late)

    # ------------------------------------------------------------------------------------------------ effects
    def _steps(self, call: ActuationCall) -> list[_Step]:
        """Plan the call's changes, one per instance, in order."""
        state, params = self._state(call.request.target), call.request.params
        kind, key = call.request.kind, call.key
        named = "" if call.request.revision is None else call.request.revision.version

        def start(indexes: Iterable[int], version: str = named) -> list[_Step]:
            return [(index, partial(self._start, state, index, key, version)) for index in indexes]

        def end(indexes: Iterable[int]) -> list[_Step]:
            return [(index, partial(state.slots.pop, index)) for index in indexes]

        slots = sorted(state.slots)
        if kind in ROLLOUTS:
            version = str(params["version"])
            return start((i for i in slots if state.slots[i].version != version or not state.slots[i].alive), version)
        if kind == Kind.START:
            wanted = int(params.get("replicas", call.service.replicas))
            state.version = state.version or call.service.version
            return start(i for i in range(wanted) if i not in state.slots or not state.slots[i].alive)
        if kind == Kind.RESTART:
            chosen = slots if "replica" not in params else [int(params["replica"])]
            return start(index for index in chosen if index in state.slots)
        if kind == Kind.SCALE:
            wanted = int(params["replicas"])
            more = start(index for index in range(wanted) if index not in state.slots)
            return more + end(index for index in reversed(slots) if index >= wanted)
        assert kind == Kind.STOP
        *others, last = slots or [-1]  # with the last one gone it is stopped
        return [*end(others), (last, partial(self._stopped, state, last, key))]

    def _start(self, state: _State, index: int, key: str, version: str = "") -> None:
        """Start an instance in the slot. The version defaults to the slot's, then to the last one started."""
        self._made += 1
        previous = state.slots[index].version if index in state.slots else state.version
        state.version = version or previous
        state.presence, state.stop_key = Presence.STARTED, ""
        state.slots[index] = _Instance(
            identity=f"{self.name}-{self._made}",
            key=key,
            started_at=self._clock.now(),
            ready_at=self._clock.monotonic() + self.start_s,
            version=version or previous,
            alive=(version or previous) not in self.broken,
        )

    @staticmethod
    def _stopped(state: _State, last: int, key: str) -> None:
        state.slots.pop(last, None)
        state.presence, state.stop_key = Presence.STOPPED_BY_US, key

    def _note(self, call: ActuationCall, what: str, **more: Any) -> None:
        request = call.request
        line = Effect(
            at=self._clock.monotonic(),
            what=what,
            key=call.key,
            kind=request.kind,
            target=request.target,
            params=request.params,
            **more,
        )
        self.log.append(line)
        self._told(line)

    # -------------------------------------------------------------------------------------------- test controls
    def boot(self, name: str, replicas: int = 1, *, key: str = "", version: str = "") -> None:
        """Set the service up as running, as if started under `key`."""
        with self._lock:
            for index in range(replicas):
                self._start(self._state(name), index, key, version)

    def versions(self, name: str) -> Mapping[int, str]:
        """Return the actual version of each slot."""
        with self._lock:
            return {index: instance.version for index, instance in sorted(self._state(name).slots.items())}

    def scaled(self, name: str, replicas: int, *, by: str = "") -> None:
        """Simulate an external scale."""
        with self._lock:
            state = self._state(name)
            for index in range(replicas):
                if index not in state.slots:
                    self._start(state, index, "")
            for index in [slot for slot in state.slots if slot >= replicas]:
                del state.slots[index]
            state.presence, state.writer = Presence.STARTED, by

    def stopped(self, name: str, *, by: str = "") -> None:
        """Simulate an external stop."""
        with self._lock:
            state = self._state(name)
            state.slots.clear()
            state.presence, state.stop_key, state.writer = Presence.STOPPED_BY_OTHER, "", by

    def deployed(self, name: str, version: str, *, by: str = "") -> None:
        """Simulate an external version change that keeps the instances running."""
        with self._lock:
            state = self._state(name)
            state.version, state.writer = version, by
            for instance in state.slots.values():
                instance.version = version

    def crash(self, name: str, index: int) -> bool:
        """Kill one instance; returns whether there was a live one.  Its slot stays."""
        return self._change(name, index, lambda instance: instance.alive, alive=False)

    def revive(self, name: str, index: int) -> bool:
        """Simulate an external restart of a dead instance, in the same slot and under the same key."""
        with self._lock:
            state = self._state(name)
            instance = state.slots.get(index)
            if instance is None or instance.alive:
                return False
            self._start(state, index, instance.key)
            return True

    def sicken(self, name: str, index: int) -> bool:
        """Let a live instance fail its health check."""
        return self._change(name, index, lambda instance: instance.alive, well=False)

    def heal(self, name: str, index: int) -> bool:
        """Make an unhealthy instance recover."""
        return self._change(name, index, lambda instance: not instance.well, well=True)

    def instances(self, name: str) -> Mapping[int, bool]:
        """Return whether each slot is actually alive and healthy."""
        with self._lock:
            return {
                index: instance.alive and instance.well for index, instance in sorted(self._state(name).slots.items())
            }

    def presence(self, name: str) -> Presence:
        """Return the service's actual presence."""
        with self._lock:
            return self._state(name).presence

    def _change(self, name: str, index: int, if_: Callable[[_Instance], bool], **to: bool) -> bool:
        with self._lock:
            instance = self._state(name).slots.get(index)
            if instance is None or not if_(instance):
                return False
            for attribute, value in to.items():
                setattr(instance, attribute, value)
            return True

    def _state(self, name: str) -> _State:
        return self._states.setdefault(name, _State())


def _timed_out() -> Outcome:
    return Outcome(ok=False, unknown_outcome=True, code="timeout", detail="no response before the deadline")

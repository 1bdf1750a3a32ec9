"""An in-memory substrate whose replicas are replaced in steps, like processes or, with `creates`, like containers."""

import math
from collections import defaultdict
from dataclasses import dataclass
from itertools import count
from threading import RLock

from fleetwarden.domain.actions import Kind, Outcome, Revision
from fleetwarden.domain.fleet import InstanceStatus, ObservedInstance, ObservedService, Presence, ServiceStatus
from fleetwarden.domain.reasons import untyped
from fleetwarden.domain.reconciliation.recovery import judge
from fleetwarden.domain.rollout_state import Halt, Verb
from fleetwarden.domain.rollouts import steps, views
from fleetwarden.domain.rollouts.views import Life
from fleetwarden.domain.specs.rollout import START_FIRST
from fleetwarden.testing.substrate import KINDS

READY_WITHIN_S = 10.0


@dataclass(frozen=True)
class Behaviour:
    """How the copies of a version behave, in seconds."""

    boot_s: float = 1.0
    exit_s: float = 0.5  # after a request to stop
    crash_s: float = math.inf  # after their start


@dataclass(eq=False)
class Copy:
    identity: str
    revision: Revision
    key: str
    started_at: int | None = None
    ready_at: float = math.inf
    ends_at: float = -math.inf
    draining: bool = False


@dataclass(eq=False)
class Slot:
    main: Copy
    spare: Copy | None = None

    @property
    def copies(self):
        return [self.main] if self.spare is None else [self.main, self.spare]


class SteppedSubstrate:
    """Its own provider, observer, actuator and stepper. `started` lists every start as (service, slot, version)."""

    kinds, simulates, lateness_s, acknowledged_is_final, in_process = KINDS, False, 0.0, True, True
    evidence, judge = None, staticmethod(judge)

    def __init__(self, clock, name="process", *, creates=False):
        self.clock, self.creates = clock, creates
        self.name = self.substrate = name
        self.substrates = frozenset({name})
        self.observer = self.actuator = self.stepper = self
        self.behaviours = defaultdict(Behaviour)
        self.slots = defaultdict(dict)
        self.started = []
        self.pull_s = 2.0
        self.healthy = True  # false in an outage that fails every health check
        self._stored = defaultdict(list)
        self._stop_keys = {}
        self._prepared = {}
        self._serial = count(1)
        self._lock = RLock()

    def open(self, _context):
        return self

    def close(self):
        pass

    def unmanaged(self, _known):
        return {}

    def is_alive(self, copy):
        return self.clock.monotonic() < copy.ends_at

    def is_ready(self, copy):
        return self.healthy and copy.ready_at <= self.clock.monotonic() < copy.ends_at

    def serves(self, copy):
        return self.is_ready(copy) and not copy.draining

    def serving(self, name):
        """The version of each copy that takes requests."""
        with self._lock:
            copies = [copy for _, slot in sorted(self.slots[name].items()) for copy in slot.copies]
        return [copy.revision.version for copy in copies if self.serves(copy)]

    def reached(self, name, version):
        """The slots in which that version has ever run."""
        return {slot for service, slot, started in self.started if (service, started) == (name, version)}

    def crash(self, copy):
        copy.ends_at = min(copy.ends_at, self.clock.monotonic())

    def launch(self, name, index, revision, key=""):
        """Replace whatever runs in the slot."""
        with self._lock:
            self.slots[name][index] = Slot(self._run(name, index, self._create(revision, key)))

    def _create(self, revision, key):
        return Copy(f"copy-{next(self._serial)}", revision, key)

    def _run(self, name, index, copy):
        now, behaviour = self.clock.monotonic(), self.behaviours[copy.revision.version]
        copy.identity, copy.started_at, copy.draining = f"copy-{next(self._serial)}", self.clock.now(), False
        copy.ready_at, copy.ends_at = now + behaviour.boot_s, now + behaviour.crash_s
        self.started.append((name, index, copy.revision.version))
        self._stored[name] = list(dict.fromkeys([copy.revision, *self._stored[name]]))
        return copy

    def _life(self, copy):
        if copy.started_at is None:
            return Life.PENDING
        if not self.is_alive(copy):
            return Life.EXITED
        if self.is_ready(copy):
            return Life.READY
        booting = self.clock.monotonic() < copy.ready_at and self.clock.now() - copy.started_at < READY_WITHIN_S * 1e6
        return Life.STARTING if booting else Life.UNHEALTHY

    def observe(self, services, at):
        with self._lock:
            return {each.name: self._observed(each.name, at) for each in services if each.substrate == self.name}

    def _observed(self, name, at):
        statuses = {Life.READY: InstanceStatus.UP, Life.STARTING: InstanceStatus.STARTING}
        shown = {index: max(slot.copies, key=self.serves) for index, slot in sorted(self.slots[name].items())}
        instances = tuple(
            ObservedInstance(
                id=str(index),
                status=statuses.get(self._life(copy), InstanceStatus.DOWN),
                version=copy.revision.version,
                definition=copy.revision.definition,
                started_at=copy.started_at,
                identity=copy.identity,
                key=copy.key,
                start_grace_s=READY_WITHIN_S * (self._life(copy) is Life.STARTING),
            )
            for index, copy in shown.items()
        )
        ready = sum(each.status is InstanceStatus.UP for each in instances)
        down = all(each.status is InstanceStatus.DOWN for each in instances)
        partly = ServiceStatus.UP if ready == len(instances) else ServiceStatus.DEGRADED
        idle = Presence.STOPPED_BY_US if name in self._stop_keys else Presence.NEVER_STARTED
        versions = {each.version for each in instances or self._stored[name][:1]}
        return ObservedService(
            name=name,
            observed_at=at,
            source=self.name,
            status=ServiceStatus.DOWN if down else partly,
            presence=Presence.STARTED if instances else idle,
            ready=ready,
            existing=sum(map(self.is_alive, shown.values())),
            total=len(instances),
            version=versions.pop() if len(versions) == 1 else "",
            instances=instances,
            stop_key="" if instances else self._stop_keys.get(name, ""),
            revisions=tuple(self._stored[name]),
        )

    def deadline_s(self, _request, _service):
        return 5.0

    def refusal(self, _request, _service):
        return None

    def actuate(self, call):
        request, name = call.request, call.request.target
        assert not steps.is_rolling(request), "a rollout must come in steps"
        with self._lock:
            slots = self.slots[name]
            if request.kind == Kind.RESTART:
                index = int(request.params["replica"])
                self.launch(name, index, request.revision or slots[index].main.revision, call.key)
                return Outcome(ok=True)
            wanted = 0 if request.kind == Kind.STOP else request.params.get("replicas", call.service.replicas)
            for index in range(wanted):
                if index not in slots or (request.kind == Kind.START and not self.is_alive(slots[index].main)):
                    self.launch(name, index, request.revision, call.key)
            for index in [index for index in slots if index >= wanted]:
                del slots[index]
                self._stop_keys[name] = call.key
            if not wanted and request.revision is not None:  # the one that it comes back in
                self._stored[name] = list(dict.fromkeys([request.revision, *self._stored[name]]))
        return Outcome(ok=True)

    def copies_of(self, slot, key):
        """The old copy, and the one that this action has made."""
        new = next((copy for copy in slot.copies if copy.key == key), None)
        return None if new is slot.main else slot.main, new

    def view(self, call, rollout):
        service, request = call.service, call.request
        with self._lock:
            slots = sorted(self.slots[service.name].items())
            replicas = tuple(self._replica(call, rollout, str(index), slot) for index, slot in slots)
        pulls = self.creates and request.kind == Kind.DEPLOY
        prepared = not pulls or self._prepared.get(call.key, math.inf) <= self.clock.monotonic()
        return views.View(
            replicas=replicas,
            failure=None if replicas else Halt(code="not_started", reason=untyped(f"{service.name} is not started")),
            prepared=prepared,
            preparing="pulling" if call.key in self._prepared and not prepared else "",
            start_first=service.rollout.order == START_FIRST,
            stop_grace_s=10.0 if service.process is None else service.process.stop_grace_s,
            drain_s=1.0,
            ready_within_s=READY_WITHIN_S,
        )

    def _replica(self, call, rollout, name, slot):
        old, new = self.copies_of(slot, call.key)
        wanted = call.request.revision

        def shown(copy):
            return copy and views.Copy(life=self._life(copy), identity=copy.identity, checked=True, drains=True)

        return views.Replica(
            id=name,
            old=shown(old),
            new=shown(new),
            current=wanted is None or wanted.matches((new or old).revision),
            creates=self.creates,
            leftover=new is None and (slot.spare is not None or (slot.main.draining and name != rollout.replica)),
        )

    def keep(self, running):
        pass

    def perform(self, call, rollout):
        with self._lock:
            if rollout.step.verb is Verb.PREPARE:
                self._prepared.setdefault(call.key, self.clock.monotonic() + self.pull_s)
            elif (slot := self.slots[call.service.name].get(int(rollout.replica))) is None:
                return Outcome(ok=False, code="target_changed", detail="the replica was removed")
            else:
                self._change(call, rollout, slot)
        return Outcome(ok=True)

    def _change(self, call, rollout, slot):
        name, index, step = call.service.name, int(rollout.replica), rollout.step
        old, new = self.copies_of(slot, call.key)
        if step.verb in (Verb.CREATE, Verb.START) and new is None:
            new = self._create(call.request.revision or old.revision, call.key)
            setattr(slot, "spare" if self.creates or rollout.start_first else "main", new)
        chosen = new if step.new else old
        match step.verb:
            case Verb.START if new.started_at is None:
                self._run(name, index, new)
            case Verb.DRAIN:
                chosen.draining = True
            case Verb.STOP:
                exits_at = self.clock.monotonic() + self.behaviours[chosen.revision.version].exit_s
                chosen.draining, chosen.ends_at = True, min(chosen.ends_at, exits_at)
            case Verb.KILL:
                self.crash(chosen)
            case Verb.COMMIT if new is not None:
                slot.main, slot.spare = new, None
            case Verb.RESTORE:
                if slot.spare is not None and self.is_alive(slot.spare) and not self.is_alive(slot.main):
                    slot.main = slot.spare
                slot.spare, slot.main.draining = None, False
                if rollout.stopped_old and not self.is_alive(slot.main):
                    self._run(name, index, slot.main)

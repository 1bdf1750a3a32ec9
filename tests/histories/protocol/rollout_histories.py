"""Seeded histories of rollouts in steps. `python -m tests.histories.protocol.rollout_histories SEED [END]` plays them.

At each preemption point of a rollout's turn, the plane may be killed or stall until another takes over, its other
passes may run, and an operator may act. The invariants are checked against the substrate's true state.
"""

import math
import sys
import tempfile
from collections import Counter, defaultdict
from contextlib import closing, suppress
from pathlib import Path
from random import Random

from structlog.testing import capture_logs

from fleetwarden.controllers.execution.recovery import take_over_from
from fleetwarden.domain.actions import Kind, Outcome
from fleetwarden.domain.errors import Conflict, NotCalled, OutcomeUnknown, Refused, Retryable, StoreUnavailable
from fleetwarden.domain.lifecycles import OPEN_RECORDS, OldCopy, OutboxState
from fleetwarden.domain.rollout_state import Verb
from tests.histories.protocol.stepped_site import PASSES, SteppedSite
from tests.histories.protocol.stepped_substrate import Behaviour

TICKS = 30
BAD = (Behaviour(boot_s=math.inf), Behaviour(crash_s=0.2), Behaviour(crash_s=6.0))
LOST = Outcome(ok=False, unknown_outcome=True, code="timeout", detail="no response")


class Killed(BaseException):
    """Unwinds the turn of a plane that has died."""


class Connection:
    """One plane's store and substrate, with their preemption points and faults."""

    def __init__(self, history):
        self._history, self.holder = history, ""
        self.observer, self.actuator, self.stepper = history.substrate, self, self

    def __getattr__(self, name):
        return getattr(self._history.store if hasattr(self._history.store, name) else self._history.substrate, name)

    def open(self, _context):
        return self

    def close(self):
        pass

    def transact(self, name, fn):
        history = self._history
        if not name.startswith("step_"):
            return history.store.transact(name, fn)
        history.preempt(f"before {name}")
        if history.happens("store fails", 0.01):
            raise StoreUnavailable("nothing was kept")
        value = history.store.transact(name, lambda tx: history.audit_commit(self.holder, tx, fn(tx)))
        if history.happens("commit response lost", 0.01):
            raise OutcomeUnknown("the connection was lost during COMMIT")
        history.preempt(f"after {name}")
        return value

    def view(self, call, rollout):
        if self._history.happens("unobservable", 0.01):
            raise Retryable("no response")
        view = self._history.substrate.view(call, rollout)
        # Once a copy is being retired, a crash of the other copy comes too late.
        if rollout.has_new_copy and rollout.replacement.old is OldCopy.SERVING:
            self._history.crashed.clear()
        self._history.preempt("after the view")
        return view

    def keep(self, running):
        pass

    def perform(self, call, rollout):
        history = self._history
        history.audit_fence(self.holder, call, rollout)
        history.preempt("within a step", may_stall=False)
        if history.happens("not called", 0.01):
            raise NotCalled("no connection")
        if history.happens("request lost", 0.02):
            return LOST
        outcome = history.audited_step(call, rollout)
        history.preempt("after the effect")
        return LOST if history.happens("response lost", 0.03) else outcome

    def actuate(self, call):
        self._history.audit_action(call)
        return self._history.substrate.actuate(call)


class RolloutHistory(SteppedSite):
    """`findings` are the violated invariants, and `counts` what has happened."""

    def __init__(self, folder, seed):
        self.random, self.calm, self.preempted = Random(seed), True, False
        self.findings, self.trace, self.counts = [], [], Counter()
        self.crashed, self.performed, self.touched = set(), set(), defaultdict(set)
        self.fenced, self.ended, self.holds = {}, set(), {}
        self.order = ("start-first", "stop-first")[seed % 2]
        super().__init__(folder, DEPLOY_WATCH_WINDOW="20", DEPLOY_WATCH_POLL="4", FLEET_STORM_MIN="100")
        self.substrate.creates = seed % 4 >= 2

    def new_plane(self):
        connection = Connection(self)
        plane = super().new_plane(connection, connection)
        connection.holder = plane.holder
        return plane

    def note(self, text):
        self.trace.append(f"{self.clock.monotonic():7.1f} {text}")

    def require(self, holds, invariant):
        if not holds:
            self.findings.append(invariant)
            self.note(f"VIOLATED: {invariant}")

    def happens(self, what, chance):
        if self.calm or self.random.random() >= chance:
            return False
        self.counts[what] += 1
        self.note(what)
        return True

    def preempt(self, point, *, may_stall=True):
        if self.preempted:
            return
        self.preempted = True
        try:
            if self.happens(f"killed {point}", 0.012):
                raise Killed
            if may_stall and self.happens("stalled until another plane took over", 0.004):
                self._replace_plane(after_s=90)
                self.tick()
            elif self.happens("operator within a turn", 0.02):
                self._disturb()
                self._passes()
        finally:
            self.preempted = False

    def _replace_plane(self, after_s):
        self.turns.clear()
        self.clock.advance(after_s)
        self.plane = self.new_plane()

    def _passes(self):
        for name in PASSES:
            self.plane.tick(name)

    def tick(self, seconds=1.0):
        self.clock.advance(seconds)
        self._passes()
        try:
            while self.turns:
                self.turns.pop(0)()
        except Killed:
            dead = [self.plane.holder]
            self._replace_plane(after_s=1)
            self.store.transact("take_over", lambda tx: take_over_from(tx, dead, {}))

    def audit_commit(self, holder, tx, value):
        """Note who fenced each step, and that it begins no replica that it must not."""
        record = tx.outbox.rollout_of("web")
        if record is None or record.rollout.step is None or (record.key, record.rollout.steps) in self.fenced:
            return value
        rollout = record.rollout
        self.fenced[record.key, rollout.steps] = holder
        self.require(holder == self.plane.holder, "one writer: a plane fenced a step without the lease")
        if rollout.replica and rollout.replica not in self.touched[record.key]:
            self.require(record.key not in self.ended and not rollout.halt, "a halted release reached another replica")
            self.require(not self.holds.keys() & {"frozen", record.key}, "a held rollout reached another replica")
            self.touched[record.key].add(rollout.replica)
        return value

    def audit_fence(self, holder, call, rollout):
        step = call.key, rollout.steps
        record, now = self.store.read(lambda tx: (tx.outbox.by_key(call.key), tx.now()))
        stored = record.state is OutboxState.RUNNING and not record.idle and record.rollout.step == rollout.step
        self.require(stored and self.fenced.get(step) == holder and now < record.horizon_at, "a step without its fence")
        self.require(step not in self.performed, "a step was made twice")
        self.performed.add(step)

    def audit_action(self, call):
        rollout, request = self.rollout(), call.request
        self.note(f"{request.kind} {dict(request.params)}")
        if rollout is not None:
            self.counts[f"{request.kind} in a rollout"] += 1
            self.require(rollout.step is None, "one writer: an action ran beside a step")
            self.require(str(request.params.get("replica")) != rollout.replica, "one writer: a repair of its replica")

    def audited_step(self, call, rollout):
        substrate, slots = self.substrate, self.substrate.slots["web"]
        before = {index for index, slot in slots.items() if any(map(substrate.serves, slot.copies))}
        outcome = substrate.perform(call, rollout)
        self.counts[rollout.step.verb.value] += 1
        self.note(
            f"{call.request.kind} {call.key[:6]} #{rollout.replica} {rollout.step.name}: {substrate.serving('web')}"
        )
        extra = sum(max(0, sum(map(substrate.is_alive, slot.copies)) - 1) for slot in slots.values())
        self.require(extra <= (self.order == "start-first"), "more extra copies than the order allows")
        for index in before - self.crashed:
            crashes = any(
                math.isfinite(substrate.behaviours[each.revision.version].crash_s) for each in slots[index].copies
            )
            serves = any(map(substrate.serves, slots[index].copies))
            allowed = self.order == "stop-first" and str(index) == rollout.replica
            self.require(serves or crashes or allowed, "start-first took a ready replica away")
        if rollout.step.verb is Verb.COMMIT:
            self.require(not slots[int(rollout.replica)].spare, "a commit left two copies")
        return outcome

    def _disturb(self):
        choices = {
            "crash": 4,
            "scale": 2,
            "freeze": 2,
            "command": 5,
            "release": 1,
            "restart": 1,
            "rollback": 1,
            "stop": 0.5,
        }
        [what] = self.random.choices(list(choices), list(choices.values()))
        self.note(f"-- {what}")
        with suppress(Conflict, Refused):
            getattr(self, f"_{what}")()

    def _crash(self):
        if slots := sorted(self.substrate.slots["web"].items()):
            index, slot = self.random.choice(slots)
            self.substrate.crash(self.random.choice(slot.copies))
            self.crashed.add(index)

    def _scale(self):
        self.declare("web", replicas=max(1, self.services["web"]["replicas"] + self.random.choice((1, 1, -1))))

    def _freeze(self):
        self.freeze()
        self.holds["frozen"] = self.clock.monotonic()

    def _command(self):
        command = self.random.choice(("pause", "promote", "promote", "abort"))
        record = self.store.read(lambda tx: tx.outbox.rollout_of("web"))
        self.note(self.command(command))
        self.counts[command] += 1
        if record is not None and command == "abort":
            self.ended.add(record.key)
        elif record is not None and command == "pause":
            self.holds[record.key] = self.clock.monotonic()
        elif record is not None:
            self.holds.pop(record.key, None)

    def _release(self):
        self.declare("web", version="2" if self.services["web"]["version"] == "1" else "3")

    def _restart(self):
        self.propose("restart")

    def _rollback(self):
        self.propose("rollback", version="1")

    def _stop(self):
        self.declare("web", desired="stopped")
        self.holds["stopped"] = self.clock.monotonic()

    def _lift_holds(self, after_s):
        for hold, since in list(self.holds.items()):
            if self.clock.monotonic() >= since + after_s:
                del self.holds[hold]
                self.note(f"-- no longer {hold[:7]}")
                if hold == "frozen":
                    self.thaw()
                elif hold == "stopped":
                    self.declare("web", desired=None)
                elif (record := self.store.read(lambda tx: tx.outbox.rollout_of("web"))) and record.key == hold:
                    with suppress(Conflict):
                        self.command("resume")

    def _is_settled(self):
        """A scale-up may stay open if only quarantined versions run, since no new replica gets one."""
        slots = self.substrate.slots["web"].values()
        single = all(slot.spare is None and self.substrate.serves(slot.main) for slot in slots)
        missing = self.services["web"]["replicas"] - len(slots)
        return (
            single
            and (
                not missing or (slots and missing > 0 and set(self.substrate.serving("web")) <= set(self.quarantined()))
            )
            and not any(each.state in OPEN_RECORDS for each in self.records())
            and self.store.read(lambda tx: tx.watches.running("web")) is None
        )

    def play(self):
        random, behaviours = self.random, self.substrate.behaviours
        behaviours["1"] = Behaviour(exit_s=random.choice((0.5, 0.5, math.inf)))
        behaviours["2"] = random.choice((*BAD, *[Behaviour()] * 4))
        pace = random.choice(({}, {"steps": [1], "pause_s": 10}, {"steps": [1, "75%"], "pause_s": 4}))
        self.running(replicas=random.choice((1, 2, 3, 3)), rollout={"order": self.order, **pace})
        self.note(f"{self.services['web']} {dict(behaviours)} creates={self.substrate.creates}")
        random.choice((self._release, self._release, self._release, self._restart))()
        self.calm = False
        for _ in range(TICKS):
            self.tick(random.choice((0.5, 1, 3)))
            self._lift_holds(after_s=8)
            if self.happens("operator between turns", 0.2):
                self._disturb()
        self.calm = True
        self._lift_holds(after_s=0)
        for _ in range(100):
            self.tick(10)
            if self._is_settled():
                break
        self.require(self._is_settled(), "a replica is lost or doubled at the end")
        bad = behaviours["2"] in BAD
        self.require(not (bad and "2" in self.substrate.serving("web")), "a bad version runs at the end")
        self.counts.update(
            f"{each.request.kind} {each.state}" for each in self.records() if each.request.kind != Kind.START
        )

    def report(self):
        return "\n".join([*self.trace, *self.notices(), f"findings: {self.findings}"])


def play(seed, *, traced=False):
    """The findings and counts of one history, and its trace if there are findings."""
    with (
        tempfile.TemporaryDirectory() as folder,
        capture_logs() as logs,
        closing(RolloutHistory(Path(folder), seed)) as history,
    ):
        history.play()
        for entry in logs:
            history.require(not entry.get("exc_info"), f"unexpected exception: {entry}")
        return history.findings, history.counts, history.report() if history.findings or traced else ""


if __name__ == "__main__":
    first, *end = map(int, sys.argv[1:])
    for number in range(first, end[0] if end else first + 1):
        found, _, report = play(number, traced=not end)
        sys.stdout.write(f"{number}: {sorted(set(found))}\n" * bool(found) if end else f"{report}\n")
        sys.stdout.flush()

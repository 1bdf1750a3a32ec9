"""A deterministic scheduler: many real threads, of which a seed picks the one that runs.

A thread yields only at `pause` and `block`, which the fakes call at each port. It then picks its successor and hands
over directly, so each step costs one context switch and a history repeats exactly. Simulated time advances a little at
each step, and jumps when all threads wait.
"""

import os
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from random import Random
from threading import Event, Lock, Thread

from fleetwarden.domain.identifiers import SECOND, Micros

__all__ = ["Dead", "Scheduler", "SimClock", "Task", "on_one_processor"]

STEPS_MAX = 50_000  # a longer history is taken not to terminate
START: Micros = 1_800_000_000 * SECOND


class Dead(BaseException):
    """Unwinds the threads of a process that was killed; no product code may catch it."""


class SimClock:
    """The Clock port on simulated time. Only the scheduler advances it."""

    def __init__(self) -> None:
        self.elapsed: Micros = 0
        self.offset: Micros = START
        self._scheduler: Scheduler | None = None

    def belongs_to(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler

    def now(self) -> Micros:
        return self.offset + self.elapsed

    def monotonic(self) -> float:
        return self.elapsed / SECOND

    def wait(self, event: Event, timeout_s: float) -> bool:
        assert self._scheduler is not None
        self._scheduler.block(event, timeout_s)
        return event.is_set()


@contextmanager
def on_one_processor() -> Iterator[None]:
    """Pin the threads to one processor, which makes handovers much cheaper.

    Threads that start meanwhile inherit it. Parallel test workers use different processors.
    """
    if not hasattr(os, "sched_setaffinity"):
        yield
        return
    allowed = os.sched_getaffinity(0)
    worker = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw") or 0)
    os.sched_setaffinity(0, {sorted(allowed)[worker % len(allowed)]})
    try:
        yield
    finally:
        os.sched_setaffinity(0, allowed)


class Task:
    """One actor's thread.  `owner` is the process that it belongs to; killing that process discards it."""

    def __init__(self, name: str, owner: str) -> None:
        self.name = name
        self.owner = owner
        self.turn = Lock()
        self.turn.acquire()
        self.ended = Lock()
        self.ended.acquire()
        self.done = False
        self.dead = False
        self.reaped = False  # the running task waits for this one to end
        self.asleep_until: Micros = 0  # wake-up time
        self.waits_for: Event | None = None  # wake-up event; whichever comes first
        self.at = "start"


class Scheduler:
    """Runs tasks one at a time.

    `note(task, point)` is called at every step. So is `between(task, point)`, before the next task is chosen and while
    no other runs. `idle()` is called when all tasks wait, before time jumps; it may wake a task but must not kill one.
    `over()` ends the run.
    """

    def __init__(
        self,
        rng: Random,
        clock: SimClock,
        *,
        note: Callable[[str, str], None],
        between: Callable[[Task, str], None],
        over: Callable[[], bool],
        idle: Callable[[], None],
    ) -> None:
        self.rng = rng
        self.clock = clock
        self.steps = 0
        self.failures: list[str] = []
        self._note, self._between, self._over, self._idle = note, between, over, idle
        self._tasks: list[Task] = []
        self._current: Task | None = None
        self._ending = False
        self._finished = Lock()
        self._finished.acquire()
        clock.belongs_to(self)

    @property
    def current(self) -> Task:
        assert self._current is not None
        return self._current

    def tasks(self, owner: str) -> list[Task]:
        return [task for task in self._tasks if task.owner == owner and not task.done]

    def spawn(self, name: str, owner: str, run: Callable[[], object]) -> Task:
        """Add an actor; it first runs when it is chosen."""
        task = Task(name, owner)
        self._tasks.append(task)
        Thread(target=self._life, args=(task, run), name=name, daemon=True).start()
        return task

    def run(self) -> None:
        """Run the actors until `over()`, then discard the remaining ones."""
        self._hand_over()
        self._finished.acquire()
        self._current = None
        self.kill(lambda _: True)

    def pause(self, point: str) -> None:
        """Yield to other tasks. Raises Dead if this task's process was killed."""
        me = self._living()
        me.at = point
        self._pass_on(me, point)

    def block(self, event: Event, timeout_s: float) -> None:
        """Wait for the event or the time, while others run."""
        me = self._living()
        me.at = "wait"
        me.waits_for, me.asleep_until = event, self.clock.elapsed + max(1, round(timeout_s * SECOND))
        self._pass_on(me, "wait")
        me.waits_for = None

    def stall(self, task: Task, seconds: float) -> None:
        """Suspend a task for that long, whatever it waits for."""
        task.waits_for, task.asleep_until = None, self.clock.elapsed + round(seconds * SECOND)

    def kill(self, which: Callable[[Task], bool]) -> None:
        """Discard tasks where they are. If the caller is among them, it ends at its next yield."""
        me = self._current
        for task in [task for task in self._tasks if not task.done and which(task)]:
            task.dead = True
            if task is not me:
                task.reaped = True
                self._current = task
                task.turn.release()
                task.ended.acquire()
        self._current = me
        self._tasks = [task for task in self._tasks if not task.done]

    def _living(self) -> Task:
        me = self.current
        if me.dead:
            raise Dead
        return me

    def _pass_on(self, me: Task, point: str) -> None:
        self.steps += 1
        self._note(me.name, point)
        self.clock.elapsed += self._moment()
        self._between(me, point)
        if not me.dead and self._hand_over() is not me:
            me.turn.acquire()
        if me.dead:
            raise Dead

    def _moment(self) -> Micros:
        """The duration of a step: usually tiny, sometimes long enough to pass a deadline."""
        draw = self.rng.random()
        if draw < 0.95:
            return 1 + int(draw * 5_000)
        return 1 + int(self.rng.random() ** 3 * 1_500_000)

    def _hand_over(self) -> Task | None:
        """Run the next task. None ends the run and resumes `run`."""
        if self.steps > STEPS_MAX:
            self.failures.append(f"no end after {STEPS_MAX} steps")
        to = None if self._ending or self.steps > STEPS_MAX or self._over() else self._choose()
        if to is None:
            self._ending = True
            self._finished.release()
        elif to is not self._current:
            self._current = to
            to.turn.release()
        return to

    def _choose(self) -> Task | None:
        """Pick the next task by the seed. If all wait, advance time to the earliest wake-up."""
        now = self.clock.elapsed
        ready = self._ready(now)
        if not ready:
            self._idle()
            ready = self._ready(now)
        if not ready:
            times = [task.asleep_until for task in self._tasks if not task.done]
            if not times:
                self.failures.append("nobody is left to run")
                return None
            self.clock.elapsed = now = min(times)
            ready = self._ready(now)
        return ready[int(self.rng.random() * len(ready))] if len(ready) > 1 else ready[0]

    def _ready(self, now: Micros) -> list[Task]:
        """The runnable tasks. Inlined, because it runs at every step."""
        return [
            task
            for task in self._tasks
            if not task.done
            and (task.asleep_until <= now or ((event := task.waits_for) is not None and event.is_set()))
        ]

    def _life(self, task: Task, run: Callable[[], object]) -> None:
        task.turn.acquire()
        try:
            if not task.dead:
                run()
        except Dead:
            pass
        except BaseException:  # noqa: BLE001 - whatever an actor did not expect is a finding of this history
            self.failures.append(f"{task.name} failed: {traceback.format_exc()}")
        task.done = True
        if not task.reaped:
            self._tasks.remove(task)
            self._hand_over()
        task.ended.release()

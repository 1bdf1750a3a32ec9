"""Controller scheduler: one thread per subscription, with optional leader election by lease.

Each thread waits for a wake-up or its jittered interval, acquires its lease and runs one pass. Exceptions are logged
and counted without stopping the thread. Shutdown lets passes finish and releases the leases.
"""

from collections.abc import Callable, Sequence
from functools import partial
from threading import Event, Lock, Thread
from time import thread_time

import msgspec
import structlog

from fleetwarden.controllers.observation.collector import SLOW_MIN_S
from fleetwarden.controllers.observation.health import DependencyHealthMonitor
from fleetwarden.controllers.runtime.heartbeat import Heartbeat, LeaseRequest
from fleetwarden.controllers.runtime.rest import LEASE_S, Rest
from fleetwarden.controllers.runtime.wakeups import Wakeups
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.errors import Fenced, FleetError, NotFound
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.ports.system import Clock, IdSource

log = structlog.get_logger(__name__)
JITTER = 0.1
LATE_FACTOR = 3.0  # a pass this many intervals late counts as overdue
# A poll that is expensive, as while a thousand services start, leaves most of the CPU to the work that it observes.
POLL_PAUSE_PER_CPU_S = 15.0
POLL_PAUSE_MAX_S = 3.0


class Subscription(msgspec.Struct, frozen=True, kw_only=True):
    """A periodic task.

    If `leased`, it runs only under the lease (name, shard) and receives the fence. If `vital`, being overdue affects
    the plane's health; otherwise that is only reported. `assigned` returns the fence of leases that are assigned and
    renewed elsewhere, and replaces the election. If it `rests`, it reads only the store and the last observations, and
    so may run less often while those do not change.
    """

    name: str
    interval_s: float
    run: Callable[[LeaseFence | None], object]
    leased: bool = True
    vital: bool = True
    rests: bool = False
    shard: str = "0"
    assigned: Callable[[], LeaseFence | None] | None = None

    @property
    def elected(self) -> bool:
        """Whether the scheduler acquires and renews its lease."""
        return self.leased and self.assigned is None


class TickState(msgspec.Struct, kw_only=True):
    """A subscription's last run, for status and health. Times are monotonic."""

    last_begun: float | None = None
    last_ended: float | None = None
    took_s: float = 0.0
    runs: int = 0
    failures: int = 0
    failures_in_a_row: int = 0
    restarts: int = 0  # thread restarts; normally 0
    error: str = ""
    late: str = ""
    slow: str = ""
    leader: bool = False


class Loop:
    """Runs subscriptions until it is stopped."""

    def __init__(
        self,
        clock: Clock,
        ids: IdSource,
        store: Store,
        wakes: Wakeups,
        supervision: DependencyHealthMonitor,
        subscriptions: Sequence[Subscription],
        *,
        holder: str,
        lease_ttl_s: float,
        heartbeat: Heartbeat | None = None,
        rest: Rest | None = None,
    ) -> None:
        """Set up the scheduler.

        With a `heartbeat` (several planes), it renews leases for `lease_ttl_s`. Without one, passes renew their own
        leases, which last at least two intervals.
        """
        self._clock = clock
        self._ids = ids
        self._store = store
        self._wakes = wakes
        self._health = supervision
        self._subscriptions = {subscription.name: subscription for subscription in subscriptions}
        self._holder = holder
        self._ttl = lease_ttl_s if rest is None else max(lease_ttl_s, LEASE_S)
        self._rest = rest
        self._heartbeat = heartbeat
        self._stop = Event()
        self._lock = Lock()
        self._threads: dict[str, Thread] = {}
        self._fences: dict[str, tuple[LeaseFence, float]] = {}
        self.states = {subscription.name: TickState() for subscription in subscriptions}
        self.leased = tuple(subscription.name for subscription in subscriptions if subscription.elected)

    def start(self) -> None:
        """Start one thread per subscription, and a watchdog."""
        for name in self._subscriptions:
            self._spawn(name)
        if self._heartbeat is not None:
            thread = Thread(target=self._beat_on, args=(self._heartbeat,), name="heartbeat", daemon=True)
            with self._lock:
                thread.start()
                self._threads["heartbeat"] = thread

    def _beat_on(self, heartbeat: Heartbeat) -> None:
        pause = 0.0
        while not self._stop.is_set():
            self._clock.wait(self._stop, pause)
            if not self._stop.is_set():
                pause = self._beat(heartbeat)

    def _beat(self, heartbeat: Heartbeat) -> float:
        """Renew the leases in use. A hung pass's lease is left to expire so that another plane can take over."""
        fences = dict(self._fences)
        wanted = []
        for name, subscription in self._subscriptions.items():
            fence = fences.get(name)
            if subscription.elected and not (fence is not None and self._overdue_reason(name, subscription)):
                wanted.append(
                    LeaseRequest(name=name, shard=subscription.shard, fence=None if fence is None else fence[0])
                )
        began = self._clock.monotonic()
        beat = heartbeat.beat(wanted)
        for extended in beat.extended:
            if (known := self._fences.get(extended.cadence)) is not None and known[0] == extended:
                self._fences[extended.cadence] = (extended, began)
        for name in beat.lost:
            self._fences.pop(name, None)
            self.states[name].leader = False
        return beat.next_s

    def _spawn(self, name: str) -> None:
        thread = Thread(target=self._serve, args=(self._subscriptions[name],), name=name, daemon=True)
        with self._lock:  # the watchdog would take an unstarted thread for dead
            thread.start()
            self._threads[name] = thread

    def _serve(self, subscription: Subscription) -> None:
        event = self._wakes.event(subscription.name)
        while not self._stop.is_set():
            event.clear()  # before the pass: a wake-up during it is not lost
            cpu_before_s = thread_time()
            self.tick(subscription.name)
            if not self._stop.is_set():
                pause_s = self._pause_s(subscription, event, cpu_s=thread_time() - cpu_before_s)
                jitter = 1.0 + JITTER * (2.0 * self._ids.fraction() - 1.0)
                self._clock.wait(event, pause_s * jitter)

    def _pause_s(self, subscription: Subscription, wake: Event, *, cpu_s: float) -> float:
        """Return the time until the next pass. `cpu_s` is the cost of the last one."""
        if not subscription.rests:
            return subscription.interval_s
        interval_s = max(subscription.interval_s, min(cpu_s * POLL_PAUSE_PER_CPU_S, POLL_PAUSE_MAX_S))
        return interval_s if self._rest is None else self._rest.pause_s(wake, interval_s)

    def tick(self, name: str) -> object:
        """Run one pass of a subscription. Raises NotFound.

        Returns the pass's result, or None if it failed or another plane holds the lease.
        """
        if name not in self._subscriptions:
            raise NotFound(
                f"this plane runs no pass {name!r}", hint=f"it runs {', '.join(sorted(self._subscriptions))}"
            )
        subscription, state = self._subscriptions[name], self.states[name]
        state.last_begun, failures = self._clock.monotonic(), state.failures
        try:
            fence = self._acquire(subscription) if subscription.leased else None
            state.leader = fence is not None or not subscription.leased
            result = subscription.run(fence) if state.leader else None
            state.error = ""
            return result
        except Fenced as error:
            if subscription.assigned is not None:  # a shard has moved; the others still need their pass
                self._wakes.wake(name)
            self._fences.pop(name, None)
            state.leader, state.error = False, str(error)
            log.warning("lease lost", tick=name, error=str(error))
        except FleetError as error:
            state.failures, state.error = state.failures + 1, str(error)
            log.error("pass failed", tick=name, error=str(error))
        except Exception as error:  # the loop and the entry points catch everything: a thread must not die
            state.failures, state.error = state.failures + 1, f"{type(error).__name__}: {error}"
            log.exception("pass failed", tick=name)
        finally:
            state.runs += 1
            state.failures_in_a_row = state.failures_in_a_row + 1 if state.failures > failures else 0
            state.last_ended = self._clock.monotonic()
            state.took_s = state.last_ended - state.last_begun
        return None

    def _acquire(self, subscription: Subscription) -> LeaseFence | None:
        """Acquire the lease, renewing only after a third of its TTL so that idle passes write nothing.

        A cached fence may be stale, but the store checks it on every write.
        """
        if subscription.assigned is not None:
            return subscription.assigned()
        ttl = self._ttl if self._heartbeat is not None else max(self._ttl, 2 * subscription.interval_s)
        now = self._clock.monotonic()
        known = self._fences.get(subscription.name)
        if known is not None and now - known[1] < ttl / 3:
            return known[0]
        if known is None and self._heartbeat is not None and self._store.read(partial(self._taken, subscription)):
            return None
        fence = self._store.transact(
            "acquire_lease",
            lambda tx: tx.leases.acquire(subscription.name, subscription.shard, self._holder, int(ttl * SECOND)),
        )
        if fence is None:
            self._fences.pop(subscription.name, None)
        else:
            self._fences[subscription.name] = (fence, now)
        return fence

    def _taken(self, subscription: Subscription, tx: Tx) -> bool:
        """Whether another plane holds the lease. A standby that stalled with the row locked would block it."""
        return any(
            (lease.fence.cadence, lease.fence.shard) == (subscription.name, subscription.shard)
            and lease.fence.holder != self._holder
            and lease.expires_at > tx.now()
            for lease in tx.leases.list()
        )

    def hung(self) -> bool:
        """Whether a vital pass is overdue."""
        return any(
            subscription.vital and self._overdue_reason(name, subscription)
            for name, subscription in self._subscriptions.items()
        )

    def watch_over(self) -> list[str]:
        """Restart dead threads, report overdue passes to the health monitor, and return the restarted names.

        A slow pass that has finished is only reported, since its inputs have their own age limits and deadlines.
        """
        restarted = []
        for name, subscription in self._subscriptions.items():
            thread = self._threads.get(name)
            if thread is not None and not thread.is_alive() and not self._stop.is_set():
                self.states[name].restarts += 1
                log.error("controller thread died", tick=name)
                self._spawn(name)
                restarted.append(name)
            late = self._overdue_reason(name, subscription)
            self.states[name].late = late
            self.states[name].slow = "" if late else self._slow(name, subscription)
            self._health.overdue(name, late if subscription.vital else "")
        return restarted

    def lease(self, name: str) -> LeaseFence | None:
        """Acquire a subscription's lease for another thread.

        Returns None if another plane holds it. Raises StoreUnavailable.
        """
        return self._acquire(self._subscriptions[name])

    def _slow(self, name: str, subscription: Subscription) -> str:
        """Describe the last completed pass if it overran its interval, else return ""."""
        state = self.states[name]
        bound = max(subscription.interval_s, SLOW_MIN_S)
        return f"its last pass took {state.took_s:.0f} s, more than {bound:.0f} s" if state.took_s > bound else ""

    def _overdue_reason(self, name: str, subscription: Subscription) -> str:
        state = self.states[name]
        if state.last_begun is None:
            return ""
        since = self._clock.monotonic() - max(state.last_begun, state.last_ended or 0.0)
        bound = max(LATE_FACTOR * subscription.interval_s, 30.0)
        return f"no pass for {since:.0f} s" if since > bound else ""

    def stop(self, timeout_s: float) -> bool:
        """Let running passes end, give leases back; returns whether all threads ended within `timeout_s`."""
        self._stop.set()
        for name in self._subscriptions:
            self._wakes.wake(name)
        until = self._clock.monotonic() + timeout_s
        with self._lock:
            threads = list(self._threads.values())
        for thread in threads:
            thread.join(max(0.0, until - self._clock.monotonic()))
        ended = not any(thread.is_alive() for thread in threads)
        self._release_all_leases()
        return ended

    def _release_all_leases(self) -> None:
        for fence, _ in list(self._fences.values()):
            try:
                self._store.transact("release_lease", partial(self._release_lease, fence))
            except FleetError as error:
                log.warning("lease not released", cadence=fence.cadence, error=str(error))
        self._fences.clear()

    def _release_lease(self, fence: LeaseFence, tx: Tx) -> None:
        tx.leases.release(fence)
        tx.after_commit(self._wakes.waker(fence.cadence))  # let a standby take over immediately

"""The rules that open and resolve the plane's alerts about its store, passes and disk. They never use the store."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from fleetwarden.adapters.disk import disk_space
from fleetwarden.app.monitoring.direct_alert import DirectAlert
from fleetwarden.app.monitoring.store_probe import StoreProbe
from fleetwarden.controllers.runtime.scheduler import TickState
from fleetwarden.domain.secrets.redaction import redact
from fleetwarden.ports.system import Clock

PAGE_AFTER_S = 30.0  # outlasts a restart of the database
ESSENTIAL = ("fleet_reconciler", "action_executor", "service_faults", "incidents", "messages")
DISK_RESOLVE_AFTER_S = 300.0  # trimming the logs frees space that their writer soon fills again


class StoreRule:
    """Pages when the store stays unwritable, and names the services that stay stopped because of that."""

    def __init__(self, probe: StoreProbe, alert: DirectAlert, host: str, stopped: Callable[[], Sequence[str]]) -> None:
        self._probe = probe
        self._stopped = stopped
        self._alert = alert
        self._host = host
        self._was_failing = False  # a plane that resumes from suspension finds its probe overdue once

    def run(self) -> int:
        """Evaluate the rule, and return the number of delivery attempts."""
        cause, lasted_s = self._probe.failure()
        if self._was_failing and lasted_s >= PAGE_AFTER_S:
            facts = ". ".join((cause, *self._stopped()))
            consequence = "it cannot repair or report failed services"
            self._alert.fire(f"The plane on {self._host} cannot write to its store, so {consequence}", facts)
        elif self._probe.is_stable():
            self._alert.resolve(f"The plane on {self._host} can write to its store again")
        self._was_failing = bool(cause)
        return self._alert.deliver()


class PassRule:
    """Pages when a pass that repairs or reports hangs or keeps failing, as on a locked or damaged table."""

    def __init__(
        self,
        clock: Clock,
        passes: Callable[[], Mapping[str, TickState]],
        probe: StoreProbe,
        alert: DirectAlert,
        host: str,
    ) -> None:
        self._clock = clock
        self._passes = passes
        self._probe = probe
        self._alert = alert
        self._host = host
        self._writable_since = self._changed_at = clock.monotonic()
        self.failure = ""

    def run(self) -> int:
        """Evaluate the rule, and return the number of delivery attempts."""
        now = self._clock.monotonic()
        if not self._probe.is_stable():  # that has its own alert
            self._writable_since = self._changed_at = now
        passes = self._passes()
        failing = filter(None, (self._failure(name, passes[name], now) for name in ESSENTIAL if name in passes))
        before, self.failure = self.failure, next(failing, "")
        if bool(before) != bool(self.failure):
            self._changed_at = now
        elif now - self._changed_at >= PAGE_AFTER_S and self.failure:
            self._alert.fire(f"The plane on {self._host} may neither repair nor report failed services", self.failure)
        elif now - self._changed_at >= PAGE_AFTER_S:
            self._alert.resolve(f"The plane on {self._host} works again")
        return self._alert.deliver()

    def _failure(self, name: str, state: TickState, now: float) -> str:
        if state.late and now > self._writable_since:
            return f"{name} hangs: {state.late}"
        failing = state.failures_in_a_row > 1 and (state.last_ended or 0) > self._writable_since
        return redact(f"{name} keeps failing: {state.error}") if failing else ""


class DiskRule:
    """Warns when the data folder's file system is nearly full. `warning` is the line for `status`, or ""."""

    def __init__(self, clock: Clock, folder: Path, alert: DirectAlert, host: str) -> None:
        self._clock = clock
        self._folder = folder
        self._alert = alert
        self._host = host
        self._resolve_at = 0.0  # monotonic
        self.warning = ""

    def run(self) -> int:
        """Evaluate the rule, and return the number of delivery attempts."""
        with suppress(OSError):  # a plane with an injected store may have no data folder
            space, now = disk_space(self._folder), self._clock.monotonic()
            self.warning = f"only {space.free >> 20} MiB are free in {self._folder}" if space.is_low else ""
            if self.warning:
                self._resolve_at = now + DISK_RESOLVE_AFTER_S
                self._alert.fire(f"The disk of the plane on {self._host} is nearly full", self.warning)
            elif now >= self._resolve_at:
                self._alert.resolve(f"The disk of the plane on {self._host} has enough free space again")
        return self._alert.deliver()

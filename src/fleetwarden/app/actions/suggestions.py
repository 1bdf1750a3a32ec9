"""Policy suggestions of a running plane. One background analysis at a time serves every reader."""

import threading
from concurrent.futures import CancelledError

import structlog

from fleetwarden.app.actions.suggestion_report import suggestion_report
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.context import Component, ComponentContext
from fleetwarden.app.responses.suggestions import PolicySuggestions, SuggestionReport
from fleetwarden.domain.errors import FleetError
from fleetwarden.ports.configuration import Configuration

MAX_AGE_S = 3600.0
RETRY_S = 60.0  # after a failure
INLINE_WAIT_S = 0.25  # a small ledger is analysed within the request that starts it
log = structlog.get_logger(__name__)


class SuggestionOperations(Component):
    """Thread-safe. Nothing is analysed until somebody asks."""

    def __init__(self, parts: ComponentContext) -> None:
        self._parts = parts
        self._lock, self._closed = threading.Lock(), threading.Event()
        self._thread: threading.Thread | None = None
        self._digest, self._stale_at, self._progress = "", 0.0, 0.0
        self._report: SuggestionReport | None = None
        self._error: str | None = None

    def latest(self, caller: Caller, *, refresh: bool = False) -> PolicySuggestions:
        """Return the latest report, and start an analysis if it is old, of another policy or `refresh` is set."""
        require(caller, Role.VIEWER)
        configuration, started = self._parts.configuration.current(), None
        digest = configuration.policy.digest
        with self._lock:
            stale = refresh or digest != self._digest or self._parts.clock.monotonic() >= self._stale_at
            if stale and self._thread is None and not self._closed.is_set():
                self._digest, self._progress, self._error = digest, 0.0, None
                started = threading.Thread(target=self._analyse, args=(configuration,), name="suggest", daemon=True)
                self._thread = started
                started.start()
        if started is not None:
            started.join(INLINE_WAIT_S)
        with self._lock:
            report = self._report if self._report and self._report["policy_digest"] == digest else None
            running = self._thread is not None
            return {"running": running, "progress": self._progress, "error": self._error, "report": report}

    def close(self, *, wait: bool) -> None:
        self._closed.set()
        if wait and (thread := self._thread) is not None:
            thread.join()

    def _analyse(self, configuration: Configuration) -> None:
        report, error = None, None
        try:
            report = suggestion_report(self._parts.store, configuration, self._advance)
        except CancelledError:
            error = "the plane is stopping"
        except FleetError as failure:
            error = str(failure)
        except Exception:
            log.exception("policy suggestions failed")
            error = "the analysis failed; see the plane's log"
        with self._lock:
            self._report, self._error, self._thread, self._progress = report, error, None, 1.0
            self._stale_at = self._parts.clock.monotonic() + (RETRY_S if error else MAX_AGE_S)

    def _advance(self, share: float) -> None:
        if self._closed.is_set():
            raise CancelledError
        self._progress = share

"""Tell from the plane's own queries whether a Prometheus server is down."""

from collections.abc import Callable

FAILING_MIN_S = 60.0  # an alert expires only minutes after its last evaluation, so a shorter outage expires none
KNOWN_FOR_S = 300.0  # without a further query, the source's state is unknown after this time


class SourceOutages:
    """The sources that have answered before and keep failing. One that never answered may only be misconfigured."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        self._answered: set[str] = set()
        self._failing: dict[str, tuple[float, float]] = {}  # by source: the first and the last failure in a row

    def record(self, source: str, *, failed: bool) -> None:
        """Record the result of a batch of queries."""
        now = self._monotonic()
        if not failed:
            self._answered.add(source)
            self._failing.pop(source, None)
        elif source in self._answered:
            first, _ = self._failing.get(source, (now, now))
            self._failing[source] = first, now

    def any_down(self) -> bool:
        """Whether a source has been failing for long enough that its alerts may have expired."""
        now, failing = self._monotonic(), list(self._failing.values())
        return any(last - first >= FAILING_MIN_S and now - last < KNOWN_FOR_S for first, last in failing)

"""The last hour of replica counts and signal values, kept in memory for the console's charts.

Long-term history belongs in Prometheus.  Of a large fleet only the most recently viewed services are sampled.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable
from itertools import islice
from threading import Lock

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.fleet.status import FleetViews
from fleetwarden.controllers.autoscaler.report import ServiceEvaluation
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.system import Clock

__all__ = ["Trends"]

EVERY_S = 10
SPAN_S = 3600
POINTS_MAX = 720
SERVICES_MAX = 100


class Trends:
    """`evaluation` gives the autoscaler's last evaluation of a service on this plane."""

    def __init__(
        self,
        clock: Clock,
        configuration: ConfigurationSource,
        fleet: FleetViews,
        evaluation: Callable[[str], ServiceEvaluation | None],
    ) -> None:
        self._clock = clock
        self._configuration = configuration
        self._fleet = fleet
        self._evaluation = evaluation
        self._lock = Lock()
        self._points: OrderedDict[str, deque[dict[str, JsonValue]]] = OrderedDict()

    def sample(self) -> None:
        """Sample each tracked service."""
        now = self._clock.now()
        with self._lock:
            for name in islice(self._configuration.current().last_good_fleet.services, SERVICES_MAX):
                if len(self._points) < SERVICES_MAX:
                    self._points.setdefault(name, deque(maxlen=POINTS_MAX))
            for name, points in self._points.items():
                _record(points, self._point(name, now))

    def of(self, caller: Caller, name: str) -> list[dict[str, JsonValue]]:
        """The points of a service up to now, oldest first.  None stands for a missing value."""
        require(caller, Role.VIEWER)
        with self._lock:
            points = self._points.setdefault(name, deque(maxlen=POINTS_MAX))
            self._points.move_to_end(name)
            if len(self._points) > SERVICES_MAX:
                self._points.popitem(last=False)
            latest = self._point(name, self._clock.now())
            return list(points) if _record(points, latest) else [*points, latest]

    def _point(self, name: str, now: Micros) -> dict[str, JsonValue]:
        seen, evaluation = self._fleet.seen(name, now), self._evaluation(name)
        signals = () if evaluation is None else evaluation.signals
        return {
            "at": round(now / SECOND, 1),
            "ready": None if seen is None else seen.ready,
            "replicas": None if seen is None else seen.total,
            "signals": {signal["signal"]: signal.get("value") for signal in signals},
        }


def _record(points: deque[dict[str, JsonValue]], point: dict[str, JsonValue]) -> bool:
    """Append the point if a count has changed or one is due, and return whether it was appended."""
    while points and point["at"] - points[0]["at"] > SPAN_S:
        points.popleft()
    unchanged = bool(points) and all(point[key] == points[-1][key] for key in ("ready", "replicas"))
    if unchanged and point["at"] - points[-1]["at"] < EVERY_S:
        return False
    points.append(point)
    return True

"""Circuit breaker rules: stop automatic actions when too many services fail at once.

A service counts as unhealthy for ten minutes after it went from up to down or unknown.  One that was never up, is meant
to be stopped, was removed, or is in an allowed change does not count, and neither does one whose dependency has failed
or restarted, or has yet to be ruled out.
The breaker opens at max(a number, a share) of the fleet or of a group of three or more.  It closes after five minutes
below that, or when an operator clears it.  If the failures of one host have opened it, it spares the other hosts.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Mapping

import msgspec

from fleetwarden.domain.actions import Kind
from fleetwarden.domain.availability.judgement import Availability, judge
from fleetwarden.domain.fleet import ObservedService, Presence, Service
from fleetwarden.domain.identifiers import SECOND, JsonValue, Micros
from fleetwarden.domain.records import Record

RECENT: Micros = 600 * SECOND  # how long a failed service counts as unhealthy
CALM: Micros = 300 * SECOND  # time below the threshold before the breaker closes
GROUP_MIN = 3  # minimum group size for a separate breaker
FLEET = ""
IN_FLIGHT = frozenset({Kind.STOP, Kind.DEPLOY, Kind.ROLLBACK})  # a failure stops counting while these run
NAMES_KEPT = 20
_FAILED = (Availability.DOWN, Availability.EXITED, Availability.UNOBSERVED)
_GONE = (Availability.STOPPED, Availability.REMOVED, Availability.PRESUMED_JOB)


class StormLimits(Record):
    """The number of failed services that opens a circuit breaker.

    It is the larger of `least` (≥ 1) and `percent` (0 to 100) of the scope's services.
    """

    least: int = 3
    percent: float = 30.0

    def threshold(self, total: int) -> int:
        """Return how many unhealthy services open the breaker. Shares round up: 30% of 11 is 4."""
        share = -int(-(total * self.percent) // 100)
        return max(self.least, share)


class Breaker(Record):
    """An open breaker.  `calm_since`: since when there are fewer than `threshold`, None while there are not.

    With a `host`, it denies actions only on that host's services.
    """

    since: Micros
    unhealthy: int = msgspec.field(name="sick")  # the stored key
    total: int
    threshold: int
    names: tuple[str, ...] = ()
    calm_since: Micros | None = None
    host: str = ""


class Storms(Record):
    """Open breakers by scope ("" for the fleet, or `group:NAME`). Failures before `cleared_at` do not count."""

    open: Mapping[str, Breaker] = {}
    cleared_at: Micros | None = None
    excused: tuple[str, ...] = ()  # unhealthy at the last manual clear; ignored until they recover
    root_causes: tuple[str, ...] = ()  # failed dependencies of other failed services, which may be restarted in a storm

    def for_group(self, group: str, host: str | None = None) -> Breaker | None:
        """Return the open breaker that covers a service of this group and host, preferring the fleet's."""
        scopes = (FLEET, group_scope(group)) if group else (FLEET,)
        breakers = (self.open[scope] for scope in scopes if scope in self.open)
        return next((each for each in breakers if not (host and each.host) or each.host == host), None)

    def document(self) -> dict[str, JsonValue]:
        """Serialise for the store."""
        stored: dict[str, JsonValue] = msgspec.to_builtins(self)
        return stored

    @classmethod
    def read(cls, stored: JsonValue) -> Storms:
        """Deserialise; None means that no breaker is open. Raises ValidationError."""
        return cls() if stored is None else msgspec.convert(stored, cls)


class UnhealthyCount(Record):
    """The unhealthy services in a scope, its size, and how many of those services each host has."""

    names: tuple[str, ...]
    total: int
    hosts: Mapping[str, int] = {}


class BreakerHistory:
    """In-memory record of which services were up and when they failed. Not thread-safe."""

    def __init__(self) -> None:
        self._up: set[str] = set()
        self.fell: dict[str, Micros] = {}
        self._explained: set[str] = set()  # until they recover, which is later than their dependency does

    def unexplained(self, services: Mapping[str, Service]) -> tuple[dict[str, Micros], tuple[str, ...]]:
        """Return the failures that no failed dependency explains, and the root causes of other failures."""
        needed = {name: self.fell.keys() & services[name].depends_on for name in self.fell if name in services}
        self._explained = {name for name, failed in needed.items() if failed or name in self._explained}
        roots = {name for failed in needed.values() for name in failed if not needed.get(name)}
        return {name: at for name, at in self.fell.items() if name not in self._explained}, tuple(sorted(roots))

    def newly_down(self, seen: Mapping[str, ObservedService]) -> list[str]:
        """The services that were up when last observed, and are not now."""
        were_up = (name for name in seen if name in self._up and name not in self.fell)
        return [name for name in were_up if judge(None, seen[name]) in _FAILED]

    def record(
        self,
        services: Iterable[Service],
        seen: Mapping[str, ObservedService],
        at: Micros,
        collateral: Callable[[Service, Mapping[str, ObservedService]], bool] = lambda *_: False,
    ) -> set[str]:
        """Apply an observation and return the services that are up.

        Unobserved services are unchanged, and so are those whose failure may be `collateral`.
        """
        healthy: set[str] = set()
        for service in services:
            name, observed = service.name, seen.get(service.name)
            if (availability := judge(service, observed)) in _GONE:
                self._up.discard(name)
                self.fell.pop(name, None)
            elif observed is None:
                continue
            elif availability not in _FAILED and observed.presence is Presence.STARTED:
                healthy.add(name)
                self._up.add(name)
                self.fell.pop(name, None)
            elif observed.presence is Presence.STARTED and name in self._up:
                if not collateral(service, seen):
                    self.fell.setdefault(name, at)
            else:  # deliberately stopped, which is not a failure
                self.fell.pop(name, None)
        return healthy

    def keep(self, names: Collection[str]) -> None:
        """Forget services that are not declared any more."""
        self._up.intersection_update(names)
        for name in [name for name in self.fell if name not in names]:
            del self.fell[name]


def group_scope(group: str) -> str:
    """The scope of a group's own breaker."""
    return f"group:{group}"


def count_unhealthy(
    services: Mapping[str, Service],
    fell: Mapping[str, Micros],
    in_flight: Mapping[str, str],
    storms: Storms,
    now: Micros,
    group_sizes: Mapping[str, int] | None = None,
) -> dict[str, UnhealthyCount]:
    """Count unhealthy services in the fleet and each group of three or more.

    `in_flight` maps targets to open actions. `group_sizes` limits the result to these groups, and saves a scan.
    """
    excused = frozenset(storms.excused)
    cleared = storms.cleared_at if storms.cleared_at is not None else -1
    unhealthy = {name for name, at in fell.items() if now - at <= RECENT and at > cleared and name in services}
    unhealthy -= {name for name, kind in in_flight.items() if kind in IN_FLIGHT}
    unhealthy -= excused
    if group_sizes is None:
        group_sizes = Counter(service.group for service in services.values() if service.group)
    members = {FLEET: len(services)} | {group_scope(group): size for group, size in group_sizes.items()}
    names: dict[str, list[str]] = {}
    for name in sorted(unhealthy):
        names.setdefault(FLEET, []).append(name)
        if services[name].group:
            names.setdefault(group_scope(services[name].group), []).append(name)
    hosts = {scope: Counter(services[name].host or "" for name in own) for scope, own in names.items()}
    return {
        scope: UnhealthyCount(names=tuple(names.get(scope, ())), total=total, hosts=hosts.get(scope, {}))
        for scope, total in members.items()
        if scope == FLEET or total >= GROUP_MIN
    }


def step(
    storms: Storms,
    found: Mapping[str, UnhealthyCount],
    limits: StormLimits,
    now: Micros,
    *,
    recovered: Collection[str] = (),
) -> Storms:
    """Open and close breakers for these counts. Services in `recovered` are no longer excused."""
    still: dict[str, Breaker] = {}
    for scope, count in found.items():
        threshold, known = limits.threshold(count.total), storms.open.get(scope)
        names = count.names[:NAMES_KEPT]
        if len(count.names) >= threshold:
            since = now if known is None else known.since
            host = _failed_host(count, threshold, limits.least)
            still[scope] = Breaker(
                since=since,
                unhealthy=len(count.names),
                total=count.total,
                threshold=threshold,
                names=names,
                host=host if known is None or known.host == host else "",
            )
        elif known is not None:
            calm = now if known.calm_since is None else known.calm_since
            if now - calm < CALM:
                still[scope] = msgspec.structs.replace(known, calm_since=calm)
    excused = tuple(name for name in storms.excused if name not in recovered)
    return msgspec.structs.replace(storms, open=still, excused=excused)


def _failed_host(count: UnhealthyCount, threshold: int, least: int) -> str:
    """Return the host whose failures alone reach the threshold, if fewer than `least` are elsewhere. Else ""."""
    host, failed = max(count.hosts.items(), key=lambda each: each[1], default=("", 0))
    return host if failed >= threshold and len(count.names) - failed < least else ""


def after_clear(storms: Storms, found: Mapping[str, UnhealthyCount], now: Micros) -> Storms:
    """Close all breakers manually, excusing currently unhealthy services until they recover."""
    unhealthy = {name for count in found.values() for name in count.names}
    unhealthy |= {name for breaker in storms.open.values() for name in breaker.names}
    return Storms(open={}, cleared_at=now, excused=tuple(sorted({*storms.excused, *unhealthy})))

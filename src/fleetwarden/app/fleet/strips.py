"""The last 24 hours of each service, one state for each hour, from its replica counts, incidents and releases."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum, auto
from itertools import pairwise

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.fleet.trends import Trends
from fleetwarden.domain.identifiers import SECOND
from fleetwarden.domain.releases.history import Origin
from fleetwarden.ports.activity import Table
from fleetwarden.ports.console import Sample
from fleetwarden.ports.stores import Page, Store, Tx

HOURS = 24
HOUR_S = 3600
DIP_S = 60  # without an incident, fewer ready replicas for a shorter time are a start or a planned restart
INCIDENTS_MAX = 500
Span = tuple[float, float]


class Hour(StrEnum):
    """An hour shows the last of these that it has seen."""

    UNKNOWN = auto()
    STOPPED = auto()
    UP = auto()
    RELEASE = auto()
    DEGRADED = auto()
    DOWN = auto()


_RANK = {hour: place for place, hour in enumerate(Hour)}


class Strips:
    def __init__(self, store: Store, trends: Trends) -> None:
        self._store = store
        self._trends = trends

    def of(self, caller: Caller, names: Sequence[str]) -> dict[str, list[Hour]]:
        """Return each service's hours, which end with the present one. Raises Forbidden or StoreUnavailable."""
        require(caller, Role.VIEWER)
        now, incidents, releases = self._store.read(lambda tx: _read_incidents_and_releases(tx, names))
        counts = self._trends.counts(caller, names)
        return {name: strip(now, counts[name], incidents.get(name, ()), releases.get(name, ())) for name in names}


def _read_incidents_and_releases(
    tx: Tx, names: Sequence[str]
) -> tuple[float, Mapping[str, list[Span]], Mapping[str, list[float]]]:
    now = tx.now()
    oldest = tx.activity.position(Table.INCIDENTS, now - HOURS * HOUR_S * SECOND)
    count = min(INCIDENTS_MAX, tx.activity.position(Table.INCIDENTS, None) - oldest)
    incidents = defaultdict[str, list[Span]](list)
    for incident in (*(tx.incidents.list(Page(limit=count)) if count > 0 else ()), *tx.incidents.open()):
        for service in incident.services:
            incidents[service.name].append((incident.opened_at / SECOND, (incident.resolved_at or now) / SECOND))
    releases = {
        name: [each.at / SECOND for each in history.effective if each.origin is not Origin.FOUND]
        for name, history in tx.releases.these(list(names)).items()
    }
    return now / SECOND, incidents, releases


def strip(
    now: float, counts: Mapping[str, Sequence[Sample]], incidents: Sequence[Span], releases: Sequence[float]
) -> list[Hour]:
    """Return the state of each of the last 24 hours of the clock. Pure."""
    first, hours = int(now // HOUR_S) - HOURS + 1, [Hour.UNKNOWN] * HOURS

    def mark(start: float, end: float, state: Hour) -> None:
        for place in range(max(0, int(start // HOUR_S) - first), min(HOURS, int(end // HOUR_S) - first + 1)):
            hours[place] = max(hours[place], state, key=_RANK.__getitem__)

    for start, end, state in _spans(now, counts):
        in_incident = any(opened <= end + DIP_S and start <= resolved for opened, resolved in incidents)
        if state not in (Hour.DEGRADED, Hour.DOWN) or in_incident or end - start >= DIP_S:
            mark(start, end, state)
    for opened, resolved in incidents:
        mark(opened, resolved, Hour.DEGRADED)
    for at in releases:
        mark(at, at, Hour.RELEASE)
    return hours


def _spans(now: float, counts: Mapping[str, Sequence[Sample]]) -> Iterator[tuple[float, float, Hour]]:
    """Yield the start, end and state of each period in which the counts were known and the state did not change."""
    samples = sorted(((at, name, value) for name in counts for at, value in counts[name]), key=lambda each: each[0])
    latest: dict[str, float | None] = {}
    states: dict[float, Hour] = {}  # the two series change together, so only the last state of an instant counts
    for at, name, value in samples:
        latest[name] = value
        states[at] = _hour_state(latest.get("ready"), latest.get("replicas"))
    changes: list[tuple[float, Hour]] = []
    for at, state in states.items():
        if not changes or changes[-1][1] is not state:
            changes.append((at, state))
    for (start, state), (end, _) in pairwise([*changes, (now, Hour.UNKNOWN)]):
        yield start, max(start, end), state


def _hour_state(ready: float | None, replicas: float | None) -> Hour:
    if ready is None or replicas is None:
        return Hour.UNKNOWN
    if not replicas:
        return Hour.STOPPED
    return Hour.UP if ready >= replicas else Hour.DEGRADED if ready else Hour.DOWN

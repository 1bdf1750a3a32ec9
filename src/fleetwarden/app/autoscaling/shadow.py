"""Shadow reports: the autoscaler's recommendations compared with the actual replica counts.

Runs are read in short pages, so that a long report does not block other transactions.
"""

from collections.abc import Callable, Mapping

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.cursors import cursor_at, position_in
from fleetwarden.app.serializers import Item
from fleetwarden.controllers.autoscaler.shadow_runs import in_shadow, last_seen
from fleetwarden.controllers.state.handovers import with_handovers
from fleetwarden.domain.autoscaling.parser import NATIVE
from fleetwarden.domain.autoscaling.shadow import Comparison, ShadowRun, Side, compare
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import Micros, rfc3339
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.pages import Page
from fleetwarden.ports.shadows import SHADOW_KEPT
from fleetwarden.ports.stores import Store

READ_AT_ONCE = 5_000


class ShadowReports:
    """Builds shadow reports. `ticked` returns the time of this plane's last recorded tick, or 0."""

    def __init__(self, store: Store, configuration: ConfigurationSource, ticked: Callable[[], Micros]) -> None:
        self._store = store
        self._configuration = configuration
        self._ticked = ticked

    def report(self, caller: Caller, name: str, since: Micros | None = None) -> Item:
        """Return one service's comparison, by default over all stored runs. Raises Forbidden or NotFound."""
        require(caller, Role.VIEWER)
        service = self._services().get(name)
        found = self._report(name, service, since)
        if service is None and not found["runs"]:
            raise NotFound(f"no service {name!r} in the registry, and no shadow evaluations under that name")
        return found

    def reports(self, caller: Caller, page: Page) -> Item:
        """Return a page of reports, `{items, next}`, for the services now in shadow mode, by name.

        The cursor counts the names to skip. Raises Forbidden, or Refused for another list's cursor.
        """
        require(caller, Role.VIEWER)
        services = self._services()
        names = sorted(name for name, service in services.items() if in_shadow(service))
        first = position_in("shadow", page.before) or 0
        shown = names[first : first + page.limit]
        more = first + len(shown) < len(names) and bool(shown)
        items = [self._report(name, services[name], page.since) for name in shown]
        return {"items": items, "next": cursor_at("shadow", first + len(shown)) if more else None}

    def _services(self) -> Mapping[str, Service]:
        files = self._configuration.current()
        return self._store.read(lambda tx: with_handovers(tx, files)).last_good_fleet.services

    def _report(self, name: str, service: Service | None, since: Micros | None) -> Item:
        now, marked = self._store.read(lambda tx: (tx.now(), last_seen(tx)))
        begin = max(since or 0, now - SHADOW_KEPT)
        runs = self._read_runs(name, begin)
        return _report_view(name, service, runs, compare(runs, since=begin, seen=min(now, max(marked, self._ticked()))))

    def _read_runs(self, name: str, since: Micros) -> list[ShadowRun]:
        runs: list[ShadowRun] = []
        while True:
            after = runs[-1].number if runs else 0
            more = self._store.read(
                lambda tx, after=after: tx.shadows.of(name, since=since, after=after, limit=READ_AT_ONCE)  # type: ignore[misc]
            )
            runs += more
            if len(more) < READ_AT_ONCE:
                return runs


def _report_view(name: str, service: Service | None, runs: list[ShadowRun], found: Comparison) -> Item:
    latest = runs[-1] if runs else None
    return {
        "service": name,
        "writer": _writer(service),
        "since": rfc3339(found.since),
        "until": rfc3339(found.until),
        "judged_s": round(found.judged_s, 3),
        "unjudged_s": round(found.unjudged_s, 3),
        "agreement": None if found.agreement is None else round(found.agreement, 6),
        "ours": _side_view(found.ours),
        "theirs": _side_view(found.theirs),
        "runs": found.runs,
        "latest": None
        if latest is None
        else {
            "at": rfc3339(latest.at),
            "until": rfc3339(latest.until),
            "current": latest.current,
            "desired": latest.desired,
            "raw": latest.raw,
            "code": latest.reason,
        },
    }


def _side_view(side: Side) -> Item:
    return {
        "replica_hours": round(side.replica_hours, 6),
        "actions": side.actions,
        "reversals": side.reversals,
        "under_provisioned_s": round(side.under_s, 3),
    }


def _writer(service: Service | None) -> str | None:
    """Return the replica writer: an external controller's mode, or `observe` if it is unknown."""
    if service is None or service.scaling is None or not in_shadow(service):
        return None
    mode = service.scaling.controller_mode
    return "observe" if mode == NATIVE else mode

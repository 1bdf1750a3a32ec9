"""Read the symptoms of services, and the alerts that count against a release."""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence

from fleetwarden.controllers.state.application_reports import record_of
from fleetwarden.domain.availability.symptoms import OpenAlert, Symptoms
from fleetwarden.domain.events.model import AlertState, StoredEvent
from fleetwarden.domain.fleet import ObservedService
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.releases.history import History, Release
from fleetwarden.domain.watches.serving import has_stopped_answering, is_unanswered
from fleetwarden.ports.stores import Tx

ALERTS_READ = 50  # for each service
FOUND_WITHIN: Micros = 60 * SECOND  # the plane may see another tool's release only after the alert about it


def symptoms_of(tx: Tx, names: Sequence[str], seen: Callable[[str], ObservedService | None]) -> Mapping[str, Symptoms]:
    """Return the symptoms of those of these services that have any. `seen` returns a service's last observation."""
    alerts = open_alerts(tx, names)
    unanswered = {name for name in names if (observed := seen(name)) is not None and has_stopped_answering(observed)}
    for name, history in tx.releases.open(names).items():
        if (observed := seen(name)) is not None and is_unanswered(history.current, observed):
            unanswered.add(name)
    return {
        name: Symptoms(alerts=_one_per_rule(alerts.get(name, ())), unanswered=name in unanswered)
        for name in {*alerts, *unanswered}
    }


def open_alerts(tx: Tx, names: Sequence[str]) -> Mapping[str, Sequence[OpenAlert]]:
    """Return the open alerts by service: the firing ones first, and among those the newest first."""
    now, states = tx.now(), defaultdict[str, list[AlertState]](list)
    for state in sorted(tx.events.unresolved(names), key=lambda each: (not each.fires_at(now), -each.changed_at)):
        if len(states[state.service]) < ALERTS_READ:
            states[state.service].append(state)
    if not states:
        return {}
    events = tx.events.these([state.event_seq for own in states.values() for state in own])
    return {
        name: [_open_alert(state, events[state.event_seq], now) for state in own if state.event_seq in events]
        for name, own in states.items()
    }


def began_at(tx: Tx, release: Release) -> Micros:
    """Return the earliest time at which the release may have changed its service."""
    record = record_of(tx, release)
    return release.at - FOUND_WITHIN if record is None else record.prepared_at


def alerts_against(tx: Tx, history: History, release: Release | None) -> list[OpenAlert]:
    """Return the firing alerts that keep this release from being verified."""
    return [each for each in alerts_behind(tx, history, release) if each.firing]


def alerts_behind(tx: Tx, history: History, release: Release | None) -> list[OpenAlert]:
    """Return the open alerts that concern a release which is not verified, and which no person has accepted.

    Such an alert has begun during the release, or during an unverified one that this release was to replace. An older
    alert has another cause. An alert that has not been heard of counts only if it has failed the release.
    """
    if release is None or release.accepted or not (unverified := history.unverified_run(release)):
        return []
    alerts = open_alerts(tx, [history.service]).get(history.service, ())
    began = began_at(tx, unverified[-1]) if alerts else 0
    failed_by = release.alert if release.has_failed else None
    return [each for each in alerts if each.name == failed_by or (each.firing and each.since >= began)]


def _open_alert(state: AlertState, opened_by: StoredEvent, now: Micros) -> OpenAlert:
    """Return the alert with this state, as the event that opened it describes it."""
    return OpenAlert(
        event=opened_by.seq,
        name=opened_by.event.name,
        severity=state.severity,
        summary=opened_by.event.summary,
        runbook_url=opened_by.event.runbook_url,
        since=state.changed_at,
        heard_at=max(state.seen_at, opened_by.seen_at),
        firing=state.fires_at(now),
    )


def _one_per_rule(alerts: Sequence[OpenAlert]) -> tuple[OpenAlert, ...]:
    """Return the first alert of each name, since a rule may fire once for each replica."""
    by_name: dict[str, OpenAlert] = {}
    for alert in alerts:
        by_name.setdefault(alert.name, alert)
    return tuple(by_name.values())

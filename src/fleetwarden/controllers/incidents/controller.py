"""Keep one incident for each group of faults, and write its notices.

It reads only the store, and a notice is written with the incident that records it, so a new leader neither repeats nor
loses one.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import partial

from fleetwarden.controllers.incidents.timeline import with_ledger
from fleetwarden.controllers.observation.circuit_breaker import known_storms
from fleetwarden.controllers.state.names import incident_names
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.identifiers import SECOND, Micros, show_id
from fleetwarden.domain.incidents import lifecycle
from fleetwarden.domain.incidents.grouping import Group, grouped
from fleetwarden.domain.incidents.model import Incident, Remedy
from fleetwarden.domain.notifications.kinds import REPORTS
from fleetwarden.domain.redaction import split_output
from fleetwarden.domain.rollouts.names import named
from fleetwarden.domain.sentences import listed, sentence
from fleetwarden.ports.stores import Store, Tx

__all__ = ["CADENCE", "KEPT_FOR", "KEPT_MAX", "IncidentController"]

CADENCE = "incidents"
KEPT_FOR: Micros = 90 * 86_400 * SECOND
KEPT_MAX = 2000
NAMED_MAX = 50
_EXHAUSTED = re.compile(r"(?i)no space left|disk (is )?full|quota exceeded|out of memory|too many open files")
_FATAL = re.compile(r"\bFATAL\b|^panic:|^[\w.]*(Error|Exception): ")


class IncidentController:
    def __init__(self, store: Store) -> None:
        self._store = store

    def run(self, fence: LeaseFence | None) -> int:
        """Return the number of incidents that changed. Raises StoreUnavailable or Fenced."""
        if not self._store.read(_changes):
            return 0
        return self._store.transact("incidents", partial(_write, fence))


def _changes(tx: Tx) -> list[tuple[Group, Mapping[str, int]]]:
    """The groups whose incident is out of date."""
    now, incidents, storms = tx.now(), tx.incidents.open(), known_storms(tx).open
    faults = {
        name: fault for name, fault in tx.faults.all().items() if fault.opens_at <= now or (storms and fault.observer)
    }
    assigned = tx.faults.assigned() if faults else {}

    def current(group: Group) -> bool:
        if len(group.incidents) != 1 or not (group.faults or group.storms):
            return False
        [incident] = group.incidents
        return (
            all(assigned.get(fault.service) == incident.seq for fault in group.faults)
            and lifecycle.advanced(group, now) == incident
            and not lifecycle.severity_due(incident, group, now)
        )

    return [(group, assigned) for group in grouped(faults, assigned, incidents, storms, now) if not current(group)]


def _write(fence: LeaseFence | None, tx: Tx) -> int:
    if fence is not None:
        tx.leases.check(fence)
    now, changes = tx.now(), _changes(tx)
    for group, assigned in changes:
        if not (group.faults or group.storms):
            for incident in group.incidents:
                after = _close(tx, lifecycle.resolved(incident, now))
                _notify(tx, after, "info", f"Resolved: {after.title}")
            continue
        incident = lifecycle.advanced(group, now)
        if not incident.seq:
            incident = tx.incidents.put(incident)
            tx.incidents.prune(now - KEPT_FOR, keep=KEPT_MAX)
        if severity := lifecycle.severity_due(incident, group, now):
            names = [fault.service for fault in lifecycle.unannounced(incident, group)]
            news = f"New in this incident: {listed(names)}" if names and incident.failing > 1 else ""
            if not news and (again := lifecycle.new_outages(incident, group)):
                news = f"This is a new outage of {listed(again)}"
            incident = lifecycle.notified(incident, group, severity, now)
            steps = [step.label for step in incident.steps[:1]]
            _notify(
                tx,
                incident,
                severity,
                " ".join(map(sentence, filter(None, [incident.title, news, incident.progress, *steps]))),
            )
        tx.incidents.put(incident)
        joined = [fault.service for fault in group.faults if assigned.get(fault.service) != incident.seq]
        tx.faults.assign(joined, incident.seq)
        for other in group.incidents[1:]:
            after = tx.incidents.put(lifecycle.merged(other, incident, now))
            title = named(incident.title, incident_names(tx, [incident])[incident.seq])
            _notify(tx, after, "info", f"{other.subject or other.id} is now part of a wider incident: {title}")
    return len(changes)


def _close(tx: Tx, incident: Incident) -> Incident:
    return tx.incidents.put(with_ledger(tx, incident))


def _last_line(incident: Incident) -> str:
    """A server that runs out of a resource says so, and then logs its shutdown. A restarted one logs its start."""
    lines = [] if incident.output is None else [line for line in reversed(incident.output.lines) if line.strip()]
    if (output := incident.output) and (output.restarted or (incident.release is not None and not output.ended)):
        lines.sort(key=lambda line: not _FATAL.search(line))
    return next(filter(_EXHAUSTED.search, lines), lines[0] if lines else "")


def _reported(tx: Tx, incident: Incident) -> Iterator[str]:
    """The ids of the quarantines, deploy and rollback of its failed release, if its cause is that failure."""
    for release in tx.releases.of(incident.subject).releases if incident.release and incident.subject else ():
        if release.action_seq != incident.release:
            continue
        rows = (row for row in tx.quarantines.standing([incident.subject]) if row.watch_seq == release.watch_seq)
        yield from (row.id for row in rows if split_output(row.reason)[0] in incident.cause)
        if release.failure is not None and split_output(release.failure.text)[0] in incident.cause:
            rollback = release.rollback.action_seq if release.rollback and not release.members else None
            yield from (show_id("X", seq) for seq in (release.action_seq, rollback) if seq)


def _notify(tx: Tx, incident: Incident, severity: str, summary: str) -> None:
    """The end of an incident that nobody was notified of is no news."""
    if incident.notified_at is None:
        return
    step = incident.steps[0] if incident.steps else None
    closed, (cause, quoted) = incident.resolved_at is not None, split_output(incident.cause)
    recovered = (each.name for each in incident.services if incident.storms and not each.failing)
    outdated = closed or (incident.failing and cause.partition(": ")[0] in recovered)
    tx.journal.write(
        topic="notice",
        actor="incident",
        subject=incident.subject,
        severity=severity,
        summary=summary.removesuffix("."),
        detail={
            "incident": "incident",
            "id": incident.id,
            "key": incident.key,
            "closed": closed,
            "link": f"/incidents/{incident.id}",
            "type": incident.kind.value,
            "services": [each.name for each in incident.services[:NAMED_MAX]],
            "groups": list(incident.groups),
            "cause": "" if outdated else cause,
            "output": "" if outdated else quoted or _last_line(incident),
            "blocked_by": "" if step is not None and step.action is Remedy.APPROVE else incident.blocked_by,
            REPORTS: [] if closed else [*_reported(tx, incident), *incident.storms],
            "command": "" if step is None else step.command,
            "approval": step.ref if step is not None and step.action is Remedy.APPROVE else "",
        },
    )

"""Keep one incident for each group of faults, and write its notices.

The controller reads only the store, and writes each notice in one transaction with its incident. So a new leader
neither repeats nor loses a notice.
"""

from collections.abc import Mapping
from functools import partial

from msgspec.structs import replace

from fleetwarden.controllers.incidents.timeline import with_ledger
from fleetwarden.controllers.observation.circuit_breaker import known_storms
from fleetwarden.controllers.state.names import incident_names
from fleetwarden.domain.actions import LeaseFence
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents import lifecycle, notifying, summary
from fleetwarden.domain.incidents.evidence import cause_and_output
from fleetwarden.domain.incidents.grouping import Group, grouped
from fleetwarden.domain.incidents.model import Incident
from fleetwarden.domain.next_steps import APPROVALS
from fleetwarden.domain.notices import Notice, NoticeCode, NoticeKind
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.releases.names import named
from fleetwarden.ports.stores import Store, Tx

CADENCE = "incidents"
KEPT_FOR: Micros = 90 * 86_400 * SECOND
KEPT_MAX = 2000
NAMED_MAX = 50


class IncidentController:
    """Opens, updates, merges and resolves incidents from the stored faults and circuit breakers."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def run(self, fence: LeaseFence | None) -> int:
        """Make one pass, and return the number of incidents that changed. Raises StoreUnavailable or Fenced."""
        if not self._store.read(_changes):
            return 0
        return self._store.transact("incidents", partial(_update_incidents, fence))


def _changes(tx: Tx) -> list[tuple[Group, Mapping[str, int]]]:
    """Return the groups whose incident is out of date.

    Each group is paired with the same mapping, from every service to the number of its current incident.
    """
    now, incidents, storms = tx.now(), tx.incidents.open(), known_storms(tx).open
    faults = {}
    for name, fault in tx.faults.all().items():
        # Even a short gap in the observations may have caused a storm, so such a fault does not wait for `opens_at`.
        may_explain_storm = bool(storms and fault.observer)
        if fault.opens_at <= now or may_explain_storm:
            faults[name] = fault
    assigned = tx.faults.assigned() if faults else {}
    groups = grouped(faults, assigned, incidents, storms, now)
    return [(group, assigned) for group in groups if not _is_current(group, assigned, now)]


def _is_current(group: Group, assigned: Mapping[str, int], now: Micros) -> bool:
    """Whether a group has exactly one incident, which needs no update and no notification."""
    if len(group.incidents) != 1 or not (group.faults or group.storms):
        return False
    [incident] = group.incidents
    if any(assigned.get(fault.service) != incident.seq for fault in group.faults):
        return False
    return lifecycle.advanced(group, now) == incident and not notifying.severity_due(incident, group, now)


def _update_incidents(fence: LeaseFence | None, tx: Tx) -> int:
    """Bring every outdated incident up to date, and return how many groups have changed."""
    if fence is not None:
        tx.leases.check(fence)
    now, changes = tx.now(), _changes(tx)
    for group, assigned in changes:
        if group.faults or group.storms:
            _update(tx, group, assigned, now)
        else:
            _resolve(tx, group, now)
    return len(changes)


def _update(tx: Tx, group: Group, assigned: Mapping[str, int], now: Micros) -> None:
    """Open or update the incident of a group, notify if that is due, and merge the group's other incidents into it."""
    incident = lifecycle.advanced(group, now)
    if not incident.seq:  # a new incident, which gets its number from the store
        incident = tx.incidents.put(incident)
        tx.incidents.prune(now - KEPT_FOR, keep=KEPT_MAX)
    severity = notifying.severity_due(incident, group, now)
    if severity:
        text = summary.notification_text(incident, group)
        incident = lifecycle.notified(incident, group, severity, now)
        _notify(
            tx,
            incident,
            severity,
            NoticeCode.INCIDENT_GOES_ON.of(service=incident.subject, state=text.removesuffix(".")),
        )
    tx.incidents.put(incident)
    joined = [fault.service for fault in group.faults if assigned.get(fault.service) != incident.seq]
    tx.faults.assign(joined, incident.seq)
    for other in group.incidents[1:]:
        after = tx.incidents.put(lifecycle.merged(other, incident, now))
        title = named(incident.title, incident_names(tx, [incident])[incident.seq])
        _notify(tx, after, "info", NoticeCode.INCIDENT_MERGED.of(service=other.subject or other.id, title=title))


def _resolve(tx: Tx, group: Group, now: Micros) -> None:
    """Close the incidents of a group that has no fault and no open breaker left."""
    for incident in group.incidents:
        after = tx.incidents.put(with_ledger(tx, lifecycle.resolved(incident, now)))
        _notify(
            tx,
            after,
            "info",
            NoticeCode.INCIDENT_RESOLVED.of(service=after.subject, title=after.title.removesuffix(".")),
        )


def _notify(tx: Tx, incident: Incident, severity: str, reason: Reason) -> None:
    """Write a notice about an incident to the journal.

    Do nothing if the incident was never notified, so that people do not hear only of its end.
    """
    if incident.notified_at is None:
        return
    step = incident.steps[0] if incident.steps else None
    approval = step if step is not None and step.verb in APPROVALS else None
    closed = incident.resolved_at is not None
    cause, output = cause_and_output(incident)
    notice = Notice(
        kind=NoticeKind.INCIDENT,
        reason=reason if closed else replace(reason, args={**reason.args, "cause": cause}),
        actor="incident",
        subject=incident.subject,
        severity=severity,
        key=incident.key,
        closed=closed,
        command="" if step is None else step.command,
        link=f"/incidents/{incident.id}",
        facts={
            "incident": "incident",
            "id": incident.id,
            "type": incident.kind.value,
            "services": [each.name for each in incident.services[:NAMED_MAX]],
            "groups": list(incident.groups),
            "output": "" if closed else output,
            "blocked_by": incident.blocked_by if approval is None else "",
            "approval": "" if approval is None else approval.ref,
        },
    )
    tx.journal.notify(notice)

"""List and show incidents. Needs only a store."""

from collections.abc import Sequence

from msgspec import to_builtins
from msgspec.structs import replace

from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.concerns import open_concerns
from fleetwarden.app.responses import incidents as responses
from fleetwarden.app.responses.concerns import Concerns
from fleetwarden.app.responses.core import PageOf
from fleetwarden.controllers.incidents.timeline import with_ledger
from fleetwarden.controllers.state.names import incident_names
from fleetwarden.controllers.state.outcomes import outcome_behind
from fleetwarden.domain.identifiers import parse_id, rfc3339, show_id
from fleetwarden.domain.incidents import phrases
from fleetwarden.domain.incidents.model import PREFIX, Entry, Incident
from fleetwarden.domain.incidents.situation import is_repair
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.releases.names import Names, named
from fleetwarden.domain.releases.outcome import ReleaseOutcome
from fleetwarden.ports.pages import Page
from fleetwarden.ports.stores import Store, Tx
from fleetwarden.wording.outcomes import outcome_lines
from fleetwarden.wording.outputs import in_full


class IncidentViews:
    """Read-only views of incidents. Each method may raise Forbidden or StoreUnavailable."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def page(self, caller: Caller, page: Page) -> PageOf[responses.Incident]:
        """Return one page of incidents, newest first.

        The state `open` includes recovering incidents, and `target` is the root cause.
        """
        require(caller, Role.VIEWER)

        def read(tx: Tx) -> PageOf[responses.Incident]:
            found = tx.incidents.list(page)
            names = incident_names(tx, found)
            items = [incident_view(each, names[each.seq]) for each in found]
            return {"items": items, "next": found[-1].seq if len(found) == page.limit else None}

        return self._store.read(read)

    def concerns(self, caller: Caller) -> Concerns:
        """Return the open concerns: warnings that still apply but are not incidents."""
        require(caller, Role.VIEWER)
        return {"items": self._store.read(open_concerns)}

    def show(self, caller: Caller, incident_id: str) -> responses.IncidentDetail:
        """Return an incident in detail. Raises NotFound, or Misconfigured for a malformed id."""
        require(caller, Role.VIEWER)
        seq = parse_id(PREFIX, incident_id)
        return self._store.read(lambda tx: _incident_detail(tx, tx.incidents.get(seq)))

    def of_service(self, caller: Caller, name: str) -> responses.Incident | None:
        """The open incident that the service is part of."""
        require(caller, Role.VIEWER)

        def read(tx: Tx) -> responses.Incident | None:
            if not (seq := tx.faults.assigned([name]).get(name)):
                return None
            incident = tx.incidents.get(seq)
            return incident_view(incident, incident_names(tx, [incident])[incident.seq])

        return self._store.read(read)


def incident_view(incident: Incident, names: Names) -> responses.Incident:
    active = incident.failing or incident.storms
    return {
        "id": incident.id,
        "key": incident.key,
        "state": "resolved" if incident.resolved_at is not None else "open" if active else "recovering",
        "kind": incident.kind,
        "service": incident.subject,
        "title": named(incident.title, names),
        "opened_at": rfc3339(incident.opened_at),
        "resolved_at": rfc3339(incident.resolved_at),
        "notified_at": rfc3339(incident.notified_at),
        "merged_into": None if incident.merged_into is None else show_id(PREFIX, incident.merged_into),
        "impact": phrases.impact(incident),
        "affected": incident.affected,
        "failing": incident.failing,
        "cause": in_full(incident.cause),
        "blocked_by": named(incident.blocked_by, names),
        "progress": named(incident.progress, names),
        "next_steps": [to_builtins(replace(step, label=named(step.label, names))) for step in incident.steps],
    }


def _incident_detail(tx: Tx, incident: Incident) -> responses.IncidentDetail:
    pending: list[str] = []
    if incident.resolved_at is None:
        incident, members = with_ledger(tx, incident), tx.faults.assigned()
        approvals = (each for each in tx.approvals.in_state(ApprovalState.PENDING) if is_repair(each.request))
        pending = [each.id for each in approvals if members.get(each.request.target) == incident.seq]
    output, names = to_builtins(incident.output), incident_names(tx, [incident])[incident.seq]
    if output is not None:
        output |= {name: list(output[name]) for name in ("lines", "warnings")}
    outcome = outcome_behind(tx, incident)
    return {
        **incident_view(incident, names),
        "services": list(to_builtins(incident.services)),
        "output": output,
        "approvals": pending,
        "outcome": None if outcome is None else _outcome_view(outcome),
        "tried": _entries(incident.tried, names),
        "timeline": _entries(sorted((*incident.entries, *incident.tried), key=lambda entry: entry.at), names),
    }


def _outcome_view(outcome: ReleaseOutcome) -> responses.Outcome:
    return {
        "service": outcome.service,
        "version": outcome.version,
        "runs": dict(outcome.runs),
        "rolling_out": dict(outcome.rolling_out),
        "later_writes": dict(outcome.later_writes),
        "deployed_by": outcome.people.deployed_by,
        "rolled_back_by": outcome.people.rolled_back_by,
        "approved_by": list(outcome.people.approved_by),
        "facts": outcome_lines(outcome),
    }


def _entries(entries: Sequence[Entry], names: Names) -> list[responses.TimelineEntry]:
    return [{"at": rfc3339(entry.at), "text": _line(entry, names), "ref": entry.ref} for entry in entries]


def _line(entry: Entry, names: Names) -> str:
    text = named(entry.text, names)
    return text if entry.cause is None else f"{text}: {in_full(entry.cause, names)}"

"""The actions and approvals of an incident's services, read from the ledger and copied to it when it is resolved."""

from collections.abc import Callable, Iterator, Sequence

from msgspec.structs import replace

from fleetwarden.domain.actions import ActionApproval, ActionRequest, Kind, OutboxRecord
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.incidents.model import Entry, Incident
from fleetwarden.domain.incidents.phrases import action_phrase
from fleetwarden.domain.lifecycles import OPEN_RECORDS, ApprovalState
from fleetwarden.domain.reasons import Reason, untyped
from fleetwarden.domain.rollouts.report import failure_report
from fleetwarden.domain.sentences import clipped
from fleetwarden.domain.watches.watch import DeployWatch, WatchStatus
from fleetwarden.ports.pages import Page
from fleetwarden.ports.stores import Tx

LEAD: Micros = 10 * SECOND  # a repair may be requested before the fault is recorded
RECORDS_MAX = 50
ROLLBACK_TEXT_MAX = 2000
SINGLY_MAX = 12  # more services are read in one query


def with_ledger(tx: Tx, incident: Incident) -> Incident:
    """Return the incident with the actions that were tried, and with the approvals added to its timeline."""
    names, since = [each.name for each in incident.services], incident.opened_at - LEAD
    records = []
    for record in _newest(tx.outbox.list, names, since):
        is_earlier_start = record.request.kind == Kind.START and record.prepared_at < incident.opened_at
        if not is_earlier_start:  # a start from before the incident was no attempt to repair the service
            records.append(record)
    if incident.release is not None and all(record.seq != incident.release for record in records):
        # Add the action that rolled out the failed release, which may be much older than the incident.
        records += tx.outbox.list(Page(before=incident.release + 1, limit=1))
    tried = [_tried(tx, record) for record in records if record.request.target in names]
    approvals = [entry for approval in _newest(tx.approvals.list, names, since) for entry in _approval(approval)]
    return replace(incident, tried=_in_order(tried), entries=_in_order([*incident.entries, *approvals]))


def _in_order(entries: Sequence[Entry]) -> tuple[Entry, ...]:
    """Return the entries sorted by time, the oldest first."""
    return tuple(sorted(entries, key=lambda entry: entry.at))


def _newest[R: (OutboxRecord, ActionApproval)](
    query: Callable[[Page], Sequence[R]], names: Sequence[str], since: Micros
) -> list[R]:
    """Return the newest actions or approvals of these services, the newest first."""
    targets = names if len(names) <= SINGLY_MAX else [None]  # None queries all services at once
    found = [row for name in targets for row in query(Page(target=name, since=since, limit=RECORDS_MAX))]
    of_services = [row for row in found if row.request.target in names]
    return sorted(of_services, key=lambda row: row.seq, reverse=True)[:RECORDS_MAX]


def _described(request: ActionRequest) -> str:
    """Return the service and the action of a request, such as "web: restart of replica 0"."""
    return f"{request.target}: {action_phrase(request.kind, request.params)}"


def _tried(tx: Tx, record: OutboxRecord) -> Entry:
    """Return the line of the timeline for an action and its result. It has the time of that result."""
    request, outcome = record.request, record.outcome
    by = f" by {request.asked_by}" if request.is_manual else ""
    watch = tx.watches.of_action(record.seq)
    result, cause = _result(record, watch)
    text = clipped(f"{_described(request)}{by} {result}", 300)
    is_real_rollback = request.kind == Kind.ROLLBACK and not request.dry_run
    if is_real_rollback and outcome is not None and outcome.ok and outcome.detail:
        # The detail of a successful rollback warns of what a person still has to do.
        text = clipped(f"{text} ({outcome.detail})", ROLLBACK_TEXT_MAX)
    failed_at = None if cause is None else (watch and watch.ended_at) or record.finished_at
    at = failed_at or record.finished_at or record.started_at or record.prepared_at
    return Entry(at=at, text=text, ref=record.id, cause=cause)


def _result(record: OutboxRecord, watch: DeployWatch | None) -> tuple[str, Reason | None]:
    """Return how an action has ended, as words that follow its name, and the cause if it has failed."""
    outcome = record.outcome
    if record.request.dry_run:
        return "only simulated (dry run)", None
    if record.state in OPEN_RECORDS:
        return "has an unknown outcome" if outcome is not None and outcome.unknown_outcome else "is in progress", None
    if outcome is None:
        return f"did not start: {record.note}", None
    if not outcome.ok:
        return "failed", failure_report(record.rollout, outcome)
    if watch is not None and watch.status is WatchStatus.FAILED:
        return "was done, then failed", watch.failure or untyped(watch.reason)
    return "was done", None


def _approval(approval: ActionApproval) -> Iterator[Entry]:
    """Yield the lines of the timeline for the request of an approval, its votes and its expiry."""
    action = _described(approval.request)
    yield Entry(at=approval.created_at, text=clipped(f"{action} needs approval", 300), ref=approval.id)
    for vote in approval.votes[:5]:
        answer = "approved" if vote.decision == "approved" else "rejected"
        text = f"{action} was {answer} by {vote.by}" + (f": {vote.reason}" if vote.reason else "")
        yield Entry(at=vote.at, text=clipped(text, 300), ref=approval.id)
    if approval.status is ApprovalState.EXPIRED and approval.ended_at is not None:
        yield Entry(at=approval.ended_at, text=clipped(f"{action} was not approved in time", 300), ref=approval.id)

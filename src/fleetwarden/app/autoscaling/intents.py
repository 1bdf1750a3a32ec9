"""Read-only views of scale intents and their lineage. Stages not yet reached are null, never omitted."""

from collections.abc import Callable, Iterator, Sequence

import msgspec

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.responses.autoscaling import Intent
from fleetwarden.controllers.state.intent_chain import chain_of, outcome_status
from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.identifiers import JsonValue, parse_id, plain, rfc3339, show_id
from fleetwarden.ports.intents import IntentRow
from fleetwarden.ports.stores import JournalEntry, Page, Store, Tx, WorkItem

LIMIT = 500
_DIGEST_PREFIX = "sha256:"


def intent_view(row: IntentRow) -> Intent:
    """Serialise one revision of a scale intent."""
    intent = row.intent
    return {
        "id": row.id,
        "at": rfc3339(intent.created_at),
        "target": intent.service,
        "kind": intent.operation,
        "service": intent.service,
        "unit": intent.unit,
        "revision": intent.revision,
        "expected_revision": intent.expected_revision,
        "state": row.state,
        "controller_mode": intent.controller_mode,
        "desired": intent.desired_replicas,
        "observed": intent.observed_replicas,
        "operation": intent.operation,
        "intent_id": intent.intent_id,
        "decision_id": intent.decision_id or None,
        "approval_id": None if row.approval_seq is None else show_id("A", row.approval_seq),
        "action_id": None if row.action_seq is None else show_id("X", row.action_seq),
        "fence": plain(intent.fence),
        "signal": {
            "digest": intent.signal.digest,
            "signals": intent.signal.signals,
            "window_start": rfc3339(intent.signal.window_start),
            "window_end": rfc3339(intent.signal.window_end),
        },
        "accepted_at": rfc3339(row.accepted_at),
        "moved_at": rfc3339(row.moved_at),
        "overtaken_by": _overtaken_by(row),
        "note": row.note,
    }


class Lineages:
    """Reads the lifecycle of one intent back as a whole."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def lineage(self, caller: Caller, name: str) -> dict[str, JsonValue]:
        """Return a scale intent with every record that it led to, from decision to notifications.

        `name` is an id such as `I-12`, or the intent's own digest. Raises Forbidden, Misconfigured or NotFound.
        """
        require(caller, Role.VIEWER)
        return self._store.read(lambda tx: self._read_lineage(tx, name))

    def _read_lineage(self, tx: Tx, name: str) -> dict[str, JsonValue]:
        row = tx.intents.by_intent_id(name) if name.startswith(_DIGEST_PREFIX) else tx.intents.get(parse_id("I", name))
        if row is None:
            raise NotFound(f"there is no scale intent {name}")
        decision = None if row.decision_seq is None else tx.decisions.get(row.decision_seq)
        approval = None if row.approval_seq is None else tx.approvals.get(row.approval_seq)
        record = None if row.action_seq is None else tx.outbox.get(row.action_seq)
        executions = [] if record is None else tx.executions.of_action(record.seq)
        watch = None if record is None else _watch(tx, record.id, row.intent.service)
        notices = _notices(tx, row, "" if record is None else record.id)
        chain = plain(chain_of(row, decision, record))
        problems = list(chain.pop("problems"))
        return {
            "id": row.id,
            "at": rfc3339(row.moved_at),
            "intent": intent_view(row),
            "decision": None if decision is None else serializers.decision(decision),
            "approval": None if approval is None else serializers.approval(approval),
            "outbox": None if record is None else serializers.record(record),
            "executions": [serializers.execution(execution) for execution in executions],
            "observations": _observations(row),
            "outcome": _outcome_view(row),
            "watch": watch,
            "notifications": notices,
            "contract": chain,
            "problems": problems,
        }


def _observations(row: IntentRow) -> dict[str, JsonValue]:
    """Serialise the convergence data, with RFC 3339 timestamps."""
    view = {name: _time(value) for name, value in plain(row.convergence).items()}
    if row.convergence.want is not None:
        view["want"] = {name: _time(value) for name, value in plain(row.convergence.want).items()}
    return view | {"overtaken_by": _overtaken_by(row)}


def _time(value: JsonValue) -> JsonValue:
    return rfc3339(value) if type(value) is int and value > 10**12 else value


def _overtaken_by(row: IntentRow) -> str | None:
    """Return the newer revision that was executed before this one was verified, if any. That is not a failure."""
    newer = row.convergence.overtaken_by
    return None if newer is None else show_id("I", newer)


def _outcome_view(row: IntentRow) -> JsonValue:
    status = outcome_status(row)
    if status is None or row.action_seq is None:
        return None
    if (newer := _overtaken_by(row)) is not None:
        return {"status": "overtaken", "by": newer, "deadline": None, "note": row.note}
    return {"status": status.value, "deadline": rfc3339(row.convergence.deadline), "note": row.note}


def _watch(tx: Tx, action: str, service: str) -> JsonValue:
    key = f"deploy_watch:{action}"
    page = Page(target=service, kind="deploy_watch", limit=LIMIT)
    return next((serializers.work(item) for item in _iter_all_pages(tx.work.list, page) if item.key == key), None)


def _notices(tx: Tx, row: IntentRow, action: str) -> list[JsonValue]:
    """Return the notices that mention the intent, its decision or its action, newest first."""
    page = Page(target=row.intent.service, kind="notice", since=row.intent.created_at, limit=LIMIT)
    named = {row.id, action, row.intent.decision_id} - {""}
    return [
        serializers.journal(entry)
        for entry in _iter_all_pages(tx.journal.list, page)
        if named & {str(value) for value in entry.detail.values() if isinstance(value, str)}
    ]


def _iter_all_pages[T: (WorkItem, JournalEntry)](ask: Callable[[Page], Sequence[T]], page: Page) -> Iterator[T]:
    """Iterate over all pages."""
    while found := ask(page):
        yield from found
        if len(found) < page.limit:
            return
        page = msgspec.structs.replace(page, before=found[-1].seq)

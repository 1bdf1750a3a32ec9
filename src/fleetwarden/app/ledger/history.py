"""A service's timeline, newest first.

Merges decisions, executions, approvals and journal entries (overrides, drift, notices, operator changes) by time. The
cursor tracks each source separately. Needs only a store.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.ledger.rule_texts import rule_texts
from fleetwarden.app.responses import overrides as responses
from fleetwarden.domain.actions import Source
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.identifiers import JsonValue, Micros, parse_id
from fleetwarden.ports.stores import JournalEntry, Page, Store, Tx

LIMIT_MAX = 500


class _Source(NamedTuple):
    """A history source: its cursor letter and its query, timestamp and serialisation functions."""

    letter: str
    rows: Callable[[Tx, Page], Sequence[Any]]
    at: Callable[[Any], Micros]
    show: Callable[[Any], responses.Entry]


def _decision(decision: Any) -> responses.Entry:
    shown = serializers.decision(decision)
    summary = f"{shown['kind']}: {decision.verdict.value}, {decision.reason}"
    return _entry("decision", shown, summary, decision.request.requested_by)


def _execution(execution: Any) -> responses.Entry:
    shown = serializers.execution(execution)
    summary = f"{execution.kind}: {execution.state.value}" + (f", {execution.detail}" if execution.detail else "")
    return _entry("execution", shown, summary, execution.source)


def _approval_entry(approval: Any) -> responses.Entry:
    shown = serializers.approval(approval)
    summary = f"{shown['kind']} waits for approval: {approval.reason}"
    if shown["ended_at"] is not None:
        summary = f"{summary} ({approval.status.value}{': ' + approval.note if approval.note else ''})"
    return _entry("approval", shown, summary, approval.request.requested_by)


def _journal(entry: JournalEntry) -> responses.Entry:
    return _entry(entry.topic, serializers.journal(entry), entry.summary, entry.actor)


def _entry(what: str, shown: Mapping[str, Any], summary: str, actor: str) -> responses.Entry:
    """One line of the timeline, with the record itself behind it."""
    return {"id": shown["id"], "at": shown["at"], "what": what, "actor": actor, "summary": summary, "record": {**shown}}


_SOURCES = (
    _Source("D", lambda tx, page: tx.decisions.list(page), lambda row: int(row.at), _decision),
    _Source("X", lambda tx, page: tx.executions.list(page), lambda row: int(row.at), _execution),
    _Source("A", lambda tx, page: tx.approvals.list(page), lambda row: int(row.created_at), _approval_entry),
    _Source("N", lambda tx, page: tx.journal.list(page), lambda row: int(row.at), _journal),
)


class History:
    def __init__(self, store: Store) -> None:
        self._store = store

    def of(
        self, caller: Caller, service: str, *, since: Micros | None = None, limit: int = 50, cursor: str = ""
    ) -> responses.History:
        """Return one page of a service's history, as `{service, items, next}`.

        Each item is `{id, at, what, actor, summary, record}`. An unknown service has an empty history: it may have left
        the registry long ago. Raises Forbidden, Misconfigured (limit not in 1 to 500, invalid cursor) or
        StoreUnavailable.
        """
        require(caller, Role.VIEWER)
        if not 1 <= limit <= LIMIT_MAX:
            raise Misconfigured(f"limit {limit} is out of range", hint=f"1 to {LIMIT_MAX}")
        positions = _read_cursor(cursor)
        page = Page(target=service, since=since, limit=limit)

        def read(tx: Tx) -> list[Sequence[Any]]:
            return [
                source.rows(tx, msgspec.structs.replace(page, before=positions.get(source.letter)))
                for source in _SOURCES
            ]

        rows = self._store.read(read)
        items, left = _merged(rows, limit, positions)
        self._store.read(lambda tx: _add_rule_texts(tx, rows[0], items))
        self._store.read(lambda tx: _name_people(tx, items))
        return {"service": service, "items": items, "next": left}


def _add_rule_texts(tx: Tx, decisions: Sequence[Any], items: Sequence[JsonValue]) -> None:
    """Attach to each decision the text of its rule at that time."""
    known = {decision.id: decision for decision in decisions}
    shown = [item["record"] for item in items if item["what"] == "decision"]
    for record, text in zip(shown, rule_texts(tx, [known[record["id"]] for record in shown]), strict=True):
        record["rule_text"] = text


def _name_people(tx: Tx, items: Sequence[JsonValue]) -> None:
    """Replace an execution's generic operator or API actor with the user named in its decision."""
    for item in items:
        if item["what"] == "execution" and item["actor"] in (Source.OPERATOR, Source.API):
            decision = tx.decisions.get(parse_id("D", item["record"]["decision_id"]))
            item["actor"] = decision.request.asked_by


def _merged(rows: Sequence[Sequence[Any]], limit: int, befores: dict[str, int]) -> tuple[list[JsonValue], str | None]:
    """Merge the sources, newest first. Also return the next cursor, or None at the end."""
    taken = [0] * len(rows)
    items: list[JsonValue] = []
    while len(items) < limit:
        heads = [(source.at(rows[i][taken[i]]), -i) for i, source in enumerate(_SOURCES) if taken[i] < len(rows[i])]
        if not heads:
            break
        which = -max(heads)[1]
        items.append(_SOURCES[which].show(rows[which][taken[which]]))
        taken[which] += 1
    if all(taken[i] == len(rows[i]) and len(rows[i]) < limit for i in range(len(rows))):
        return items, None
    after = dict(befores)
    for i, source in enumerate(_SOURCES):
        if taken[i]:
            after[source.letter] = int(rows[i][taken[i] - 1].seq)
    return items, "".join(f"{letter}{seq}" for letter, seq in sorted(after.items()))


def _read_cursor(cursor: str) -> dict[str, int]:
    """Parse a cursor such as `A4D17N90X12` into positions by letter. Raises Misconfigured."""
    found: dict[str, int] = {}
    rest = cursor
    while rest:
        letter, digits = rest[0], ""
        for character in rest[1:]:
            if not (character.isascii() and character.isdigit()):
                break
            digits += character
        if letter in found or letter not in {source.letter for source in _SOURCES} or not 1 <= len(digits) <= 18:
            raise Misconfigured("invalid history cursor", hint="pass the 'next' value of the previous page")
        found[letter] = int(digits)
        rest = rest[1 + len(digits) :]
    return found

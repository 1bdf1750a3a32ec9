"""Paginated lists of records, newest first, and lookup by id.

Needs only a store, so it works while the plane is stopped. An unreadable store raises instead of returning an empty
list.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

import msgspec

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.autoscaling.intents import intent_view
from fleetwarden.app.cursors import cursor_at, position_in
from fleetwarden.app.events.operations import event_view
from fleetwarden.app.fleet import overrides
from fleetwarden.app.ledger.rule_texts import rule_text
from fleetwarden.app.notifications.operations import message_view
from fleetwarden.app.rollouts.operations import quarantine_view, watch_view
from fleetwarden.app.serializers import capture_view
from fleetwarden.domain.errors import Misconfigured, NotFound
from fleetwarden.domain.identifiers import JsonValue, parse_id
from fleetwarden.ports.stores import Page, Store, Tx

LIMIT_MAX = 500


class Topic:
    """A listable resource: its id prefix, queries and serialiser."""

    def __init__(
        self,
        prefix: str,
        rows: Callable[[Tx, Page], Sequence[Any]],
        show: Callable[[Any], Mapping[str, Any]],
        get: Callable[[Tx, int], Any],
    ) -> None:
        self.prefix = prefix
        self.rows = rows
        self.show = show
        self.get = get


def _first(rows: Sequence[Any], what: str) -> Any:
    if not rows:
        raise NotFound(f"there is no {what}")
    return rows[0]


def _execution(tx: Tx, seq: int) -> Any:
    rows = tx.executions.of_action(seq)
    return rows[-1] if rows else _first([], f"execution X-{seq}")


def _at(seq: int) -> Page:
    return Page(before=seq + 1, limit=1)


def _exactly(rows: Sequence[Any], seq: int, what: str) -> Any:
    return _first([row for row in rows if row.seq == seq], what)


TOPICS: dict[str, Topic] = {
    "approvals": Topic(
        "A", lambda tx, page: tx.approvals.list(page), serializers.approval, lambda tx, n: tx.approvals.get(n)
    ),
    "intents": Topic("I", lambda tx, page: tx.intents.list(page), intent_view, lambda tx, n: tx.intents.get(n)),
    "decisions": Topic(
        "D", lambda tx, page: tx.decisions.list(page), serializers.decision, lambda tx, n: tx.decisions.get(n)
    ),
    "executions": Topic("X", lambda tx, page: tx.executions.list(page), serializers.execution, _execution),
    "actions": Topic("X", lambda tx, page: tx.outbox.list(page), serializers.record, lambda tx, n: tx.outbox.get(n)),
    "work": Topic("W", lambda tx, page: tx.work.list(page), serializers.work, lambda tx, n: tx.work.get(n)),
    "reports": Topic("R", lambda tx, page: tx.reports.list(page), serializers.report, lambda tx, n: tx.reports.get(n)),
    "events": Topic("E", lambda tx, page: tx.events.list(page), event_view, lambda tx, n: tx.events.get(n)),
    "freezes": Topic(
        "F",
        lambda tx, page: tx.freezes.list(page),
        serializers.freeze,
        lambda tx, n: _exactly(tx.freezes.list(_at(n)), n, f"freeze F-{n}"),
    ),
    "service_overrides": Topic(
        "O",
        lambda tx, page: tx.service_overrides.list(page),
        overrides.override_view,
        lambda tx, n: _exactly(tx.service_overrides.list(_at(n)), n, f"override O-{n}"),
    ),
    "foreign": Topic(
        "C",
        lambda tx, page: tx.foreign.list(page),
        overrides.change_view,
        lambda tx, n: _exactly(tx.foreign.list(_at(n)), n, f"external change C-{n}"),
    ),
    "watches": Topic("V", lambda tx, page: tx.watches.list(page), watch_view, lambda tx, n: tx.watches.get(n)),
    "quarantines": Topic(
        "Q",
        lambda tx, page: tx.quarantines.list(page),
        quarantine_view,
        lambda tx, n: _exactly(tx.quarantines.list(_at(n)), n, f"quarantine Q-{n}"),
    ),
    "messages": Topic("M", lambda tx, page: tx.deliveries.list(page), message_view, lambda tx, n: tx.deliveries.get(n)),
    "journal": Topic(
        "N",
        lambda tx, page: tx.journal.list(page),
        serializers.journal,
        lambda tx, n: _exactly(tx.journal.list(_at(n)), n, f"journal entry N-{n}"),
    ),
}


class Lists:
    """List and get operations for viewers."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def page(self, caller: Caller, topic: str, page: Page) -> dict[str, JsonValue]:
        """Return one page of a topic's records, as `{"items": [...], "next": cursor or null}`.

        Raises Forbidden, Misconfigured, Refused or StoreUnavailable.
        """
        require(caller, Role.VIEWER)
        kind = TOPICS[topic]
        if not 1 <= page.limit <= LIMIT_MAX:
            raise Misconfigured(f"limit {page.limit} is out of range", hint=f"1 to {LIMIT_MAX}")
        page = msgspec.structs.replace(page, before=position_in(topic, page.before))
        rows = self._store.read(lambda tx: kind.rows(tx, page))
        more = cursor_at(topic, rows[-1].seq) if len(rows) == page.limit else None
        return {"items": [kind.show(row) for row in rows], "next": more}

    def show(self, caller: Caller, topic: str, name: str) -> serializers.Item:
        """Get a record by id. Raises Forbidden, Misconfigured (malformed id) or NotFound."""
        require(caller, Role.VIEWER)
        kind = TOPICS[topic]
        seq = parse_id(kind.prefix, name)
        record = self._store.read(lambda tx: kind.get(tx, seq))
        item = dict(kind.show(record))
        if topic == "decisions":
            item["rule_text"] = self._store.read(lambda tx: rule_text(tx, record))
        if topic == "executions":
            rows, captured = self._store.read(lambda tx: (tx.executions.of_action(seq), tx.captures.of_action(seq)))
            item["history"] = [serializers.execution(row) for row in rows]
            item["captured"] = None if captured is None else capture_view(captured)
        return item

    def watches_of(self, caller: Caller, actions: Sequence[str]) -> dict[str, Mapping[str, Any]]:
        """Return the watches of these actions, by action id. Actions without a watch are left out."""
        require(caller, Role.VIEWER)
        found = self._store.read(lambda tx: {name: tx.watches.of_action(parse_id("X", name)) for name in actions})
        return {name: watch_view(watch) for name, watch in found.items() if watch is not None}


class Tail:
    """Follows a topic from the first poll on. For display only: a row that commits out of order can be missed."""

    def __init__(self, store: Store, topic: str) -> None:
        self._store = store
        self._topic = TOPICS[topic]
        self._last: int | None = None

    def rows(self) -> list[Any]:
        """The records since the previous poll, oldest first."""
        self._last, rows = self._store.read(self._read)
        return rows

    def items(self) -> list[Any]:
        return [self._topic.show(row) for row in self.rows()]

    def _read(self, tx: Tx) -> tuple[int, list[Any]]:
        newest = max((row.seq for row in self._topic.rows(tx, Page(limit=1))), default=0)
        if self._last is None or newest <= self._last:
            return newest, []
        end = min(newest, self._last + LIMIT_MAX)
        rows = self._topic.rows(tx, Page(before=end + 1, limit=end - self._last))
        return end, [row for row in reversed(rows) if row.seq > self._last]

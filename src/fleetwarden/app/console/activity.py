"""The fleet's timeline: actions, requests, incidents and people's commands, merged by time. Needs only a store.

Each topic is a list of scans. The cursor has one position for each, so no record is lost or repeated between pages.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from msgspec.structs import replace

from fleetwarden.app import serializers
from fleetwarden.app.auth.identity import Caller, Role, require
from fleetwarden.app.incidents.operations import incident_view
from fleetwarden.app.listing import TOPICS as LISTS
from fleetwarden.app.rollouts.operations import watch_view
from fleetwarden.controllers.state.names import incident_names
from fleetwarden.domain.actions import ACTUATED_KINDS, Kind, Verdict
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.identifiers import Micros, rfc3339
from fleetwarden.domain.lifecycles import ApprovalState
from fleetwarden.domain.releases.history import EXTERNAL
from fleetwarden.ports.activity import Selection, Table
from fleetwarden.ports.configuration import ConfigurationSource
from fleetwarden.ports.stores import Store, Tx

_FREEZES = Selection(table=Table.JOURNAL, kinds=("freeze",))
_VOTES = Selection(table=Table.JOURNAL, kinds=("approval",))
_NOT_RUN = (ApprovalState.PENDING, ApprovalState.REJECTED, ApprovalState.EXPIRED, ApprovalState.VOIDED)
_BY_OTHER_TOOLS = Selection(table=Table.WATCHES, kinds=(EXTERNAL,))
TOPICS: Mapping[str, Sequence[Selection]] = {
    "": (
        Selection(table=Table.INCIDENTS),
        Selection(table=Table.ACTIONS),
        Selection(table=Table.APPROVALS, states=_NOT_RUN),  # an action's row names its approvers
        Selection(table=Table.DECISIONS, states=(Verdict.DENY,)),
        Selection(table=Table.JOURNAL, other_than=("approval", "freeze", "image", "notice", "notification")),
        _FREEZES,
        _BY_OTHER_TOOLS,
    ),
    "actions": (Selection(table=Table.ACTIONS),),
    "restarts": (Selection(table=Table.ACTIONS, kinds=(Kind.RESTART,)),),
    "scaling": (Selection(table=Table.ACTIONS, kinds=(Kind.SCALE, Kind.START, Kind.STOP)),),
    "releases": (Selection(table=Table.ACTIONS, kinds=(Kind.DEPLOY, Kind.ROLLBACK)), _BY_OTHER_TOOLS),
    "approvals": (Selection(table=Table.APPROVALS),),
    "incidents": (Selection(table=Table.INCIDENTS),),
    "freezes": (_FREEZES,),
    "events": (Selection(table=Table.EVENTS),),
    "foreign": (Selection(table=Table.JOURNAL, kinds=("foreign_change",)),),
    "decisions": (Selection(table=Table.DECISIONS),),
    "watches": (Selection(table=Table.WATCHES),),
    "journal": (Selection(table=Table.JOURNAL),),
}


class Event(NamedTuple):
    """A record as the API shows it. An action also has its `watch` or None, its `reason` and its `approvers`."""

    table: Table
    at: str
    record: Mapping[str, Any]


class Timeline(NamedTuple):
    """One page of the timeline.

    `next` is the cursor of the following page, or "". `searched_to` is set if the page ended before it was full.
    """

    events: Sequence[Event]
    next: str
    searched_to: str


class Found(NamedTuple):
    """The table, seq and time of each row of a page, and the rest of its `Timeline`."""

    rows: Sequence[tuple[Table, int, Micros]]
    next: str
    searched_to: str


class Activity:
    def __init__(self, store: Store, configuration: ConfigurationSource) -> None:
        self._store = store
        self._configuration = configuration

    def page(
        self,
        caller: Caller,
        *,
        topic: str = "",
        service: str = "",
        person: str = "",
        until: Micros | None = None,
        cursor: str = "",
        limit: int = 50,
    ) -> Timeline:
        """Return one page, newest first. Raises Forbidden, Misconfigured or StoreUnavailable.

        `service` is a name or a part of one, and `person` the beginning of a name, both in any letter case.
        """
        require(caller, Role.VIEWER)
        if topic not in TOPICS:
            raise Misconfigured(f"invalid kind: {topic[:40]!r}; expected one of {', '.join(filter(None, TOPICS))}")
        services, person = self._configuration.current().last_good_fleet.services, person.strip()
        selections = [*TOPICS[topic], *([_VOTES] if person and topic in ("", "approvals") else [])]
        selections = [replace(each, person=person) for each in selections]
        if service := service.strip():
            names = _matching_service_names(service, services)
            selections = [replace(each, targets=_filter_targets(each, names, services)) for each in selections]

        def read(tx: Tx) -> Timeline:
            found = merged(tx, selections, until=until, cursor=cursor, limit=limit)
            events = [Event(table, rfc3339(at), _serialise_row(tx, table, seq)) for table, seq, at in found.rows]
            return Timeline(events, found.next, found.searched_to)

        return self._store.read(read)


def _matching_service_names(text: str, services: Mapping[str, Service]) -> list[str]:
    """Return the service name that equals `text`, or else the names that contain it.

    Without an equal name, `text` itself is included too, because it may name a removed service.
    """
    if text in services:
        return [text]
    wanted = text.casefold()
    same = [name for name in services if name.casefold() == wanted]
    return same or [*dict.fromkeys((text, wanted)), *(name for name in services if wanted in name.casefold())]


def _filter_targets(selection: Selection, names: Sequence[str], services: Mapping[str, Service]) -> tuple[str, ...]:
    """Return the targets by which a selection is filtered for these services.

    A freeze also concerns a service if it is of the service's group, of a kind of action or of the whole fleet.
    """
    if selection.kinds != _FREEZES.kinds:
        return tuple(names)
    return (*names, *{services[name].group for name in names if name in services}, *ACTUATED_KINDS, "")


def merged(tx: Tx, selections: Sequence[Selection], *, until: Micros | None = None, cursor: str, limit: int) -> Found:
    """Merge the scans by time, for as long as none of them can have a newer row that it has not read."""
    positions = _positions(cursor, len(selections)) or [tx.activity.position(each.table, until) for each in selections]
    scans = [tx.activity.scan(each, before, limit) for each, before in zip(selections, positions, strict=True)]
    left = [list(reversed(scan.rows)) for scan in scans]
    rows: list[tuple[Table, int, Micros]] = []
    searched_to = ""
    while len(rows) < limit and not searched_to:
        heads = [
            (own[-1][1] if own else scan.horizon, bool(own), -place)
            for place, (own, scan) in enumerate(zip(left, scans, strict=True))
            if own or scan.rest
        ]
        if not heads:
            break
        at, is_row, place = max(heads)
        if is_row:
            rows.append((selections[-place].table, *left[-place].pop()))
        else:
            searched_to = rfc3339(at)
    rest = [own[-1][0] + 1 if own else scan.rest for own, scan in zip(left, scans, strict=True)]
    return Found(rows, "-".join(map(str, rest)) if any(rest) else "", searched_to)


def _positions(cursor: str, count: int) -> list[int]:
    if cursor and not re.fullmatch(rf"[0-9]{{1,18}}(-[0-9]{{1,18}}){{{count - 1}}}", cursor):
        raise Misconfigured("invalid position in the list", hint="open its first page")
    return [int(each) for each in cursor.split("-") if each]


def _serialise_row(tx: Tx, table: Table, seq: int) -> Mapping[str, Any]:
    if table is Table.INCIDENTS:
        incident = tx.incidents.get(seq)
        return incident_view(incident, incident_names(tx, [incident])[seq])
    if table is not Table.ACTIONS:
        return LISTS[table].show(LISTS[table].get(tx, seq))
    action, watch = tx.outbox.get(seq), tx.watches.of_action(seq)
    votes = () if action.approval_seq is None else tx.approvals.get(action.approval_seq).votes
    return {
        **serializers.record(action),
        "watch": None if watch is None else watch_view(watch),
        "reason": action.request.reason,
        "approvers": [vote.by for vote in votes],
    }

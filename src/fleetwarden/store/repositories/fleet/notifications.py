"""The notification queue. Each message is claimed before it is sent.

A claim is a compare-and-swap on state and attempts, so only one plane sends even if two believe they lead. An
unfinished claim expires and the message is sent again.
"""

from collections.abc import Mapping, Sequence

import msgspec
import sqlalchemy as sa

from fleetwarden.domain.errors import Conflict, NotFound
from fleetwarden.domain.identifiers import Micros, show_id
from fleetwarden.domain.messages.grouping import DELIVERY, OPEN_MESSAGES, Delivery, DeliveryState, Fields, Line
from fleetwarden.ports.notices import BlockedRow, TargetCount
from fleetwarden.ports.stores import Page
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document, prose, text
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Listing, Row, Statement, each_of, one_of, param, write

_D, _B = schema.deliveries, schema.blocked_services
_ALL = sa.select(*_D.c)
_OPEN = one_of(_D.c.state, *OPEN_MESSAGES)
_UNTRIED = sa.and_(_D.c.state == sa.literal_column("'waiting'"), _D.c.attempts == sa.literal_column("0"))
_MERGED = ("lines", "count", "last_entry", "severity", "not_before")

_INSERT = Statement(write(_D).returning(_D.c.seq))
_MERGE = Statement(
    sa.update(_D)
    .values({name: sa.bindparam(name, type_=_D.c[name].type) for name in _MERGED})
    .where(_D.c.seq == param("of"), _UNTRIED)
    .returning(_D.c.seq)
)
_RECENT = Statement(
    _ALL.where(_D.c.target == param("target", str), _OPEN, _UNTRIED)
    .union(_ALL.where(_D.c.target == param("target", str), _D.c.at >= param("since")))
    .order_by("seq")
)
_OPEN_OF = Statement(_ALL.where(_D.c.target == param("target", str), _OPEN).order_by(_D.c.seq).limit(param("limit")))
_TARGETS = Statement(sa.select(_D.c.target).where(_OPEN).group_by(_D.c.target).order_by(_D.c.target))
_GET = Statement(_ALL.where(_D.c.seq == param("seq")))
_CLAIM = Statement(
    sa.update(_D)
    .values(
        state=sa.literal_column("'sending'"),
        attempts=_D.c.attempts + sa.literal_column("1"),
        claimed_until=param("until"),
    )
    .where(
        _D.c.seq == param("of"),
        _OPEN,
        _D.c.not_before <= param("now"),
        sa.or_(_D.c.claimed_until.is_(None), _D.c.claimed_until <= param("now")),
    )
    .returning(*_D.c)
)
_FINISH = Statement(
    sa.update(_D)
    .values(
        state=param("state", str),
        not_before=param("not_before"),
        error=param("error", str),
        ended_at=param("ended_at"),
        claimed_until=sa.null(),
    )
    .where(_D.c.seq == param("of"), _OPEN, _D.c.attempts == param("attempts"))
    .returning(_D.c.seq)
)
_HASTEN = Statement(
    sa.update(_D)
    .values(not_before=param("now"))
    .where(
        _D.c.target == param("of", str),
        _OPEN,
        _D.c.attempts > sa.literal_column("0"),
        _D.c.not_before > param("now"),
    )
    .returning(_D.c.seq)
)
_COUNTS = Statement(
    sa.select(_D.c.target, _D.c.state, sa.func.count(), sa.func.min(_D.c.at)).group_by(_D.c.target, _D.c.state)
)
_LATER = _D.alias("later")
_LAST_OF_OPEN_ALERT = sa.and_(  # a resolve has the severity info
    _D.c.key != sa.literal_column("''"),
    _D.c.severity != sa.literal_column("'info'"),
    ~sa.exists().where(_LATER.c.key == _D.c.key, _LATER.c.seq > _D.c.seq, _LATER.c.target == _D.c.target),
)
_OF_KEY = Statement(sa.select(_D.c.target, _D.c.fields).where(_D.c.key == param("key", str)).order_by(_D.c.seq))
_DUE = (
    sa.select(_D.c.seq)
    .where(_D.c.ended_at.is_not(None), _D.c.ended_at < param("before"), ~_LAST_OF_OPEN_ALERT)
    .order_by(_D.c.ended_at)
    .limit(param("limit"))
)
_PRUNE = Statement(sa.delete(_D).where(_D.c.seq.in_(_DUE)).returning(_D.c.seq))
_LISTING = Listing(_D, at="at", target="target", kind="kind", state="state")
_LINES = msgspec.json.Decoder(tuple[Line, ...])
_FIELDS = msgspec.json.Decoder(Fields)


@columns.reading("message")
def _delivery(row: Row) -> Delivery:
    values = dict(zip(_D.c.keys(), row, strict=True))
    lines, state = _LINES.decode(values["lines"]), DeliveryState(values["state"])
    return Delivery(**{**values, "lines": lines, "state": state, "fields": _FIELDS.decode(values["fields"])})


class StoredDeliveries:
    """Implements `ports.notices.Deliveries`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def put(self, rows: Sequence[Delivery]) -> None:
        for delivery in rows:
            content = {
                "lines": document("message.lines", delivery.lines),
                "count": delivery.count,
                "last_entry": delivery.last_entry,
                "severity": text("message.severity", delivery.severity),
                "not_before": delivery.not_before,
            }
            if delivery.seq:
                if not self._session.change(_MERGE, of=delivery.seq, **content):
                    raise Conflict(f"message {delivery.id} is being sent and cannot be extended")
                continue
            self._session.change(
                _INSERT,
                **content,
                at=delivery.at,
                target=text("message.target", delivery.target),
                kind=text("message.kind", delivery.kind),
                subject=text("message.subject", delivery.subject),
                first_entry=delivery.first_entry,
                state=delivery.state.value,
                attempts=delivery.attempts,
                claimed_until=delivery.claimed_until,
                error=prose("message.error", delivery.error),
                ended_at=delivery.ended_at,
                key=text("message.key", delivery.key),
                fields=document("message.fields", delivery.fields),
            )

    def recent(self, target: str, since: Micros) -> Sequence[Delivery]:
        return [_delivery(row) for row in self._session.rows(_RECENT, target=target, since=since)]

    def open(self, target: str, *, limit: int = 500) -> Sequence[Delivery]:
        return [_delivery(row) for row in self._session.rows(_OPEN_OF, target=target, limit=limit)]

    def unresolved(self, key: str) -> Sequence[str]:
        latest = {row[0]: row[1] for row in self._session.rows(_OF_KEY, key=key)}
        return [name for name, fields in latest.items() if not _FIELDS.decode(fields).resolved]

    def open_targets(self) -> Sequence[str]:
        return [str(name) for (name,) in self._session.rows(_TARGETS)]

    def claim(self, seq: int, *, until: Micros) -> Delivery:
        taken = self._session.change(_CLAIM, of=seq, until=until, now=self._session.now())
        if not taken:
            raise Conflict(f"message {show_id('M', seq)} is not due, or another plane sends it")
        return _delivery(taken[0])

    def finish(self, claimed: Delivery, *, state: DeliveryState, not_before: Micros, error: str) -> None:
        ended = self._session.now() if state not in OPEN_MESSAGES else None
        done = self._session.change(
            _FINISH,
            of=claimed.seq,
            attempts=claimed.attempts,
            state=DELIVERY.advance(claimed.state, state).value,
            not_before=not_before,
            error=prose("message.error", error),
            ended_at=ended,
        )
        if not done:
            raise Conflict(f"message {claimed.id} was taken over by another plane")

    def hasten(self, target: str, now: Micros) -> None:
        self._session.change(_HASTEN, of=target, now=now)

    def counts(self) -> Sequence[TargetCount]:
        rows = self._session.rows(_COUNTS)
        return [TargetCount(target=name, state=state, count=n, oldest_at=at) for name, state, n, at in rows]

    def list(self, page: Page) -> Sequence[Delivery]:
        statement, values = _LISTING.ask(page)
        return [_delivery(row) for row in self._session.rows(statement, **values)]

    def get(self, seq: int) -> Delivery:
        row = self._session.row(_GET, seq=seq)
        if row is None:
            raise NotFound(f"there is no message {show_id('M', seq)}")
        return _delivery(row)

    def prune(self, before: Micros, *, limit: int = 500) -> int:
        return len(self._session.change(_PRUNE, before=before, limit=limit))


def _put() -> Statement:
    wanted = write(_B)
    new = {name: wanted.excluded[name] for name in ("since", "code", "reason", "told_at", "times")}
    return Statement(wanted.on_conflict_do_update(index_elements=["service"], set_=new).returning(_B.c.service))


_PUT_BLOCKED = _put()
_FORGET = Statement(
    sa.delete(_B).where(_B.c.service.in_(sa.select(each_of("services").c.value))).returning(_B.c.service)
)
_BLOCKED = Statement(sa.select(*_B.c))


@columns.reading("blocked service")
def _blocked(row: Row) -> BlockedRow:
    return BlockedRow(**dict(zip(_B.c.keys(), row, strict=True)))


class StoredBlockedServices:
    """Implements `ports.notices.BlockedServices`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def put(self, row: BlockedRow) -> None:
        self._session.change(
            _PUT_BLOCKED,
            service=text("blocked.service", row.service),
            since=row.since,
            code=text("blocked.code", row.code),
            reason=prose("blocked.reason", row.reason),
            told_at=row.told_at,
            times=row.times,
        )

    def forget(self, services: Sequence[str]) -> None:
        if services:
            self._session.change(_FORGET, services=self._session.array(services))

    def all(self) -> Mapping[str, BlockedRow]:
        found = map(_blocked, self._session.rows(_BLOCKED))
        return {row.service: row for row in found}

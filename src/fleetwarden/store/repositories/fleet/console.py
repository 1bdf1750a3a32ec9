"""Browser sessions and chart segments."""

from collections.abc import Sequence

import msgspec
import sqlalchemy as sa

from fleetwarden.domain.identifiers import Micros
from fleetwarden.ports.console import ChartSegment, ConsoleSession, Sample
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document, text
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement, param, write

_S, _C = schema.console_sessions, schema.chart_segments
_THIS = _S.c.digest == param("of", str)
_ADD_SESSION = Statement(write(_S))
_SESSION = Statement(sa.select(_S.c.ends_at, _S.c.document).where(_THIS))
_ACTIVE = Statement(sa.select(_S.c.ends_at, _S.c.document).where(_S.c.ends_at > param("now")))
_UPDATE = Statement(
    sa.update(_S).values(document=param("document", str), ends_at=param("ends_at")).where(_THIS).returning(_S.c.digest)
)
_DELETE = Statement(sa.delete(_S).where(_THIS).returning(_S.c.digest))
_ENDED = Statement(sa.delete(_S).where(_S.c.ends_at <= param("now")).returning(_S.c.digest))
_SURPLUS = Statement(sa.select(_S.c.digest).order_by(_S.c.ends_at.desc()).limit(param("limit")).offset(param("keep")))
_SESSION_DOCUMENT = msgspec.json.Decoder(ConsoleSession)
_EVICTED_MAX = 100

_ADD_SEGMENT = Statement(write(_C).on_conflict_do_nothing(index_elements=["service", "starts_at"]))
_SEGMENTS = Statement(
    sa.select(_C.c.service, _C.c.starts_at, _C.c.points)
    .where(_C.c.service == param("service", str), _C.c.starts_at >= param("since"))
    .order_by(_C.c.starts_at)
)
_PRUNE = Statement(sa.delete(_C).where(_C.c.starts_at < param("before")).returning(_C.c.seq))
_SERIES = msgspec.json.Decoder(dict[str, list[Sample]])


@columns.reading("console session that ends at")
def _session(row: Row) -> ConsoleSession:
    return _SESSION_DOCUMENT.decode(row[1])


@columns.reading("chart of")
def _segment(row: Row) -> ChartSegment:
    return ChartSegment(service=row[0], starts_at=row[1], series=_SERIES.decode(row[2]))


class StoredConsoleSessions:
    """Implements `ports.console.ConsoleSessions`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def add(self, session: ConsoleSession, *, keep: int) -> None:
        self._session.change(_ENDED, now=self._session.now())
        for (digest,) in self._session.rows(_SURPLUS, keep=keep - 1, limit=_EVICTED_MAX):
            self.delete(digest)
        body = document("console session", session)
        self._session.change(_ADD_SESSION, digest=session.digest, ends_at=session.ends_at, document=body)

    def get(self, digest: str) -> ConsoleSession | None:
        row = self._session.row(_SESSION, of=digest)
        return None if row is None else _session(row)

    def active(self) -> Sequence[ConsoleSession]:
        return [_session(row) for row in self._session.rows(_ACTIVE, now=self._session.now())]

    def update(self, session: ConsoleSession) -> None:
        body = document("console session", session)
        self._session.change(_UPDATE, of=session.digest, ends_at=session.ends_at, document=body)

    def delete(self, digest: str) -> None:
        self._session.change(_DELETE, of=digest)


class StoredChartSegments:
    """Implements `ports.console.ChartSegments`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def add(self, segment: ChartSegment) -> None:
        service, points = text("chart.service", segment.service), document("chart segment", segment.series)
        self._session.change(_ADD_SEGMENT, service=service, starts_at=segment.starts_at, points=points)

    def of(self, service: str, since: Micros) -> Sequence[ChartSegment]:
        return [_segment(row) for row in self._session.rows(_SEGMENTS, service=service, since=since)]

    def prune(self, before: Micros) -> int:
        return len(self._session.change(_PRUNE, before=before))

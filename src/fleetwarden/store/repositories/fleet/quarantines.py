"""Quarantines: one active row per service version that failed its watch. Cleared rows are kept."""

from collections.abc import Sequence

import sqlalchemy as sa

from fleetwarden.domain.errors import Conflict, NotFound
from fleetwarden.domain.identifiers import show_id
from fleetwarden.domain.reasons import Reason
from fleetwarden.domain.watches.watch import Quarantine
from fleetwarden.ports.pages import Page
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import prose, text
from fleetwarden.store.sql.filters import Narrowable
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Listing, Row, Statement, param, write

_Q = schema.quarantines
_ACTIVE = _Q.c.cleared_at.is_(None)
_INSERT = Statement(write(_Q).on_conflict_do_nothing().returning(*_Q.c))
_THAT = Statement(
    sa.select(*_Q.c).where(
        _Q.c.service == param("service", str),
        _Q.c.version == param("version", str),
        _Q.c.definition == param("definition", str),
        _ACTIVE,
    )
)
_ACTIVE_OF = Narrowable(_Q.c.service, sa.select(*_Q.c).where(_ACTIVE).order_by(_Q.c.seq).where)
_OF_SERVICE = Statement(
    sa.select(*_Q.c).where(_Q.c.service == param("service", str)).order_by(_Q.c.seq.desc()).limit(param("limit"))
)
_LAST = sa.select(sa.func.max(_Q.c.seq)).where(_Q.c.cleared_at.is_not(None)).group_by(_Q.c.service, _Q.c.version)
_CLEARED_LAST = Narrowable(_Q.c.service, lambda of: sa.select(*_Q.c).where(_Q.c.seq.in_(_LAST.where(of))))
_GET = Statement(sa.select(*_Q.c).where(_Q.c.seq == param("seq")))
_CLEAR = Statement(
    sa.update(_Q)
    .values(cleared_at=param("now"), cleared_by=param("by", str), note=param("why", str))
    .where(_Q.c.seq == param("of"), _ACTIVE)
    .returning(*_Q.c)
)
_LISTING = Listing(_Q, at="at", target="service")


@columns.reading("quarantine")
def _quarantine_from_row(row: Row) -> Quarantine:
    seq, service, version, watch_seq, reason, at, cleared_at, cleared_by, note, definition, failure = row
    return Quarantine(
        seq=seq,
        service=service,
        version=version,
        watch_seq=watch_seq,
        reason=reason,
        at=at,
        cleared_at=cleared_at,
        cleared_by=cleared_by,
        note=note,
        definition=definition,
        failure=columns.reason_in(failure),
    )


class StoredQuarantines:
    """Implements `ports.watches.Quarantines`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def add(
        self,
        service: str,
        version: str,
        *,
        watch_seq: int,
        reason: str,
        definition: str = "",
        failure: Reason | None = None,
    ) -> Quarantine:
        self._session.change(
            _INSERT,
            service=text("quarantine.service", service),
            version=text("quarantine.version", version),
            watch_seq=watch_seq,
            reason=prose("quarantine.reason", reason),
            at=self._session.now(),
            cleared_at=None,
            cleared_by="",
            note="",
            definition=text("quarantine.definition", definition),
            failure=columns.reason_or_null("quarantine.failure", failure),
        )
        row = self._session.row(_THAT, service=service, version=version, definition=definition)
        assert row is not None
        return _quarantine_from_row(row)

    def active(self, services: Sequence[str] | None = None) -> Sequence[Quarantine]:
        return [_quarantine_from_row(row) for row in _ACTIVE_OF.rows(self._session, services)]

    def of_service(self, service: str, limit: int) -> Sequence[Quarantine]:
        return [_quarantine_from_row(row) for row in self._session.rows(_OF_SERVICE, service=service, limit=limit)]

    def cleared_last(self, services: Sequence[str] | None = None) -> Sequence[Quarantine]:
        return [_quarantine_from_row(row) for row in _CLEARED_LAST.rows(self._session, services)]

    def clear(self, seq: int, *, by: str, note: str) -> Quarantine:
        rows = self._session.change(
            _CLEAR, of=seq, now=self._session.now(), by=text("quarantine.cleared_by", by), why=prose("note", note)
        )
        if rows:
            return _quarantine_from_row(rows[0])
        if self._session.row(_GET, seq=seq) is None:
            raise NotFound(f"there is no quarantine {show_id('Q', seq)}")
        raise Conflict(f"quarantine {show_id('Q', seq)} was cleared already")

    def list(self, page: Page) -> Sequence[Quarantine]:
        statement, values = _LISTING.ask(page)
        return [_quarantine_from_row(row) for row in self._session.rows(statement, **values)]

"""Pre-action evidence, stored separately to keep sealed ledger rows small.

A capture is written when its action is fenced and deleted after the retention period. Its digest remains in the
execution record.
"""

from collections.abc import Mapping

import sqlalchemy as sa

from fleetwarden.domain.identifiers import JsonValue, Micros, digest
from fleetwarden.ports.evidence import StoredCapture
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement, param, write

_C = schema.captures
_INSERT = Statement(write(_C).on_conflict_do_nothing().returning(*_C.c))
_GET = Statement(sa.select(*_C.c).where(_C.c.action_seq == param("action_seq")))
_DIGEST = Statement(sa.select(_C.c.digest).where(_C.c.action_seq == param("action_seq")))
_OLDEST = Statement(sa.select(_C.c.at).order_by(_C.c.at).limit(1))
_PRUNE = Statement(sa.delete(_C).where(_C.c.at < param("before")).returning(_C.c.action_seq))


@columns.reading("captured evidence of action")
def _capture(row: Row) -> StoredCapture:
    action_seq, at, found, body = row
    return StoredCapture(action_seq=action_seq, at=at, digest=found, body=columns.plain_json(body))


class StoredCaptures:
    """Implements `ports.evidence.Captures`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def put(self, action_seq: int, body: Mapping[str, JsonValue]) -> StoredCapture:
        written = self._session.change(
            _INSERT,
            action_seq=action_seq,
            at=self._session.now(),
            digest=digest(body),
            body=document("captured evidence", body),
        )
        found = _capture(written[0]) if written else self.of_action(action_seq)
        assert found is not None
        return found

    def of_action(self, action_seq: int) -> StoredCapture | None:
        row = self._session.row(_GET, action_seq=action_seq)
        return None if row is None else _capture(row)

    def digest_of(self, action_seq: int) -> str | None:
        row = self._session.row(_DIGEST, action_seq=action_seq)
        return None if row is None else str(row[0])

    def oldest(self) -> Micros | None:
        row = self._session.row(_OLDEST)
        return None if row is None else int(row[0])

    def prune(self, before: Micros) -> int:
        return len(self._session.change(_PRUNE, before=before))

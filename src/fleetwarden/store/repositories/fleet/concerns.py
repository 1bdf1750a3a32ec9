"""Concerns, one document each."""

from collections.abc import Sequence

import msgspec
import sqlalchemy as sa

from fleetwarden.domain.concerns import Concern, Topic
from fleetwarden.domain.identifiers import Micros
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document, text
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement, param, write

_C = schema.concerns
_ROWS = sa.select(_C.c.name, _C.c.document)
_THE_ONE = sa.and_(_C.c.topic == param("of_topic", str), _C.c.name == param("of_name", str))


def _put() -> Statement:
    wanted = write(_C)
    new = {name: wanted.excluded[name] for name in ("is_open", "since", "document")}
    return Statement(wanted.on_conflict_do_update(index_elements=["topic", "name"], set_=new))


_PUT = _put()
_GET = Statement(_ROWS.where(_THE_ONE))
_OPEN = Statement(_ROWS.where(_C.c.is_open == param("is_open")).order_by(_C.c.since))
_FORGET = Statement(sa.delete(_C).where(_THE_ONE))
_PRUNE = Statement(sa.delete(_C).where(_C.c.is_open == param("of"), _C.c.since < param("before")))
_CONCERN = msgspec.json.Decoder(Concern)


@columns.reading("concern")
def _concern(row: Row) -> Concern:
    return _CONCERN.decode(row[1])


class StoredConcerns:
    """Implements `ports.concerns.Concerns`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def get(self, topic: Topic, name: str) -> Concern | None:
        row = self._session.row(_GET, of_topic=topic.value, of_name=name)
        return None if row is None else _concern(row)

    def open(self, *topics: Topic) -> Sequence[Concern]:
        found = map(_concern, self._session.rows(_OPEN, is_open=1))
        return [each for each in found if not topics or each.topic in topics]

    def put(self, concern: Concern) -> None:
        self._session.change(
            _PUT,
            topic=concern.topic.value,
            name=text("concern.name", concern.name),
            is_open=int(concern.is_open),
            since=concern.since,
            document=document("concern", concern),
        )

    def forget(self, topic: Topic, name: str) -> None:
        self._session.change(_FORGET, of_topic=topic.value, of_name=name)

    def prune(self, before: Micros) -> None:
        self._session.change(_PRUNE, of=0, before=before)

"""The faults of services and the incidents, one document each."""

from collections.abc import Collection, Mapping, Sequence

import msgspec
import sqlalchemy as sa

from fleetwarden.domain.errors import NotFound
from fleetwarden.domain.identifiers import Micros, show_id
from fleetwarden.domain.incidents.model import PREFIX, Fault, Incident
from fleetwarden.ports.pages import Page
from fleetwarden.store import schema
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.columns import document, text
from fleetwarden.store.sql.filters import Narrowable
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Listing, Row, Statement, each_of, one_of, param, write

_F, _I, _B = schema.service_faults, schema.incidents, schema.blocked_services
_THESE = _F.c.service.in_(sa.select(each_of("services").c.value))


def _put_fault() -> Statement:
    wanted = write(_F)
    new = {"document": wanted.excluded["document"]}
    return Statement(wanted.on_conflict_do_update(index_elements=["service"], set_=new))


_PUT_FAULT = _put_fault()
_FAULTS = Statement(sa.select(_F.c.service, _F.c.document))
_FORGET = Statement(sa.delete(_F).where(_THESE).returning(_F.c.service))
_ASSIGNED = Narrowable(_F.c.service, sa.select(_F.c.service, _F.c.incident_seq).where)
_ASSIGN = Statement(sa.update(_F).values(incident_seq=param("incident")).where(_THESE).returning(_F.c.service))
_ESCALATED = Narrowable(_B.c.service, sa.select(_B.c.service).where)
_FAULT = msgspec.json.Decoder(Fault)

_INSERT = Statement(write(_I).returning(_I.c.seq))
_UPDATE = Statement(
    sa.update(_I)
    .values(state=param("state", str), subject=param("subject", str), document=param("document", str))
    .where(_I.c.seq == param("of"))
    .returning(_I.c.seq)
)
_GET = Statement(sa.select(*_I.c).where(_I.c.seq == param("seq")))
_OPEN = Statement(sa.select(*_I.c).where(one_of(_I.c.state, "open")).order_by(_I.c.seq))
_RESOLVED = one_of(_I.c.state, "resolved")
_NTH_NEWEST = Statement(
    sa.select(_I.c.seq).where(_RESOLVED).order_by(_I.c.seq.desc()).limit(param("limit")).offset(param("keep"))
)
_OLDEST = Statement(sa.select(_I.c.seq, _I.c.opened_at).where(_RESOLVED).order_by(_I.c.seq).limit(param("limit")))
_PRUNE = Statement(sa.delete(_I).where(_RESOLVED, _I.c.seq <= param("last")).returning(_I.c.seq))
_LISTING = Listing(_I, at="opened_at", target="subject", state="state")
_INCIDENT = msgspec.json.Decoder(Incident)
_PRUNED_MAX = 1000


@columns.reading("fault of")
def _fault(row: Row) -> Fault:
    return _FAULT.decode(row[1])


@columns.reading("incident")
def _incident(row: Row) -> Incident:
    return msgspec.structs.replace(_INCIDENT.decode(row[-1]), seq=row[0])


class StoredFaults:
    """Implements `ports.incidents.Faults`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def all(self) -> Mapping[str, Fault]:
        return {fault.service: fault for fault in map(_fault, self._session.rows(_FAULTS))}

    def put(self, fault: Fault) -> None:
        service = text("fault.service", fault.service)
        self._session.change(_PUT_FAULT, service=service, incident_seq=0, document=document("fault", fault))

    def forget(self, services: Sequence[str]) -> None:
        if services:
            self._session.change(_FORGET, services=self._session.array(services))

    def assigned(self, services: Sequence[str] | None = None) -> Mapping[str, int]:
        return {row[0]: row[1] for row in _ASSIGNED.rows(self._session, services)}

    def assign(self, services: Sequence[str], incident: int) -> None:
        if services:
            self._session.change(_ASSIGN, services=self._session.array(services), incident=incident)


class StoredIncidents:
    """Implements `ports.incidents.Incidents`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def put(self, incident: Incident) -> Incident:
        values = {
            "state": "open" if incident.resolved_at is None else "resolved",
            "subject": text("incident.subject", incident.subject),
            "document": document("incident", incident),
        }
        if incident.seq:
            self._session.change(_UPDATE, of=incident.seq, **values)
            return incident
        [(seq,)] = self._session.change(_INSERT, opened_at=incident.opened_at, **values)
        return msgspec.structs.replace(incident, seq=seq)

    def get(self, seq: int) -> Incident:
        row = self._session.row(_GET, seq=seq)
        if row is None:
            raise NotFound(f"there is no incident {show_id(PREFIX, seq)}")
        return _incident(row)

    def open(self) -> Sequence[Incident]:
        return [_incident(row) for row in self._session.rows(_OPEN)]

    def list(self, page: Page) -> Sequence[Incident]:
        statement, values = _LISTING.ask(page)
        return [_incident(row) for row in self._session.rows(statement, **values)]

    def covering(self, services: Sequence[str]) -> Collection[str]:
        return {row[0] for query in (_ASSIGNED, _ESCALATED) for row in query.rows(self._session, services)}

    def prune(self, before: Micros, *, keep: int) -> int:
        surplus = [seq for (seq,) in self._session.rows(_NTH_NEWEST, keep=keep, limit=1)]
        old = [seq for seq, opened_at in self._session.rows(_OLDEST, limit=_PRUNED_MAX) if opened_at < before]
        return len(self._session.change(_PRUNE, last=max(surplus + old))) if surplus or old else 0

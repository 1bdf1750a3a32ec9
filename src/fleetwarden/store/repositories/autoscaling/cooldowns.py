"""The start of each service's cooldown: its last real scaling, or a later restore, which may have lost one."""

from collections.abc import Mapping, Sequence

import sqlalchemy as sa

from fleetwarden.domain.identifiers import Micros
from fleetwarden.store import schema
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Statement, each_of

_E = schema.executions


def _last_scales_query() -> Statement:
    service = each_of("services")
    newest = (
        sa.select(sa.func.max(_E.c.at))
        .where(
            _E.c.target == service.c.value,
            _E.c.kind == sa.literal_column("'scale_service'"),
            _E.c.state == sa.literal_column("'executed'"),
            _E.c.ok == sa.literal_column("1"),
            _E.c.dry_run == sa.literal_column("0"),
        )
        .scalar_subquery()
    )
    epochs = schema.epochs.c
    restored = sa.select(sa.func.max(epochs.at)).where(epochs.kind == sa.literal_column("'restored'")).scalar_subquery()
    return Statement(sa.select(service.c.value, newest, restored).select_from(service))


_LAST_SCALES = _last_scales_query()


class StoredCooldowns:
    """Implements `ports.cooldowns.Cooldowns`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def last_scales(self, services: Sequence[str]) -> Mapping[str, Micros]:
        rows = self._session.rows(_LAST_SCALES, services=self._session.array(services))
        times = {str(service): [int(at) for at in both if at is not None] for service, *both in rows}
        return {service: max(known) for service, known in times.items() if known}

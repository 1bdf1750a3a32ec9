"""0031: the flag `uncovered` of rollouts and releases becomes a record of protection.

Earlier releases did not name their places, so one place stands for all that a snapshot lacked. A release that was
restored without such a place keeps its proof. The documents are plain JSON, in the format of this schema.
"""

import json
from collections.abc import Callable
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0031"
down_revision = "0030"

Json = dict[str, Any]
_COPIED, _OUTSIDE = "the data in the snapshot", "the data outside the snapshot"


def upgrade() -> None:
    _rewrite("outbox", "seq", "rollout", _rollout)
    _rewrite("service_releases", "service", "document", _history)


def _rewrite(table: str, key: str, column: str, convert: Callable[[Json], Json]) -> None:
    bind, after = op.get_bind(), 0 if key == "seq" else ""
    rows_of = sa.table(table, sa.column(key), sa.column(column))
    stored, order = rows_of.c[column], rows_of.c[key]
    batch = sa.select(order, stored).where(stored.is_not(None), order > sa.bindparam("after")).order_by(order)
    update = sa.update(rows_of).where(order == sa.bindparam("own")).values({column: sa.bindparam("converted")})
    while rows := bind.execute(batch.limit(500), {"after": after}).all():
        bind.execute(update, [{"own": own, "converted": _converted(old, convert)} for own, old in rows])
        after = rows[-1][0]


def _converted(document: str, convert: Callable[[Json], Json]) -> str:
    try:
        return json.dumps(convert(json.loads(document)))
    except ValueError, TypeError, AttributeError, KeyError:
        return document  # a damaged row must not stop the upgrade; it is reported when it is read


def _protection(paths: list[str], *, uncovered: bool) -> Json:
    places = [{"name": path, "treatment": "copied", "paths": [path]} for path in paths]
    if uncovered:
        places.append({"name": _OUTSIDE, "treatment": "none", "why": "not_in_snapshot"})
    return {"places": places}


def _rollout(old: Json) -> Json:
    new = {name: value for name, value in old.items() if name != "uncovered"}
    if old.get("stopped_at"):
        new["protection"] = _protection(old.get("paths", []), uncovered=old.get("uncovered", False))
    if old.get("data") == "restored" and old.get("uncovered"):
        new["left"] = [_OUTSIDE]
    if old.get("replacing") and old.get("release"):  # its new copy may have started
        new["begun_at"] = {"start": old.get("stopped_at", 0), **old.get("begun_at", {})}
    return new


def _history(old: Json) -> Json:
    return {**old, "releases": list(map(_release, old["releases"]))} if "releases" in old else old


def _release(old: Json) -> Json:
    new = {name: value for name, value in old.items() if name != "uncovered"}
    if not old.get("stopped_at"):
        return new
    new["protection"] = _protection([_COPIED], uncovered=old.get("uncovered", False))
    is_rollback = old.get("origin") == "rollback" or old.get("undoes") is not None
    if old.get("data") == "restored" or (is_rollback and not old.get("unrestored")):
        new["left"] = [_OUTSIDE] if old.get("uncovered") else []
    return new

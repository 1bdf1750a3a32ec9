"""0032: a rollout records the containers that it stops for a snapshot, and no longer lists the snapshots to spare.

Its evidence had their runs and addresses. A plane adds their companions from its Docker state file when it starts.
"""

import json
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0032"
down_revision = "0031"

Json = dict[str, Any]


def upgrade() -> None:
    bind, after = op.get_bind(), 0
    outbox = sa.table("outbox", sa.column("seq"), sa.column("rollout"))
    has_rollout = outbox.c.rollout.is_not(None), outbox.c.seq > sa.bindparam("after")
    batch = sa.select(outbox.c.seq, outbox.c.rollout).where(*has_rollout).order_by(outbox.c.seq).limit(500)
    update = sa.update(outbox).where(outbox.c.seq == sa.bindparam("own")).values(rollout=sa.bindparam("converted"))
    while rows := bind.execute(batch, {"after": after}).all():
        bind.execute(update, [{"own": own, "converted": _converted(old)} for own, old in rows])
        after = rows[-1][0]


def _converted(document: str) -> str:
    try:
        return json.dumps(_rollout(json.loads(document)))
    except ValueError, TypeError, AttributeError, KeyError:
        return document  # a damaged row must not stop the upgrade; it is reported when it is read


def _rollout(old: Json) -> Json:
    new = {name: value for name, value in old.items() if name != "spared"}
    evidence = old.get("evidence", {})
    addresses = evidence.get("addresses", {})
    new["containers"] = {
        container: {"name": container[:12], "run": run, "addresses": addresses.get(container, {})}
        for container, run in evidence.get("stopped_runs", {}).items()
    }
    return new

"""0027: one table for the holds on updates.

Pauses and skips move there from their fact. The other holds were derived from a service's releases and approvals, so a
new fact tells the first pass to write them.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import sqlalchemy as sa
from alembic import op

revision = "0027"
down_revision = "0026"

Json = dict[str, Any]


def upgrade() -> None:
    holds = op.create_table(
        "update_holds",
        *(sa.Column(name, sa.Text(), primary_key=True) for name in ("service", "cause", "subject")),
        sa.Column("document", sa.Text(), nullable=False),
        sqlite_strict=True,
    )
    connection = op.get_bind()
    for value, at in connection.execute(sa.text("SELECT value, at FROM facts WHERE name = 'update_choices'")).all():
        for service, choices in json.loads(value).items():
            for hold in _holds(choices, at):
                key = {"service": service, "cause": hold["cause"], "subject": hold.get("digest", "")}
                document = json.dumps({"service": service, **hold}, ensure_ascii=False)
                connection.execute(holds.insert().values(**key, document=document))
    connection.execute(sa.text("DELETE FROM facts WHERE name = 'update_choices'"))
    if connection.execute(sa.text("SELECT 1 FROM service_releases LIMIT 1")).first():
        connection.execute(sa.text("INSERT INTO facts (name, value, at) VALUES ('update_holds_underived', 'true', 0)"))


def _holds(choices: Json, at: int) -> Iterator[Json]:
    if by := choices.get("paused_by"):
        yield {"cause": "paused", "author": by, "reason": f"{by} paused its updates", "at": at}
    for age, skip in enumerate(choices.get("skips", ())):
        image, reason = {"digest": skip["digest"], "version": skip["number"]}, f"{skip['by']} skipped this version"
        yield {"cause": "skipped", **image, "author": skip["by"], "reason": reason, "at": at - age}

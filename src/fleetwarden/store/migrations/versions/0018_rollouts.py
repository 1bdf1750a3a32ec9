"""0018: the state of a rollout, the findings of a watch, and the revisions that other tools release."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0018"
down_revision = "0017"


def upgrade() -> None:
    big = sa.BigInteger().with_variant(sa.Integer(), "sqlite")
    op.add_column("outbox", sa.Column("rollout", sa.Text(), nullable=True))
    op.add_column("outbox", sa.Column("idle", big, nullable=False, server_default="0"))
    op.drop_index("outbox_open_target", "outbox")
    for name, condition in (
        ("outbox_open_target", "state IN ('prepared', 'running', 'recovery_pending') AND idle = 0"),
        ("outbox_rolling", "state = 'running' AND rollout IS NOT NULL"),
    ):
        where = sa.text(condition)
        op.create_index(name, "outbox", ["target"], unique=True, sqlite_where=where, postgresql_where=where)
    op.add_column("deploy_watches", sa.Column("findings", sa.Text(), nullable=False, server_default="{}"))
    op.create_table(
        "releases",
        sa.Column("service", sa.Text(), primary_key=True),
        sa.Column("document", sa.Text(), nullable=False),
        sqlite_strict=True,
    )

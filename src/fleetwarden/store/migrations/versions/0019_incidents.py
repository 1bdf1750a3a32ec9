"""0019: incidents and the faults of services, the keys of notifications, console sessions and chart data."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0019"
down_revision = "0018"


def upgrade() -> None:
    big = sa.BigInteger().with_variant(sa.Integer(), "sqlite")
    op.create_table(
        "service_faults",
        sa.Column("service", sa.Text(), primary_key=True),
        sa.Column("incident_seq", big, nullable=False),
        sa.Column("document", sa.Text(), nullable=False),
        sqlite_strict=True,
    )
    op.create_table(
        "incidents",
        sa.Column("seq", big, sa.Identity(), primary_key=True),
        sa.Column("opened_at", big, nullable=False),
        sa.Column("state", sa.Text(), nullable=False),
        sa.Column("subject", sa.Text(), nullable=False),
        sa.Column("document", sa.Text(), nullable=False),
        sqlite_strict=True,
        sqlite_autoincrement=True,
    )
    op.create_index("incidents_in_state", "incidents", ["state", "seq"])
    op.create_index("incidents_of_subject", "incidents", ["subject", "seq"])

    op.add_column("deliveries", sa.Column("key", sa.Text(), nullable=False, server_default=""))
    op.add_column("deliveries", sa.Column("fields", sa.Text(), nullable=False, server_default="{}"))
    op.create_index("deliveries_of_key", "deliveries", ["key", "seq"])

    op.create_table(
        "console_sessions",
        sa.Column("digest", sa.Text(), primary_key=True),
        sa.Column("ends_at", big, nullable=False),
        sa.Column("document", sa.Text(), nullable=False),
        sqlite_strict=True,
    )
    op.create_index("console_sessions_ending", "console_sessions", ["ends_at"])

    op.create_table(
        "chart_segments",
        sa.Column("seq", big, sa.Identity(), primary_key=True),
        sa.Column("service", sa.Text(), nullable=False),
        sa.Column("starts_at", big, nullable=False),
        sa.Column("points", sa.Text(), nullable=False),
        sqlite_strict=True,
    )
    op.create_index("chart_segments_of_service", "chart_segments", ["service", "starts_at"], unique=True)
    op.create_index("chart_segments_starting", "chart_segments", ["starts_at"])

"""0020: followed image repositories, and the update state of each service."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0020"
down_revision = "0019"


def upgrade() -> None:
    for table, key in (("image_repositories", "name"), ("service_updates", "service")):
        op.create_table(
            table,
            sa.Column(key, sa.Text(), primary_key=True),
            sa.Column("document", sa.Text(), nullable=False),
            sqlite_strict=True,
        )

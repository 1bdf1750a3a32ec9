"""0017: a quarantine marks a revision, and an approval's quorum and votes can be amended."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

revision = "0017"
down_revision = "0016"


def upgrade() -> None:
    """Existing quarantines get no definition, and so go on covering every revision of their version."""
    op.add_column("approvals", sa.Column("amendments", sa.Text(), nullable=False, server_default="{}"))
    op.drop_index("votes_of_person", "votes")  # someone whose vote was withdrawn may vote again
    op.create_index("votes_of_approval", "votes", ["approval_seq", "person"])
    op.add_column("quarantines", sa.Column("definition", sa.Text(), nullable=False, server_default=""))
    op.drop_index("quarantines_standing", "quarantines")
    active = sa.text("cleared_at IS NULL")
    op.create_index(
        "quarantines_active",
        "quarantines",
        ["service", "version", "definition"],
        unique=True,
        sqlite_where=active,
        postgresql_where=active,
    )
